"""The check that the unit of a member controls its etcd."""

from collections.abc import Iterator

from quorate.advice import advise
from quorate.cluster.supervision import explain_unsupervised
from quorate.distributions.server_state import read_server_state
from quorate.distributions.start_checks import list_restore_obstacles
from quorate.errors import Refusal
from quorate.inventory.models import Cluster
from quorate.node.facts.containers import NEEDS_PAGE
from quorate.node.facts.probe import NodeState
from quorate.ports import RemoteNodes
from quorate.remote.command import Node
from worker.service.doctor.check import DoctorCheck, advise_editing_inventory, build_warning, run_check


def check_supervision(cluster: Cluster, name: str, node: NodeState) -> Iterator[DoctorCheck]:
    """Report an etcd that every plan would refuse."""
    if reason := explain_unsupervised(cluster, name, node):
        message = f"{reason}, so Quorate can back it up, but not restore or restart it"
        yield DoctorCheck("container", name, ok=False, evidence=message, advice=NEEDS_PAGE)


def check_distribution_unit(cluster: Cluster, name: str, node: NodeState) -> Iterator[DoctorCheck]:
    """Warn if a server lacks the inventory's unit. Without `etcd.unit`, that is only the distribution's usual one."""
    own, unit = cluster.own_distribution, node.units.get(cluster.etcd.process)
    if own and own.unit and unit and unit.load != "loaded":
        message = f"{name} has no {unit.unit}, so Quorate can neither bundle nor stop the unit of {own.title}"
        yield build_warning("server-unit", name, message, advise_editing_inventory("correct `etcd.unit`"))


def check_server(hosts: RemoteNodes, node: Node, cluster: Cluster) -> Iterator[DoctorCheck]:
    """Report a server of K3s or RKE2 on which every restore would be refused."""
    own = cluster.own_distribution
    if not own or not own.has_token:
        return

    def examine_server() -> str:
        server = read_server_state(lambda command: b"".join(hosts.read(node, command)), cluster.etcd.process, own.id)
        if obstacles := list(list_restore_obstacles(server)):
            raise Refusal("; ".join(f"{node.name} {each}" for each in obstacles))
        return "it runs etcd and the API server, and Rancher does not manage it"

    yield run_check("restorable", node.name, examine_server, advise("page", "restorable"))
