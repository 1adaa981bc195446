"""Plan and run a preflight: measure disks and network from this process, without a daemon."""

from collections.abc import Mapping, Sequence
from typing import Any

from activities.rolling.speed_survey import SpeedSurvey
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Refusal
from quorate.engine.gates import list_gate_ids, list_gates
from quorate.engine.plan import split_gates
from quorate.remote.command import Ticket
from quorate.rolling.preflight import PREFLIGHT_GATES, PreflightPlan, SpeedFigure, add_machines
from worker.runtime.wiring import Wiring
from worker.service.answer import ABSENT, Answer, ErrorAnswer
from worker.service.inputs import check_gates, make_operation_id
from worker.service.operations.plans import describe_gates
from worker.service.records.record_lookup import record_outcome

KIND = "preflight"
MEASURED = "measured"
DURATION_MAX_S = 600


class SpeedAnswer(Answer):
    node: str
    """The node that was measured."""
    what: str
    """One of `wal-sync`, `commit`, `round-trip` or `write`."""
    source: str
    """The program that has written, or the other node of a round trip."""
    p99_s: float | None
    """The 99th percentile of the measured times."""
    samples: int
    """The number of measured times."""
    verdict: str
    """One of `good`, `slow`, `unfit` or `unknown`."""
    advice: str
    """What to do if the figure is not good."""


class PreflightAnswer(Answer, heading="quorate preflight"):
    operation: str
    cluster: str
    outcome: str
    """`measured`, or `planned` after `--dry-run`."""
    reason: str
    """The reason that you gave for an override."""
    figures: Sequence[SpeedAnswer]
    """One object for each measurement."""
    findings: Sequence[str]
    """Each piece of advice once, with the nodes that it concerns."""
    plan: Mapping[str, Any] = ABSENT
    """The `duration_s` of the measurement, and its `actions` as sentences. The field appears only with
    `--dry-run`."""
    error: ErrorAnswer | None = None


def check_overrides(overrides: Sequence[str], reason: str) -> None:
    """BadInput for the override of a gate that a preflight does not have, or for one without a reason."""
    check_gates(overrides, list_gate_ids(PREFLIGHT_GATES), reason)


def plan_preflight(
    wiring: Wiring,
    cluster: str,
    *,
    members: Sequence[str] = (),
    hosts: Sequence[str] = (),
    duration_s: float,
    load: bool = False,
    overrides: Sequence[str] = (),
) -> PreflightPlan:
    """Survey the cluster and plan the measurement. Refusal if a gate is closed and not among the `overrides`."""
    if not 1 <= duration_s <= DURATION_MAX_S:
        raise BadInput(f"--duration is between 1s and {DURATION_MAX_S // 60}m")
    wiring.settings.get_cluster(cluster).require_nodes(cluster, KIND)
    settings = add_machines(wiring.settings.get_cluster(cluster), hosts)
    machines = [settings.member(name, cluster) for name in dict.fromkeys((*members, *hosts))] or settings.members
    survey = wiring.surveyor.survey(cluster, settings, wiring.settings.get_store(cluster))
    plan = PreflightPlan(cluster, settings, survey, tuple(each.name for each in machines), duration_s, load)
    if refusals := split_gates(list_gates(PREFLIGHT_GATES, plan), overrides)[0]:
        message = describe_gates(refusals)
        raise Refusal(message, next=advise("page", refusals[0].id))
    return plan


def run_preflight(
    wiring: Wiring, plan: PreflightPlan, answer: PreflightAnswer, *, actor: str, reason: str = ""
) -> None:
    """Measure. The answer is filled in and recorded."""
    ticket = Ticket(make_operation_id(KIND), 1, 1, KIND, actor)
    answer.operation, answer.cluster, answer.reason = ticket.operation, plan.cluster, reason
    with record_outcome(wiring, ticket.operation, MEASURED, answer):
        figures = SpeedSurvey(plan, wiring.services, wiring.etcd_metrics, wiring.hosts, ticket).measure()
        answer.figures = [SpeedAnswer.build_from(each) for each in figures]
        answer.outcome, answer.findings = MEASURED, list_speed_findings(figures)


def list_speed_findings(figures: Sequence[SpeedFigure]) -> list[str]:
    """List each piece of advice once, with the nodes that it is about."""
    places: dict[tuple[str, str], list[str]] = {}
    for each in (each for each in figures if each.advice):
        has_peer = each.what == "round-trip" and each.source
        places.setdefault((each.what, each.advice), []).append(
            f"{each.node} to {each.source}" if has_peer else each.node
        )
    return [f"{what} of {', '.join(names)}: {advice}" for (what, advice), names in places.items()]
