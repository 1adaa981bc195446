"""The kinds of supervised processes, the lookup of a kind by a stored name, and all processes of one node.

Inventories, probes and digests hold only the name of a process. Code that needs to know more calls `get_process`,
and asks the result. No caller examines the name.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import get_args

from quorate.converge import RemainingActs
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, Probe, merge_probes
from quorate.node.supervision.distribution_unit import K3sUnit
from quorate.node.supervision.k0s_unit import K0sUnit
from quorate.node.supervision.process_kind import ProcessGroup, ProcessKind
from quorate.node.supervision.rke2_unit import Rke2Unit
from quorate.node.supervision.static_pod import StaticPod
from quorate.node.supervision.systemd import SystemdUnit, merge_acts
from quorate.remote.command import Command
from quorate.text.released_strings import RELEASED_POD_STOP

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
