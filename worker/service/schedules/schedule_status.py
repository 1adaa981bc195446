"""Read schedules and their runs from the server, and compare them with the inventory."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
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

from quorate.admission.scheduled_runs import PLACE_ACTIVITY, SKIPPED_OUTCOME, DueResult
from quorate.common.advice import Advice, advise
from quorate.diagnosis.finding import Finding
from quorate.engine.temporal_names import (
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
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.temporal_connection import ANSWER_TIMEOUT, RPC_TIMEOUT, query_few_at_once
from worker.service.schedules.wanted_schedules import CATCHUP_MAX, WantedSchedule, list_wanted_schedules

GOOD_OUTCOMES = {"verified", "running", "passed", "maintained"}
FINDINGS_SHOWN = 5
FORGOTTEN = "forgotten"  # the state of a run that is older than the server's retention
# The last code is the server's answer before the deadline if its own worker has not polled recently.
TIMEOUT_CODES = (RPCStatusCode.DEADLINE_EXCEEDED, RPCStatusCode.CANCELLED, RPCStatusCode.FAILED_PRECONDITION)
FIRST_TRY_TIMEOUT = timedelta(seconds=1)
SchedulesById = Mapping[str, tuple[WantedSchedule | None, "ScheduleStatus | None"]]


async def list_schedule_ids(client: Client, names: ServerNames) -> tuple[str, ...]:
    """List the ids of schedules with these names. The server's list may lag for a moment."""
    schedules = [each async for each in await client.list_schedules(rpc_timeout=RPC_TIMEOUT)]
    return tuple(sorted(each.id for each in schedules if names.owns_schedule(each.id)))


async def describe_schedule(client: Client, schedule_id: str) -> ScheduleDescription | None:
    """Describe a schedule with a retry.

    The server loses about one request in some hundred, and answers it only after 5 s.
    """
    for timeout in (FIRST_TRY_TIMEOUT, ANSWER_TIMEOUT):
        try:
            return await client.get_schedule_handle(schedule_id).describe(rpc_timeout=timeout)
        except RPCError as error:
            if error.status is RPCStatusCode.NOT_FOUND:
                return None
            if timeout is ANSWER_TIMEOUT or error.status not in TIMEOUT_CODES:
                raise
    return None


async def read_schedule_memo(description: ScheduleDescription, key: str) -> str:
    """Read the memo of the schedule's action.

    The action is replaced with each change; a schedule's own memo never changes.
    """
    action = description.schedule.action
    memo: Mapping[str, Any] = (action.memo or {}) if isinstance(action, ScheduleActionStartWorkflow) else {}
    value = memo.get(key)
    if not isinstance(value, Payload):
        return ""
    (text,) = await description.data_converter.decode([value], [str])
    return str(text)


@dataclass(frozen=True, slots=True)
class ScheduleRun:
    """One run of a schedule. `state` is the server's word, the other fields are from its result."""

    workflow_id: str
    run_id: str
    started_at: float
    state: str  # running | completed | failed | timed_out | canceled | terminated
    result: DueResult | None = None
    operation: str = ""
    is_waiting: bool = False  # waits until fewer backups run at once

    @property
    def outcome(self) -> str:
        return self.result.outcome if self.result else self.state

    @property
    def has_unfinished_operation(self) -> bool:
        """Whether its operation went on for longer than a run may take."""
        return self.state == "timed_out" and bool(self.operation)

    @property
    def reason(self) -> str:
        if self.state == "timed_out":
            within = f"within {CATCHUP_MAX.total_seconds() / 3600:.0f} h"
            return f"{self.operation} has not ended {within}" if self.operation else f"no daemon started it {within}"
        if self.is_waiting:
            return "it waits until other scheduled backups have ended"
        return self.result.reason if self.result else ""


@dataclass(frozen=True, slots=True)
class ScheduleStatus:
    """The state of a schedule on the server."""

    id: str
    timing: str
    digest: str
    is_paused: bool
    note: str
    next_run_at: float | None
    missed_count: int  # number of runs that were due while no server ran
    skipped_count: int  # number of runs that were due before the previous one had ended
    is_running: bool
    last_run: ScheduleRun | None = None
    previous_run: ScheduleRun | None = None  # only while the last one runs


def find_schedule_findings(
    schedule_id: str, wanted: WantedSchedule | None, status: ScheduleStatus | None
) -> tuple[Finding, ...]:
    """Return problems of a schedule. One that the inventory no longer has is paused, which is no problem."""
    return (
        *find_schedule_differences(schedule_id, wanted, status),
        *find_stopped_schedules(schedule_id, wanted, status),
        *find_failed_runs(schedule_id, wanted, status),
    )


def format_schedule_owner(schedule_id: str) -> str:
    """Name the cluster, and the drill or the maintenance of the schedule."""
    cluster, scenario = parse_schedule_cluster(schedule_id), parse_schedule_scenario(schedule_id)
    if parse_schedule_task(schedule_id) == MAINTAIN_TASK:
        return f"{cluster}'s maintenance"
    return f"{cluster}'s drill {scenario}" if scenario else cluster


def advise_schedule_command(verb: str, schedule_id: str) -> Advice:
    """Advise `quorate schedule VERB` with the options that select the schedule."""
    advice = advise(f"schedule {verb}", parse_schedule_cluster(schedule_id))
    if parse_schedule_task(schedule_id) == MAINTAIN_TASK:
        return advice.with_arguments("--maintenance")
    scenario = parse_schedule_scenario(schedule_id)
    return advice.with_arguments("--drill", scenario) if scenario else advice


def find_schedule_differences(
    schedule_id: str, wanted: WantedSchedule | None, status: ScheduleStatus | None
) -> Iterator[Finding]:
    """Find differences between inventory and server; the server has the inventory that is in force."""
    is_same = (wanted.digest if wanted else None) == (status.digest if status else None)
    if is_same or (wanted is None and status and status.is_paused):
        return
    message = (
        f"the schedule of {format_schedule_owner(schedule_id)} differs from the inventory, which says: "
        f"{wanted.timing if wanted else 'none'}"
    )
    evidence = (
        f"the server has: {status.timing if status else 'none'}; the daemon has not read the present "
        "inventory, or its log says why"
    )
    if wanted and status and wanted.timing == status.timing:
        message = f"the inventory of {parse_schedule_cluster(schedule_id)} was changed after the daemon had read it"
        evidence = "the daemon has not put the edit in force; its log says why"
    yield Finding("schedule-differs", "WARN", message, evidence, advise("reload", comment="if you intend the edit"))


def find_stopped_schedules(
    schedule_id: str, wanted: WantedSchedule | None, status: ScheduleStatus | None
) -> Iterator[Finding]:
    if wanted and status and status.is_paused:
        note = status.note or "no person and no reason are recorded"
        resume = advise_schedule_command("resume", schedule_id)
        yield Finding(
            "schedule-paused", "WARN", f"the schedule of {format_schedule_owner(schedule_id)} is paused", note, resume
        )


def find_failed_runs(
    schedule_id: str, wanted: WantedSchedule | None, status: ScheduleStatus | None
) -> Iterator[Finding]:
    run = status and (status.previous_run or status.last_run)
    if wanted and run and needs_attention(schedule_id, run):
        subject = (
            f"scheduled backup of {format_schedule_owner(schedule_id)}"
            if parse_schedule_task(schedule_id) == BACKUP_TASK
            else f"{format_schedule_owner(schedule_id)} on its schedule"
        )
        message = f"the last {subject}: {run.outcome}"
        findings = run.result.findings if run.result else ()
        more = f"and {len(findings) - FINDINGS_SHOWN} more" * (len(findings) > FINDINGS_SHOWN)
        evidence = "; ".join(filter(None, (run.reason, *findings[:FINDINGS_SHOWN], more))) or "no reason is recorded"
        again = advise_schedule_command("run-now", schedule_id)  # only a good run of the schedule ends the finding
        advice = advise_schedule_command("history", schedule_id).with_comment("if the cause is gone, run", again)
        yield Finding("schedule-run", "WARN", message, evidence, advice)


def needs_attention(schedule_id: str, run: ScheduleRun) -> bool:
    """Tell whether somebody has to look at a run.

    A backup is skipped while another operation has the cluster; if that lasts, its age becomes a finding. A
    maintenance is skipped when there is little to free, or for a reason that is a finding itself. One that outlasts
    its run is held, and a hold is reported anyway.
    """
    task = parse_schedule_task(schedule_id)
    if run.outcome == SKIPPED_OUTCOME:
        return task not in {BACKUP_TASK, MAINTAIN_TASK}
    if task == MAINTAIN_TASK and run.has_unfinished_operation:
        return False
    return run.outcome not in {*GOOD_OUTCOMES, FORGOTTEN}


async def survey_schedules(
    settings: Settings, client: Client, cluster: str = ""
) -> dict[str, tuple[WantedSchedule | None, ScheduleStatus | None]]:
    """Return the wanted schedules and those on the server by id, of one cluster or of all."""
    ownership = read_ownership(settings)
    wanted = list_wanted_schedules(settings, ownership, cluster)
    all_ids = sorted({*wanted, *await list_schedule_ids(client, ownership.names)})
    ids = [each for each in all_ids if parse_schedule_cluster(each) == cluster] if cluster else all_ids
    statuses = await query_few_at_once(partial(read_schedule_status, client), ids)
    return {each: (wanted.get(each), status) for each, status in zip(ids, statuses, strict=True)}


async def read_schedule_status(client: Client, schedule_id: str) -> ScheduleStatus | None:
    description = await describe_schedule(client, schedule_id)
    if description is None:
        return None
    recent = [
        each
        for each in description.info.recent_actions
        if isinstance(each.action, ScheduleActionExecutionStartWorkflow)
    ]
    last = await read_schedule_run(client, recent[-1].action, recent[-1].started_at) if recent else None
    previous = recent[-2] if last and last.state == "running" and len(recent) > 1 else None
    return ScheduleStatus(
        id=schedule_id,
        timing=await read_schedule_memo(description, "timing"),
        digest=await read_schedule_memo(description, "digest"),
        is_paused=description.schedule.state.paused,
        note=description.schedule.state.note or "",
        next_run_at=get_next_run(description),
        missed_count=description.info.num_actions_missed_catchup_window,
        skipped_count=description.info.num_actions_skipped_overlap,
        is_running=bool(description.info.running_actions),
        last_run=last,
        previous_run=await read_schedule_run(client, previous.action, previous.started_at) if previous else None,
    )


def get_next_run(description: ScheduleDescription) -> float | None:
    """Return the next run. The server reports one even for a paused schedule."""
    times = description.info.next_action_times
    return None if description.schedule.state.paused or not times else min(times).timestamp()


async def read_schedule_run(client: Client, run: Any, started_at: datetime) -> ScheduleRun:
    """Read the outcome of a run. Its state is `forgotten` if the server no longer has it."""
    handle = client.get_workflow_handle(run.workflow_id, run_id=run.first_execution_run_id, result_type=DueResult)
    try:
        description = await handle.describe(rpc_timeout=RPC_TIMEOUT)
        state = description.status.name.lower() if description.status else "unknown"
        is_completed = description.status is WorkflowExecutionStatus.COMPLETED
        result = await handle.result(rpc_timeout=RPC_TIMEOUT) if is_completed else None
    except RPCError as error:
        if error.status is not RPCStatusCode.NOT_FOUND:
            raise
        return ScheduleRun(run.workflow_id, run.first_execution_run_id, started_at.timestamp(), FORGOTTEN)
    operation = result.operation if result else str(await description.memo_value("operation", default=""))
    is_waiting = (
        state == "running"
        and not operation
        and any(each.activity_type.name == PLACE_ACTIVITY for each in description.raw_description.pending_activities)
    )
    return ScheduleRun(
        run.workflow_id, run.first_execution_run_id, started_at.timestamp(), state, result, operation, is_waiting
    )


async def read_schedule_history(client: Client, schedule_id: str, limit: int) -> tuple[ScheduleRun, ...]:
    """List the runs, the newest first, as far back as the server keeps them."""
    workflow_type, id_prefix = get_run_workflow_type(schedule_id), get_run_workflow_id(schedule_id)
    query = f"WorkflowType = '{workflow_type}' AND WorkflowId STARTS_WITH '{id_prefix}'"
    executions = [each async for each in client.list_workflows(query, limit=limit)]
    runs = [
        await read_schedule_run(client, ScheduleActionExecutionStartWorkflow(each.id, each.run_id), each.start_time)
        for each in executions
    ]
    return tuple(sorted(runs, key=lambda each: each.started_at, reverse=True))
