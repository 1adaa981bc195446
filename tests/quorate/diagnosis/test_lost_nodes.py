"""A node that is gone for good: left out of the restore, and shut out should it come back."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Plan
from quorate.node.facts.probe import NodeState, PathState, UnitState
from quorate.node.firewall.block_removed import (
    BLOCK_RULES_FILE,
    BLOCK_TABLE,
    BlockedAddresses,
    BlockRule,
    flatten_text,
    list_blocked_addresses,
    list_member_addresses,
    list_removed_node_followups,
)
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.node.flags.etcd_servers_flag import list_flag_followups
from quorate.restore.former_members import MemberChanges, describe_member_changes
from quorate.restore.runbook import plan_restore
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.stopped_clusters import BOTH_REASONS, CLUSTER_DOWN, RESTORABLE_NODE, TWO_NODES_GONE
from tests.support.daemon.request_changes import change_request
from tests.support.demo_plans import plan_without_c
from tests.support.restore.lost_quorum import WHOLE

FILE = PathState("regular file", "root:root", "644", "1", 10)
ABSENT = BlockedAddresses(("10.0.0.3", "fd00::3"), (2379, 2380), "etcd.service")
OLD = BlockedAddresses(("10.0.0.2",), (2379, 2380), "etcd.service")


def made(root: Path, *without: str, off: tuple[str, ...] = ()) -> Plan:
    return planned(root, TWO_NODES_GONE, without=without, powered_off=off)


def planned(root: Path, there: ClusterState, **asked: Any) -> Plan:
    whole = inventory(root)
    request = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions()
    )
    return plan_restore(change_request(request, **asked), there)


def test_restore_without_lost_member_forms_cluster_of_others(tmp_path: Path) -> None:
    whole = made(tmp_path, "b", "c", off=tuple(f"{name}={how}" for name, how in BOTH_REASONS.items()))
    assert whole.refusals == ()
    assert [share.member for share in whole.chosen.shares] == ["a"]
    assert whole.initial_cluster == "a=https://127.0.0.1:1"
    assert whole.chosen.absent == BlockedAddresses(("127.0.0.2", "127.0.0.3"), (11, 1), "etcd.service")
    keys = [step.key for step in whole.chosen.steps]
    assert keys[keys.index("bar") + 1] == "shut-out"
    text = " ".join((*whole.losses, *whole.afterwards))
    assert "b, c are 2 of the 3 members of the old cluster" in text
    assert "`quorate replace-member demo c` makes it a member" in text


def test_leaving_out_a_majority_needs_confirmation_that_it_is_off(tmp_path: Path) -> None:
    assert [gate.id for gate in made(tmp_path, "b", "c").refusals] == ["majority-unreachable"]


def test_reachable_member_cannot_be_left_out(tmp_path: Path) -> None:
    with pytest.raises(BadInput, match="a can be reached"):
        made(tmp_path, "a")


def test_restore_plan_of_all_members_blocks_no_address(tmp_path: Path) -> None:
    assert "shut-out" not in [step.key for step in made(tmp_path).chosen.steps]
    assert plan_without_c().chosen.digest() != replace(plan_without_c().chosen, without=(), absent=None).digest()


def test_host_names_are_not_used_as_blocked_addresses(tmp_path: Path) -> None:
    members = inventory(tmp_path).clusters["demo"].members
    named = (members[0].model_copy(update={"host": "a.example"}),)
    assert list(list_member_addresses(named)) == ["127.0.0.1"]


EXCLUSION = BlockRule(ABSENT, "/var/lib/quorate/demo/restore-2")
RULES_OF = {name: str(BlockRule(each, "")._rules()) for name, each in {"now": ABSENT, "old": OLD}.items()}


def seen(
    *paths: str, tables: frozenset[str] = frozenset(), loaded: bool = True, rules: str = "now", former: str = ""
) -> NodeState:
    unit = UnitState("etcd.service", "loaded", "active", drop_ins=(ABSENT.drop_in,) if loaded else ())
    texts = {BLOCK_RULES_FILE: flatten_text(RULES_OF[rules])} if BLOCK_RULES_FILE in paths else {}
    there = (*paths, NFT_PATH)
    if former:
        texts, there = {**texts, EXCLUSION.former: flatten_text(RULES_OF[former])}, (*there, EXCLUSION.former)
    return NodeState(paths=dict.fromkeys(there, FILE), units={"etcd.service": unit}, tables=tables, texts=texts)


def words(acts: object) -> list[str]:
    return [act.argv[0].rpartition("/")[2] for act in acts]  # type: ignore[attr-defined]


BOTH_FILES, LOADED = (BLOCK_RULES_FILE, ABSENT.drop_in), frozenset({BLOCK_TABLE})
LAID = ["install", "systemd-run", "install", "xargs", "systemctl"]
LIFTED = ["nft", "rm", "rm", "systemctl"]


@pytest.mark.parametrize(
    ("there", "acts"),
    [
        (seen(loaded=False), LAID),
        (seen(*BOTH_FILES, loaded=False), LAID),  # cut off before the reload
        (seen(*BOTH_FILES), LAID),  # after a reboot in which etcd was barred from starting
        (seen(*BOTH_FILES, tables=LOADED), []),
        (NodeState(), []),  # there is no firewall to do it with
    ],
)
def test_left_out_member_is_blocked_now_and_at_every_etcd_start(there: NodeState, acts: list[str]) -> None:
    assert words(EXCLUSION.shut_out(there, 0)) == acts


def test_unblocking_member_removes_rule_and_files() -> None:
    assert words(EXCLUSION.let_in(seen(*BOTH_FILES, tables=LOADED), 0)) == LIFTED
    assert EXCLUSION.let_in(seen(loaded=False), 0) == ()


def test_undo_puts_back_block_rule_of_earlier_restore() -> None:
    earlier = seen(*BOTH_FILES, tables=LOADED, rules="old")
    assert words(EXCLUSION.shut_out(earlier, 0)) == ["install", "nft", *LAID]
    assert EXCLUSION.shut_out(seen(*BOTH_FILES, tables=LOADED, former="old"), 0) == ()
    assert words(EXCLUSION.let_in(seen(*BOTH_FILES, tables=LOADED, former="old"), 0)) == ["nft", "install", *LAID[2:]]
    assert EXCLUSION.let_in(seen(*BOTH_FILES, tables=LOADED, rules="old", former="old"), 0) == ()


def test_block_rule_is_removed_when_all_are_members_again() -> None:
    nobody = replace(EXCLUSION, absent=replace(ABSENT, addresses=()))
    assert words(nobody.shut_out(seen(*BOTH_FILES, tables=LOADED), 0)) == ["install", *LIFTED]
    assert nobody.shut_out(seen(loaded=False, former="now"), 0) == ()
    assert words(nobody.let_in(seen(loaded=False, former="now"), 0)) == ["install", *LAID[2:]]


def test_restore_of_all_members_removes_old_block_rule_after_fence(tmp_path: Path) -> None:
    shut = replace(
        RESTORABLE_NODE,
        paths={**RESTORABLE_NODE.paths, BLOCK_RULES_FILE: FILE},
        texts={BLOCK_RULES_FILE: flatten_text(RULES_OF["old"])},
    )
    whole = planned(tmp_path, replace(CLUSTER_DOWN, nodes={"a": shut, "b": RESTORABLE_NODE, "c": RESTORABLE_NODE}))
    assert whole.chosen.absent == BlockedAddresses((), (11, 1), "etcd.service")
    keys = [step.key for step in whole.chosen.steps]
    assert keys[keys.index("fence") + 1] == "shut-out"
    assert whole.chosen.steps[keys.index("shut-out")].title == "Let in who was shut out before"


def test_block_rule_covers_ipv4_ipv6_and_both_directions() -> None:
    rules = EXCLUSION.shut_out(seen(loaded=False), 0)[0].stdin  # type: ignore[index]
    for line in ("ip saddr 10.0.0.3", "ip daddr 10.0.0.3", "ip6 saddr fd00::3", "ip6 daddr fd00::3"):
        assert f"{line} tcp dport {{ 2379, 2380 }} reject with tcp reset" in rules
    assert list_blocked_addresses(NodeState(texts={BLOCK_RULES_FILE: flatten_text(rules)})) == ABSENT.addresses


@pytest.mark.parametrize(
    ("without", "risk"),
    [
        (("c",), "c is left out. If it comes back, it has no quorum in the old cluster"),
        (
            ("b", "c"),
            "b, c are 2 of the 3 members of the old cluster. If they start again, they accept writes on the old data",
        ),
    ],
)
def test_left_out_nodes_are_one_loss_and_what_to_do_about_them_follows_afterwards(
    without: tuple[str, ...], risk: str, tmp_path: Path
) -> None:
    plan = made(tmp_path, *without)
    assert [each for each in plan.losses if each not in made(tmp_path).losses] == [risk]
    assert "Nothing stops them while no daemon runs" in str(plan.afterwards)
    assert (risk in plan.afterwards) == (len(without) > 1)
    assert ("`systemctl disable --now etcd.service`" in str(plan.afterwards)) == (len(without) > 1)


def test_node_without_numeric_address_is_not_said_to_be_blocked(tmp_path: Path) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    urls = ("https://c.example:1",)
    named = settings.members[2].model_copy(update={"host": "c.example", "peer_urls": urls, "client_urls": urls})
    blocks = [each for each in list_removed_node_followups(settings, "demo", (named,)) if "blocked" in each]
    assert blocks == ["c is not blocked, because it has no numeric address"]


@pytest.mark.parametrize(
    ("servers", "is_in_doubt"),
    [("http://127.0.0.1:11", False), ("http://10.0.0.3:11", True), ("${SERVERS}", True), ("", True)],
)
def test_only_a_flag_that_may_name_the_lost_member_is_left_to_a_person(servers: str, is_in_doubt: bool) -> None:
    api_server = UnitState("kube-apiserver.service", argv=("kube-apiserver", f"--etcd-servers={servers}"))
    settings, node = WHOLE.cluster("demo"), NodeState(units={"kube-apiserver.service": api_server})
    doubt = "Quorate cannot change --etcd-servers on a. If it has http://10.0.0.3:11, remove or replace that URL"
    assert list(list_flag_followups(settings, {"a": node}, settings.members[2:])) == [doubt] * is_in_doubt


def test_left_out_member_that_the_backup_does_not_know_is_not_said_to_stay() -> None:
    assert list(describe_member_changes(MemberChanges(added=("b", "c")), left_out=("c",))) == [
        "the backup does not know b at its present address; it stays a member"
    ]


def test_advice_for_left_out_static_pod_moves_manifest_to_fenced_path(
    tmp_path: Path,
) -> None:
    settings = inventory(tmp_path).clusters["demo"]
    manifest = "/etc/kubernetes/manifests/etcd.yaml"
    pods = settings.model_copy(update={"etcd": settings.etcd.model_copy(update={"manifest": manifest})})
    assert f"`mv {manifest} /etc/kubernetes/etcd.yaml.quorate-fenced`" in " ".join(
        list_removed_node_followups(pods, "demo", pods.members[1:])
    )
