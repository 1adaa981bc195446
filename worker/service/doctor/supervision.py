"""The check that the unit of a member controls its etcd."""

from collections.abc import Iterator

from quorate.cluster.supervision import explain_unsupervised
from quorate.inventory.models import Cluster
from quorate.node.containers import NEEDS_PAGE
from quorate.node.probe import NodeState
from worker.service.doctor.check import DoctorCheck, advise_editing_inventory, build_warning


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
