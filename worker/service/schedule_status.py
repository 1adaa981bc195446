"""Read schedules and their runs from the server, and compare them with the inventory."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

from temporalio.api.common.v1 import Payload
from temporalio.client import (
    Client,
    ScheduleActionExecutionStartWorkflow,
    ScheduleActionStartWorkflow,
    ScheduleDescription,
    WorkflowExecutionStatus,
)
from temporalio.service import RPCError, RPCStatusCode

from quorate.diagnosis.finding import Finding
from quorate.schedule.due_runs import PLACE_ACTIVITY, SKIPPED_OUTCOME, DueResult
from quorate.schedule.temporal_names import (
    BACKUP_TASK,
    MAINTAIN_TASK,
    ServerNames,
    get_run_workflow_id,
    get_run_workflow_type,
    parse_schedule_cluster,
    parse_schedule_scenario,
    parse_schedule_task,
)
from worker.inventory_file import Settings
from worker.runtime.concurrent_queries import ask_few_at_once
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.temporal_connection import ANSWER_TIMEOUT, RPC_TIMEOUT
from worker.service.wanted_schedules import CATCHUP_MAX, WantedSchedule, list_wanted_schedules

GOOD_OUTCOMES = {"verified", "running", "passed", "maintained"}
# The last code is the server's answer before the deadline if its own worker has not polled recently.
TIMEOUT_CODES = (RPCStatusCode.DEADLINE_EXCEEDED, RPCStatusCode.CANCELLED, RPCStatusCode.FAILED_PRECONDITION)
RETRY_DELAY = timedelta(seconds=1)


async def list_schedule_ids(client: Client, names: ServerNames) -> tuple[str, ...]:
    """List the ids of schedules with these names. The server's list may lag for a moment."""
    found = [each async for each in await client.list_schedules(rpc_timeout=RPC_TIMEOUT)]
    return tuple(sorted(each.id for each in found if names.lays(each.id)))


async def describe_schedule(client: Client, id_: str) -> ScheduleDescription | None:
    """Describe a schedule with a retry.

    The server loses about one request in some hundred, and answers it only after 5 s.
    """
    for patience in (RETRY_DELAY, ANSWER_TIMEOUT):
        try:
            return await client.get_schedule_handle(id_).describe(rpc_timeout=patience)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            if patience is ANSWER_TIMEOUT or error.status not in TIMEOUT_CODES:
                raise
    return None


async def read_schedule_memo(seen: ScheduleDescription, key: str) -> str:
    """Read the memo of the schedule's action.

    The action is replaced with each change; a schedule's own memo never changes.
    """
    action = seen.schedule.action
    memo: Mapping[str, Any] = (action.memo or {}) if isinstance(action, ScheduleActionStartWorkflow) else {}
    value = memo.get(key)
    if not isinstance(value, Payload):
        return ""
    (text,) = await seen.data_converter.decode([value], [str])
    return str(text)


@dataclass(frozen=True, slots=True)
class ScheduleRun:
    """One run of a schedule. `state` is the server's word, the other fields are from its result."""

    workflow: str
    run: str
    at: float
    state: str  # running | completed | failed | timed_out | canceled | terminated
    result: DueResult | None = None
    operation: str = ""
    waits: bool = False  # waits until fewer backups run at once

    @property
    def outcome(self) -> str:
        return self.result.outcome if self.result else self.state

    @property
    def is_outlasted(self) -> bool:
        """Whether its operation went on for longer than a run may take."""
        return self.state == "timed_out" and bool(self.operation)

    @property
    def reason(self) -> str:
        if self.state == "timed_out":
            within = f"within {CATCHUP_MAX.total_seconds() / 3600:.0f} h"
            return f"{self.operation} has not ended {within}" if self.operation else f"no daemon started it {within}"
        if self.waits:
            return "it waits until other scheduled backups have ended"
        return self.result.reason if self.result else ""


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """The state of a schedule on the server.

    Missed: no server ran in time. Skipped: the previous run was not over.
    """

    id: str
    timing: str
    digest: str
    paused: bool
    note: str
    next: float | None
    missed: int
    skipped: int
    running: bool
    last: ScheduleRun | None = None


def find_schedule_findings(id_: str, want: WantedSchedule | None, now: ScheduleStatus | None) -> tuple[Finding, ...]:
    """Return problems of a schedule. One that the inventory no longer has is paused, which is no problem."""
    return (
        *find_schedule_differences(id_, want, now),
        *find_stopped_schedules(id_, want, now),
        *find_failed_runs(id_, want, now),
    )


def format_schedule_owner(id_: str) -> str:
    """Name the cluster, and the drill or the maintenance of the schedule."""
    cluster, scenario = parse_schedule_cluster(id_), parse_schedule_scenario(id_)
    if parse_schedule_task(id_) == MAINTAIN_TASK:
        return f"{cluster}'s maintenance"
    return f"{cluster}'s drill {scenario}" if scenario else cluster


def format_schedule_flags(id_: str) -> str:
    """Return the command line options that select the schedule."""
    cluster, scenario = parse_schedule_cluster(id_), parse_schedule_scenario(id_)
    if parse_schedule_task(id_) == MAINTAIN_TASK:
        return f"{cluster} --maintenance"
    return f"{cluster} --drill {scenario}" if scenario else cluster


def find_schedule_differences(id_: str, want: WantedSchedule | None, now: ScheduleStatus | None) -> Iterator[Finding]:
    """Find differences between inventory and server; the server has the inventory that is in force."""
    if (want.digest if want else None) == (now.digest if now else None) or (want is None and now and now.paused):
        return
    message = (
        f"the schedule of {format_schedule_owner(id_)} differs from the inventory, which says: "
        f"{want.timing if want else 'none'}"
    )
    evidence = (
        f"the server has: {now.timing if now else 'none'}; the daemon has not read the present inventory, or its "
        "log says why"
    )
    if want and now and want.timing == now.timing:
        message = f"the inventory of {parse_schedule_cluster(id_)} was changed after the daemon had read it"
        evidence = "the daemon has not put the edit in force; its log says why"
    yield Finding("schedule-differs", "WARN", message, evidence, "quorate reload  # if you intend the edit")


def find_stopped_schedules(id_: str, want: WantedSchedule | None, now: ScheduleStatus | None) -> Iterator[Finding]:
    if want and now and now.paused:
        note = now.note or "no person and no reason are recorded"
        resume = f"quorate schedule resume {format_schedule_flags(id_)}"
        yield Finding(
            "schedule-paused", "WARN", f"the schedule of {format_schedule_owner(id_)} is paused", note, resume
        )


def find_failed_runs(id_: str, want: WantedSchedule | None, now: ScheduleStatus | None) -> Iterator[Finding]:
    if want and now and now.last and needs_attention(id_, now.last):
        what = (
            f"scheduled backup of {format_schedule_owner(id_)}"
            if parse_schedule_task(id_) == BACKUP_TASK
            else f"{format_schedule_owner(id_)} on its schedule"
        )
        message = f"the last {what}: {now.last.outcome}"
        evidence = now.last.reason or "see its findings"
        yield Finding(
            "schedule-run", "WARN", message, evidence, f"quorate schedule history {format_schedule_flags(id_)}"
        )


def needs_attention(id_: str, run: ScheduleRun) -> bool:
    """Tell whether somebody has to look at a run.

    A backup is skipped while another operation has the cluster; if that lasts, its age becomes a finding. A
    maintenance is skipped when there is little to free, or for a reason that is a finding itself. One that outlasts
    its run is held, which is told as well.
    """
    task = parse_schedule_task(id_)
    if run.outcome == SKIPPED_OUTCOME:
        return task not in {BACKUP_TASK, MAINTAIN_TASK}
    if task == MAINTAIN_TASK and run.is_outlasted:
        return False
    return run.outcome not in GOOD_OUTCOMES


async def survey_schedules(
    settings: Settings, client: Client, cluster: str = ""
) -> dict[str, tuple[WantedSchedule | None, ScheduleStatus | None]]:
    """Return the wanted schedules and those on the server by id, of one cluster or of all."""
    ours = read_ownership(settings)
    want = list_wanted_schedules(settings, ours)
    every = sorted({*want, *await list_schedule_ids(client, ours.names)})
    ids = [each for each in every if parse_schedule_cluster(each) == cluster] if cluster else every
    there = await ask_few_at_once(partial(read_schedule_status, client), ids)
    return {each: (want.get(each), now) for each, now in zip(ids, there, strict=True)}


async def read_schedule_status(client: Client, id_: str) -> ScheduleStatus | None:
    seen = await describe_schedule(client, id_)
    if seen is None:
        return None
    recent = [
        each for each in seen.info.recent_actions if isinstance(each.action, ScheduleActionExecutionStartWorkflow)
    ]
    last = recent[-1] if recent else None
    return ScheduleStatus(
        id=id_,
        timing=await read_schedule_memo(seen, "timing"),
        digest=await read_schedule_memo(seen, "digest"),
        paused=seen.schedule.state.paused,
        note=seen.schedule.state.note or "",
        next=get_next_run(seen),
        missed=seen.info.num_actions_missed_catchup_window,
        skipped=seen.info.num_actions_skipped_overlap,
        running=bool(seen.info.running_actions),
        last=await read_schedule_run(client, last.action, last.started_at) if last else None,
    )


def get_next_run(seen: ScheduleDescription) -> float | None:
    """Return the next run. The server reports one even for a paused schedule."""
    times = seen.info.next_action_times
    return None if seen.schedule.state.paused or not times else min(times).timestamp()


async def read_schedule_run(client: Client, run: Any, at: datetime) -> ScheduleRun:
    """Read the outcome of a run. Its state is `forgotten` if the server no longer has it."""
    handle = client.get_workflow_handle(run.workflow_id, run_id=run.first_execution_run_id, result_type=DueResult)
    try:
        seen = await handle.describe(rpc_timeout=RPC_TIMEOUT)
        state = seen.status.name.lower() if seen.status else "unknown"
        over = seen.status is WorkflowExecutionStatus.COMPLETED
        result = await handle.result(rpc_timeout=RPC_TIMEOUT) if over else None
    except RPCError as error:
        if error.status is not RPCStatusCode.NOT_FOUND:
            raise
        return ScheduleRun(run.workflow_id, run.first_execution_run_id, at.timestamp(), "forgotten")
    operation = result.operation if result else str(await seen.memo_value("operation", default=""))
    waits = (
        state == "running"
        and not operation
        and any(each.activity_type.name == PLACE_ACTIVITY for each in seen.raw_description.pending_activities)
    )
    return ScheduleRun(run.workflow_id, run.first_execution_run_id, at.timestamp(), state, result, operation, waits)


async def read_schedule_history(client: Client, id_: str, limit: int) -> tuple[ScheduleRun, ...]:
    """List the runs, the newest first, as far back as the server keeps them."""
    query = f"WorkflowType = '{get_run_workflow_type(id_)}' AND WorkflowId STARTS_WITH '{get_run_workflow_id(id_)}'"
    found = [each async for each in client.list_workflows(query, limit=limit)]
    runs = [
        await read_schedule_run(client, ScheduleActionExecutionStartWorkflow(each.id, each.run_id), each.start_time)
        for each in found
    ]
    return tuple(sorted(runs, key=lambda each: each.at, reverse=True))


def format_iso_time(at: float | None) -> str | None:
    """ISO 8601, in UTC."""
    return datetime.fromtimestamp(at, UTC).isoformat(timespec="seconds").replace("+00:00", "Z") if at else None
