"""End the processes of etcd and the control plane that outlive the unit of their distribution."""

from collections.abc import Iterable

from quorate.node.processes import CLUSTER_PROGRAMS, NodeProcess
from quorate.remote.command import Command

# Each process gets 10 s to end before the next one is killed. The next probe decides whether it has.
_KILL = r"""for p; do
  kill -s KILL "$p" 2>/dev/null; n=0
  while grep -qs . "/proc/$p/cmdline" && [ $((n += 1)) -le 100 ]; do sleep 0.1; done
done"""


def build_kill_commands(survivors: Iterable[NodeProcess]) -> tuple[Command, ...]:
    """Build the command that kills the controllers, then the API server, then etcd; none if nothing is left."""
    ordered = sorted(survivors, key=lambda each: CLUSTER_PROGRAMS.index(each.program), reverse=True)
    return (Command(("sh", "-c", _KILL, "kill", *(str(each.pid) for each in ordered))),) if ordered else ()


def build_termination(pids: Iterable[str]) -> Command:
    return Command(("sh", "-c", _KILL.replace("KILL", "TERM"), "kill", *pids))
