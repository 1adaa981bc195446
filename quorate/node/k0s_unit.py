"""The unit of a k0s controller. etcd and the control plane are children of its main process.

k0s stops them in order. If it is killed, they keep running, and systemd leaves them alone (`KillMode=process`).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from quorate.converge import RemainingActs
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.node.distribution_unit import DistributionUnit
from quorate.node.probe import NodeState, Probe
from quorate.node.surviving_processes import build_kill_commands
from quorate.remote.command import Command


@dataclass(frozen=True, slots=True)
class K0sUnit(DistributionUnit):
    """A controller of k0s. It counts as stopped only when its children are gone too."""

    distribution = DISTRIBUTION_BY_ID["k0s"]

    def look(self) -> Probe:
        return DistributionUnit.look(self) | Probe(running=True)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        return self._end_children(seen) or DistributionUnit.fence(self, seen, waited_s)

    def interrupt(self, seen: NodeState, waited_s: float, /, *, kill: bool) -> RemainingActs[Command]:
        return self._end_children(seen) or DistributionUnit.interrupt(self, seen, waited_s, kill=kill)

    @classmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float, /) -> list[RemainingActs[Command]]:
        return [each.fence(seen, waited_s) for each in processes]

    def _end_children(self, seen: NodeState) -> tuple[Command, ...]:
        """Kill what a stopped k0s has left. The processes of pods are in other cgroups, and keep running."""
        children = (each for each in seen.programs.processes if each.unit == self.unit)
        return build_kill_commands(children) if self.seen(seen).gone else ()
