"""Check that Quorate can stop and start a member's etcd: it has to be a process of its unit, or a static pod."""

from quorate.errors import Refusal
from quorate.inventory.models import Cluster
from quorate.node.facts.containers import NEEDS_PAGE
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.supervision.supervised_processes import get_etcd_process


def explain_unsupervised(settings: Cluster, member: str, node: NodeState) -> str:
    """Say why the unit of a member does not control its etcd; "" if it does."""
    unit = node.units.get(settings.etcd.process, UnitState(settings.etcd.process))
    if runtime := node.runtimes.get(unit.unit):
        return f"{unit.unit} starts etcd in a container of {runtime}"
    if unit.pid and member in node.unsupervised:
        return f"etcd runs outside {unit.unit}, as it does in a container"
    if get_etcd_process(settings).is_run_by_kubelet and (unit.load, unit.state) == ("loaded", "unknown"):
        return f"the pod of {unit.unit} cannot be found among the processes of the node"
    return ""


def require_supervised(settings: Cluster, member: str, node: NodeState) -> None:
    """Raise Refusal if the unit of a member does not control its etcd."""
    if reason := explain_unsupervised(settings, member, node):
        raise Refusal(
            f"{member}: {reason}. Quorate can stop and start etcd only as a process of a system unit or as a "
            "static pod; nothing was changed",
            next=NEEDS_PAGE,
        )
