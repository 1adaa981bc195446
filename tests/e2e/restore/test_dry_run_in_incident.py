"""`--dry-run` of the commands for an operation that waits, a daemon that is lost, and a node that has lost a file."""

import shutil
from collections.abc import Iterator

import pytest

from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.node_programs import slow_restore_tool
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.e2e.running_operations import wait_for_operation
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
OVERRIDE = ("--override-gate", "quorum-healthy", "--reason", "a rehearsal")
CLAIM = "cat /var/lib/quorate/*/claim"


@pytest.fixture(scope="module")
def alone() -> Iterator[QuorateCli]:
    for made in run_lab("dryinc", members=1, etcd="3.6", control_plane="none"):
        yield from run_daemon(made)


def test_lay_dry_run_names_the_lost_file_and_does_not_put_it_back(alone: QuorateCli) -> None:
    bundle = {"paths": ["/etc/extra.conf"]}
    run_on_node(alone.lab, "echo setting > /etc/extra.conf")
    with temporary_cluster_fields(alone, backup={"bundle": bundle}):
        alone.backup()
    run_on_node(alone.lab, "rm /etc/extra.conf")
    done = alone.run("lay", alone.cluster, "--node", alone.lab.nodes[0].name, "--confirm", alone.cluster, "--dry-run")
    assert (done.returncode, "/etc/extra.conf" in done.stdout) == (0, True), done.stdout + done.stderr
    assert run_on_node(alone.lab, "test -e /etc/extra.conf || echo missing") == "missing"


def test_dry_runs_beside_a_waiting_operation_approve_nothing_and_exit_busy(alone: QuorateCli) -> None:
    alone.backup()
    with (
        temporary_cluster_fields(alone, approval={"people": 2}),
        alone.begin_restore(*OVERRIDE, "--as", "ann") as waiting,
    ):
        operation = wait_for_operation(alone, waiting)
        try:
            wait_until(lambda: alone.run("approve", operation, "--dry-run").returncode == 0, poll_s=0.5)
            before = alone.json("approve", operation, "--dry-run")["plan"]
            approve = ("approve", operation, "--as", "kim", "--dry-run", "--digest")
            assert alone.json(*approve, before["digest"])["outcome"] == "planned"
            assert before["digest"] in alone.json(*approve, "0" * 64, exit_code=4)["error"]["message"]
            for command in ("maintain", "defrag", "adopt"):
                busy = alone.json(command, alone.cluster, "--dry-run", exit_code=11)
                assert busy["error"]["next"].endswith(f"watch {operation}")
            assert alone.json("approve", operation, "--dry-run")["plan"] == before
        finally:
            alone.run("cancel", operation)


def test_adopt_dry_run_needs_no_daemon_and_leaves_the_claim(alone: QuorateCli) -> None:
    alone.backup()
    with alone.begin_restore(*OVERRIDE) as waiting, slow_restore_tool(alone, alone.lab.nodes[0]):
        operation = wait_for_operation(alone, waiting)
        wait_until(lambda: any("snapshot restore" in " ".join(row.get("argv", ())) for row in alone.trail(operation)))
        for victim in ("daemon", "temporal"):
            alone.kill(victim)
        waiting.kill()
    shutil.rmtree(alone.state)
    claim = run_on_node(alone.lab, CLAIM)
    shown = alone.json("adopt", alone.cluster, "--dry-run")
    assert (shown["outcome"], shown["operation"], shown["plan"]["step"]) == ("planned", operation, "stage")
    assert run_on_node(alone.lab, CLAIM) == claim
    alone.up()
    assert alone.json("adopt", alone.cluster, exit_code=10)["operation"] == operation
