"""The check that the unit of a member controls its etcd."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from worker.service.doctor.check import DoctorCheck

if TYPE_CHECKING:
    from quorate.inventory.models import Cluster
    from quorate.node.probe import NodeState


def check_supervision(cluster: "Cluster", name: str, node: "NodeState") -> Iterator[DoctorCheck]:
    """Report an etcd that every plan would refuse."""
    from quorate.cluster.supervision import explain_unsupervised
    from quorate.node.containers import PAGE_COMMAND

    if reason := explain_unsupervised(cluster, name, node):
        message = f"{reason}, so Quorate can back it up, but not restore or restart it"
        yield DoctorCheck("container", name, ok=False, said=message, next=PAGE_COMMAND)
