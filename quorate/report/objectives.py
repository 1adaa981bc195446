"""Compare the result of an operation with its objectives: verdict, RTO and RPO."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from quorate.engine.recovery_times import DrillVerdict, RecoveryTimes
from quorate.engine.runbook import FAILED_ENDING, Judgement
from quorate.operation_ids import parse_operation_time
from quorate.report.document import RETEST_DAYS, ComparedOperation, ObjectiveFigure, ReportVerdict
from quorate.report.input import ReportInput, get_recovery_times, name_one_operation
from quorate.runbooks import find_runbook
from quorate.runbooks.drill import DataLoss, DrillResult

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

NOT_COUNTED = "not counted: the drill did not prove what it was meant to prove"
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
    runbook = find_runbook("backup" if kind == "import" else kind)
    passed = Judgement.PASSED if outcome in COMMAND_SENTENCES else Judgement.FAILED
    found = runbook.get_ending(outcome).judgement if runbook else passed
    return Judgement.FINDINGS if found is Judgement.PASSED and findings else found


def explain_outcome(kind: str, outcome: str) -> str:
    """Say in a sentence what the outcome means."""
    if not outcome:
        return "No outcome is on record."
    runbook = find_runbook("backup" if kind == "import" else kind)
    return runbook.get_ending(outcome).sentence if runbook else COMMAND_SENTENCES.get(outcome, FAILED_ENDING.sentence)


def build_report_verdict(evidence: ReportInput, findings: Sequence[object]) -> ReportVerdict:
    judgement = judge_outcome(evidence.kind, evidence.word, findings)
    return ReportVerdict(judgement, evidence.word or "no outcome", explain_outcome(evidence.kind, evidence.word))


def build_rto_figure(evidence: ReportInput, clock: RecoveryTimes) -> ObjectiveFigure:
    objective = evidence.drill.rto_objective_s if evidence.drill else evidence.rto_s
    achieved = clock.rto_s if evidence.drill or evidence.word == "restored" else None
    met = achieved <= objective if achieved is not None and objective is not None else None
    if evidence.drill and not is_drill_proof(evidence.drill) and met is not False:
        return ObjectiveFigure("RTO", None, None, objective, None, NOT_COUNTED)
    return ObjectiveFigure(
        "RTO",
        achieved,
        achieved,
        objective,
        met,
        describe_rto(evidence, clock, achieved) + describe_objective(evidence, met),
    )


def is_drill_proof(drill: DrillResult) -> bool:
    """Whether a drill proves an objective.

    One that failed or was stopped does not, but may show that one is missed.
    """
    return drill.outcome in {DrillVerdict.PASSED, DrillVerdict.FINDINGS}


def describe_objective(evidence: ReportInput, met: bool | None) -> str:  # noqa: FBT001 - the verdict of a figure
    is_judged_today = met is not None and evidence.has_present_objectives and not evidence.drill
    return "; the objective is that of today's inventory, because none is on record" if is_judged_today else ""


def describe_rto(evidence: ReportInput, clock: RecoveryTimes, achieved: float | None) -> str:
    if achieved is not None and clock.writes_accepted_at is None:
        end = "the API server was ready" if clock.readyz else "etcd answered a read"
        return f"from the declaration until {end}; no write was tried"
    if achieved is not None:
        return "from the declaration until etcd, and an API server if there is one, acknowledged the first write"
    if evidence.kind not in {"restore", "drill"}:
        return f"not measured: {name_one_operation(evidence.kind)} does not recover a cluster"
    if evidence.kind == "restore" and evidence.word != "restored":
        return f"not measured: the restore ended {evidence.word or 'without an outcome'}"
    return "not measured: no first write is on record"


def build_rpo_figure(evidence: ReportInput) -> ObjectiveFigure:
    if evidence.kind == "backup":
        return build_backup_gap_figure(evidence)
    objective = evidence.drill.rpo_objective_s if evidence.drill else evidence.rpo_s
    lost, how = (
        (evidence.drill.lost, describe_drill_loss(evidence.drill.lost))
        if evidence.drill
        else (evidence.lost, evidence.lost_how)
    )
    met = is_objective_met(lost, objective)
    if evidence.drill and not is_drill_proof(evidence.drill) and met is not False:
        return ObjectiveFigure("RPO", None, None, objective, None, NOT_COUNTED)
    return ObjectiveFigure("RPO", lost.least_s, lost.most_s, objective, met, how + describe_objective(evidence, met))


def describe_drill_loss(lost: DataLoss) -> str:
    if lost.most_s is None:
        return "unknown: the drill did not measure it"
    return "the time span of the lost writes, as measured by the drill"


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
    if objective is None or lost.most_s is None:
        return None
    if lost.most_s <= objective:
        return True
    return False if lost.least_s is not None and lost.least_s > objective else None


def list_missed_objectives(figures: Sequence[ObjectiveFigure]) -> tuple[str, ...]:
    return tuple(f"the {each.name} objective was missed" for each in figures if each.met is False)


def compute_retest_date(evidence: ReportInput, judged: Judgement) -> str:
    """Return the date for the next test after a failure."""
    if judged not in {Judgement.FAILED, Judgement.STOPPED} or evidence.kind not in {"drill", "restore", "prove"}:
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
        evidence.drill.lost if evidence.drill and is_drill_proof(evidence.drill) else DataLoss(),
    )
    try:
        began = parse_operation_time(operation)
    except ValueError:
        began = 0.0
    counts = is_drill_proof(evidence.drill) if evidence.drill else word == "restored"
    reached = get_recovery_times(evidence) if counts and (chains or evidence.drill) else RecoveryTimes()
    duration = outcome.get("duration_s")
    return ComparedOperation(
        operation=operation,
        kind=evidence.kind,
        began=began,
        outcome=word or "no outcome",
        judgement=judge_outcome(evidence.kind, word, findings),
        rto_s=reached.rto_s,
        rpo_least_s=lost.least_s,
        rpo_most_s=lost.most_s,
        duration_s=float(duration) if isinstance(duration, int | float) else None,
    )
