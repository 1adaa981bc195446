from dataclasses import dataclass, field

import pytest

from quorate.common.converge import ActRun, ActsDone, Heartbeat, RemainingActs, Wait, converge
from quorate.common.errors import CommandFailed, DidNotConverge
from tests.support.clock import ManualClock
from tests.support.node.data_directories import ignore_heartbeat


@dataclass
class Counter:
    """A place whose only fact is a number."""

    value: int = 0
    stuck: bool = False
    exit: int | None = 0
    done: list[str] = field(default_factory=list)

    def look(self) -> int:
        self.looks += 1
        return self.value

    blind: bool = False
    looks: int = 0

    def do(self, acts: tuple[str, ...], tick: Heartbeat) -> ActsDone[int]:
        self.done += acts
        if not self.stuck and self.exit == 0:
            self.value += len(acts)
        return ActsDone(tuple(ActRun(act, self.exit, "said so") for act in acts), None if self.blind else self.value)


def up_to(target: int):
    def decide(value: int, waited_s: float) -> RemainingActs[str]:
        return (f"to {value + 1}",) if value < target else ()

    return decide


def test_converge_runs_commands_until_none_is_left() -> None:
    place = Counter()
    assert [ran.act for ran in converge(place, up_to(2), 10, ManualClock(), ignore_heartbeat).receipt.ran] == [
        "to 1",
        "to 2",
    ]


def test_converge_fails_when_command_has_no_effect() -> None:
    with pytest.raises(DidNotConverge, match="to 1.*said so"):
        converge(Counter(stuck=True), up_to(1), 10, ManualClock(), ignore_heartbeat)


def test_converge_uses_state_returned_by_command() -> None:
    place, blind = Counter(), Counter(blind=True)
    for each in (place, blind):
        converge(each, up_to(2), 10, ManualClock(), ignore_heartbeat)
    assert (place.looks, blind.looks) == (1, 3)


def test_converge_quotes_output_of_failed_command() -> None:
    with pytest.raises(CommandFailed, match="`to 1` exited 7: said so"):
        converge(Counter(exit=7), up_to(1), 10, ManualClock(), ignore_heartbeat)


def test_converge_stops_waiting_at_deadline_with_reason() -> None:
    ticks: list[str] = []
    with pytest.raises(DidNotConverge, match="it is slow"):
        converge(Counter(), lambda *_: Wait("it is slow", 1.0), 5, ManualClock(), ticks.append)
    assert ticks == ["it is slow"] * 5


def test_converge_passes_time_since_last_command() -> None:
    heard: list[float] = []

    def decide(value: int, waited_s: float) -> RemainingActs[str]:
        heard.append(waited_s)
        if value == 0:
            return ("go",)
        return () if waited_s >= 2 else Wait("not yet", 1.0)

    converge(Counter(), decide, 10, ManualClock(), ignore_heartbeat)
    assert heard == [0, 0, 1, 2]
