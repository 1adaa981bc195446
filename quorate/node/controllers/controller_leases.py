"""Which lease a controller takes, by its flags: with `--leader-elect=false` it takes none."""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.inventory.models import Cluster
from quorate.node.controllers.controller_hold import ControllerHold
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.flag_values import is_same_value
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.supervision.supervised_processes import get_etcd_process

LEASE_CONTROLLERS = frozenset({"kube-controller-manager", "kube-scheduler"})
LEASE_NAMESPACE = "kube-system"


@dataclass(frozen=True, slots=True)
class LeaderElection:
    """A controller that does not take the default lease of its own name.

    `lease` is NAME in kube-system or NAMESPACE/NAME; "" if it takes none. `certain` is False if the setting is in a
    file that was not read: the controller then takes a lease if there was one before.
    """

    role: str
    lease: str = ""
    certain: bool = True


def list_leader_elections(settings: Cluster, node: NodeState) -> Iterator[LeaderElection]:
    """List the controllers on a node whose leader election differs from the default."""
    etcd = get_etcd_process(settings)
    if etcd.runs_control_plane and not ControllerHold(etcd).is_in_place(node):
        # Their flags are not read, and each may be switched off.
        yield from (LeaderElection(role, role, certain=False) for role in sorted(LEASE_CONTROLLERS))
    for component in settings.control_plane:
        unit = node.units.get(component.process, UnitState(component.process))
        if component.role in LEASE_CONTROLLERS and (
            found := parse_leader_election(component.role, parse_arguments(unit.argv))
        ):
            yield found


def parse_leader_election(role: str, flags: dict[str, str]) -> LeaderElection | None:
    if is_same_value(flags.get("leader-elect", "true"), "false"):
        return LeaderElection(role)
    name = flags.get("leader-elect-resource-name", role)
    namespace = flags.get("leader-elect-resource-namespace", LEASE_NAMESPACE)
    lease, certain = name if namespace == LEASE_NAMESPACE else f"{namespace}/{name}", "config" not in flags
    return None if lease == role and certain else LeaderElection(role, lease, certain)
