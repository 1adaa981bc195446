"""The etcd that a sandbox starts from a backup."""

from quorate.drill.sandbox.etcd_server import SandboxTrial

TRIAL = SandboxTrial("/var/lib/quorate/sandbox/data", "prove-1", "/usr/local/bin/etcd")
