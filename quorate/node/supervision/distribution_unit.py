"""The unit of a Kubernetes distribution: one process that runs etcd, the control plane and the node's containers.

The shims of all pods are in that unit too. So a stop kills only the main process, and the pods keep running. The unit
is ready only with a quorum, so a start does not wait for systemd.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from quorate.advice import Advice, advise
from quorate.converge import RemainingActs, Wait
from quorate.errors import DidNotConverge
from quorate.inventory.distributions import DISTRIBUTION_BY_ID, Distribution
from quorate.node.facts.probe import NodeState
from quorate.node.facts.processes import CLUSTER_PROGRAMS, NodeProcess
from quorate.node.supervision.process_kind import ProcessGroup
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command

START_POLL_S = 0.5  # the program needs seconds to start, and a probe takes the processor from it
CRASH_LOOP_S = 20.0  # systemd has started the unit several times by then
_LOG_TAIL = "journalctl --no-pager -o cat -n 2000 \"$@\" | grep -E 'level=(fatal|error)|^panic|Failed ' | tail -n 4"
# K3s names a member after its host, with a random ending.
_NAME_FILE = r"""if [ -s "$1/name" ]; then cat "$1/name"
else printf '%s-%s' "$(uname -n | tr A-Z a-z)" "$(cut -c1-8 /proc/sys/kernel/random/uuid)"; fi >"$2/name"
chmod 600 "$2/name"
"""
# Each process gets 10 s to end before the next one is killed. The next probe decides whether it has.
_KILL = r"""for p; do
  kill -s KILL "$p" 2>/dev/null; n=0
  while grep -qs . "/proc/$p/cmdline" && [ $((n += 1)) -le 100 ]; do sleep 0.1; done
done"""


@dataclass(frozen=True, slots=True)
class DistributionUnit(SystemdUnit):
    """The base of each distribution's kind. It is its own group, so a kind can override `fence`, `start` and `look`.

    A payload holds the same fields as that of any unit. Its name decides as which kind it is read.
    """

    distribution: ClassVar[Distribution]

    kill_options = "--kill-who=main --signal=SIGKILL"
    bar_settings = "[Service]\nKillMode=process\n"  # whatever the unit says, a stop does not reach the pods
    restart_gap_s = 60
    runs_control_plane = True

    def __post_init__(self) -> None:
        if not self.recognizes(self.unit):
            raise ValueError(f"{self.unit} is no unit of {self.distribution.title}")

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return cls.distribution.has_unit(name)

    @classmethod
    def group(cls, processes: Sequence[Self]) -> tuple[ProcessGroup, ...]:
        return tuple(processes)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return SystemdUnit.group((self,))[0].fence(seen, waited_s)

    def start(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Start the unit, and wait until etcd listens. DidNotConverge if the program keeps ending before that."""
        if self.seen(seen).sub == "auto-restart" and waited_s >= CRASH_LOOP_S:
            raise DidNotConverge(f"{self.unit} ends again and again before its etcd answers")
        return self._launch(seen)

    def _launch(self, seen: NodeState) -> RemainingActs[Command]:
        state, flags = self.seen(seen), self.laid(seen)
        acts = [Command(("rm", "-f", *flags))] if flags else []
        if state.gone and not state.queued:
            if state.state == "failed":  # perhaps at its limit of starts
                acts.append(Command(("systemctl", "reset-failed", self.unit)))
            acts.append(Command(("systemctl", "start", "--no-block", self.unit)))
        if acts or (state.pid and self.answers(seen)):
            return tuple(acts)
        return Wait(f"{self.unit} is {state.state} ({state.sub}): its etcd does not answer yet", START_POLL_S)

    def resume(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restore the state of before the fence. A unit that was ready has to become ready again."""
        if self.before != "active":
            return self.free(seen)
        return self._launch(seen) or (
            () if self.up(seen) else Wait(f"{self.unit} is {self.seen(seen).state}: not ready yet", START_POLL_S)
        )

    def build_revival_script(self) -> str:
        return self.format_start_command(wait=False)

    @classmethod
    def build_log_tail(cls, processes: Sequence[Self]) -> Command:
        """Print the last errors. The last lines alone say little, because many components share the log."""
        return Command(("sh", "-c", _LOG_TAIL, "log", *(word for each in processes for word in ("-u", each.unit))))

    def advise_renewal(self, _path: str, /) -> Advice:
        return advise("page", "distributions", comment=f"{self.distribution.title} renews its certificates itself")


@dataclass(frozen=True, slots=True)
class K3sUnit(DistributionUnit):
    """A server of K3s. etcd and the control plane are parts of its main process."""

    distribution = DISTRIBUTION_BY_ID["k3s"]

    def build_staging_commands(self, live: str, built: str) -> tuple[Command, ...]:
        """Keep the member's name, which is in a file of the data directory. A wiped server gets a new one."""
        return (Command(("sh", "-c", _NAME_FILE, "name", live, built), given=(built,)),)


def build_kill_commands(survivors: Iterable[NodeProcess]) -> tuple[Command, ...]:
    """Build the command that kills the controllers, then the API server, then etcd; none if nothing is left."""
    ordered = sorted(survivors, key=lambda each: CLUSTER_PROGRAMS.index(each.program), reverse=True)
    return (Command(("sh", "-c", _KILL, "kill", *(str(each.pid) for each in ordered))),) if ordered else ()


def build_termination(pids: Iterable[str]) -> Command:
    return Command(("sh", "-c", _KILL.replace("KILL", "TERM"), "kill", *pids))
