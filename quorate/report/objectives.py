"""Compare the result of an operation with its objectives: verdict, RTO, RPO, and the headline of its report."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any

from quorate.common.operation_ids import parse_operation_time
from quorate.common.times import format_utc_time
from quorate.drill.outage import SLOW_TRY_S, measure_drill_outage
from quorate.drill.runbook import DataLoss, DrillResult
from quorate.engine.recovery_times import CHECK_VERB, ProbeResult, RecoveryTimes, compute_elapsed_s
from quorate.report.document import RETEST_DAYS, ComparedOperation, ObjectiveFigure, ReportVerdict
from quorate.report.input import ReportInput, get_recovery_times, name_one_operation
from quorate.report.time_format import format_elapsed, format_interval
from quorate.runbooks.row import FAILED_ENDING, DrillVerdict, Judgement
from quorate.runbooks.table import find_ending_runbook

COMMAND_SENTENCES = {  # outcomes of commands that do their work themselves; all of them are successes
    "protected": "The backup is kept, whatever the retention is.",
    "unprotected": "Retention may remove the backup again.",
    "fetched": "The release has its checksum, and its restore tool runs on a node.",
    "renewed": "Quorate has the certificates that a server has renewed.",
    "paused": "The schedule does not run until it is resumed.",
    "resumed": "The schedule runs again.",
    "triggered": "A run of the schedule was requested before its time.",
    "trusted": "A new host key is pinned.",
    "written": "The inventory was written.",
    "fenced": "A node that a restore had left out came back; etcd and the control plane were stopped there.",
    "extracted": "Objects were read from a backup and written to files; the cluster was not changed.",
    "browsed": "A backup was read; the cluster was not changed.",
    "defragmented": "The members have released the unused space of their databases.",
}

NOT_COUNTED = "it meets no objective, because the drill did not prove what it was meant to prove"
JUDGEMENT_SIGNS = {
    Judgement.PASSED: ("✓", "good"),
    Judgement.FINDINGS: ("!", "warn"),
    Judgement.FAILED: ("✕", "bad"),
    Judgement.STOPPED: ("■", "bad"),
    Judgement.NOTHING: ("=", "warn"),
    Judgement.OPEN: ("…", "warn"),
}


def judge_outcome(kind: str, outcome: str, findings: Sequence[object]) -> Judgement:
    """Judge the outcome of a runbook or a command; without one the operation is not over."""
    if not outcome:
        return Judgement.OPEN
    runbook = find_ending_runbook(kind)
    passed = Judgement.PASSED if outcome in COMMAND_SENTENCES else Judgement.FAILED
    found = runbook.get_ending(outcome).judgement if runbook else passed
    return Judgement.FINDINGS if found is Judgement.PASSED and findings else found


def explain_outcome(kind: str, outcome: str) -> str:
    """Say in a sentence what the outcome means."""
    if not outcome:
        return "No outcome is on record."
    runbook = find_ending_runbook(kind)
    return runbook.get_ending(outcome).sentence if runbook else COMMAND_SENTENCES.get(outcome, FAILED_ENDING.sentence)


def build_report_verdict(evidence: ReportInput, findings: Sequence[object]) -> ReportVerdict:
    judgement = judge_outcome(evidence.kind, evidence.word, findings)
    return ReportVerdict(judgement, evidence.word or "no outcome", explain_outcome(evidence.kind, evidence.word))


def build_rto_figure(evidence: ReportInput) -> ObjectiveFigure:
    outage = find_client_outage(evidence)
    objective = evidence.drill.rto_objective_s if evidence.drill else evidence.rto_s
    figure = ObjectiveFigure("RTO", outage.least_s, outage.most_s, objective, None, outage.how, outage.is_estimate)
    return judge_figure(evidence, figure)


def judge_figure(evidence: ReportInput, figure: ObjectiveFigure) -> ObjectiveFigure:
    """Compare a figure with its objective. An estimate, and the figure of a drill that has not passed, meet none."""
    met = is_objective_met(DataLoss(figure.least_s, figure.most_s), figure.objective_s)
    if evidence.drill and not is_drill_proof(evidence.drill) and met is not False:
        return replace(figure, how=f"{figure.how}; {NOT_COUNTED}")
    met = None if met and figure.is_estimate else met
    return replace(figure, met=met, how=figure.how + describe_objective(evidence, met))


def is_drill_proof(drill: DrillResult) -> bool:
    """Whether a drill proves an objective.

    One that failed or was stopped does not, but may show that one is missed.
    """
    return drill.outcome in {DrillVerdict.PASSED, DrillVerdict.FINDINGS}


def describe_objective(evidence: ReportInput, met: bool | None) -> str:  # noqa: FBT001 - the verdict of a figure
    is_judged_today = met is not None and evidence.has_present_objectives and not evidence.drill
    return "; the objective is that of today's inventory, because none is on record" if is_judged_today else ""


def build_rpo_figure(evidence: ReportInput) -> ObjectiveFigure:
    if evidence.abilities.stores_backup:
        return build_backup_gap_figure(evidence)
    if (drill := evidence.drill) is None:
        lost = evidence.lost
        figure = ObjectiveFigure("RPO", lost.least_s, lost.most_s, evidence.rpo_s, None, evidence.lost_how)
    else:
        bounds, how = (drill.lost.least_s, drill.lost.most_s), describe_drill_loss(drill)
        figure = ObjectiveFigure("RPO", *bounds, drill.rpo_objective_s, None, how, is_loss_estimated(drill))
    return judge_figure(evidence, figure)


def is_loss_estimated(drill: DrillResult) -> bool:
    """Tell whether a record is from a version whose drills counted a change log that they had not restored."""
    return drill.lost.most_s is not None and drill.probed is None and not drill.environment


def describe_drill_loss(drill: DrillResult) -> str:
    if drill.lost.most_s is None:
        return "not measured: the drill restored no data, or the time of that data is unknown"
    if is_loss_estimated(drill):
        return "the drill restored only a backup, and the record does not say whether this figure is its age"
    data = f"revision {drill.moment.revision} of the change log" if drill.moment else f"the backup {drill.snapshot}"
    if drill.probed is None:
        return f"how far {data}, which the sandbox has served, lagged behind the cluster when it was chosen"
    return "the time span of the writes that the drill's restore has lost"


def build_backup_gap_figure(evidence: ReportInput) -> ObjectiveFigure:
    """Compute the most that could have been lost before this backup counted: since the one before it began."""
    name, objective = "RPO", evidence.rpo_s
    if evidence.has_change_log:
        how = "not measured: the change log stores the writes between two backups, so their distance is not the loss"
        return ObjectiveFigure(name, None, None, objective, None, how)
    before = next((row for row in evidence.before if row.judgement in {Judgement.PASSED, Judgement.FINDINGS}), None)
    if before is None or judge_outcome(evidence.kind, evidence.word, ()) not in {
        Judgement.PASSED,
        Judgement.FINDINGS,
    }:
        why = "no earlier backup that counts is on record here" if before is None else "this one does not count"
        return ObjectiveFigure(name, None, None, objective, None, f"unknown: {why}")
    most = round(evidence.ended - before.began, 3)
    met = None if objective is None else most <= objective
    how = "the highest possible loss before this backup counted: the time since the previous backup started"
    return ObjectiveFigure(name, 0.0, most, objective, met, how + describe_objective(evidence, met))


def is_objective_met(lost: DataLoss, objective: float | None) -> bool | None:
    """Whether the objective is met; None if it lies inside the interval."""
    if objective is None:
        return None
    if lost.most_s is not None and lost.most_s <= objective:
        return True
    return False if lost.least_s is not None and lost.least_s > objective else None


def list_missed_objectives(figures: Sequence[ObjectiveFigure]) -> tuple[str, ...]:
    return tuple(f"the {each.name} objective was missed" for each in figures if each.met is False)


def compute_retest_date(evidence: ReportInput, judged: Judgement) -> str:
    """Return the date for the next test after a failure."""
    if judged not in {Judgement.FAILED, Judgement.STOPPED} or not evidence.abilities.tests_recovery:
        return ""
    return format_day(evidence.ended + timedelta(days=RETEST_DAYS).total_seconds())


def format_day(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d}"


def build_compared_operation(
    operation: str, outcome: Mapping[str, Any], chains: Mapping[str, list[str]]
) -> ComparedOperation:
    """Summarise one operation for the comparison; with empty `chains` some times are unknown."""
    evidence = ReportInput(operation, "", outcome, chains)
    findings = evidence.own
    word, lost = (
        evidence.word,
        evidence.drill.lost
        if evidence.drill and is_drill_proof(evidence.drill) and not is_loss_estimated(evidence.drill)
        else DataLoss(),
    )
    try:
        began = parse_operation_time(operation)
    except ValueError:
        began = 0.0
    outage = find_client_outage(evidence) if not evidence.drill or is_drill_proof(evidence.drill) else None
    duration = outcome.get("duration_s")
    return ComparedOperation(
        operation=operation,
        kind=evidence.kind,
        began=began,
        outcome=word or "no outcome",
        judgement=judge_outcome(evidence.kind, word, findings),
        rto_s=outage.most_s if outage else None,
        is_rto_estimate=bool(outage and outage.is_estimate),
        scenario=evidence.drill.scenario if evidence.drill else "",
        rpo_least_s=lost.least_s,
        rpo_most_s=lost.most_s,
        duration_s=float(duration) if isinstance(duration, int | float) else None,
    )


# The headline of a report: how long clients were not served, in a drill or in an incident.


@dataclass(frozen=True, slots=True)
class ClientOutage:
    """The bounds of the outage, and how they were found. None is unknown."""

    least_s: float | None
    most_s: float | None
    how: str
    is_estimate: bool = False


def find_client_outage(evidence: ReportInput) -> ClientOutage:
    if evidence.drill:
        return find_drill_outage(evidence.drill)
    if not evidence.abilities.recovers_cluster:
        return ClientOutage(
            None, None, f"not measured: {name_one_operation(evidence.kind)} does not recover a cluster"
        )
    if evidence.word != "restored":
        return ClientOutage(
            None, None, f"not measured: the {evidence.kind} ended {evidence.word or 'without an outcome'}"
        )
    return find_incident_outage(evidence, get_recovery_times(evidence))


def find_drill_outage(drill: DrillResult) -> ClientOutage:
    outage = measure_drill_outage(drill.probed, drill.clock)
    if outage.is_estimate:
        end = "its API server was ready" if drill.clock.readyz else "its etcd answered a read"
        how = f"no client was affected; this is the time of the restore in the sandbox, until {end}"
    elif outage.least_s is None:
        how = "not measured: no probe ran beside this drill"
    elif outage.most_s is None:
        how = f"at least {format_elapsed(outage.least_s)}: requests of the probe still failed when the drill ended"
    elif not outage.periods:
        how = f"no request of the probe to etcd or an API server failed, or was {SLOW_TRY_S:g} s slower than its link"
    else:
        how = "the time in which requests of the probe to etcd or an API server failed or waited"
        if outage.periods > 1:
            how += f", in {outage.periods} periods; the longest took {format_elapsed(outage.longest_s)}"
    if outage.most_s is not None and outage.least_s != outage.most_s:
        how += "; the upper bound includes the time in which the probe did not run"
    return ClientOutage(outage.least_s, outage.most_s, how + describe_check_gaps(drill.watched), outage.is_estimate)


def describe_check_gaps(watched: ProbeResult | None) -> str:
    """Name the gaps of the user's checks beside the headline: an application may be down while the cluster serves."""
    names = dict.fromkeys(each.surface for each in watched.gaps) if watched else ()
    gaps = [
        f"{name} ({format_elapsed(watched.compute_longest_outage_s(name, CHECK_VERB))})" for name in names if watched
    ]
    return f"; apart from that, these checks had gaps: {', '.join(gaps)}" if gaps else ""


def find_incident_outage(evidence: ReportInput, clock: RecoveryTimes) -> ClientOutage:
    """Bound the outage that a restore has ended. Quorate's own first write precedes the admission of clients."""
    result, admission = evidence.stepped, evidence.steps_between("admit")
    if result is None or clock.writes_accepted_at is None:
        return ClientOutage(None, None, "not measured: no first write is on record")
    served_at = max(clock.writes_accepted_at, admission[1] if admission else 0.0)
    if result.outage_s is not None and (
        stop := evidence.steps_between("fence-api") or evidence.steps_between("fence")
    ):
        outage_s = compute_elapsed_s(stop[0], served_at)
        return ClientOutage(outage_s, outage_s, "from the restore's first stop until clients could write again")
    since, failed_by = find_outage_start(evidence)
    least_s = compute_elapsed_s(failed_by, served_at)
    if since is None:
        how = f"at least {format_elapsed(least_s)}: the record does not say when the cluster last served"
        return ClientOutage(least_s, None, how)
    wait = format_interval(evidence.asked - failed_by, evidence.asked - since)
    how = (
        f"from {format_utc_time(since)}, when the cluster is last known to have served, "
        f"until clients could write again; {wait} passed until somebody requested the restore"
    )
    return ClientOutage(least_s, compute_elapsed_s(since, served_at), how)


def find_outage_start(evidence: ReportInput) -> tuple[float | None, float]:
    """Return when a cluster without a quorum is last known to have served, and by when it had surely failed."""
    result = evidence.stepped
    if result is None or result.outage_s is not None:
        return None, evidence.asked
    loss = result.loss
    failed_by = min(
        filter(None, (evidence.asked, result.unserved_since, loss.ended_before if loss else 0.0)), default=0.0
    )
    since = max(result.served_until, loss.ended_after if loss else 0.0)
    return (min(since, failed_by) if since else None), failed_by
