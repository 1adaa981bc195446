"""Start a scheduled run for a front end that must never begin a change of a cluster."""

from collections.abc import Iterable
from functools import cache
from typing import Any

from temporalio.client import Client, ScheduleActionStartWorkflow

from quorate.errors import BadInput, Refusal, StillRunning
from quorate.remote.command import Ticket
from quorate.schedule.due_runs import DueDrill
from quorate.schedule.temporal_names import BACKUP_TASK, parse_schedule_scenario
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.scenarios import find_scenario
from worker.service.inputs import make_operation_id
from worker.service.schedules.schedule_actions import (
    ScheduleEntry,
    parse_schedule_id,
    record_server_call,
    trigger_schedule,
)
from worker.service.schedules.schedule_status import advise_schedule_command, describe_schedule, format_schedule_owner
from worker.service.server_query import query_server


async def trigger_safe_run(wiring: Wiring, schedule_id: str, actor: str) -> str:
    """Start a run now, and record who asked. Return its operation; "" if the run waits or was skipped.

    Refusal, with the command for a terminal, if the run may change the cluster.
    """
    settings = wiring.settings
    name = parse_schedule_id(settings, schedule_id)
    if name.is_maintenance or (
        name.drill and not await query_server(settings, lambda server: has_safe_drill(server.client, schedule_id))
    ):
        raise Refusal(
            f"{format_schedule_owner(schedule_id)} may change the cluster, so you can start it only at a terminal",
            next=advise_schedule_command("run-now", schedule_id),
        )
    fields: dict[str, Any] = {"cluster": name.cluster, "schedule": schedule_id, "run": ""}

    async def send_trigger() -> str:
        try:
            run = (await trigger_schedule(settings, name)).run
        except StillRunning as error:  # the server has the request, so this is no failure
            return str(error)
        fields["run"] = run.operation
        return run.operation or run.reason

    ticket = Ticket(make_operation_id("schedule-run"), 1, 1, "run-now", actor)
    words = ("schedule", "run-now", schedule_id)
    await record_server_call(
        wiring, ticket, words, send_trigger, cluster=name.cluster, outcome="triggered", fields=fields
    )
    return str(fields["run"])


async def has_safe_drill(client: Client, schedule_id: str) -> bool:
    """Examine the scenario that the server would start. Its file may have been edited since it was scheduled."""
    description = await describe_schedule(client, schedule_id)
    if description is None or not isinstance(action := description.schedule.action, ScheduleActionStartWorkflow):
        return False
    (due,) = await description.data_converter.decode(action.args, [DueDrill])
    return not due.request.scenario.changes_cluster


def list_safe_schedules(settings: Settings, entries: Iterable[ScheduleEntry]) -> set[str]:
    """List the ids of the schedules that, by the inventory, change no cluster. A front end offers only these."""

    @cache
    def is_safe_scenario(name: str) -> bool:
        try:
            return not find_scenario(name).changes_cluster
        except BadInput:
            return False

    def is_safe_drill(entry: ScheduleEntry) -> bool:
        cluster, scenario = settings.inventory.clusters.get(entry.cluster), parse_schedule_scenario(entry.id)
        policy = cluster.drills.scenarios.get(scenario) if cluster and cluster.drills else None
        return policy is not None and is_safe_scenario(policy.file or scenario)

    return {each.id for each in entries if each.task == BACKUP_TASK or is_safe_drill(each)}
