"""A node with uutils and sudo-rs, as Ubuntu 26.04 has them."""

import re

import pytest

from deploy.lab.lab import put_files
from deploy.lab.machine import NodeFile
from quorate.remote.disk_sync import build_write_command
from quorate.remote.guard import build_batch_script
from tests.support.e2e.labs import run_daemon_with_backup, run_lab
from tests.support.e2e.power_cut import (
    list_lost_paths,
    list_undone_removals,
    list_unit_moments,
    read_trace,
    trace_ssh,
)
from tests.support.e2e.quorate_cli import run_on_node
from tests.support.repository import ROOT

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def cli():
    """The account has only the manual's line for sudo-rs."""
    lines = re.findall(r"```sudoers\n(.*?)```", (ROOT / "runbooks/guides/needs.md").read_text(), re.DOTALL)[-1]
    for lab in run_lab("uu", members=1, control_plane="none", shape="uutils"):
        put_files(lab, lab.nodes[0], [NodeFile("/etc/sudoers.d/quorate", lines.encode(), 0o440)])
        output = run_on_node(lab, "sync --version && sudo --version && visudo -c -f /etc/sudoers.d/quorate")
        assert all(each in output for each in ("uutils", "sudo-rs", "parsed OK")), output
        yield from run_daemon_with_backup(lab)


def test_doctor_passes_and_the_swap_is_on_the_disk_without_a_flush_of_the_machine(cli):
    checks = cli.json("doctor", cli.cluster)["checks"]
    assert [each["warning"] for each in checks if each["id"] in {"sudo", "restore-tool", "restorable"}] == [False] * 3
    with trace_ssh(cli.lab):
        assert cli.restore("--override-gate", "quorum-healthy", "--reason", "test")["outcome"] == "restored"
    calls = read_trace(cli.lab)
    moments = [each for each in list_unit_moments(calls, "etcd.service") if each.verb in {"stop", "start"}]
    assert {each.verb for each in moments} == {"stop", "start"}
    assert [path for each in moments for path in list_lost_paths(cli.lab, each)] == []
    assert list_undone_removals(calls) == set()
    assert not {each.name for each in calls} & {"sync", "syncfs"}
    database = [each.name for each in calls if each.names and each.names[-1].endswith(".part/member/snap/db")]
    assert "fsync" in database[max(number for number, name in enumerate(database) if "chown" in name) :]


def test_write_that_was_cut_off_can_be_repeated(cli):
    script = build_batch_script((build_write_command("/run/a", "one"), build_write_command("/run/b", "two")), "")
    put_files(cli.lab, cli.lab.nodes[0], [NodeFile("/root/batch", script.encode())])
    run_on_node(cli.lab, "echo cut >/run/a.part; printf onetwo | sh /root/batch")
    assert run_on_node(cli.lab, "paste /run/a /run/b") == "one\ttwo"
