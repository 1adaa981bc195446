"""Build the ticket of a step from its task and from the attempt that Temporal has begun."""

from typing import Protocol, runtime_checkable

from temporalio import activity

from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.remote.command import Ticket

# These activities write nothing to etcd's disk and start nothing, so they also run while that disk is not mounted.
WORK_WITHOUT_DISK = (
    *("nodes.claim", "nodes.inherit", "nodes.note", "nodes.bar", "nodes.fence", "nodes.release"),
    *("nodes.shut_out", "nodes.let_in", "nodes.unequip", "certificates."),
)


class StepRequest(Protocol):
    @property
    def operation(self) -> str: ...

    @property
    def actor(self) -> str: ...


@runtime_checkable
class StepTask(Protocol):
    """A task that has its request. That of an undelete or a revert is also a `ClusterStepInput`."""

    @property
    def request(self) -> StepRequest: ...

    @property
    def step(self) -> str: ...

    @property
    def turn(self) -> int: ...


type TicketTask = StepTask | NodeStepInput | ClusterStepInput


def build_ticket(task: TicketTask) -> Ticket:
    """Build the ticket. Only that of a task without a request has a verb, and directories that the node checks."""
    info = activity.info()
    if isinstance(task, StepTask):
        return Ticket(task.request.operation, task.turn, info.attempt, task.step, task.request.actor)
    verb, directories = task.verb or info.activity_type, list_needed_directories(task, info.activity_type)
    return Ticket(task.operation, task.turn, info.attempt, task.step, task.actor, verb, directories=directories)


def list_needed_directories(task: NodeStepInput | ClusterStepInput, verb: str) -> tuple[str, ...]:
    """List the directories whose disks have to be mounted. The release of an undone restore may start etcd."""
    may_start = isinstance(task, NodeStepInput) and task.undoes_restore and verb == "nodes.release"
    if verb.startswith(WORK_WITHOUT_DISK) and not may_start:
        return ()
    node_plans = (task.share,) if isinstance(task, NodeStepInput) else task.shares
    return tuple(dict.fromkeys(path for each in node_plans for path in (each.data_dir, each.wal_dir) if path))
