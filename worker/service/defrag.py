"""Free space in the etcd databases of a cluster from this process, without a daemon and without a backup."""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from activities.cluster.database_space import DatabaseSpace
from activities.continuous.compaction_wait import wait_for_log
from activities.engine.audited import AuditWriter
from quorate.etcd.defragmentation import SpaceResult, require_sound_versions
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.etcd.membership import order_leader_last
from quorate.remote.command import Ticket
from worker.runtime.wiring import Wiring
from worker.service.inputs import make_operation_id
from worker.service.json.values import to_json_value
from worker.service.operations.plan_and_run import has_free_daemon
from worker.service.records.record_lookup import record_outcome
from worker.state.follower_states import read_follower_states

DEFRAGMENTED = "defragmented"


@dataclass(frozen=True, slots=True)
class DefragPlan:
    """The members that answer, in the order in which they are defragmented."""

    cluster: str
    ticket: Ticket
    members: dict[str, EtcdStatus]


async def plan_defrag(wiring: Wiring, cluster: str, actor: str) -> DefragPlan:
    """Ask the members. Busy if an operation is in the way, Refusal if a change would be dangerous."""
    wiring.settings.get_cluster(cluster).require_own_addresses(cluster, "defrag")
    # Defragmentation would block a member that sends a snapshot.
    await has_free_daemon(wiring.settings, cluster, kinds=("backup",))
    ticket = Ticket(make_operation_id("defrag"), 1, 1, "defrag", actor)
    statuses = await asyncio.to_thread(build_database_space(wiring, cluster, ticket).look)
    require_sound_versions(cluster, statuses)
    return DefragPlan(cluster, ticket, {name: statuses[name] for name in order_leader_last(statuses)})


def run_defrag(
    wiring: Wiring, plan: DefragPlan, *, fields: dict[str, Any], report: Callable[[str], None]
) -> SpaceResult:
    """Compact and defragment. `report` receives a line for each action; `fields` are filled in and recorded."""
    fields.update(operation=plan.ticket.operation, cluster=plan.cluster)
    with record_outcome(wiring, plan.ticket.operation, DEFRAGMENTED, fields):
        result = build_database_space(wiring, plan.cluster, plan.ticket).make(report)
        fields.update(to_json_value(result), outcome=DEFRAGMENTED)
    return result


def build_database_space(wiring: Wiring, cluster: str, ticket: Ticket) -> DatabaseSpace:
    settings = wiring.settings.get_cluster(cluster)
    return DatabaseSpace(
        targets={member.name: build_etcd_target(settings, member) for member in settings.members},
        etcds=wiring.etcds,
        pen=lambda place: AuditWriter(wiring.journals.at(ticket.operation), ticket, place, time),
        monotonic=time.monotonic,
        sleep=time.sleep,
        wait_for_log=lambda revision, is_full: wait_for_log(
            lambda name: read_follower_states(wiring.settings.state).get(name),
            cluster,
            revision,
            is_urgent=is_full,
            clock=time,
            tick=lambda _: None,
        ),
    )
