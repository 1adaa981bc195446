"""Restart the kubelets of restored nodes; else pods that the restored data does not contain keep running.

kubernetes#131115 (1.29 to 1.32): pods created after the snapshot stay as phantoms.
"""

from dataclasses import dataclass

from quorate.converge import RemainingActs, Wait
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import KUBELET_UNIT
from quorate.remote.command import Command


@dataclass(frozen=True, slots=True)
class KubeletRestart:
    """One restart of a running kubelet by one operation; `home` holds the mark that it is done."""

    home: str

    @property
    def mark(self) -> str:
        return f"{self.home}/kubelet-restarted"

    def look(self) -> Probe:
        return Probe(paths=(self.mark,), units=(KUBELET_UNIT,))

    def restart(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Restart the kubelet; containers keep running.

        If the connection breaks before the mark, a second restart is harmless.
        """
        unit = seen.units.get(KUBELET_UNIT, UnitState(KUBELET_UNIT))
        if self.mark in seen.paths:
            starting = unit.state == "activating"
            return Wait(f"{KUBELET_UNIT} is {unit.state}", poll_s=0.5) if starting else ()
        if unit.load != "loaded" or unit.state != "active":
            return ()
        return (
            Command(("systemctl", "try-restart", KUBELET_UNIT)),
            Command(("install", "-m", "0600", "/dev/null", self.mark)),
        )
