"""Real API servers use the other members while one is defragmented, and return to it."""

import shlex
from collections.abc import Iterator

import pytest

from deploy.lab.https import Caller
from deploy.lab.lab import Node, load
from deploy.lab.ready import api_identity
from quorate.node.firewall.api_drain import (
    END_DRAIN,
    ApiConnection,
    build_connection_listing,
    build_drain,
    parse_api_connections,
)
from quorate.remote.command import Command
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.replaced_member import read_status
from tests.support.e2e.rolling_work import on_node
from tests.support.waiting import wait_until
from tests.tools.bench.maintenance import leave_old_revisions
from tests.tools.bench.prober import write_config_map

pytestmark = [pytest.mark.lab, pytest.mark.long]
DATA_MIB = 48
ANY_SIZE = work.override("not-worth-it")


@pytest.fixture(scope="module", params=["external", "systemd"])
def served(request: pytest.FixtureRequest) -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("r", members=3, control_plane=request.param):
        with work.edit_cluster(quorate) as cluster:
            cluster["ssh"]["forward"] = True  # Quorate's own connection then begins on a node with an API server
        load(quorate.lab, DATA_MIB)
        yield quorate


def run_on_api_node(quorate: QuorateCli, command: Command) -> str:
    return on_node(quorate, quorate.lab.api_nodes[0], f"printf %s {shlex.quote(command.stdin)} | {command}")


def list_connections(quorate: QuorateCli, *members: Node) -> frozenset[ApiConnection]:
    listing = build_connection_listing(each.client_url for each in members)
    return parse_api_connections(run_on_api_node(quorate, listing))


def assert_drain_has_ended(quorate: QuorateCli) -> None:
    assert not any("quorate" in on_node(quorate, each, "nft list tables") for each in quorate.lab.api_nodes)
    wait_until(lambda: all(list_connections(quorate, each) for each in quorate.lab.nodes), 120, 0.5)


def test_maintenance_moves_api_servers_off_each_member_and_back(served: QuorateCli) -> None:
    leave_old_revisions(served.lab, DATA_MIB, 2)
    before = list_connections(served, *served.lab.nodes)
    with work.lose_no_write(served):
        result = work.run_runbook(served, "maintain", *ANY_SIZE)
    work.assert_whole(served, result, "maintained")
    assert result["findings"] == []
    assert_drain_has_ended(served)
    assert len(before & list_connections(served, *served.lab.nodes)) < len(before) / 10  # a port may be used again


def test_drain_of_a_killed_daemon_is_ended_by_the_next_one(served: QuorateCli) -> None:
    leave_old_revisions(served.lab, DATA_MIB, 3)
    with work.begin_runbook(served, "maintain", *ANY_SIZE) as running:
        assert running.reach("compact")
        awaited = "until nft list tables | grep -q quorate-drain; do :; done"
        on_node(served, served.lab.api_nodes[0], f"timeout 120 sh -c '{awaited}'")
        served.kill("daemon")
        wait_until(lambda: served.run("up", "--detach").returncode == 0, 300, 0.5)
        work.assert_whole(served, running.finish(), "maintained")
    assert_drain_has_ended(served)


def test_node_without_nft_keeps_its_connections_and_is_named(served: QuorateCli) -> None:
    leave_old_revisions(served.lab, DATA_MIB, 4)
    node, before = served.lab.api_nodes[0], list_connections(served, *served.lab.nodes)
    on_node(served, node, "mv /usr/sbin/nft /root/nft")
    try:
        result = work.run_runbook(served, "maintain", *ANY_SIZE)
    finally:
        on_node(served, node, "mv /root/nft /usr/sbin/nft")
    assert [node.name in each and "nft" in each for each in result["findings"]] == [True] * 3
    assert before <= list_connections(served, *served.lab.nodes)


def test_drained_api_server_avoids_a_blocked_member_and_returns_by_itself(served: QuorateCli) -> None:
    member = next(each for each in served.lab.nodes if not read_status(served.lab, each).leads)
    caller = Caller(served.lab.api_nodes[0].api_url, api_identity(served.lab), 8)
    for command in build_drain({*list_connections(served, member), ApiConnection(9, "::1", 2379, 0)}, 15):
        run_on_api_node(served, command)
    on_node(served, member, "systemctl kill -s STOP etcd")
    try:
        assert not list_connections(served, member)
        for _ in range(12):  # every third request would go to it
            write_config_map(caller)
    finally:
        on_node(served, member, "systemctl kill -s CONT etcd")
    wait_until(lambda: bool(list_connections(served, member)), 120, 0.5)
    run_on_api_node(served, END_DRAIN)
    assert_drain_has_ended(served)
