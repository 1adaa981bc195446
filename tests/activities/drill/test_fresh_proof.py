"""A step that cannot be taken back looks at its reason again, because a node may have rebooted since the plan."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.errors import Refusal
from quorate.engine.plan import Plan
from quorate.node.firewall.client_firewall import WITNESS_TABLE, ClientFirewall
from quorate.node.supervision.distribution_unit import K3sUnit
from tests.fakes.machine import Machine, Unit, inode
from tests.support.cli.runbook_commands import StepRunner
from tests.support.cluster.demo_cluster import LIVE
from tests.support.demo_plans import node_plan, plan

DATABASE = f"{LIVE}/member/snap/db"


def plan_with(**fields: object) -> Plan:
    whole = plan("restore-1", "a")
    return replace(whole, chosen=replace(whole.chosen, shares=(replace(node_plan("a"), **fields),)))  # type: ignore[arg-type]


def run_steps(runner: StepRunner, *keys: str) -> None:
    for step in map(runner.plan.get_step, keys):
        runner.run(step, step.verb)


def unmount_data(machine: Machine) -> None:
    machine.files = {path: text for path, text in machine.files.items() if not path.startswith(LIVE)}
    machine.directories = {path for path in machine.directories if not path.startswith(LIVE)}


def create_empty_database(machine: Machine) -> None:
    machine.directories.add(LIVE)
    machine.files[DATABASE] = "empty"


@pytest.mark.parametrize("has_started_empty", [False, True])
def test_restore_stages_nothing_if_the_surveyed_data_is_gone(tmp_path: Path, has_started_empty: bool) -> None:
    runner = StepRunner(tmp_path)
    runner.plan = plan_with(data_inode=inode(runner.machine, LIVE))
    run_steps(runner, "claim")
    unmount_data(runner.machine)
    if has_started_empty:
        create_empty_database(runner.machine)
    with pytest.raises(Refusal, match="no longer the directory that the plan has seen"):
        run_steps(runner, "stage")
    assert [path for path in runner.machine.files if ".quorate-" in path] == []


def test_restore_starts_no_member_whose_swapped_data_is_gone(tmp_path: Path) -> None:
    runner = StepRunner(tmp_path)
    runner.plan = plan_with(data_inode=inode(runner.machine, LIVE))
    run_steps(runner, "claim", "stage", "bar", "fence", "swap")
    unmount_data(runner.machine)
    with pytest.raises(Refusal, match="will not start etcd"):
        run_steps(runner, "start")
    assert runner.machine.units["etcd.service"].state == "inactive"


@pytest.mark.parametrize("verb", ["nodes.count_writes", "nodes.put_back"])
def test_rollback_takes_no_other_directory_for_the_previous_data(tmp_path: Path, verb: str) -> None:
    runner = StepRunner(tmp_path)
    run_steps(runner, "claim", "stage", "bar", "fence", "swap", "start")
    unmount_data(runner.machine)
    create_empty_database(runner.machine)
    with pytest.raises(Refusal, match="mount it"):
        runner.run(runner.plan.get_step("swap"), verb)


def test_witness_of_a_servers_rule_exists_from_the_bar_until_clients_are_admitted(tmp_path: Path) -> None:
    server = K3sUnit("etcd", "k3s.service", (2379,))
    runner = StepRunner(tmp_path, plan=plan_with(etcd=server, clients=ClientFirewall(server.unit, (2379,))))
    runner.machine.units[server.unit] = Unit()
    run_steps(runner, "claim", "stage", "bar")
    assert runner.machine.tables == {WITNESS_TABLE}
    run_steps(runner, "admit")
    assert runner.machine.tables == set()


def test_undo_starts_no_member_that_had_no_quorum_and_has_lost_its_data(tmp_path: Path) -> None:
    runner = StepRunner(tmp_path)
    etcd = replace(node_plan("a").etcd, before="activating")
    runner.plan = plan_with(etcd=etcd, data_inode=inode(runner.machine, LIVE))
    run_steps(runner, "claim", "stage", "bar", "fence")
    unmount_data(runner.machine)
    fence = runner.plan.get_step("fence")
    runner.run(fence, fence.undo)
    assert runner.machine.units["etcd.service"].state == "inactive"


def test_start_without_a_swap_needs_the_surveyed_data(tmp_path: Path) -> None:
    runner = StepRunner(tmp_path)
    clients = ClientFirewall("etcd.service", (2379,), firewall=False)
    whole = plan_with(clients=clients, data_inode=inode(runner.machine, LIVE))
    steps = tuple(map(whole.get_step, ("claim", "fence", "start")))
    runner.plan = replace(whole, chosen=replace(whole.chosen, steps=steps))
    run_steps(runner, "claim", "fence", "start", "fence")
    unmount_data(runner.machine)
    with pytest.raises(Refusal, match="is its disk mounted"):
        run_steps(runner, "start")
