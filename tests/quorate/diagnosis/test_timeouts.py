"""A time-out is told as a time-out, and a lost quorum as lost where there is evidence of it."""

from dataclasses import replace

import pytest

from quorate.backup_runbooks.backup_checks import explain_failed_reads
from quorate.cluster.late_answers import LONGER_LOOK_S
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.quorum import get_quorum_state
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.remedies import find_remedies
from quorate.diagnosis.rules import collect_findings
from quorate.engine.options import MemberOptions
from quorate.restore import replace_gates
from quorate.restore.gates import check_members_readable
from quorate.rolling import certificate_gates, membership_gates, rolling_gates, update_member
from quorate.rolling.maintain import plan_maintain
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.cluster_states import NO_ANSWER
from tests.support.rolling.rolling_states import etcd_node, observe, request, settings

LATE = NoAnswer("no answer within 10 s", late=True)
LONGER_LOOK = "quorate --timeout 60s inspect demo"
HEALTHY = observe()
LEADERLESS = replace(HEALTHY.answering["a"], leader="")
WIPED = {name: etcd_node(name, "inactive", data=False) for name in "bc"}


def without_reads(nodes: dict | None = None, **etcd: object) -> ClusterState:
    """Return a cluster in which every read has timed out."""
    return replace(
        HEALTHY, nodes=HEALTHY.nodes | (nodes or {}), etcd=HEALTHY.etcd | etcd, reads={}, late_reads=frozenset("abc")
    )


def build_case(seen: ClusterState) -> DiagnosisContext:
    return DiagnosisContext("demo", settings(remedies={"default": "act", "data_lost": "act"}), seen, BACKUP_TIME)


def get_first_finding(seen: ClusterState) -> Finding:
    return collect_findings(build_case(seen))[0]


UNDECIDED = {
    "only the reads": without_reads(),
    "two members": without_reads(b=LATE, c=LATE),
    "all members": without_reads(a=LATE, b=LATE, c=LATE),
    "everything": without_reads(dict.fromkeys("abc", LATE), a=LATE, b=LATE, c=LATE),
    "one member, and one is wiped": without_reads({"c": WIPED["c"]}, b=LATE, c=NO_ANSWER),
    "frozen nodes": without_reads(dict.fromkeys("abc", LATE), a=NO_ANSWER, b=NO_ANSWER, c=NO_ANSWER),
    "wiped nodes": without_reads(dict.fromkeys("bc", LATE), a=LEADERLESS, b=NO_ANSWER, c=NO_ANSWER),
}


@pytest.mark.parametrize("seen", UNDECIDED.values(), ids=UNDECIDED)
def test_timeouts_alone_lead_to_a_longer_look(seen: ClusterState) -> None:
    case = build_case(seen)
    (finding,) = collect_findings(case)
    assert (finding.id, finding.level, str(finding.advice)) == ("timed-out", "FAIL", LONGER_LOOK)
    assert get_quorum_state(case) == "unknown"
    assert [way.command for way in find_recovery_options(case)] == [LONGER_LOOK]


@pytest.mark.parametrize("seen", UNDECIDED.values(), ids=UNDECIDED)
def test_longer_look_that_fails_too_advises_no_further_one(seen: ClusterState) -> None:
    finding = get_first_finding(replace(seen, timeout_s=LONGER_LOOK_S))
    assert finding.id in {"quorum-lost", "majority-unreachable", "unreadable"}
    assert "--timeout" not in str(finding.advice)


def test_timeout_finding_names_what_did_answer() -> None:
    finding = get_first_finding(without_reads({"c": LATE}, c=LATE))
    assert finding.evidence.startswith("answered: over SSH a, b; etcd with a leader on a, b. Not answered: ")


LOST = {
    "connections are refused": without_reads(WIPED, b=NO_ANSWER, c=NO_ANSWER),
    "the member that answers has no leader": without_reads(a=LEADERLESS, b=LATE, c=LATE),
    "the nodes show that etcd is stopped": without_reads(WIPED, b=LATE, c=LATE),
}


@pytest.mark.parametrize("seen", LOST.values(), ids=LOST)
def test_lost_quorum_with_evidence_is_told_at_the_first_look(seen: ClusterState) -> None:
    finding = get_first_finding(seen)
    assert (finding.id, finding.ways[-1].id) == ("quorum-lost", "backup")
    assert get_quorum_state(build_case(seen)) == "lost"


@pytest.mark.parametrize("slow", ["a", "c"], ids=["the survivor", "a lost member"])
def test_restore_is_advised_despite_a_slow_node_until_a_longer_look_has_failed(slow: str) -> None:
    seen = without_reads(WIPED | {slow: LATE}, a=LEADERLESS, b=NO_ANSWER, c=NO_ANSWER)
    finding = get_first_finding(seen)
    assert (finding.id, finding.advice.format_command()) == ("quorum-lost", "quorate restore demo --from-member a")
    waited = get_first_finding(replace(seen, timeout_s=LONGER_LOOK_S))
    assert waited.advice.format_command() == "quorate page node-unreachable"


@pytest.mark.parametrize(("node", "command"), [(NO_ANSWER, "quorate doctor demo"), (LATE, LONGER_LOOK)])
def test_silent_majority_is_awaited_longer_only_if_it_accepts_connections(node: NoAnswer, command: str) -> None:
    finding = get_first_finding(without_reads(dict.fromkeys("bc", node), a=LEADERLESS, b=LATE, c=LATE))
    assert (finding.id, str(finding.advice)) == ("majority-unreachable", command)


@pytest.mark.parametrize("late", ["node", "etcd", "node and etcd"])
def test_one_slow_member_is_not_lost_and_has_no_remedy(late: str) -> None:
    seen = replace(
        HEALTHY,
        nodes=HEALTHY.nodes | ({"c": LATE} if "node" in late else {}),
        etcd=HEALTHY.etcd | ({"c": LATE} if "etcd" in late else {}),
    )
    (finding,) = collect_findings(build_case(seen))
    assert (finding.id, finding.level, str(finding.advice)) == ("timed-out", "WARN", LONGER_LOOK)
    assert find_remedies(build_case(seen)) == ()
    waited = build_case(replace(seen, timeout_s=LONGER_LOOK_S))
    assert collect_findings(waited)[0].id == ("member-lost" if "etcd" in late else "node-unreachable")
    assert [remedy for remedy in find_remedies(waited) if remedy.mode == "act"] == []


def test_restore_is_refused_while_the_quorum_is_undecided() -> None:
    assert "may only be slow" in check_members_readable(settings(), without_reads())
    assert check_members_readable(settings(), replace(without_reads(), timeout_s=LONGER_LOOK_S)) == ""


def test_rolling_plan_after_timeouts_points_to_no_restore() -> None:
    plan = plan_maintain(request(settings()), replace(without_reads(), timeout_s=LONGER_LOOK_S), {})
    (gate,) = (each for each in plan.refusals if each.id == "no-quorum")
    assert gate.evidence.startswith("no member answered a linearizable read within 30 s")
    assert "restore" not in gate.evidence
    assert [way.command for way in plan.ways] == [LONGER_LOOK]


@pytest.mark.parametrize(("seen", "slow"), [(without_reads(), True), *((LOST[key], False) for key in list(LOST)[:2])])
def test_backup_calls_the_quorum_lost_only_with_evidence(seen: ClusterState, slow: bool) -> None:
    error = explain_failed_reads("demo", dict.fromkeys("abc", LATE), seen.etcd)
    assert (error.late, error.next == LONGER_LOOK, "has no quorum" not in str(error)) == (slow, slow, slow)


@pytest.mark.parametrize(
    ("check", "context"),
    [
        (rolling_gates.check_voters_up, rolling_gates.RollingContext),
        (membership_gates.check_voters_up, membership_gates.MembershipContext),
        (update_member.check_others_up, update_member.AddressContext),
    ],
)
@pytest.mark.parametrize(
    ("silent", "evidence"),
    [
        ({"d": LATE}, "d did not answer in time: "),
        ({"d": NO_ANSWER}, "d is down: "),
        ({"d": LATE, "e": NO_ANSWER}, "e is down, and d did not answer in time: "),
    ],
)
def test_gate_tells_a_slow_member_from_one_that_is_down(check, context, silent: dict, evidence: str) -> None:
    seen = observe("abcde")
    options = None if context is membership_gates.MembershipContext else MemberOptions("a")
    case = context(request(settings("abcde"), options), replace(seen, etcd=seen.etcd | silent), {})
    assert check(case).startswith(evidence)


@pytest.mark.parametrize(("seen", "is_slow"), [(without_reads(), True), (LOST["connections are refused"], False)])
def test_quorum_gates_tell_slow_reads_from_a_lost_quorum(seen: ClusterState, is_slow: bool) -> None:
    asked = request(settings())
    for evidence in (
        rolling_gates.check_quorum(rolling_gates.RollingContext(asked, seen, {})),
        certificate_gates.check_quorum(certificate_gates.RotationContext(asked, seen, {})),
        replace_gates.check_quorum(replace_gates.ReplaceContext(asked, seen, {}, asked.settings.members[2])),
    ):
        assert ("may only be slow" in evidence, "serves a linearizable read" in evidence) == (is_slow, not is_slow)
