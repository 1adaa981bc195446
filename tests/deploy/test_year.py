"""The parts of `make year` that need no lab: its sequences, and its checker on made-up observations."""

import ast
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from deploy.lab.printed_figures import PrintedLoss
from deploy.lab.spec import Node
from deploy.lab.write_journal import Write
from tests.support.repository import ROOT
from tests.tools.robustness.machine_cases import draw_machine_case
from tests.tools.robustness.readings import Listed, MemberReading, NodeReading, Reading
from tests.tools.year.checker import judge_cluster, judge_overview
from tests.tools.year.lab_spec import build_spec
from tests.tools.year.labs import LABS
from tests.tools.year.loss_checks import judge_least_loss, judge_loss_order
from tests.tools.year.observations import Certificate, Data, Expected, KubeadmState, Machine, Observation, Server
from tests.tools.year.sequence import (
    INCIDENTS,
    KINDS,
    SequenceError,
    draw_sequence,
    draw_year,
    format_sequence,
    parse_sequence,
)
from tests.tools.year.steps import STEPS

NODE = Node("a", "10.0.0.1", "container-a")
KEY, CERT, NAMES = "/quorate-year/latest", "/etc/etcd/pki/server.crt", frozenset({"a"})
ENDS = datetime(2076, 1, 1, tzinfo=UTC)
SERVICES = frozenset({"running unit etcd.service", "running unit etcd-events.service"})
EXPECTED = Expected((NODE,), "3.6.14", 8 << 30, Data({KEY: "hash"}, {"latest": "value"}), SERVICES)
LISTED = Listed("a", "1", (NODE.peer_url,), (NODE.client_url,))
MEMBER = MemberReading("7", "1", (LISTED,), 100, 1, {KEY: "hash", "/registry/other": "not judged"})
SOUND = Observation(
    Reading({"a": NodeReading({}, tables=("ip filter",))}, {"a": MEMBER}),
    {"a": Machine(SERVICES, {CERT: Certificate(ENDS, trusted=True)})},
    {"a": Server("3.6.14", 8 << 30, "fingerprint")},
    "authority",
    ("a",),
    {"a": {"latest": "value"}},
    KubeadmState("3.6.14-0", NAMES, NAMES, NAMES, frozenset({NODE.client_url}), 8 << 30),
)
LEFT_OUT = {
    "cfssl": {"deletion"},
    "kubespray": {"deletion"},
    "k3s": {"certificates", "authority", "upgrade", "scale", "migrate"},
}


@pytest.mark.parametrize("lab", LABS)
def test_drawn_sequence_has_eighteen_possible_steps_of_every_kind(lab: str) -> None:
    for seed in range(30):
        steps = draw_sequence(lab, seed)
        assert len(steps) == 18
        assert {each.kind for each in steps} == set(KINDS) - LEFT_OUT.get(lab, set()) - (
            set() if lab in {"kubeadm", "k3s"} else {"lose-site"}
        )
        assert {*KINDS, *INCIDENTS, "machines"} == set(STEPS)
        assert parse_sequence(lab, format_sequence(steps)) == steps


@pytest.mark.parametrize("lab", LABS)
def test_year_ends_with_every_incident_and_every_fault_of_machines(lab: str) -> None:
    for seed in range(30):
        steps = draw_year(lab, seed)
        assert steps[:18] == draw_sequence(lab, seed)
        cases = [draw_machine_case(int(each.argument)) for each in steps if each.kind == "machines"]
        incidents = set(INCIDENTS) - ({"pair"} if lab == "k3s" else set())
        assert {each.kind for each in steps[-len(incidents) - len(cases) :][: len(incidents)]} == incidents
        drawn = len({each.fault for each in cases}), len({each.operation for each in cases})
        assert drawn == ((0, 0) if lab == "k3s" else (4, 3))
        assert parse_sequence(lab, format_sequence(steps)) == steps


def test_one_write_that_could_have_been_kept_is_a_flaw() -> None:
    held, never_applied = (Write(b"%d" % number, b"value", number, number) for number in (1, 2))
    assert list(judge_least_loss([never_applied], {held})) == []
    assert "1 of 1 writes" in str(list(judge_least_loss([held, never_applied], {held})))


@pytest.mark.parametrize(
    ("later", "written_at", "is_flaw"),
    [
        ((41, 45), [50], False),
        ((25, 28), [50], True),
        ((25, 28), [105], True),
        ((10, 45), [50], True),
        ((41, 70), [50], True),
        ((60, 70), [50, 105], False),
    ],
)
def test_later_figure_lies_within_the_earlier_one_unless_there_were_writes(
    later: tuple[float, float], written_at: list[float], is_flaw: bool
) -> None:
    figures = [PrintedLoss("the plan", 39, 47, asked_at=100, read_at=101), PrintedLoss("the result", *later)]
    assert bool(list(judge_loss_order(figures, written_at))) == is_flaw


def test_seed_decides_the_sequence() -> None:
    assert draw_sequence("cfssl", 1) == draw_sequence("cfssl", 1) != draw_sequence("cfssl", 2)


@pytest.mark.parametrize(
    ("sequence", "message"),
    [
        ("backup,reboot", "step 2, 'reboot', is of no known kind"),
        ("restore:1", "possible are restore:0$"),
        ("empty-machine:file,restore:0", "possible are restore:1$"),
        ("upgrade,upgrade", "no upgrade is"),
        ("scale:5,migrate:2", "no migrate is"),
        ("scale:1,lose-member:1", "no lose-member is"),
        ("scale:1,machines:1", "no machines is"),
        ("machines:0", "possible are machines:1 to machines:999$"),
        ("scale:1,deletion", "no deletion is"),
        ("migrate:1", "possible are migrate:2, migrate:3"),
    ],
)
def test_impossible_sequence_is_refused_with_its_step(sequence: str, message: str) -> None:
    with pytest.raises(SequenceError, match=message):
        parse_sequence("kubeadm", sequence)


def test_step_that_quorate_leaves_to_k3s_is_refused() -> None:
    with pytest.raises(SequenceError, match="no upgrade is"):
        parse_sequence("k3s", "backup,upgrade")


def test_whole_sequence_on_kubeadm_gets_three_members_spares_and_two_versions() -> None:
    spec = build_spec("year", "kubeadm", draw_sequence("kubeadm", 1))
    assert (spec.members, spec.spares, spec.etcd, spec.next_etcd) == (3, 2, "3.5", "3.6")


@pytest.mark.parametrize("tool", ["year", "robustness"])
def test_judge_imports_nothing_of_the_product(tool: str) -> None:
    nodes = [
        node for path in (ROOT / "tests/tools" / tool).glob("*.py") for node in ast.walk(ast.parse(path.read_text()))
    ]
    modules = {node.module or "" for node in nodes if isinstance(node, ast.ImportFrom)}
    modules |= {alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names}
    assert not {name.partition(".")[0] for name in modules} & {"quorate", "activities", "workflows", "worker"}


def with_member(**changes: Any) -> Observation:
    return replace(SOUND, reading=replace(SOUND.reading, members={"a": replace(MEMBER, **changes)}))


def with_part(field: str, **changes: Any) -> Observation:
    return replace(SOUND, **{field: {"a": replace(getattr(SOUND, field)["a"], **changes)}})


def with_kubeadm(**changes: Any) -> Observation:
    return replace(SOUND, kubeadm=replace(SOUND.kubeadm, **changes))


def test_checker_accepts_a_sound_cluster() -> None:
    renewed = with_part("machines", certificates={CERT: Certificate(ENDS - timedelta(minutes=23), trusted=True)})
    assert judge_cluster(EXPECTED, SOUND, renewed) == []


HARMS = {
    "keys are missing": with_member(keys={}),
    "keys should be gone": with_member(keys={KEY: "hash", f"{KEY}-2": "hash"}),
    "keys have another value": with_member(keys={KEY: "older"}),
    "Secrets have another value": replace(SOUND, secrets={"a": {"latest": "older"}}),
    "lists other members": with_member(members=(LISTED, replace(LISTED, name="dead"))),
    "has alarms": with_member(alarms=("NOSPACE",)),
    "another cluster id": with_member(cluster_id="8"),
    "revision went back": with_member(revision=99),
    "the inventory has other members": replace(SOUND, inventory_members=("a", "removed")),
    "runs etcd 3.5.33": with_part("servers", version="3.5.33"),
    "has a quota": with_part("servers", quota_bytes=2 << 30),
    "no running unit etcd-events": with_part("machines", services=frozenset({"running unit etcd.service"})),
    "ends on 2027": with_part("machines", certificates={CERT: Certificate(ENDS.replace(2027), trusted=True)}),
    "no authority of the node": with_part("machines", certificates={CERT: Certificate(ENDS, trusted=False)}),
    "server.crt is gone": with_part("machines", certificates={}),
    "still has the claim": replace(SOUND, reading=replace(SOUND.reading, nodes={"a": NodeReading({}, claim="x")})),
    "serves no client": replace(SOUND, reading=replace(SOUND.reading, silent={"a": "refused"})),
    "takes no write": replace(SOUND, failures=("a: the etcd for events takes no write",)),
    "kubeadm would start etcd 3.5.33": with_kubeadm(image_tag="3.5.33-0"),
    "lacks the label": with_kubeadm(labelled=frozenset()),
    "lacks the taint": with_kubeadm(tainted=frozenset()),
    "is not ready": with_kubeadm(ready=frozenset()),
    "is no member": with_kubeadm(labelled=NAMES | {"retired"}),
    "would not find the member": with_kubeadm(etcd_urls=frozenset()),
}


@pytest.mark.parametrize("harm", HARMS)
def test_checker_notices_each_harm_and_nothing_else(harm: str) -> None:
    (flaw,) = judge_cluster(EXPECTED, SOUND, HARMS[harm])
    assert harm in flaw


@pytest.mark.parametrize(
    ("effect", "flaw"),
    [
        ("new_cluster", "a has the same cluster id as before the step"),
        ("new_certificates", "a still shows its old certificate"),
        ("new_authority", "Quorate still trusts the old authority"),
    ],
)
def test_checker_notices_an_operation_without_effect(effect: str, flaw: str) -> None:
    assert judge_cluster(replace(EXPECTED, **{effect: True}), SOUND, SOUND) == [flaw]


def test_checker_notices_a_pod_that_was_started_again() -> None:
    before, after = (
        replace(SOUND, reading=replace(SOUND.reading, nodes={"a": NodeReading({}, pods=(process,))}))
        for process in ("70", "90")
    )
    assert judge_cluster(EXPECTED, before, after) == ["a: processes of running pods have ended: 70"]


def test_checker_notices_the_old_authority_on_a_node() -> None:
    both = Certificate(ENDS, trusted=True, authorities=("successor\n", "authority\n"))
    after = replace(with_part("machines", certificates={CERT: both}), authority="successor")
    assert judge_cluster(replace(EXPECTED, new_authority=True), SOUND, after) == [
        f"a: {CERT} still has the old authority"
    ]


def build_overview(answering: int = 3, *findings: str, holds: bool = True) -> dict[str, Any]:
    cluster = {
        "state": "WARN" if findings else "OK",
        "quorum": {"holds": holds, "answering": answering, "voters": 3},
        "newest_backup": {"snapshot": "prod/2"},
        "findings": [{"id": "member-down", "message": each} for each in findings],
    }
    return {"daemon": True, "clusters": [cluster], "findings": []}


def test_true_overview_is_accepted() -> None:
    assert judge_overview(build_overview(), 0, members=3, snapshot="prod/2") == []
    assert judge_overview(build_overview(2, "etcd-2 is down"), 3, members=3, lost=["etcd-2"]) == []


@pytest.mark.parametrize(("level", "is_accepted"), [("WARN", True), ("FAIL", False)])
def test_expected_finding_is_accepted_only_as_a_warning(level: str, is_accepted: bool) -> None:
    overview = build_overview()
    overview["clusters"][0].update(state=level, findings=[{"id": "log-gap", "level": level, "message": "a gap"}])
    assert (judge_overview(overview, 3, members=3, expected_warnings=["log-gap"]) == []) == is_accepted


@pytest.mark.parametrize(
    ("overview", "exit_code", "truth", "flaw"),
    [
        (build_overview(), 0, {"snapshot": "prod/3"}, "`newest_backup` as prod/2"),
        (build_overview(), 0, {"lost": ["etcd-2"]}, "`state is OK` as True"),
        (build_overview(3, "etcd-2 is down"), 3, {}, "has the finding member-down"),
        (build_overview(2, "etcd-1 is down"), 3, {"lost": ["etcd-2"]}, "no finding names the lost etcd-2"),
        (build_overview(2, "etcd-2 is down", holds=False), 3, {"lost": ["etcd-2"]}, "`quorum.holds` as False"),
        ({"error": {"message": "broken"}}, 1, {}, "shows no cluster"),
    ],
)
def test_false_overview_is_noticed(overview: dict, exit_code: int, truth: dict, flaw: str) -> None:
    assert flaw in "\n".join(judge_overview(overview, exit_code, members=3, **truth))
