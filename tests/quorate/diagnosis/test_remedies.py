"""Which faults have a remedy, and which guards keep the daemon from starting it."""

from dataclasses import replace
from datetime import timedelta

import pytest
from pydantic import ValidationError

from quorate.common.errors import NoAnswer
from quorate.common.quantities import DAY_S
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.remedies import find_remedies
from quorate.diagnosis.remedy_guards import REMEDY_GUARDS, RemedyContext, RemedyRun, Sighting
from quorate.diagnosis.rules import collect_advice, collect_findings
from quorate.engine.gates import list_gates
from quorate.engine.options import MemberOptions
from quorate.inventory.policies import FaultKind, Remedies
from quorate.node.facts.certificates import Certificate
from quorate.rolling.start_member import plan_start
from tests.support.backup.manifests import BACKUP_TIME
from tests.support.cluster.cluster_states import NO_ANSWER
from tests.support.repository import ROOT
from tests.support.rolling.rolling_states import entry, etcd_node, observe, refused, request, row, settings, url
from tests.support.state_changes import change_state

NOW, MIB = BACKUP_TIME.timestamp(), 1 << 20
FULL = {"alarms": (("a", "NOSPACE"),), "quota_bytes": 100 * MIB, "db_bytes": 100 * MIB}
FAULTS = {
    "process_failed": observe(down="c"),
    "nospace": observe(**FULL),
    "fragmented": observe(db_bytes=900 * MIB),
    "certificate": replace(observe(), certificates={"a": {"/a.crt": (Certificate("a", 0, NOW + 20 * DAY_S),)}}),
    "learner": observe(members=(*map(row, "abc"), row("d", learner=True))),
    "data_lost": observe(down="c", nodes={"c": etcd_node("c", "failed", data=False)}),
    "machine_gone": observe(down="c", nodes={"c": NO_ANSWER}),
}
ACTING = {"default": "act", "data_lost": "act", "window": "10:00-11:00"}


def case(seen, **more) -> DiagnosisContext:
    return DiagnosisContext("demo", settings("".join(seen.etcd), **more), seen, BACKUP_TIME)


def closed(seen, cluster=None, **facts) -> list[str]:
    made = case(seen, **{"remedies": ACTING} | (cluster or {}))
    usual = {"sighting": Sighting(NOW - 1800, 3), "leader_peers": frozenset("b"), "own_learners": frozenset("d")}
    return [
        gate.id for gate in list_gates(REMEDY_GUARDS, RemedyContext(made, find_remedies(made)[-1], **usual | facts))
    ]


@pytest.mark.parametrize("fault", FaultKind)
def test_finding_of_each_fault_carries_its_remedy_unless_that_is_off(fault: FaultKind) -> None:
    for policy, carried in ((None, [(fault, "propose")]), (False, []), ({str(fault): "off"}, [])):
        made = case(FAULTS[fault], remedies=policy)
        found = [each.remedy for each in (*collect_findings(made), *collect_advice(made)) if each.remedy]
        assert [(each.fault, each.mode) for each in found] == carried


@pytest.mark.parametrize("fault", sorted(FAULTS.keys() - {"machine_gone"}))
def test_fault_that_is_alone_and_has_lasted_passes_every_guard(fault: str) -> None:
    assert closed(FAULTS[fault]) == []


def test_act_alone_replaces_no_member_and_a_lost_machine_never_acts() -> None:
    policy = settings(remedies="act").remedy_policy
    assert [fault for fault in FaultKind if policy.get_mode(fault) != "act"] == ["data_lost", "machine_gone"]
    with pytest.raises(ValidationError):
        settings(remedies={"machine_gone": "act"})


@pytest.mark.parametrize(
    "unit", [{"state": "inactive"}, {"file_state": "disabled"}, {"load": "masked"}, {"result": "timeout"}], ids=str
)
def test_process_that_a_person_has_stopped_is_not_started(unit: dict[str, str]) -> None:
    seen = observe(down="c", nodes={"c": etcd_node("c", **{"state": "failed"} | unit)})
    assert find_remedies(case(seen, remedies="act")) == ()
    assert "not-failed" in refused(plan_start(request(settings(), MemberOptions("c")), seen))


@pytest.mark.parametrize(
    "seen",
    [observe(down="bc"), observe(down="c", nodes={"a": replace(etcd_node("a"), claim="upgrade-1 1 1")})],
    ids=["no quorum", "claim"],
)
def test_nothing_is_mended_without_a_quorum_or_during_an_operation(seen) -> None:
    assert find_remedies(case(seen, remedies="act")) == ()


FAILED = FAULTS["process_failed"]


@pytest.mark.parametrize(
    ("guard", "seen", "facts"),
    [
        ("seen-thrice", FAILED, {"sighting": Sighting(NOW - 119, 9)}),
        ("seen-thrice", FAILED, {"sighting": Sighting(NOW - 999, 2)}),
        ("seen-thrice", FAULTS["learner"], {"sighting": Sighting(NOW - 599, 9)}),
        ("seen-thrice", FAULTS["data_lost"], {"sighting": Sighting(NOW - 1799, 9)}),
        ("quorum-after", observe("abcde", down="de"), {}),
        ("quorum-after", observe("a", **FULL), {}),
        ("others-agree", FAILED, {"leader_peers": frozenset("bc")}),
        ("others-agree", FAILED, {"leader_peers": None}),
        ("alone", FAILED, {"busy": "drill-1 runs"}),
        ("alone", observe(down="c", **FULL), {}),
        ("alone", replace(FAILED, etcd=FAILED.etcd | {"a": replace(FAILED.etcd["a"], version="3.7.1")}), {}),
        ("budget", FAILED, {"runs": (RemedyRun(NOW - 3599, True),)}),
        ("budget", FAILED, {"runs": (RemedyRun(NOW - 9000, False),)}),
        ("budget", FAILED, {"runs": (RemedyRun(NOW - 9000, True), RemedyRun(NOW - 80000, True))}),
        ("recent-backup", change_state(FAILED, manifests=()), {}),
        ("other-owner", FAILED, {"owner_paths": ("/run/cluster-api",)}),
        ("approval", FAILED, {"cluster": {"approval": {"people": 2}}}),
        ("fault", observe(db_in_use_bytes=70 * MIB + 1, **FULL), {}),
        ("fault", FAULTS["fragmented"], {"cluster": {"remedies": "act"}}),
        ("fault", FAULTS["learner"], {"own_learners": frozenset()}),
        ("fault", observe(down="c", nodes={"c": etcd_node("c", "inactive", data=False)}), {}),
    ],
)
def test_remedy_is_only_proposed_because_of_one_guard(guard, seen, facts) -> None:
    assert closed(seen, **facts) == [guard]


def test_window_may_span_midnight() -> None:
    policy, midnight = Remedies(window="23:00-02:00"), BACKUP_TIME.replace(hour=0, minute=0)
    assert [hour for hour in range(24) if policy.is_in_window(midnight + timedelta(hours=hour))] == [0, 1, 23]


def test_page_names_every_fault_and_guard() -> None:
    page = (ROOT / "docs/operate/remedies.md").read_text()
    assert [name for name in (*FaultKind, *(each.id for each in REMEDY_GUARDS)) if f"| `{name}`" not in page] == []


@pytest.mark.parametrize(("new", "command"), [("de", "scale"), ("def", "migrate")])
def test_new_members_of_the_inventory_are_not_reported_as_lost(new: str, command: str) -> None:
    found = collect_findings(case(observe(new=new), remedies=ACTING))
    assert [(each.id, str(each.advice)) for each in found] == [("not-a-member", f"quorate {command} demo --dry-run")]


def test_other_address_and_deciding_zone_are_advice() -> None:
    members = [entry("a", zone="x"), entry("b", zone="x"), entry("c", peer_urls=[url("i", 2380)])]
    assert {"member-moved", "zone-majority"} <= {each.id for each in collect_advice(case(observe(), members=members))}


def test_dead_node_and_a_new_machine_lead_to_a_migration():
    seen = observe(new="d", down="c", nodes={"c": NoAnswer("no route")})
    advice = {each.id: str(each.advice) for each in collect_findings(case(seen))}
    assert advice == dict.fromkeys(("member-lost", "not-a-member"), "quorate migrate demo --remove c")
