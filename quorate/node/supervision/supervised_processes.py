"""The kinds of supervised processes, the lookup of a kind by a stored name, and all processes of one node.

Inventories, probes and digests hold only the name of a process. Code that needs to know more calls `get_process`,
and asks the result. No caller examines the name.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import get_args

from quorate.common.converge import RemainingActs
from quorate.common.released_strings import RELEASED_POD_STOP
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, Probe, merge_probes
from quorate.node.supervision.distribution_unit import K0sUnit, K3sUnit, Rke2Unit
from quorate.node.supervision.process_kind import FROZEN_STATE, ProcessGroup, ProcessKind
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.systemd import SystemdUnit, merge_acts
from quorate.remote.command import Command
from quorate.remote.disk_sync import build_write_command
from quorate.remote.output import contain_bad_output

# Every kind of process. A name is of the first kind that recognizes it, so a special kind stands first.
type SupervisedProcess = Rke2Unit | K0sUnit | K3sUnit | SystemdUnit | StaticPod
PROCESS_KINDS: tuple[type[SupervisedProcess], ...] = get_args(SupervisedProcess.__value__)

RUNNING_STATES = ("active", "activating", "reloading")


def get_process_kind(name: str) -> type[SupervisedProcess]:
    """Return the kind of a process, from the name that inventories, payloads and probes have for it."""
    return next(kind for kind in PROCESS_KINDS if kind.recognizes(name))


def get_process(name: str) -> SupervisedProcess:
    """Return a process by its name, to ask it questions. It has no role and no ports, which only a plan knows."""
    return get_process_kind(name)("", name)


def get_etcd_process(settings: Cluster) -> SupervisedProcess:
    return get_process(settings.etcd.process)


def build_process_probe(*names: str) -> Probe:
    """Build the probe for the state of these processes."""
    probe = Probe()
    for name in names:
        probe |= get_process(name).build_state_probe()
    return probe


def may_any_be_from_kubeadm(names: Iterable[str]) -> bool:
    return any(get_process(name).may_be_from_kubeadm for name in names)


@dataclass(frozen=True, slots=True)
class NodeServices:
    """All supervised processes of one node. Each kind says which of its processes are handled together."""

    units: tuple[SupervisedProcess, ...]

    @property
    def parts(self) -> tuple[ProcessGroup, ...]:
        return tuple(group for kind, processes in self._sort_by_kind() for group in kind.group(processes))

    @property
    def folders(self) -> tuple[str, ...]:
        """The directories that have to be synced after a fence or a start."""
        return tuple(folder for process in self.units for folder in process.folders)

    def look(self) -> Probe:
        return merge_probes(part.look() for part in self.parts)

    def bar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.bar(seen, waited_s) for part in self.parts])

    def unbar(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.unbar(seen, waited_s) for part in self.parts])

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.fence(seen, waited_s) for part in self.parts])

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.start(seen, waited_s) for part in self.parts])

    def resume(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return merge_acts([part.resume(seen, waited_s) for part in self.parts])

    def down(self, seen: NodeState) -> tuple[str, ...]:
        """List processes that ran at the survey and do not run now.

        One that waits for a restart counts as not running.
        """
        states = {unit.name: unit.seen(seen) for unit in self.units if unit.before in RUNNING_STATES}
        return tuple(
            f"{name} is {now.state}"
            for name, now in states.items()
            if now.state not in RUNNING_STATES or now.sub == "auto-restart"
        )

    def journal(self) -> Command:
        """Print the last log lines of each process, to quote them in a failure."""
        kind, processes = self._sort_by_kind()[0]
        return kind.build_log_tail(processes)

    def stop(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop processes that have started although they should not run, the last kind first."""
        kinds = reversed(self._sort_by_kind())
        return merge_acts([acts for kind, processes in kinds for acts in kind.stop_all(processes, seen, waited_s)])

    def format_disable_command(self) -> str:
        """Format the line that a person types on a console to stop the processes, also across a reboot."""
        kinds = self._sort_by_kind()
        return "; ".join(command for kind, processes in kinds for command in kind.format_disable_commands(processes))

    def _sort_by_kind(self) -> list[tuple[type[ProcessKind], list[ProcessKind]]]:
        """List each kind that the node has with its processes, in the order of PROCESS_KINDS."""
        processes: dict[type[ProcessKind], list[ProcessKind]] = {kind: [] for kind in PROCESS_KINDS}
        for process in self.units:
            processes[type(process)].append(process)
        return [(kind, of_kind) for kind, of_kind in processes.items() if of_kind]


def is_stop_command(act: str) -> bool:
    """Whether a command in a receipt stops processes."""
    return RELEASED_POD_STOP in act or any(kind.stop_words in act for kind in PROCESS_KINDS)


def list_units_left_stopped(processes: Iterable[SupervisedProcess], seen: NodeState) -> tuple[str, ...]:
    """List the units that start processes which ran at the survey, and that are stopped, but not failed or barred."""
    units = (each.starting_unit for each in processes if each.before == "active" and each.may_revive(seen))
    return tuple(dict.fromkeys(each for each in units if each in seen.units and seen.units[each].state == "inactive"))


# A note on each frozen node that says what ran before. A thaw may have no other record left.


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
