"""A server of K3s or RKE2 joins its cluster again, and never founds a new one."""

import getpass
import grp
import os
import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorate.cluster.lost_data import list_lone_servers
from quorate.common.converge import Decide, converge
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.rules import collect_findings
from quorate.engine.plan import Plan
from quorate.etcd.members import ListedMember
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.inventory.machines import Member
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.distributions.rejoin import (
    RejoinSituation,
    build_join_file,
    describe_differing_keys,
    list_join_problems,
    list_rejoin_followups,
)
from quorate.node.distributions.server_state import ServerState
from quorate.node.facts.probe import NodeState
from quorate.node.join.member_join import MemberRejoin
from quorate.remote.command import Command
from quorate.restore.replace_member import plan_replace_member, select_rejoin_steps
from tests.support.cluster.demo_cluster import LIVE, etcd_status
from tests.support.demo_plans import replacement_plan
from tests.support.k3s_data import LocalServer
from tests.support.node.local_node import LocalNode, LocalNodes
from tests.support.operations_on_fakes import OperationsOnFakes

FIRST, SECOND = (
    Member(name=name, host=host, peer_urls=(f"https://{host}:2380",), client_urls=(f"https://{host}:2379",))
    for name, host in (("a", "192.0.2.1"), ("b", "192.0.2.2"))
)


def make_server(root: Path, program: str = "k3s") -> LocalServer:
    """Make a first server, which has made its token itself."""
    server = LocalServer(root, program)
    server.write_unit("--cluster-init")
    server.write_file("data/server/token", "K10::server:word\n")
    server.write_file("data/server/tls/server-ca.crt", "an authority")
    return server


@pytest.fixture
def server(tmp_path: Path) -> LocalServer:
    return make_server(tmp_path / "a")


@pytest.fixture(scope="module")
def peer_state(tmp_path_factory: pytest.TempPathFactory) -> ServerState:
    return make_server(tmp_path_factory.mktemp("b")).read_state()


def read_situation(server: LocalServer, peer_state: ServerState, peer: Member = SECOND) -> RejoinSituation:
    return RejoinSituation(DISTRIBUTION_BY_ID[server.program], FIRST, server.read_state(), peer, peer_state)


def build_rejoin(server: LocalServer, peer_state: ServerState) -> MemberRejoin:
    data = DataDir(f"{server.server_dir}/db/etcd", "replace-1", f"{server.root}/home")
    owner = DirectoryOwnership(f"{getpass.getuser()}:{grp.getgrgid(os.getgid()).gr_name}")
    return MemberRejoin(build_join_file(read_situation(server, peer_state)), data, owner)


def carry_out(rejoin: MemberRejoin, decide: Decide[NodeState, Command]) -> None:
    converge(LocalNode(LocalNodes(), rejoin.look()), decide, 60, time, lambda _: None)


def test_first_server_has_an_address_and_its_token_until_it_has_data(
    server: LocalServer, peer_state: ServerState
) -> None:
    server.write_file("data/server/db/etcd/member/wal/0.wal", "old")
    rejoin = build_rejoin(server, peer_state)
    carry_out(rejoin, rejoin.prepare)
    carry_out(rejoin, rejoin.data.swap)
    carry_out(rejoin, rejoin.remove_file)
    state = server.read_state()
    assert (state.settings.get_value("server"), state.password) == ("https://192.0.2.2:6443", "word")
    assert state.settings.get_value("token-file") == f"{server.server_dir}/token"
    assert "word" not in rejoin.file.text.replace(str(server.root), "")
    assert not list(Path(rejoin.data.live).iterdir())
    assert Path(rejoin.data.kept, "member/wal/0.wal").read_text() == "old"

    server.write_file("data/server/db/etcd/member/wal/0.wal", "new")
    carry_out(rejoin, rejoin.remove_file)
    assert not Path(rejoin.file.path).exists()


@pytest.mark.parametrize("has_data", [True, False])
def test_undo_leaves_the_address_only_to_a_server_without_data(
    server: LocalServer, peer_state: ServerState, *, has_data: bool
) -> None:
    server.write_file("data/server/db/etcd/member/wal/0.wal" if has_data else "data/server/db/other", "old")
    rejoin = build_rejoin(server, peer_state)
    carry_out(rejoin, rejoin.prepare)
    carry_out(rejoin, rejoin.undo)
    assert (Path(rejoin.file.path).exists(), Path(rejoin.data.staged).exists()) == (not has_data, False)
    assert build_rejoin(server, peer_state).file == rejoin.file


def test_tombstone_in_a_mount_point_refuses_before_any_change(server: LocalServer, peer_state: ServerState) -> None:
    server.write_file("data/server/db/etcd/tombstone", "")
    rejoin = build_rejoin(server, peer_state)
    mounted = replace(rejoin, data=replace(rejoin.data, live=f"{rejoin.data.live}/member", mounted=True))
    with pytest.raises(Refusal, match="tombstone"):
        carry_out(mounted, mounted.prepare)
    assert not Path(rejoin.file.path).exists()


def test_argument_of_the_unit_decides_the_address(server: LocalServer, peer_state: ServerState) -> None:
    server.write_unit("--server https://balancer:6443 --token word")
    situation = read_situation(server, peer_state)
    assert build_join_file(situation).text == 'server: "https://balancer:6443"\n'
    assert not list(list_rejoin_followups(situation))


def test_rke2_joins_at_its_own_port_also_over_ipv6(tmp_path: Path, peer_state: ServerState) -> None:
    peer = SECOND.model_copy(update={"peer_urls": ("https://[2001:db8::2]:2380",)})
    assert read_situation(make_server(tmp_path, "rke2"), peer_state, peer).url == "https://[2001:db8::2]:9345"


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        ("--token other", "is not that of b"),
        ("--token-file /missing", "has no valid token"),
        ("--server https://192.0.2.1:6443", "names the server itself"),
        ("--server=", "would found a new cluster"),
        ("--cluster-reset", "has the setting cluster-reset"),
    ],
)
def test_server_that_could_not_join_is_found(
    server: LocalServer, peer_state: ServerState, arguments: str, problem: str
) -> None:
    server.write_unit(arguments)
    (found,) = list_join_problems(read_situation(server, peer_state), f"{server.server_dir}/db/etcd")
    assert problem in found


def test_other_authority_is_named(server: LocalServer, peer_state: ServerState) -> None:
    assert describe_differing_keys(read_situation(server, peer_state)) == ""
    server.write_file("data/server/tls/server-ca.crt", "that of a new cluster")
    assert "tls/server-ca.crt" in describe_differing_keys(read_situation(server, peer_state))


def plan_rejoin(root: Path, own: ServerState | NoAnswer, peer_state: ServerState) -> Plan:
    fakes = OperationsOnFakes(None, root)  # type: ignore[arg-type]
    fakes.machines["a"].units["etcd.service"].state = "failed"
    request = fakes.request("replace-member")
    request = replace(request, settings=request.settings.model_copy(update={"distribution": "k3s"}))
    return plan_replace_member(request, fakes.seen, {}, {"a": own, "b": peer_state, "c": peer_state})


def test_plan_gives_the_address_before_it_stops_and_adds_no_member(tmp_path: Path, peer_state: ServerState) -> None:
    plan = plan_rejoin(tmp_path, replace(peer_state, etcd_dir=LIVE), peer_state)
    keys = [step.key for step in plan.chosen.steps]
    assert keys[:9] == ["claim", "bar", "prepare", "fence", "weigh", "remove", "swap", "start", "vote"]
    assert not {"add", "promote"} & set(keys)
    assert not {"no-program", "keys-differ"} & {gate.id for gate in plan.refusals}
    assert "founds a new cluster" in plan.afterwards[-1]


def test_blocked_server_is_stopped_and_let_in_before_its_connection_is_tried() -> None:
    keys = [step.key for step in select_rejoin_steps(lets_in=True, asks_api=True)]
    assert keys[:7] == ["claim", "bar", "fence", "shut-out", "prepare", "weigh", "remove"]


def test_unknown_settings_refuse_the_plan(tmp_path: Path, peer_state: ServerState) -> None:
    plan = plan_rejoin(tmp_path, NoAnswer("a timed out"), peer_state)
    (gate,) = (each for each in plan.refusals if each.id == "cannot-join")
    assert (gate.overridable, "a timed out" in gate.evidence) == (False, True)


def diagnose_lone_server(tmp_path: Path, *, revision: int, cluster_id: str) -> tuple[Finding, Plan]:
    """Diagnose a cluster in which `a` knows no other member, and plan the replacement of `a`."""
    fakes = OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]
    request = fakes.request("replace-member")
    settings = request.settings.model_copy(update={"distribution": "k3s"})
    rows = tuple(ListedMember(each.name, each.name, each.peer_urls, ()) for each in settings.members)
    majority = {name: etcd_status(name, members=rows, leader="b", revision=41) for name in "bc"}
    lone = etcd_status("a", members=rows[:1], leader="a", revision=revision, cluster_id=cluster_id)
    seen = replace(fakes.seen, etcd={"a": lone, **majority}, reads={"a": revision, "b": 41, "c": 41})
    assert list_lone_servers(settings, replace(seen, etcd={**seen.etcd, "c": NoAnswer("is down")})) == ()
    first, *_ = collect_findings(DiagnosisContext("demo", settings, seen, datetime.now(UTC)))
    request = replace(request, settings=settings, options=replace(request.options, member="a"))
    return first, plan_replace_member(request, seen, {})


@pytest.mark.parametrize(("revision", "cluster_id"), [(2, "c1"), (2, "another"), (40, "c1")])
def test_lone_server_is_replaced_and_the_loss_of_its_writes_is_named(
    tmp_path: Path, revision: int, cluster_id: str
) -> None:
    finding, plan = diagnose_lone_server(tmp_path, revision=revision, cluster_id=cluster_id)
    (way,) = finding.ways
    assert (finding.id, way.id, way.is_lossless) == ("impostor", "replace-member", False)
    assert "the writes that a has accepted" in way.loses
    assert way.loses in plan.losses
    assert not {"member-healthy", "impostor", "mixed-ids"} & {gate.id for gate in plan.refusals}


def test_lone_server_that_is_ahead_is_reported_but_not_offered_for_replacement(tmp_path: Path) -> None:
    finding, plan = diagnose_lone_server(tmp_path, revision=42, cluster_id="c1")
    assert (finding.id, finding.ways) == ("impostor", ())
    assert "member-healthy" in {gate.id for gate in plan.refusals}


@pytest.mark.parametrize("revision", [2, 42])
def test_finding_of_lone_server_warns_that_a_reset_can_delete_the_other_data(tmp_path: Path, revision: int) -> None:
    finding, _plan = diagnose_lone_server(tmp_path, revision=revision, cluster_id="c1")
    assert "`--cluster-reset` was run on a, it can make the other servers delete their data" in finding.evidence
    assert "stop K3s on a at once" in finding.evidence


def test_digest_of_other_replacements_has_no_join_file() -> None:
    assert "join_file" not in replacement_plan().chosen.dump_approved_fields()["replaced"]
