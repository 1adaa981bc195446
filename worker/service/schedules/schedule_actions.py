"""List the schedules and their runs, start a run now, and pause or resume a schedule.

In each function, `warn` receives a message if the server is slow to accept the connection.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Busy, Refusal, StillRunning
from quorate.diagnosis.finding import Finding
from quorate.engine.temporal_names import (
    BACKUP_TASK,
    MAINTAIN_TASK,
    format_drill_task,
    parse_schedule_cluster,
    parse_schedule_scenario,
    parse_schedule_task,
)
from quorate.remote.command import Ticket
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import read_ownership
from worker.service.answer import Answer
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome
from worker.service.schedules.schedule_status import (
    ScheduleRun,
    SchedulesById,
    ScheduleStatus,
    advise_schedule_command,
    find_schedule_findings,
    format_schedule_owner,
    read_schedule_history,
    read_schedule_status,
    survey_schedules,
)
from worker.service.schedules.wanted_schedules import build_scheduled_drill
from worker.service.server_query import ignore, open_operations

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

START_TIMEOUT_S, POLL_S = 20.0, 0.2


@dataclass(frozen=True, slots=True)
class ScheduleName:
    """Names the schedule of a cluster's backups, of one of its drills, or of its maintenance."""

    cluster: str
    drill: str = ""
    is_maintenance: bool = False

    def __post_init__(self) -> None:
        if self.drill and self.is_maintenance:
            raise BadInput("expected --drill or --maintenance, not both: each has a schedule of its own")

    def build_id(self, settings: Settings) -> str:
        """Return the id on the server. The inventory needs to have the cluster, but not the schedule."""
        settings.get_cluster(self.cluster)
        task = format_drill_task(self.drill) if self.drill else MAINTAIN_TASK if self.is_maintenance else BACKUP_TASK
        return read_ownership(settings).names.schedule(self.cluster, task)


@dataclass(frozen=True, slots=True)
class ScheduleEntry:
    """A schedule that the inventory wants or that the server has. `status` is None if the server lacks it."""

    id: str
    timing: str
    status: ScheduleStatus | None
    findings: tuple[Finding, ...] = ()

    @property
    def cluster(self) -> str:
        return parse_schedule_cluster(self.id)

    @property
    def task(self) -> str:
        return parse_schedule_task(self.id)


@dataclass(frozen=True, slots=True)
class TriggeredRun:
    """A run that a person has started. `advice` follows its operation, or shows why it has none."""

    schedule_id: str
    run: ScheduleRun

    @property
    def advice(self) -> Advice:
        operation = self.run.operation
        return advise("watch", operation) if operation else advise_schedule_command("history", self.schedule_id)


@dataclass(frozen=True, slots=True)
class ScheduleSwitch:
    """Who pauses or resumes a schedule. BadInput for a pause without a reason."""

    verb: Literal["pause", "resume"]
    actor: str
    reason: str = ""

    def __post_init__(self) -> None:
        if self.is_pause and not self.reason.strip():
            raise BadInput("the reason is empty: explain the pause to the person who finds it")

    @property
    def is_pause(self) -> bool:
        return self.verb == "pause"

    @property
    def note(self) -> str:
        """The text that is shown with the schedule."""
        return ": ".join(filter(None, (f"{self.verb}d by {self.actor}", " ".join(self.reason.split()))))


class SwitchAnswer(Answer, heading="quorate schedule pause, resume"):
    cluster: str
    schedule: str
    operation: str
    paused: bool
    """True if the schedule is paused now."""
    note: str
    """Who has changed it, and why."""


async def list_schedules(
    settings: Settings, cluster: str = "", warn: Callable[[str], None] = ignore
) -> list[ScheduleEntry]:
    """List the schedules of one cluster, or of all, with their findings."""
    async with open_operations(settings, warn) as operations:
        schedules = await survey_schedules(settings, operations.client, cluster)
    return build_schedule_entries(schedules)


def build_schedule_entries(schedules: SchedulesById) -> list[ScheduleEntry]:
    return [
        ScheduleEntry(
            schedule_id,
            status.timing if status else wanted.timing if wanted else "",
            status,
            find_schedule_findings(schedule_id, wanted, status),
        )
        for schedule_id, (wanted, status) in schedules.items()
    ]


async def list_schedule_runs(
    settings: Settings, schedule_id: str, limit: int, warn: Callable[[str], None] = ignore
) -> tuple[ScheduleRun, ...]:
    """List the newest runs, the newest first."""
    async with open_operations(settings, warn) as operations:
        return await read_schedule_history(operations.client, schedule_id, limit)


async def trigger_schedule(
    settings: Settings, name: ScheduleName, warn: Callable[[str], None] = ignore
) -> TriggeredRun:
    """Start a run now, and wait until it has an operation or a reason for having none."""
    schedule_id = find_schedule_id(settings, name)
    if name.drill:
        build_scheduled_drill(settings.inventory, name.cluster, name.drill)  # it says why the server would lack it
    history_advice = advise_schedule_command("history", schedule_id)
    async with open_operations(settings, warn) as operations:
        await operations.wait_for_worker()
        status = require_schedule(schedule_id, await read_schedule_status(operations.client, schedule_id))
        if status.is_running:
            message = f"a run of the schedule of {format_schedule_owner(schedule_id)} has not ended"
            raise Busy(message, next=history_advice)
        previous_run_id = status.last_run.run_id if status.last_run else ""
        await operations.client.get_schedule_handle(schedule_id).trigger()
        deadline, reason = time.monotonic() + START_TIMEOUT_S, ""
        while time.monotonic() < deadline:
            new_status = await read_schedule_status(operations.client, schedule_id)
            run = new_status.last_run if new_status else None
            if run and run.run_id != previous_run_id and (run.operation or run.state != "running"):
                return TriggeredRun(schedule_id, run)
            reason = run.reason if run else ""
            await asyncio.sleep(POLL_S)
    raise StillRunning(reason or f"the run did not start within {START_TIMEOUT_S:.0f} s", next=history_advice)


async def switch_schedule(
    wiring: Wiring,
    name: ScheduleName,
    switch: ScheduleSwitch,
    answer: SwitchAnswer,
    warn: Callable[[str], None] = ignore,
) -> None:
    """Pause or resume a schedule. The answer is filled in, and recorded for auditors."""
    answer.schedule = schedule_id = find_schedule_id(wiring.settings, name)
    async with open_operations(wiring.settings, warn) as operations:
        check_switch(
            switch, require_schedule(schedule_id, await read_schedule_status(operations.client, schedule_id))
        )
    ticket = Ticket(make_operation_id(f"schedule-{switch.verb}"), 1, 1, switch.verb, switch.actor)
    answer.operation, answer.note = ticket.operation, switch.note

    async def send_switch() -> str:
        # This connection turns the server's errors into those of Quorate before they are recorded.
        async with open_operations(wiring.settings, warn) as operations:
            handle = operations.client.get_schedule_handle(schedule_id)
            await (handle.pause if switch.is_pause else handle.unpause)(note=switch.note)
        answer.paused = switch.is_pause
        return switch.note

    words = ("schedule", switch.verb, schedule_id, "--note", switch.note)
    await record_server_call(
        wiring, ticket, words, send_switch, cluster=name.cluster, outcome=f"{switch.verb}d", fields=answer
    )


async def record_server_call(
    wiring: Wiring,
    ticket: Ticket,
    words: tuple[str, ...],
    call: Callable[[], Coroutine[Any, Any, str]],
    *,
    cluster: str,
    outcome: str,
    fields: Answer | dict[str, Any],
) -> None:
    """Make a call to the server, and record it as an operation of its own with a sealed audit trail."""
    loop = asyncio.get_running_loop()

    def wait_for_call() -> str:
        try:
            return asyncio.run_coroutine_threadsafe(call(), loop).result()
        except CancelledError:
            raise KeyboardInterrupt from None  # the record then says that it was interrupted

    def record_call() -> None:
        with record_outcome(wiring, ticket.operation, outcome, fields):
            wiring.record_action(ticket, cluster, words, wait_for_call)

    await asyncio.to_thread(record_call)


def check_switch(switch: ScheduleSwitch, status: ScheduleStatus) -> None:
    """Refuse a switch that changes nothing. The reason of a second pause would replace the first."""
    if status.is_paused == switch.is_pause:
        state = f"already paused: {status.note or 'no reason is recorded'}" if status.is_paused else "not paused"
        raise Refusal(
            f"the schedule of {format_schedule_owner(status.id)} is {state}",
            next=advise("schedule ls", parse_schedule_cluster(status.id)),
        )


def require_schedule(schedule_id: str, status: ScheduleStatus | None) -> ScheduleStatus:
    if status is None:
        raise Refusal(
            f"the server has no schedule for {format_schedule_owner(schedule_id)}: the daemon has not put the "
            "present inventory in force, or the server has refused the schedule",
            next=advise("reload"),
        )
    return status


def parse_schedule_id(settings: Settings, schedule_id: str) -> ScheduleName:
    """Return the name of a schedule. BadInput if the id is not one of this inventory."""
    is_maintenance = parse_schedule_task(schedule_id) == MAINTAIN_TASK
    name = ScheduleName(parse_schedule_cluster(schedule_id), parse_schedule_scenario(schedule_id), is_maintenance)
    if name.cluster not in settings.inventory.clusters or find_schedule_id(settings, name) != schedule_id:
        raise BadInput(f"there is no schedule {schedule_id!r}", next=advise("schedule ls"))
    return name


def find_schedule_id(settings: Settings, name: ScheduleName) -> str:
    """Return the id of the schedule. BadInput if the inventory has none."""
    cluster, entry = name.cluster, settings.get_cluster(name.cluster)
    prefix = f"{settings.get_cluster_file(cluster)} has no schedule for"
    if name.drill:
        policy = entry.drills.scenarios.get(name.drill) if entry.drills else None
        if policy is None or policy.schedule is None:
            advice = advise("drill start", name.drill, cluster)
            raise BadInput(f"{prefix} the drill {name.drill!r} of {cluster}", next=advice)
    elif name.is_maintenance:
        if entry.maintenance is None:
            raise BadInput(f"{prefix} the maintenance of {cluster}", next=advise("maintain", cluster))
    elif entry.backup.schedule is None:
        raise BadInput(
            f"{prefix} {cluster}: clusters.{cluster}.backup.schedule is off", next=advise("backup", cluster)
        )
    return name.build_id(settings)
