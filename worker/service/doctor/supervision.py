"""The check that the unit of a member controls its etcd."""

from collections.abc import Iterator

from quorate.cluster.supervision import explain_unsupervised
from quorate.inventory.models import Cluster
from quorate.node.containers import NEEDS_PAGE
from quorate.node.probe import NodeState
from worker.service.doctor.check import DoctorCheck


def check_supervision(cluster: Cluster, name: str, node: NodeState) -> Iterator[DoctorCheck]:
    """Report an etcd that every plan would refuse."""
    if reason := explain_unsupervised(cluster, name, node):
        message = f"{reason}, so Quorate can back it up, but not restore or restart it"
        yield DoctorCheck("container", name, ok=False, evidence=message, advice=NEEDS_PAGE)
