"""Install what the tests take from this machine, where it is missing: `python -m tests.support.machine_tools`."""

from deploy.lab import apt

PACKAGES = {
    "cc": "build-essential",
    "strace": "strace",
    "ssh-keygen": "openssh-client",
    "ss": "iproute2",
    "aws": "awscli",
    "curl": "curl",
    "jq": "jq",
    "zstd": "zstd",
    "shellcheck": "shellcheck",
}

if __name__ == "__main__" and (missing := apt.missing_packages(PACKAGES)):
    apt.install_packages(missing, print)
