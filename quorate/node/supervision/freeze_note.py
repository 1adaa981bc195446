"""A note on each frozen node that says what ran before. A thaw may have no other record left."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorate.converge import RemainingActs
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.node.supervision.supervised_processes import SupervisedProcess
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command
from quorate.remote.node_output import contain_bad_output


@dataclass(frozen=True, slots=True)
class FreezeNote:
    """One line: the operation that froze the node, then each process with its earlier state.

    It is valid only for processes that are still frozen.
    """

    lock_dir: str
    cluster: str
    text: str = ""

    @property
    def file(self) -> str:
        return f"{self.lock_dir}/{self.cluster}/frozen"

    def look(self) -> Probe:
        return Probe(texts=(self.file,))

    def write(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Write the line atomically; it replaces that of an earlier freeze."""
        if seen.texts.get(self.file, "").strip() == self.text:
            return ()
        return (build_write_command(self.file, f"{self.text}\n"),)

    def remove(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Remove the note once no process is frozen."""
        return (Command(("rm", "-f", self.file)),) if seen.texts.get(self.file) else ()


def format_freeze_note(operation: str, processes: Iterable[SupervisedProcess], earlier: Mapping[str, str]) -> str:
    """Format the note. For a process that was frozen already, its state is taken from the earlier note."""
    states = {
        each.name: earlier.get(each.name, "active") if each.before == FROZEN_STATE else each.before
        for each in processes
    }
    return " ".join([operation, *(f"{unit}={state}" for unit, state in states.items())])


@contain_bad_output
def parse_freeze_note(text: str) -> tuple[str, dict[str, str]]:
    """Return the operation, and the state of each process by name."""
    operation, _, rest = text.strip().partition(" ")
    return operation, dict(word.split("=", 1) for word in rest.split() if "=" in word)
