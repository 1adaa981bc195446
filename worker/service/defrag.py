"""Free space in the etcd databases of a cluster from this process, without a daemon and without a backup."""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from activities.cluster.database_space import DatabaseSpace
from activities.continuous.compaction_wait import wait_for_log
from activities.engine.audited import AuditWriter
from quorate.etcd.defragmentation import DefragmentedMember, require_sound_versions
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.etcd.membership import order_leader_last
from quorate.remote.command import Ticket
from worker.runtime.wiring import Wiring
from worker.service.answer import ABSENT, Answer, ErrorAnswer
from worker.service.inputs import make_operation_id
from worker.service.operations.plan_and_run import has_free_daemon
from worker.service.records.record_lookup import record_outcome
from worker.state.daemon_notes import read_follower_states

DEFRAGMENTED = "defragmented"


@dataclass(frozen=True, slots=True)
class DefragPlan:
    """The members that answer, in the order in which they are defragmented."""

    cluster: str
    ticket: Ticket
    members: dict[str, EtcdStatus]


class DefragAnswer(Answer, heading="quorate defrag"):
    operation: str
    cluster: str
    outcome: str
    """`defragmented`, or `planned` after `--dry-run`."""
    revision: int
    """The revision up to which the history was compacted."""
    members: Sequence[DefragmentedMember]
    """One object for each `member`, with the size of its database as `before_bytes` and `after_bytes`."""
    disarmed: Sequence[str]
    """The members whose alarm NOSPACE was disarmed."""
    findings: Sequence[str]
    """Sentences about members that did not answer or are still nearly full."""
    plan: Mapping[str, Any] = ABSENT
    """The members in the order of the work, each with `db_bytes` and `db_in_use_bytes`. The field appears only with
    `--dry-run`."""
    error: ErrorAnswer | None = None


def defrag_plan_json(plan: DefragPlan) -> dict[str, Any]:
    return {
        "members": [
            {"member": name, "db_bytes": status.db_bytes, "db_in_use_bytes": status.db_in_use_bytes}
            for name, status in plan.members.items()
        ]
    }


async def plan_defrag(wiring: Wiring, cluster: str, actor: str) -> DefragPlan:
    """Ask the members. Busy if an operation is in the way, Refusal if a change would be dangerous."""
    wiring.settings.get_cluster(cluster).require_own_addresses(cluster, "defrag")
    # Defragmentation would block a member that sends a snapshot.
    await has_free_daemon(wiring.settings, cluster, kinds=("backup",))
    ticket = Ticket(make_operation_id("defrag"), 1, 1, "defrag", actor)
    statuses = await asyncio.to_thread(build_database_space(wiring, cluster, ticket).look)
    require_sound_versions(cluster, statuses)
    return DefragPlan(cluster, ticket, {name: statuses[name] for name in order_leader_last(statuses)})


def run_defrag(wiring: Wiring, plan: DefragPlan, answer: DefragAnswer, report: Callable[[str], None]) -> None:
    """Compact and defragment. `report` receives a line for each action; the answer is filled in and recorded."""
    answer.operation, answer.cluster = plan.ticket.operation, plan.cluster
    with record_outcome(wiring, plan.ticket.operation, DEFRAGMENTED, answer):
        result = build_database_space(wiring, plan.cluster, plan.ticket).make(report)
        answer.outcome, answer.revision, answer.members = DEFRAGMENTED, result.revision, result.members
        answer.disarmed, answer.findings = result.disarmed, result.findings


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
