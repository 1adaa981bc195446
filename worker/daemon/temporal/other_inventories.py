"""Refuse to start a new inventory that collides with a running one in the same Temporal namespace.

The daemon that came first is never refused, and neither is one whose neighbour has gone: a restore may need it.
"""

import asyncio
import json
from collections.abc import Sequence
from dataclasses import replace

import structlog
from temporalio.client import ScheduleActionStartWorkflow, ScheduleDescription
from temporalio.service import RPCError

from activities.adapters.stores.kinds import may_have_backups
from quorate.errors import Refusal
from quorate.inventory.stores import Store
from quorate.schedule.temporal_names import ServerNames, parse_schedule_cluster
from worker.daemon.temporal.namespace import build_worker_identity, is_own_schedule, is_shared
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import NamespaceOwnership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import RPC_TIMEOUT
from worker.service.schedules.schedule_status import describe_schedule

log = structlog.get_logger("quorate.daemon")


async def refuse_collisions(settings: Settings, operations: OperationsClient, previous: NamespaceOwnership) -> None:
    """Raise Refusal if another inventory has this `id`, or backs up another cluster into the same place."""
    if not is_shared(settings):
        return
    ownership = replace(previous, names=ServerNames(settings.inventory.id or ""))
    try:
        await compare_schedules(settings, operations, ownership)
    except RPCError as error:
        log.warning("this inventory was not compared with the others of its namespace", error=str(error))


async def compare_schedules(settings: Settings, operations: OperationsClient, ownership: NamespaceOwnership) -> None:
    schedule_ids = {each.id async for each in await operations.client.list_schedules(rpc_timeout=RPC_TIMEOUT)}
    if settings.inventory.id:
        await refuse_same_id(
            settings, operations, ownership, sorted(filter(ownership.names.owns_schedule, schedule_ids))
        )
    for schedule_id in sorted(schedule_ids):
        cluster = parse_schedule_cluster(schedule_id)
        is_new = cluster in settings.inventory.clusters and ownership.names.schedule(cluster) not in schedule_ids
        if is_new and schedule_id == ServerNames.of(schedule_id).schedule(cluster):
            await refuse_same_place(settings, operations, ownership, schedule_id)


async def refuse_same_id(
    settings: Settings, operations: OperationsClient, ownership: NamespaceOwnership, schedule_ids: Sequence[str]
) -> None:
    """Refuse a copy that has kept its `id`. A true standby knows the nodes of at least one schedule."""
    daemons = [each for each in await operations.list_pollers(ownership.names) if ownership.owner not in each.split()]
    if not daemons or not schedule_ids:
        return
    own_nodes = build_worker_identity(settings, ownership).split()[-1]
    if any(own_nodes in each.split() for each in daemons):
        return
    for schedule_id in (each for each in schedule_ids if parse_schedule_cluster(each) in settings.inventory.clusters):
        description = await describe_schedule(operations.client, schedule_id)
        if description and await is_own_schedule(settings, ownership, schedule_id, description):
            return
    raise Refusal(
        f"the daemon {daemons[0].split()[0]} uses `id: {settings.inventory.id}` for other clusters; "
        "the daemons would pause each other's backups",
        next=settings.advise("up --detach", comment="after you gave this inventory another `id`"),
    )


async def refuse_same_place(
    settings: Settings, operations: OperationsClient, ownership: NamespaceOwnership, schedule_id: str
) -> None:
    """Refuse a cluster whose backups would mix with those that this schedule of another inventory takes."""
    cluster, names = parse_schedule_cluster(schedule_id), ServerNames.of(schedule_id)
    description = await describe_schedule(operations.client, schedule_id)
    if description is None or description.schedule.state.paused:
        return
    places = {each.place for each in list_schedule_stores(description)}
    for name in settings.get_cluster(cluster).backup.stores:
        store = settings.inventory.stores[name]
        if (
            store.place in places
            and await asyncio.to_thread(may_have_backups, store, cluster)
            and not await is_own_schedule(settings, ownership, schedule_id, description)
            and await operations.list_pollers(names)
        ):
            raise Refusal(
                f"the inventory {names.inventory or 'without an id'} stores the backups of another cluster named "
                f"{cluster} in {store.url}; the backups of the two clusters would mix",
                next=settings.advise(
                    "up --detach",
                    comment="after you renamed the cluster, or gave the store another prefix or directory",
                ),
            )


def list_schedule_stores(description: ScheduleDescription) -> list[Store]:
    """Return the stores of a scheduled backup; none if this version of Quorate cannot read them."""
    action = description.schedule.action
    if not isinstance(action, ScheduleActionStartWorkflow):
        return []
    try:
        request = json.loads(action.args[0].data)["request"]
        return [Store.model_validate(each) for each in (request["store"], *request.get("copies", {}).values())]
    except ValueError, LookupError:
        return []
