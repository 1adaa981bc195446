"""The answers of `quorate schedule` about schedules and their runs."""

from collections.abc import Iterable, Sequence

from quorate.common.advice import Advice
from quorate.common.times import format_iso_time
from worker.service.answer import Answer
from worker.service.schedules.schedule_actions import ScheduleEntry
from worker.service.schedules.schedule_status import ScheduleRun
from worker.service.shared_answers import FindingAnswer


class RunAnswer(Answer, heading="A scheduled run"):
    at: str
    """The time of the run."""
    outcome: str
    """How the run ended, or `running`."""
    operation: str | None
    """The id of its operation. It is null if none was started."""
    snapshot: str | None
    """The backup that it has made."""
    reason: str | None
    """Why the run was skipped or has failed."""
    findings: Sequence[str]
    """The findings of its operation, as sentences."""


def build_run_answer(run: ScheduleRun) -> RunAnswer:
    return RunAnswer.build_from(
        run,
        at=format_optional_time(run.started_at),
        operation=run.operation or None,
        snapshot=(run.result.snapshot if run.result else "") or None,
        reason=run.reason or None,
        findings=run.result.findings if run.result else (),
    )


class ScheduleAnswer(Answer):
    cluster: str
    schedule: str
    timing: str
    """When it runs, such as `every 1d`."""
    next: str | None
    """The time of the next run."""
    last: RunAnswer | None
    """The last [run](#a-scheduled-run) of this schedule."""
    paused: bool
    """True if the schedule is paused."""
    note: str | None
    """Who has paused or resumed it, and why."""
    missed: int
    """The number of runs that were not started because it was too late to catch up with them."""
    skipped: int
    """The number of runs that were not started because the previous run had not ended."""
    findings: Sequence[FindingAnswer]
    """The [findings](#a-finding) about this schedule."""


class ScheduleList(Answer, heading="quorate schedule ls"):
    schedules: Sequence[ScheduleAnswer] = ()
    """One object for each schedule."""


def build_schedule_list(entries: Iterable[ScheduleEntry]) -> ScheduleList:
    return ScheduleList(schedules=[build_schedule_answer(each) for each in entries])


def build_schedule_answer(entry: ScheduleEntry) -> ScheduleAnswer:
    status = entry.status
    return ScheduleAnswer(
        cluster=entry.cluster,
        schedule=entry.id,
        timing=entry.timing,
        next=format_optional_time(status.next_run_at) if status else None,
        last=build_run_answer(status.last_run) if status and status.last_run else None,
        paused=bool(status and status.is_paused),
        note=(status.note if status else "") or None,
        missed=status.missed_count if status else 0,
        skipped=status.skipped_count if status else 0,
        # The finding of a schedule has no recovery options and no remedy to convert.
        findings=[FindingAnswer.build_from(each, next=str(each.advice)) for each in entry.findings],
    )


class TriggeredRunAnswer(
    RunAnswer, heading="quorate schedule run-now", after_error=("cluster", "schedule", "operation", "outcome", "next")
):
    """The object has the fields of [a scheduled run](#a-scheduled-run) and these fields."""

    cluster: str
    schedule: str
    next: Advice
    """The command that follows the run."""


class HistoryAnswer(Answer, heading="quorate schedule history"):
    cluster: str
    schedule: str
    runs: Sequence[RunAnswer]
    """The past [runs](#a-scheduled-run), with the newest first."""


def format_optional_time(timestamp: float | None) -> str | None:
    """Format a time in ISO 8601, in UTC."""
    return format_iso_time(timestamp) if timestamp else None
