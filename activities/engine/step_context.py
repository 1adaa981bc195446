"""The context of a step, and the decorator that registers a method as a step."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, Protocol, get_args, get_type_hints, overload

from activities.engine.deadlines import Deadline, start_deadline
from activities.engine.registration import define_activity
from activities.engine.services import Services
from activities.engine.step_ticket import TicketTask, build_ticket
from quorate.converge import ActRun, Clock, ConvergeResult, Decide, Heartbeat, Receipt, converge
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
