"""The daemon as deploy/quorate.service runs it, under a real systemd: mounted into a machine, not installed there."""

import json
import os
import sqlite3  # noqa: F401 - so that its library is mapped
import sys
import sysconfig
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from docker.models.containers import Container

from deploy.lab import engine, image
from deploy.lab.binaries import TEMPORAL
from deploy.lab.lab import down
from deploy.lab.machine import NodeFile, pack_files
from deploy.lab.spec import LABEL
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
PYTHON = f"python{sys.version_info.major}.{sys.version_info.minor}"
PROGRAM = f"""#!/bin/sh
export PYTHONHOME=/opt/python LD_LIBRARY_PATH=/opt/python/lib:/opt/lib PYTHONPATH=/opt/src:/opt/site
exec /opt/python/bin/{PYTHON} -P -m worker "$@"
"""
INVENTORY = """\
apiVersion: quorate/v1
state_dir: /var/lib/quorate/state
temporal: {binary: /opt/temporal/temporal}
stores: {here: {directory: /var/lib/quorate/store}}
clusters:
  demo:
    ssh: {user: quorate, identity: file:/etc/quorate/id, known_hosts: /etc/quorate/known_hosts}
    etcd: {data_dir: /var/lib/etcd/default}
    members: [{name: a, host: h, peer_urls: ["http://h:2380"], client_urls: ["http://h:2379"]}]
    backup: {store: here}
"""
# The machine has neither polkit, which permits lingering to an account, nor PAM's module, which sets this variable.
LINGERING_ACCOUNT = """\
useradd --create-home {account}
systemctl unmask systemd-logind
mkdir -p /var/lib/systemd/linger /etc/systemd/system/user@.service.d
touch /var/lib/systemd/linger/{account}
printf '[Service]\\nEnvironment=XDG_RUNTIME_DIR=/run/user/%%i\\n' > /etc/systemd/system/user@.service.d/lab.conf
"""


def borrowed(name: str) -> tuple[NodeFile, ...]:
    """A library that our Python has from its own machine, as it is mapped here; none where it is built in."""
    lines = Path("/proc/self/maps").read_text().splitlines()
    paths = {Path(line.split()[-1]) for line in lines if f"/{name}.so" in line}
    return tuple(NodeFile(f"/opt/lib/{name}.so.0", path.read_bytes(), 0o755) for path in paths)


FILES = (
    *borrowed("libsqlite3"),
    NodeFile("/opt/quorate/.venv/bin/quorate", PROGRAM.encode(), 0o755),
    NodeFile("/etc/quorate/quorate.yaml", INVENTORY.encode()),
    NodeFile("/etc/systemd/system/quorate.service", (ROOT / "deploy/quorate.service").read_bytes()),
    NodeFile("/etc/systemd/system/systemd-networkd-wait-online.service", target="/dev/null"),  # it has no network
)


@dataclass(frozen=True)
class Machine:
    container: Container

    def run(self, *argv: str, exit_code: int | None = 0) -> str:
        ran = self.container.exec_run(list(argv))
        text = ran.output.decode(errors="replace").strip()
        assert exit_code is None or ran.exit_code == exit_code, text
        return str(text)

    def unit(self) -> dict[str, str]:
        return dict(line.split("=", 1) for line in self.run("systemctl", "show", "quorate").splitlines())

    def state(self, name: str) -> dict[str, Any]:
        """One of the files by which the daemon tells what it is."""
        said: dict[str, Any] = json.loads(self.run("cat", f"/var/lib/quorate/state/{name}.json"))
        return said

    def journal(self) -> str:
        return self.run("journalctl", "--no-pager", "-u", "quorate")


@pytest.fixture(scope="module")
def machine(temporal_binary: Path) -> Iterator[Machine]:
    name, client = f"s{os.getpid()}", engine.connect_engine(print)
    mounts = {
        sys.base_prefix: "/opt/python",
        str(ROOT): "/opt/src",
        sysconfig.get_path("purelib"): "/opt/site",
        str(TEMPORAL.folder): "/opt/temporal",
    }
    try:
        container = client.containers.create(
            image.node_image(client, print),
            name=f"quorate-{name}",
            labels={LABEL: name},
            network_mode="none",
            cgroupns="private",
            cap_add=["SYS_ADMIN"],
            security_opt=["seccomp=unconfined", "apparmor=unconfined"],
            tmpfs={"/run": "", "/tmp": "exec"},
            volumes={place: {"bind": bind, "mode": "ro"} for place, bind in mounts.items()},
        )
        container.put_archive("/", pack_files(FILES))
        container.start()
        made = Machine(container)
        wait_until(
            lambda: made.run("systemctl", "is-system-running", exit_code=None) in {"running", "degraded"}, poll_s=0.2
        )
        yield made
    finally:
        down(name, print)


@pytest.fixture
def started(machine: Machine) -> Iterator[Machine]:
    machine.run("systemctl", "start", "quorate")
    yield machine
    machine.run("systemctl", "stop", "quorate")


def test_systemd_start_returns_when_daemon_is_ready(started: Machine) -> None:
    assert started.state("daemon")["ready"] is True
    assert started.state("daemon")["pid"] == int(started.unit()["MainPID"])


def test_systemd_restarts_killed_daemon_on_same_state(started: Machine) -> None:
    before, port = started.unit(), started.state("temporal")["port"]
    started.run("systemctl", "kill", "--signal=SIGKILL", "quorate")
    wait_until(
        lambda: started.unit()["NRestarts"] != before["NRestarts"] and started.unit()["ActiveState"] == "active"
    )
    assert started.unit()["MainPID"] != before["MainPID"]
    assert started.state("daemon")["ready"] is True
    assert started.state("temporal")["port"] == port


def test_systemd_stop_ends_all_processes(started: Machine) -> None:
    started.run("systemctl", "stop", "quorate")
    after = started.unit()
    assert (after["Result"], after["ExecMainStatus"], after["ActiveState"]) == ("success", "0", "inactive")
    assert '"event": "stopping"' in started.journal()
    assert started.run("pgrep", "-u", "quorate", exit_code=1) == ""


def test_quorate_down_ends_systemd_service(started: Machine) -> None:
    quorate = ("/opt/quorate/.venv/bin/quorate", "--config", "/etc/quorate/quorate.yaml")
    assert "is down" in started.run(*quorate, "down")
    wait_until(lambda: started.unit()["ActiveState"] == "inactive")
    assert started.run("pgrep", "-u", "quorate", exit_code=1) == ""


def test_other_account_cannot_use_the_daemon(started: Machine) -> None:
    started.run("useradd", "--create-home", "alice")
    assert started.state("temporal")["private"] is True
    quorate = ("/opt/quorate/.venv/bin/quorate", "--config", "/etc/quorate/quorate.yaml")
    for words in (("backup", "demo"), ("cancel", "backup-01M8K0T0000000000000000000"), ("down",)):
        assert "belongs to another account" in started.run(
            "runuser", "-u", "alice", "--", *quorate, *words, exit_code=6
        )
    door = f"</dev/tcp/127.0.0.1/{started.state('temporal')['port']}"
    started.run("runuser", "-u", "alice", "--", "bash", "-c", door, exit_code=1)
    started.run("runuser", "-u", "alice", "--", "ls", "/var/lib/quorate/state/temporal.sock", exit_code=2)


def test_closed_directory_is_named_in_place_of_a_crash(machine: Machine) -> None:
    command = "cd /root && runuser -u quorate -- /opt/quorate/.venv/bin/quorate"
    message = machine.run("sh", "-c", command, exit_code=2)
    assert "cannot look for the inventory at quorate.yaml: Permission denied" in message


def test_commands_of_root_keep_file_owner_in_state_directory(started: Machine) -> None:
    quorate = ("/opt/quorate/.venv/bin/quorate", "--config", "/etc/quorate/quorate.yaml")
    started.run(*quorate, "operations", "ls")
    started.run(*quorate, "backup", "demo", "--wait-timeout", "1", exit_code=None)
    started.run(*quorate, "snapshots", "ls", exit_code=None)
    assert started.run("find", "/var/lib/quorate", "!", "-user", "quorate") == ""


def test_systemd_does_not_retry_after_inventory_mistake(machine: Machine) -> None:
    machine.run("sh", "-c", "cp /etc/quorate/quorate.yaml /tmp; echo 'colour: red' >> /etc/quorate/quorate.yaml")
    try:
        machine.run("systemctl", "start", "quorate", exit_code=1)
        after = machine.unit()
        assert (after["ExecMainStatus"], after["SubState"]) == ("2", "failed")
        assert "colour" in machine.journal()
    finally:
        machine.run("sh", "-c", "cp /tmp/quorate.yaml /etc/quorate/; systemctl reset-failed quorate")


@pytest.mark.long
@pytest.mark.parametrize("account", ["root", "kim"])
def test_detached_daemon_starts_at_boot_until_it_is_stopped(machine: Machine, account: str) -> None:
    home = "/root" if account == "root" else f"/home/{account}"
    inventory = INVENTORY.replace("/var/lib/quorate", f"{home}/my site").replace("here}\n", "here, schedule: on}\n")
    if account != "root":
        machine.run("sh", "-ec", LINGERING_ACCOUNT.format(account=account))
    machine.container.put_archive("/", pack_files((NodeFile(f"{home}/quorate.yaml", inventory.encode()),)))

    def run_quorate(*words: str) -> str:
        command = ("/opt/quorate/.venv/bin/quorate", "--config", f"{home}/quorate.yaml", *words)
        statement = ("env", "QUORATE_NO_OTHER_USERS=1")  # in this machine, root gets no network namespace
        return machine.run("runuser", "-u", account, "--", *statement, *command, exit_code=None)

    def is_ready() -> bool:
        return '"ready": true' in machine.run("cat", f"{home}/my site/state/daemon.json", exit_code=None)

    started = run_quorate("up", "--detach")
    assert ("is up" in started, "reboots" in started) == (True, False), started
    machine.run("rm", f"{home}/my site/state/daemon.json")
    machine.container.restart(timeout=0)
    wait_until(is_ready, deadline_s=90, poll_s=0.5)
    assert "is down" in run_quorate("down")
    assert machine.run("find", "/etc", home, "-name", "quorate-boot-*") == ""
