"""The unit of a k0s controller. etcd and the control plane are children of its main process.

k0s stops them in order. If it is killed, they keep running, and systemd leaves them alone (`KillMode=process`).

A member is replaced like any other, because k0s skips its own join if it finds a database. That join would need a
token on the node, and a change of the first controller's unit.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Self

from quorate.converge import RemainingActs
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.distribution_unit import DistributionUnit, build_kill_commands, build_termination
from quorate.remote.command import Command

ORDERLY_STOP_S = 30.0  # k0s gives its API server 20 s


@dataclass(frozen=True, slots=True)
class K0sUnit(DistributionUnit):
    """A controller of k0s. It counts as stopped only when its children are gone too."""

    distribution = DISTRIBUTION_BY_ID["k0s"]

    def look(self) -> Probe:
        return DistributionUnit.look(self) | Probe(running=True, keepalived=True)

    def fence(self, seen: NodeState, waited_s: float) -> RemainingActs[Command]:
        """Stop the controller. Only an orderly stop removes the redirection of a virtual IP, so that gets time."""
        unit = replace(self, grace_s=max(self.grace_s, ORDERLY_STOP_S)) if self._list_keepalived(seen) else self
        return self._end_children(seen) or DistributionUnit.fence(unit, seen, waited_s)

    def interrupt(self, seen: NodeState, waited_s: float, /, *, kill: bool) -> RemainingActs[Command]:
        return self._end_children(seen) or DistributionUnit.interrupt(self, seen, waited_s, kill=kill)

    @classmethod
    def stop_all(cls, processes: Sequence[Self], seen: NodeState, waited_s: float, /) -> list[RemainingActs[Command]]:
        return [each.fence(seen, waited_s) for each in processes]

    def _list_keepalived(self, seen: NodeState) -> list[str]:
        return [pid for pid, unit in seen.keepalived_units.items() if unit == self.unit]

    def _end_children(self, seen: NodeState) -> tuple[Command, ...]:
        """End what a stopped k0s has left. The processes of pods are in other cgroups, and keep running."""
        if not self.seen(seen).gone:
            return ()
        kills = build_kill_commands(each for each in seen.programs.processes if each.unit == self.unit)
        pids = self._list_keepalived(seen)
        return (build_termination(pids), *kills) if pids else kills  # a killed keepalived would keep its address
