"""Claim this inventory's part of a Temporal namespace, which several inventories may share, when a daemon starts.

An inventory with an `id` has names of its own. Without one all have the same names, so only one of those may use a
namespace: the daemon of a second one would pause the backups of the first, and carry out its restores.
"""

import asyncio
import hashlib
import json
import os
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

import structlog
from temporalio.api.common.v1 import Payload
from temporalio.client import ScheduleActionStartWorkflow, ScheduleAlreadyRunningError, ScheduleDescription
from temporalio.service import RPCError

from activities.adapters.stores.kinds import may_have_backups
from activities.path_checks import path_exists
from quorate.common.errors import Busy, Refusal
from quorate.engine.temporal_names import ServerNames, parse_schedule_cluster, parse_schedule_task
from quorate.inventory.stores import Store
from worker.daemon.temporal.schedules import keep_pause, pause_orphaned
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import NamespaceOwnership, write_ownership
from worker.runtime.operations_client import OperationsClient
from worker.runtime.temporal_connection import RPC_TIMEOUT
from worker.service.schedules.schedule_status import (
    describe_schedule,
    get_next_run,
    list_schedule_ids,
    read_schedule_memo,
)
from worker.service.schedules.wanted_schedules import list_wanted_schedules

log = structlog.get_logger("quorate.daemon")


async def claim_names(
    settings: Settings, operations: OperationsClient, previous: NamespaceOwnership
) -> NamespaceOwnership:
    """Claim the names of the inventory's queues and schedules, and record them in the state directory.

    Refusal if another inventory has them, Busy if an operation still uses the old ones.
    """
    ownership = replace(previous, names=ServerNames(settings.inventory.id or ""))
    if (
        is_shared(settings)
        and not ownership.names.inventory
        and (other_inventory := await find_other_inventory(settings, operations, ownership))
    ):
        namespace = f"the namespace {operations.client.namespace} of {settings.inventory.temporal.address}"
        raise Refusal(
            f"another inventory already uses {namespace}: {other_inventory}; "
            "the daemons would run each other's operations",
            next=settings.advise("up --detach", comment="after you added an `id` to the file, such as `id: site-2`"),
        )
    if ownership.names != previous.names:
        await rename_schedules(settings, operations, previous, ownership)
    write_ownership(settings, ownership)
    return ownership


def is_shared(settings: Settings) -> bool:
    """Whether other inventories may use the server; the embedded one is private."""
    return bool(settings.inventory.temporal.address)


async def find_other_inventory(
    settings: Settings, operations: OperationsClient, ownership: NamespaceOwnership
) -> str:
    """Describe another inventory that uses the names without an `id` in this namespace; empty if there is none."""
    client, identities = operations.client, await operations.list_pollers(ownership.names)
    _, own_owner, own_nodes = build_worker_identity(settings, ownership).split()
    for identity in identities:
        # The identity of a poller may be any text, and the server remembers it for minutes.
        process, owner, other_nodes = (*identity.split(), own_owner, own_nodes)[:3]
        if owner != own_owner and other_nodes != own_nodes:
            return f"its daemon is {process}"
    for schedule_id in await list_schedule_ids(client, ownership.names):
        description = await describe_schedule(client, schedule_id)
        if (
            description
            and not await is_own_schedule(settings, ownership, schedule_id, description)
            and (await read_schedule_memo(description, "owner") or identities)
        ):
            return f"it owns the schedule {schedule_id}"
    return ""


async def is_own_schedule(
    settings: Settings, ownership: NamespaceOwnership, schedule_id: str, description: ScheduleDescription
) -> bool:
    """Whether a daemon of this state directory made the schedule, or it concerns nodes of this inventory."""
    cluster = settings.inventory.clusters.get(parse_schedule_cluster(schedule_id))
    hosts = {each.host for each in cluster.members} if cluster else set()
    return (
        not is_shared(settings)
        or await read_schedule_memo(description, "owner") == ownership.owner
        or bool(hosts & list_schedule_hosts(description))
    )


def list_schedule_hosts(description: ScheduleDescription) -> set[str]:
    """Return the nodes in the schedule's request, whichever version of Quorate wrote it."""
    action = description.schedule.action
    payloads = action.args if isinstance(action, ScheduleActionStartWorkflow) else ()
    return {host for each in payloads if isinstance(each, Payload) for host in find_hosts(json.loads(each.data))}


def find_hosts(data: Any) -> Iterator[str]:
    """Yield the hosts in `nodes` and `members` at any depth. A sandbox is left out, because it may be shared."""
    if isinstance(data, dict):
        for key, value in data.items():
            if key in {"nodes", "members"} and isinstance(value, list):
                yield from (str(each["host"]) for each in value if isinstance(each, dict) and "host" in each)
            else:
                yield from find_hosts(value)
    elif isinstance(data, list):
        for each in data:
            yield from find_hosts(each)


def build_worker_identity(settings: Settings, ownership: NamespaceOwnership) -> str:
    """Build the identity of a worker: Temporal's default, the owner and the nodes that the daemon knows."""
    hosts = sorted(member.host for each in settings.inventory.clusters.values() for member in each.members)
    digest = hashlib.sha256(" ".join(hosts).encode()).hexdigest()[:12]
    return f"{os.getpid()}@{socket.gethostname()} {ownership.owner} {digest}"


async def rename_schedules(
    settings: Settings, operations: OperationsClient, previous: NamespaceOwnership, ownership: NamespaceOwnership
) -> None:
    """Recreate each schedule under its new name, with its pause and its note."""
    open_operations = [
        each.operation
        for each in await operations.list_unfinished_runs()
        if not is_shared(settings) or (each.operation and path_exists(settings.operations / each.operation))
    ]
    if open_operations:
        old_id = f"`id: {previous.names.inventory}`" if previous.names.inventory else "no `id`"
        raise Busy(
            f"{', '.join(open_operations)} could not continue with another `id` in {settings.path}",
            next=settings.advise("up --detach", comment=f"with {old_id} in the file, until the operation has ended"),
        )
    client, wanted = operations.client, list_wanted_schedules(settings, ownership)
    by_old_id = {
        previous.names.schedule(each.cluster, parse_schedule_task(schedule_id)): each
        for schedule_id, each in wanted.items()
    }
    for schedule_id in await list_schedule_ids(client, previous.names):
        description = await describe_schedule(client, schedule_id)
        if description is None or not await is_own_schedule(settings, previous, schedule_id, description):
            continue
        if renamed := by_old_id.get(schedule_id):
            with suppress(ScheduleAlreadyRunningError):  # started by a daemon that was killed meanwhile
                schedule = renamed.build_temporal_schedule(
                    keep_pause(description.schedule.state), get_next_run(description)
                )
                await client.create_schedule(renamed.id, schedule, rpc_timeout=RPC_TIMEOUT)
            await client.get_schedule_handle(schedule_id).delete(rpc_timeout=RPC_TIMEOUT)
            log.info("schedule", id=renamed.id, done=f"takes the place of {schedule_id}")
        else:
            log.info("schedule", id=schedule_id, done=str(await pause_orphaned(client, schedule_id)))


# Refuse to start a new inventory that collides with a running one in the same Temporal namespace.
# The daemon that came first is never refused, and neither is one whose neighbour has gone: a restore may need it.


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
