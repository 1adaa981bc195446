"""The context of a step, and the decorator that registers a method as a step."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, Protocol, get_args, get_type_hints, overload, runtime_checkable

from temporalio import activity

from activities.engine.deadlines import Deadline, start_deadline
from activities.engine.registration import define_activity
from activities.engine.services import Services
from quorate.common.converge import ActRun, Clock, ConvergeResult, Decide, Heartbeat, Receipt, converge
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.node.facts.probe import NodeState
from quorate.ports import RemoteNode
from quorate.remote.command import Command, Ticket

Facts = dict[str, str]  # of a receipt


@dataclass(frozen=True)
class StepContext[T]:
    """One attempt at a step."""

    task: T
    ticket: Ticket
    clock: Clock
    tick: Heartbeat
    started: float  # in UTC epoch seconds
    began: float  # by the monotonic clock

    def with_task[U](self, task: U) -> StepContext[U]:
        """Return the context for another task, which then runs under the ticket of this attempt."""
        return StepContext(task, self.ticket, self.clock, self.tick, self.started, self.began)

    def start_deadline(self, within_s: float) -> Deadline:
        return start_deadline(self.clock, within_s, self.tick)

    def converge_host(
        self, host: RemoteNode, decide: Decide[NodeState, Command], patience_s: float
    ) -> ConvergeResult[NodeState]:
        return converge(host, decide, patience_s, self.clock, self.tick)

    def build_receipt(self, ran: tuple[ActRun, ...] = (), facts: Facts | None = None) -> Receipt:
        """Make the receipt for the time since the start of the attempt."""
        return Receipt(ran, self.started, self.clock.monotonic() - self.began, facts or {})


NodeStep = StepContext[NodeStepInput]
ClusterStep = StepContext[ClusterStepInput]


def begin_step[T](services: Services, task: T, ticket: Ticket) -> StepContext[T]:
    clock = services.clock
    return StepContext(task, ticket, clock, services.tick, clock.time(), clock.monotonic())


class StepActivities(Protocol):
    """A class whose methods are steps."""

    @property
    def services(self) -> Services: ...


class ReceiptDecorator(Protocol):
    def __call__[A: StepActivities, T: TicketTask](
        self, work: Callable[[A, StepContext[T]], Receipt | Facts | None], /
    ) -> Callable[[A, T | StepContext[T]], Receipt]: ...


class ResultDecorator(Protocol):
    def __call__[A: StepActivities, T: TicketTask, R](
        self, work: Callable[[A, StepContext[T]], R], /
    ) -> Callable[[A, T | StepContext[T]], R]: ...


@overload
def define_step(name: str) -> ReceiptDecorator: ...
@overload
def define_step(name: str, *, has_receipt: Literal[False]) -> ResultDecorator: ...
def define_step(name: str, *, has_receipt: bool = True) -> Any:
    """Register a method with the parameter `step` as the activity `name`.

    Temporal calls it with a task, and the method gets the context of that attempt. A caller that has a ticket of its
    own, as one without Temporal has, passes a context in place of the task.

    The method returns the facts of its receipt, None, or a whole receipt. Without `has_receipt`, Temporal gets
    whatever it returns.
    """

    def decorate(work: Callable[[Any, StepContext[Any]], Any]) -> Any:
        def run_step(self: StepActivities, task: Any) -> Any:
            step = task if isinstance(task, StepContext) else begin_step(self.services, task, build_ticket(task))
            result = work(self, step)
            return step.build_receipt(facts=result) if has_receipt and not isinstance(result, Receipt) else result

        # Temporal reads the types of the payloads from the annotations.
        hints = get_type_hints(work)
        (task_type,) = get_args(hints["step"])
        run_step.__annotations__ = {"task": task_type, "return": Receipt if has_receipt else hints["return"]}
        run_step.__name__, run_step.__qualname__, run_step.__doc__ = work.__name__, work.__qualname__, work.__doc__
        return define_activity(name)(run_step)

    return decorate


# Build the ticket of a step from its task and from the attempt that Temporal has begun.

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
