"""The converge loop: look, decide, act, look again. Every change to a cluster goes through it."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from quorate.common.errors import CommandFailed, DidNotConverge


@dataclass(frozen=True, slots=True)
class Wait:
    """Nothing to do yet: look again after `poll_s`."""

    reason: str
    poll_s: float = 0.1


@dataclass(frozen=True, slots=True)
class ActRun:
    """One act and its result. `exit` is None if the act did not run because its precondition no longer held."""

    act: str
    exit: int | None
    tail: str = ""
    started: float = 0.0
    duration_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Receipt:
    """What a step did at one place, and the facts it recorded (times are UTC epoch seconds)."""

    ran: tuple[ActRun, ...] = ()
    started: float = 0.0
    duration_s: float = 0.0
    facts: dict[str, str] = field(default_factory=dict)


type RemainingActs[A] = tuple[A, ...] | Wait  # () means done
type Decide[S, A] = Callable[[S, float], RemainingActs[A]]  # the float: seconds since the last act
type Heartbeat = Callable[[str], None]  # reports progress, and raises if the work has to stop


@dataclass(frozen=True, slots=True)
class ActsDone[S]:
    """The acts that ran, and the state observed after them in the same call; None if it was not observed."""

    ran: tuple[ActRun, ...]
    seen: S | None = None


class ConvergeTarget[S, A](Protocol):
    """A node or an etcd member that can be observed and changed."""

    def look(self) -> S: ...

    def do(self, acts: tuple[A, ...], tick: Heartbeat) -> ActsDone[S]:
        """Run the acts in order until one fails or its precondition no longer holds, then look, all in one call."""


class Clock(Protocol):
    """The functions of the module `time` that Quorate uses."""

    def time(self) -> float: ...

    def monotonic(self) -> float: ...

    def sleep(self, seconds: float, /) -> None: ...


@dataclass(frozen=True, slots=True)
class ConvergeResult[S]:
    """The receipt, and the state observed when nothing was left to do."""

    receipt: Receipt
    seen: S


def converge[S, A](
    at: ConvergeTarget[S, A],
    decide: Decide[S, A],
    deadline_s: float,
    clock: Clock,
    tick: Heartbeat,
    *,
    seen: S | None = None,
) -> ConvergeResult[S]:
    """Run the remaining acts until none is left. An act that ran and is still needed afterwards has failed.

    A caller that has looked already passes `seen`, which saves a round trip.
    """
    started = clock.time()
    began = acted = clock.monotonic()
    ran: list[ActRun] = []
    tried: RemainingActs[A] = ()
    seen = at.look() if seen is None else seen
    while left := decide(seen, clock.monotonic() - acted):
        if left == tried or clock.monotonic() - began >= deadline_s:
            raise DidNotConverge(f"after {clock.monotonic() - began:.0f} s: {describe_remaining(left, ran)}")
        if isinstance(left, Wait):
            tick(left.reason)
            clock.sleep(left.poll_s)
            seen = at.look()
        else:
            done = require_success(at.do(left, tick))
            ran += done.ran
            acted, tried = clock.monotonic(), left
            seen = at.look() if done.seen is None else done.seen
    return ConvergeResult(Receipt(tuple(ran), started, clock.monotonic() - began), seen)


def require_success[S](done: ActsDone[S]) -> ActsDone[S]:
    """Return `done`; raise CommandFailed with the output of the first act that exited with another code than 0."""
    for ran in done.ran:
        if ran.exit:
            raise CommandFailed(f"`{ran.act}` exited {ran.exit}: {ran.tail}")
    return done


def describe_remaining[A](left: RemainingActs[A], ran: list[ActRun]) -> str:
    """Describe the remaining acts, with the last output of the target."""
    if isinstance(left, Wait):
        return left.reason
    said = f" ({ran[-1].tail})" if ran and ran[-1].tail else ""
    return "still to do: " + "; ".join(f"`{act}`" for act in left) + said
