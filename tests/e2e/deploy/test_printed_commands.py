"""What Quorate prints as the next command is typed word for word into a shell on this machine, and works."""

import pytest

from quorate.remote.command import build_node, format_root_ssh, format_ssh_command, quote_script
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings

pytestmark = [pytest.mark.lab, pytest.mark.long]


def typed(quorate: QuorateCli, command: str) -> str:
    """What it prints; it has to succeed."""
    ran = type_command(quorate, command)
    assert ran.exit_code == 0, ran
    return ran.said


def finding(quorate: QuorateCli, id_: str) -> dict[str, str]:
    found = quorate.json("inspect", quorate.cluster, exit_code=3)["findings"]
    return next(each for each in found if each["id"] == id_)


def test_printed_pipe_runs_as_root_on_node(bare: QuorateCli) -> None:
    settings = load_settings(bare.config).get_cluster(bare.cluster)
    node = build_node(bare.cluster, settings, settings.members[0])
    assert typed(bare, f"{format_ssh_command(node)} id -un").strip() == "quorate"
    assert typed(bare, f"{format_root_ssh(node)} {quote_script('id -un | tr a-z A-Z; id -u')}").split() == [
        "ROOT",
        "0",
    ]


def test_printed_command_starts_stopped_member(bare: QuorateCli) -> None:
    run_on_node(bare.lab, "systemctl stop etcd", 1)
    typed(bare, finding(bare, "member-lost")["next"])
    wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 0)


def test_printed_command_repairs_ownership_of_data(bare: QuorateCli) -> None:
    """The folder above it as well: its own user could not even reach the data."""
    run_on_node(bare.lab, "systemctl stop etcd; chown -R root:root /var/lib/etcd; systemctl start etcd || true", 1)
    typed(bare, finding(bare, "member-lost")["next"])
    wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 0)


def test_etcd_setting_given_twice_is_reported_with_command_that_shows_it(bare: QuorateCli) -> None:
    """As a flag and as a variable: etcd refuses to start, and to start it again is no help."""
    drop_in = "/run/systemd/system/etcd.service.d/99-twice.conf"
    again = "systemctl daemon-reload; systemctl reset-failed etcd; systemctl restart etcd || true"
    text = "[Service]\\nEnvironment=ETCD_NAME=another"
    run_on_node(bare.lab, f"mkdir -p $(dirname {drop_in}); printf '{text}\\n' >{drop_in}; {again}", 1)
    try:
        lost = finding(bare, "member-lost")
        assert "conflicting environment variable" in lost["evidence"]
        assert "ETCD_NAME=another" in typed(bare, lost["next"])
    finally:
        run_on_node(bare.lab, f"rm {drop_in}; {again}", 1)
    wait_until(lambda: bare.run("inspect", bare.cluster).returncode == 0)
