"""Claim this inventory's part of a Temporal namespace, which several inventories may share, when a daemon starts.

An inventory with an `id` has names of its own. Without one all have the same names, so only one of those may use a
namespace: the daemon of a second one would pause the backups of the first, and carry out its restores.
"""

import hashlib
import json
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

import structlog
from temporalio.api.common.v1 import Payload
from temporalio.client import ScheduleActionStartWorkflow, ScheduleAlreadyRunningError, ScheduleDescription

from quorate.errors import Busy, Refusal
from quorate.schedule.temporal_names import ServerNames, parse_schedule_cluster, parse_schedule_task
from worker.daemon.schedules import keep_pause, pause_orphaned
from worker.inventory_file import Settings
from worker.runtime.namespace_ownership import NamespaceOwnership, write_ownership
from worker.runtime.operations_client import OperationsClient, format_up_command
from worker.runtime.temporal_connection import RPC_TIMEOUT
from worker.service.schedule_status import describe_schedule, get_next_run, list_schedule_ids, read_schedule_memo
from worker.service.wanted_schedules import list_wanted_schedules

log = structlog.get_logger("quorate.daemon")


async def take_names(
    settings: Settings, operations: OperationsClient, before: NamespaceOwnership
) -> NamespaceOwnership:
    """Take the names of the inventory.

    Refusal if another inventory has them, Busy if an operation still uses the old ones.
    """
    now = replace(before, names=ServerNames(settings.inventory.id or ""))
    if (
        is_shared(settings)
        and not now.names.inventory
        and (other := await find_other_inventory(settings, operations, now))
    ):
        there = f"the namespace {operations.client.namespace} of {settings.inventory.temporal.address}"
        raise Refusal(
            f"another inventory already uses {there}: {other}; the daemons would run each other's operations",
            next=f"{format_up_command(settings)}  # after you added an `id` to the file, such as `id: site-2`",
        )
    if now.names != before.names:
        await rename_schedules(settings, operations, before, now)
    write_ownership(settings, now)
    return now


def is_shared(settings: Settings) -> bool:
    """Whether other inventories may use the server; the embedded one is private."""
    return bool(settings.inventory.temporal.address)


async def find_other_inventory(settings: Settings, operations: OperationsClient, ours: NamespaceOwnership) -> str:
    """Return another inventory that has names without an `id` there, or an empty text."""
    client, identities = operations.client, await operations.pollers(ours.names)
    _, mine, nodes = build_worker_identity(settings, ours).split()
    for identity in identities:
        process, owner, theirs = (*identity.split(), mine, nodes)[:3]  # a daemon of release 0.1.0 has no such fields
        if owner != mine and theirs != nodes:
            return f"its daemon is {process}"
    for id_ in await list_schedule_ids(client, ours.names):
        seen = await describe_schedule(client, id_)
        if (
            seen
            and not await is_own_schedule(settings, ours, id_, seen)
            and (await read_schedule_memo(seen, "owner") or identities)
        ):
            return f"it owns the schedule {id_}"
    return ""


async def is_own_schedule(settings: Settings, ours: NamespaceOwnership, id_: str, seen: ScheduleDescription) -> bool:
    """Whether a daemon of this state directory made the schedule, or it concerns nodes of ours."""
    cluster = settings.inventory.clusters.get(parse_schedule_cluster(id_))
    hosts = {each.host for each in cluster.members} if cluster else set()
    return (
        not is_shared(settings)
        or await read_schedule_memo(seen, "owner") == ours.owner
        or bool(hosts & list_schedule_hosts(seen))
    )


def list_schedule_hosts(seen: ScheduleDescription) -> set[str]:
    """Return the nodes in the schedule's request, whichever version of Quorate wrote it."""
    action = seen.schedule.action
    payloads = action.args if isinstance(action, ScheduleActionStartWorkflow) else ()
    return {host for each in payloads if isinstance(each, Payload) for host in find_hosts(json.loads(each.data))}


def find_hosts(said: Any) -> Iterator[str]:
    """Yield the hosts in `nodes` and `members` at any depth. A sandbox is left out, because it may be shared."""
    if isinstance(said, dict):
        for key, value in said.items():
            if key in {"nodes", "members"} and isinstance(value, list):
                yield from (str(each["host"]) for each in value if isinstance(each, dict) and "host" in each)
            else:
                yield from find_hosts(value)
    elif isinstance(said, list):
        for each in said:
            yield from find_hosts(each)


def build_worker_identity(settings: Settings, ours: NamespaceOwnership) -> str:
    """Build the identity of a worker: Temporal's default, the owner and the nodes that the daemon knows."""
    hosts = sorted(member.host for each in settings.inventory.clusters.values() for member in each.members)
    digest = hashlib.sha256(" ".join(hosts).encode()).hexdigest()[:12]
    return f"{os.getpid()}@{socket.gethostname()} {ours.owner} {digest}"


async def rename_schedules(
    settings: Settings, operations: OperationsClient, before: NamespaceOwnership, now: NamespaceOwnership
) -> None:
    """Recreate each schedule under its new name, with its pause and its note."""
    open_ = [
        each.operation
        for each in await operations.unfinished()
        if not is_shared(settings) or (each.operation and (settings.operations / each.operation).exists())
    ]
    if open_:
        old = f"`id: {before.names.inventory}`" if before.names.inventory else "no `id`"
        raise Busy(
            f"{', '.join(open_)} could not continue with another `id` in {settings.path}",
            next=f"{format_up_command(settings)}  # with {old} in the file, until the operation has ended",
        )
    client, want = operations.client, list_wanted_schedules(settings, now)
    by_old_id = {before.names.schedule(each.cluster, parse_schedule_task(id_)): each for id_, each in want.items()}
    for id_ in await list_schedule_ids(client, before.names):
        seen = await describe_schedule(client, id_)
        if seen is None or not await is_own_schedule(settings, before, id_, seen):
            continue
        if new := by_old_id.get(id_):
            with suppress(ScheduleAlreadyRunningError):  # started by a daemon that was killed meanwhile
                laid = new.laid(keep_pause(seen.schedule.state), get_next_run(seen))
                await client.create_schedule(new.id, laid, rpc_timeout=RPC_TIMEOUT)
            await client.get_schedule_handle(id_).delete(rpc_timeout=RPC_TIMEOUT)
            log.info("schedule", id=new.id, done=f"takes the place of {id_}")
        else:
            log.info("schedule", id=id_, done=await pause_orphaned(client, id_))
