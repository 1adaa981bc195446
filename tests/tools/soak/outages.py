"""Take the store or the node of a lab away, and bring it back.

The outages come in turn: the store refuses connections, etcd and sshd are stopped, or the store is frozen.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from deploy.lab.errors import LabError
from deploy.lab.lab import Lab, node_exec
from deploy.lab.process import poll_until, start_detached
from deploy.lab.s3 import START_S, is_answering, stop_store

KILL_OWNERS = "grep -o 'pid=[0-9]*' | cut -d= -f2 | xargs -r kill 2>/dev/null || true"


@contextmanager
def stop_store_server(lab: Lab) -> Iterator[None]:
    """Connections are refused; afterwards the server runs with the same port and data."""
    folder = lab.folder / "s3"
    argv = Path(f"/proc/{read_store_pid(lab)}/cmdline").read_text().split("\0")[:-1]
    stop_store(folder)
    try:
        yield
    finally:
        keys = {"ROOT_ACCESS_KEY": lab.s3.access_key, "ROOT_SECRET_KEY": lab.s3.secret_key}
        (folder / "pid").write_text(f"{start_detached(argv, folder / 'versitygw.log', env=keys)}\n")
    if not poll_until(lambda: is_answering(folder, lab.s3), START_S):
        raise LabError("the S3 server does not answer after its outage")


@contextmanager
def freeze_store_server(lab: Lab) -> Iterator[None]:
    """Connections are accepted, and nothing is answered."""
    os.kill(pid := read_store_pid(lab), signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def stop_node_services(lab: Lab) -> Iterator[None]:
    """Neither etcd nor sshd runs, and the open SSH connections have ended."""
    run_on_nodes(lab, f"systemctl stop etcd ssh; ss -Hptn 'sport = :22' | {KILL_OWNERS}")
    try:
        yield
    finally:
        run_on_nodes(lab, "systemctl reset-failed; systemctl start ssh etcd")


OUTAGES = (stop_store_server, stop_node_services, freeze_store_server)


def read_store_pid(lab: Lab) -> int:
    return int((lab.folder / "s3" / "pid").read_text())


def run_on_nodes(lab: Lab, script: str) -> None:
    for node in lab.nodes:
        code, output = node_exec(lab, node.name, ["sh", "-ec", script])
        if code:
            raise LabError(f"{node.name}: `{script}` ended with {code}: {output}")
