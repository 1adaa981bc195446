"""The questions that every kind of supervised process answers, and the commands that print the end of its log."""

import shlex
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import ClassVar, Protocol, Self

from quorate.common.advice import Advice
from quorate.common.converge import RemainingActs
from quorate.inventory.distributions import Distribution
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.running_services import FileUser
from quorate.remote.command import Command

FROZEN_STATE = "frozen"  # value of `before` for a process that an earlier `quorate freeze` keeps from starting


class ProcessGroup(Protocol):
    """Processes of one kind that are stopped and started together. Each method returns what is left to do."""

    def look(self) -> Probe: ...

    def bar(self, seen: NodeState, waited_s: float, /) -> RemainingActs[Command]: ...

    def unbar(self, seen: NodeState, waited_s: float, /) -> RemainingActs[Command]: ...

    def fence(self, seen: NodeState, waited_s: float, /) -> RemainingActs[Command]: ...

    def start(self, seen: NodeState, waited_s: float, /) -> RemainingActs[Command]: ...

    def resume(self, seen: NodeState, waited_s: float, /) -> RemainingActs[Command]: ...


class ProcessKind(ABC):
    """The base of every kind of process. `supervised_processes.py` lists the kinds.

    A kind is a frozen dataclass with the fields role, name, ports, grace_s and before, in this order; further
    fields have defaults. It travels in payloads without its class, so each kind has a word of its own for the field
    that holds the name, or refuses the names that it does not recognize.

    Methods named `format_…` and `advise_…` return what a person types after `ssh NODE`. Methods named `build_…`
    return what Quorate runs on the node.
    """

    __slots__ = ()

    role: str
    ports: tuple[int, ...]  # on which it answers
    grace_s: float  # how long a stop waits before it kills
    before: str  # the state that the survey saw: an undo restores that state and no more

    inventory_key: ClassVar[str]  # the key under which an inventory names such a process
    stop_words: ClassVar[str]  # they mark the command that stops it, from which an outage is measured
    restart_gap_s: ClassVar[int]  # how long it is away in one restart, rounded up from docs/reference/performance.md
    is_run_by_kubelet: ClassVar[bool]  # then the kubelet starts it again, and no unit says who it runs as
    runs_from_image: ClassVar[bool]  # then its program is no file of the node, and an upgrade changes the image
    may_be_from_kubeadm: ClassVar[bool]  # then kubeadm may have made its settings, certificates and records
    runs_control_plane: ClassVar[bool] = False  # then the API server and the controllers stop and start with etcd
    distribution: ClassVar[Distribution | None] = None  # whose unit it is

    # Name and state

    @classmethod
    @abstractmethod
    def recognizes(cls, name: str) -> bool:
        """Tell whether a name from an inventory, a payload or a probe is that of a process of this kind."""

    @property
    @abstractmethod
    def name(self) -> str:
        """The name under which the process is stored, and under which a probe reports its state."""

    @property
    @abstractmethod
    def starting_unit(self) -> str:
        """The unit of systemd that starts the process when the node boots."""

    @abstractmethod
    def build_state_probe(self) -> Probe:
        """Build the probe for the state of the process alone."""

    @abstractmethod
    def is_running(self, state: UnitState) -> bool:
        """Tell whether a survey has found the process running."""

    @abstractmethod
    def includes(self, user: FileUser, state: UnitState) -> bool:
        """Tell whether a process of the operating system belongs to this one."""

    def locate_files(self, _data_dir: str, /) -> Self:
        """Return the process for an etcd with this data directory. Some kinds are stopped through files near it."""
        return self

    def seen(self, seen: NodeState) -> UnitState:
        return seen.units.get(self.name, UnitState(self.name))

    def up(self, seen: NodeState) -> bool:
        return self.seen(seen).state == "active" and self.answers(seen)

    def answers(self, seen: NodeState) -> bool:
        return any(port in seen.listening for port in self.ports)

    # Fence and start

    @classmethod
    @abstractmethod
    def group(cls, processes: Sequence[Self]) -> tuple[ProcessGroup, ...]:
        """Divide a node's processes of this kind into those that are stopped and started together."""

    @abstractmethod
    def look(self) -> Probe:
        """Build the probe for the state of the process and of its bar."""

    @abstractmethod
    def frozen(self, seen: NodeState) -> bool:
        """Tell whether the process is stopped and barred."""

    @property
    def bar_files(self) -> tuple[str, ...]:
        """The files that a survey has to read, beside the state, to know whether the process is barred."""
        return ()

    @property
    def folders(self) -> tuple[str, ...]:
        """The directories that have to be synced after a fence or a start."""
        return ()

    def locate_while_fenced(self, path: str) -> str:
        """Return where a file is while the process is fenced."""
        return path

    @classmethod
    @abstractmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float) -> list[RemainingActs[Command]]:
        """List what is left to stop processes that have started although they should not run."""

    def build_staging_commands(self, _live: str, _built: str, /) -> tuple[Command, ...]:
        """Build the commands that add the process's own files to a restored data directory, beside `member`."""
        return ()

    # Restart with other files

    @abstractmethod
    def prepare_restart(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Return what is left to do before the files of the process may change."""

    @abstractmethod
    def build_restart_commands(self) -> tuple[Command, ...]:
        """Build the commands that follow those which change the files."""

    @abstractmethod
    def finish_restart(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Return what is left until the process listens again. DidNotConverge if it is known to have failed."""

    # The fault of a drill

    @abstractmethod
    def interrupt(self, seen: NodeState, waited_s: float, *, kill: bool) -> RemainingActs[Command]:
        """Return what is left to stop or kill the process, so that it does not come back by itself."""

    @abstractmethod
    def build_revival_script(self) -> str:
        """Build the shell text that starts the process after `interrupt`."""

    @abstractmethod
    def may_revive(self, seen: NodeState) -> bool:
        """Tell whether the process may be started after `interrupt`: not if a freeze is known to have barred it."""

    # Settings and logs

    @abstractmethod
    def build_settings_query(self) -> str:
        """Build shell text that prints the settings of the process, also if it is stopped."""

    def build_control_plane_query(self) -> str:
        """Build shell text that prints the settings of the control plane whose API server this is."""
        return self.build_settings_query()

    @abstractmethod
    def build_settings_words(self) -> str:
        """Build shell words that expand to the files in which the settings of the process are written."""

    @abstractmethod
    def build_settings_listing(self) -> Command:
        """Build the command that prints every file from which the process takes flags, for `parse_file_listing`."""

    @abstractmethod
    def build_last_words_script(self, pattern: str) -> str:
        """Build the part of a probe that prints the last matching log lines of an etcd that does not run."""

    @abstractmethod
    def build_log_query(self) -> str:
        """Build shell text that prints enough of the log to find the cause of a failed start."""

    @classmethod
    def build_log_tail(cls, processes: Sequence[Self]) -> Command:
        """Build the command that prints the last log lines of these processes, to quote them in a failure."""
        return build_tail_command(*(each.build_log_query() for each in processes))

    # What a person reads and types

    @abstractmethod
    def describe_bar(self) -> str:
        """Complete the sentence "NAME is …" for an etcd that is barred."""

    @abstractmethod
    def format_start_command(self, *, wait: bool = True) -> str:
        """Format the command that starts the process. Without `wait` it returns before the process is ready."""

    @abstractmethod
    def format_restart_command(self, state: UnitState) -> str:
        """Format the command that restarts a process that hangs."""

    @abstractmethod
    def format_log_command(self) -> str:
        """Format the command that shows the end of the log."""

    @classmethod
    @abstractmethod
    def format_disable_commands(cls, processes: Sequence[Self]) -> tuple[str, ...]:
        """Format the commands that stop these processes, also across a reboot."""

    @abstractmethod
    def advise_flag_removal(self, flag: str, seen: NodeState | None, /) -> Advice:
        """Advise how to remove a flag. The command may need a terminal."""

    @abstractmethod
    def advise_renewal(self, path: str) -> Advice:
        """Advise how to renew an authority, or a certificate that etcd does not see."""


# Build the commands that print the end of a log, to quote it in a failure.
# A Go program that gives up prints a stack trace after its reason, and systemd then starts it again. Both would push
# the reason out of the last lines, so they are dropped on the node.

_STACK_LINES = r"^$|^[[:space:]]|^goroutine [0-9]+ |^created by |^[^ ]+\(.*\)$"
_ROUTINE_LINES = '"level":"(debug|info)"|^(Start|Stopp)(ing|ed) |^Failed to (start|attach) |: Scheduled restart'
_TAIL = f"""for query; do sh -c "$query" | sed 's/,"stacktrace":.*//' |
  grep -Ev '{_STACK_LINES}|{_ROUTINE_LINES}' | tail -n 6 | cut -c1-600; done"""


def build_tail_command(*queries: str) -> Command:
    """Each query is shell text that prints one log."""
    return Command(("sh", "-c", _TAIL, "log", *queries))


def format_journal_query(unit: str) -> str:
    return f"journalctl --no-pager -o cat -n 200 -u {shlex.quote(unit)}"


def build_journal_command(unit: str) -> Command:
    return build_tail_command(format_journal_query(unit))
