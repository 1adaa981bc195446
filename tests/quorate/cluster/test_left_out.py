"""A cluster of which a restore left out nodes: it is judged without them, and the way back is told."""

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

from quorate.cluster.data_source import STREAM, MemberHoldings, MemberSource, describe_member_losses
from quorate.cluster.revision_loss import count_revisions_since, describe_lost_revisions
from quorate.cluster.state import ClusterState, Lineage
from quorate.common.errors import NoAnswer, Refusal
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.membership import exclude_left_out_nodes
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.rules import Finding, collect_findings
from quorate.engine.plan import Plan
from quorate.node.facts.probe import NodeState, PathState
from quorate.node.firewall.block_removed import BLOCK_RULES_FILE, BlockedAddresses
from quorate.node.firewall.client_firewall import NFT_PATH
from quorate.restore import runbook, thaw
from quorate.restore.replace_member import plan_replace_member
from tests.support.cli.runbook_commands import StepRunner
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.operations_on_fakes import OperationsOnFakes

RESTORE = "restore-01M8MTFAYM5RFTMDZ3GRPBQR92"
AWAY = NoAnswer("no route")


def seen(offline: OperationsOnFakes, *fenced: str, away: str = "") -> ClusterState:
    """Member a was restored alone."""
    for name in fenced:
        machine = offline.machines[name]
        for unit in ("etcd.service", "kube-apiserver.service"):
            machine.units[unit].state = "inactive"
    for name in away:
        offline.machines[name].away = True
    whole = offline.as_one(offline.seen)
    rows = tuple(row for row in whole.answering["a"].members if row.name == "a")
    alone = replace(whole.answering["a"], members=rows, leader="a")
    out = dict.fromkeys("bc", RESTORE)
    return replace(whole, etcd={**whole.etcd, "a": alone}, reads={"a": 41}, left_out_by=out)


@pytest.fixture
def offline(tmp_path: Path) -> OperationsOnFakes:
    return OperationsOnFakes(None, tmp_path)  # type: ignore[arg-type]


def found(offline: OperationsOnFakes, there: ClusterState) -> dict[str, Finding]:
    case = DiagnosisContext("demo", offline.settings, there, datetime.now(UTC))
    return {each.message: each for each in collect_findings(case) if each.id not in {"backup-late", "control-plane"}}


def test_left_out_nodes_are_findings_with_next_command(offline: OperationsOnFakes) -> None:
    findings = found(offline, seen(offline, "b", away="c"))
    assert set(findings) == {
        f"{RESTORE} left out b, and it is not a member",
        f"{RESTORE} left out c, and it does not answer",
    }
    assert [str(each.advice) for each in findings.values()] == [
        "quorate replace-member demo b",
        (
            "quorate doctor demo  # if c is off for good, write a new machine into the inventory instead, and run: "
            "quorate hosts ls demo"
        ),
    ]


def test_running_left_out_node_is_a_failure_finding(offline: OperationsOnFakes) -> None:
    (finding,) = (each for each in found(offline, seen(offline, "c")).values() if each.level == "FAIL")
    assert (finding.message, str(finding.advice)) == (
        f"{RESTORE} left out b, and its processes run again",
        "quorate up --detach",
    )


def test_data_of_left_out_node_is_not_offered_for_restore(offline: OperationsOnFakes) -> None:
    lost = replace(seen(offline, "b", "c"), reads={}, etcd=dict.fromkeys("abc", AWAY))
    offered = find_recovery_options(
        exclude_left_out_nodes(DiagnosisContext("demo", offline.settings, lost, datetime.now(UTC)))
    )
    assert {each.member for each in offered} <= {"a", ""}


def test_thaw_does_not_start_left_out_nodes(offline: OperationsOnFakes) -> None:
    with pytest.raises(Refusal, match="in demo only nodes are frozen that restores have left out"):
        thaw.plan_thaw(offline.request("thaw"), seen(offline, "b", "c"), {})


def test_next_restore_leaves_out_same_absent_node(offline: OperationsOnFakes) -> None:
    there = replace(seen(offline, "c", away="b"), etcd=dict.fromkeys("abc", AWAY), reads={})
    whole = runbook.plan_restore(offline.request("restore"), there)
    assert whole.chosen.without == ("b",)
    assert [share.member for share in whole.chosen.shares] == ["a", "c"]
    assert not {"node-unreachable", "majority-unreachable"} & {gate.id for gate in whole.refusals}


def replaced(offline: OperationsOnFakes, there: ClusterState) -> Plan:
    return plan_replace_member(offline.request("replace-member", member="b"), there, {})


def test_replacement_brings_back_one_left_out_node(offline: OperationsOnFakes, tmp_path) -> None:
    there = seen(offline, "b", away="c")
    rule = " ".join(f"ip saddr {each} tcp dport {{ 11, 1 }} reject" for each in ("127.0.0.2", "127.0.0.3"))
    a = there.nodes["a"]
    assert isinstance(a, NodeState)
    file = PathState("regular file", "root:root", "644", "1", 10)
    shut = replace(a, paths={**a.paths, BLOCK_RULES_FILE: file}, texts={BLOCK_RULES_FILE: rule})
    whole = replaced(offline, replace(there, nodes={**there.nodes, "a": shut}))
    assert whole.refusals == ()
    assert [share.member for share in whole.chosen.shares] == ["a", "b"]
    assert whole.chosen.absent == BlockedAddresses(("127.0.0.3",), (11, 1), "etcd.service")
    keys = [step.key for step in whole.chosen.steps]
    assert keys[keys.index("weigh") + 1 : keys.index("weigh") + 3] == ["shut-out", "remove"]
    assert keys[-4:] == ["verify", "start-api", "unbar", "release"]
    runner = StepRunner(tmp_path, plan=whole)
    runner.machine.files[NFT_PATH] = ""
    steps = map(whole.get_step, ("claim", "shut-out"))
    commands = "".join(line for step in steps for line in runner.run(step, step.verb))
    assert ("saddr 127.0.0.2" in commands, "saddr 127.0.0.3" in commands) == (False, True)


def test_replacement_lifts_a_rule_of_the_returning_node_against_a_present_member(offline: OperationsOnFakes) -> None:
    there = seen(offline, "b", away="c")
    b, file = there.reachable["b"], PathState("regular file", "root:root", "644", "1", 10)
    rule = " ".join(f"ip saddr {each} tcp dport {{ 11, 1 }} reject" for each in ("127.0.0.1", "127.0.0.3"))
    stale = replace(b, paths={**b.paths, BLOCK_RULES_FILE: file}, texts={BLOCK_RULES_FILE: rule})
    whole = replaced(offline, replace(there, nodes={**there.nodes, "b": stale}))
    assert whole.chosen.absent == BlockedAddresses(("127.0.0.3",), (11, 1), "etcd.service")


class TestRevisions:
    """The numbers that a second person reads before a yes; a restore skips a thousand million."""

    X, Y, Z = "c0ffee", "beef", "cafe"
    ONCE = (Lineage("r1", X, Y, 1_000_000_050, 50),)
    TWICE = (*ONCE, Lineage("r2", Y, Z, 2_000_000_060, 1_000_000_080))

    def cluster(self, id_: str, revision: int, links: tuple[Lineage, ...]) -> ClusterState:
        etcd = {"a": etcd_status("1", cluster_id=id_, revision=revision)}
        return ClusterState(nodes={}, etcd=etcd, lineages=links)

    @pytest.mark.parametrize(
        ("id_", "now", "links", "origin", "revision", "lost"),
        [
            (X, 60, (), X, 41, 19),
            (Y, 1_000_000_057, ONCE, Y, 1_000_000_055, 2),
            (Y, 1_000_000_057, ONCE, X, 50, 7),  # the same backup again
            (Y, 1_000_000_057, ONCE, X, 41, 16),  # an older one
            (Y, 1_000_000_057, ONCE, X, 55, 7),  # what was given up before is not lost again
            (Z, 2_000_000_061, TWICE, X, 50, 31),
            (Y, 1_000_000_070, TWICE, Z, 2_000_000_090, 0),  # a moment that is newer than all else that is known
            (Z, 2_000_000_061, (*ONCE, Lineage("r2", Y, Z, 2_000_000_060, 50)), X, 41, 10),
            (Z, 2_000_000_061, (), X, 41, 0),  # how they belong together is on no record
        ],
    )
    def test_lost_revisions_exclude_revision_bumps(
        self, id_: str, now: int, links: tuple[Lineage, ...], origin: str, revision: int, lost: int
    ) -> None:
        assert count_revisions_since(self.cluster(id_, now, links), origin, revision) == lost

    def test_lost_revisions_are_shown_with_both_numbers_within_one_cluster_id(self) -> None:
        same, other = self.cluster(self.X, 60, ()), self.cluster(self.Y, 1_000_000_057, self.ONCE)
        assert (
            describe_lost_revisions(same, self.X, 41)
            == "at least 19 revisions: the highest on record is 60, the restored one is 41"
        )
        assert describe_lost_revisions(other, self.X, 50) == "at least 7 revisions"
        assert describe_lost_revisions(same, self.X, 60) == ""

    def test_losses_of_member_source_exclude_revision_bumps(self) -> None:
        there = self.cluster(self.Y, 1_000_000_057, self.ONCE)
        source, holdings = MemberSource("b", STREAM), MemberHoldings("b", self.X, 45)
        assert "at least 12 revisions" in list(describe_member_losses(source, holdings, there))
