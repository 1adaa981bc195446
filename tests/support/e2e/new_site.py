"""Steps that the tests of a lost site share. The lab's spares are the new site."""

from pathlib import Path
from typing import Any

import pytest

from deploy.lab.age import OURS
from deploy.lab.lab import Lab, Node, node_exec
from deploy.lab.lost_site import NEW, build_init_arguments
from deploy.lab.wreck import run_checked
from tests.support.cli.fast_command import run_quorate
from tests.support.e2e.quorate_cli import QuorateCli

INIT_S = 240
FAILING_MV = "/usr/local/sbin/mv"
CONTROLLER_PORTS = "ss -Hltn '( sport = :10257 or sport = :10259 )'"
UNITS = "/etc/systemd/system/etcd.service /etc/systemd/system/kube-*.service"
BLANK = f"rm -rf /etc/etcd /etc/kubernetes /var/lib/etcd {UNITS} {UNITS.replace('/etc/', '/usr/lib/')}"


def blank_spares(lab: Lab) -> None:
    """Leave only the programs on the spares of a lab with systemd units."""
    for spare in lab.spares:
        run_checked(lab, spare, "sh", "-ec", f"{BLANK}; userdel etcd; rm /etc/tmpfiles.d/etcd.conf")
        run_checked(lab, spare, "systemctl", "daemon-reload")


def init_at_new_site(lab: Lab, home: Path, monkeypatch: pytest.MonkeyPatch, *options: str) -> QuorateCli:
    """Run `init --from` with nothing of the old site but the bucket and the age key."""
    age_key, config = home / "age.key", home / "quorate.yaml"
    home.mkdir()
    age_key.write_bytes((lab.folder / OURS).read_bytes())
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", lab.s3.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", lab.s3.secret_key)
    arguments = build_init_arguments(lab, age_key=age_key, config=config)
    done = run_quorate(*arguments, f"--state-dir={home / 'state'}", *options, timeout_s=INIT_S)
    assert done.returncode == 0, done.stdout + done.stderr
    return QuorateCli(lab, config)


def count_controllers(lab: Lab, node: Node) -> int:
    """Count which of the controller manager and the scheduler listen on the node."""
    return len(node_exec(lab, node, ["sh", "-c", CONTROLLER_PORTS])[1].splitlines())


def list_spare_files(lab: Lab, find_command: str) -> str:
    return "".join(node_exec(lab, node, ["sh", "-c", find_command])[1] for node in lab.spares)


def check_undo_of_failed_swap(
    quorate: QuorateCli, snapshot: str, *, data_dir_pattern: str, find_command: str
) -> dict[str, Any]:
    """Let the last step before etcd's start fail on one machine, and return the error.

    All machines are blank afterwards: `find_command` lists no file on them.
    """
    lab = quorate.lab
    script = f'#!/bin/sh\ncase "$2" in {data_dir_pattern}*-g1) echo no rename >&2; exit 1;; esac; exec /bin/mv "$@"'
    run_checked(lab, lab.spares[0], "sh", "-c", f'echo "$0" > {FAILING_MV}; chmod +x {FAILING_MV}', script)
    try:
        undone = quorate.json("restore", NEW, "--snapshot", snapshot, "--confirm", NEW, exit_code=9)
    finally:
        run_checked(lab, lab.spares[0], "rm", FAILING_MV)
    error: dict[str, Any] = undone["error"]
    assert "no rename" in error["message"], error
    assert list_spare_files(lab, find_command) == ""
    return error
