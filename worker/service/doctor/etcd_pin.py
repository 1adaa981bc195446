"""The check that kubeadm can start the version of etcd which its configuration pins."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorate.errors import QuorateError
from worker.service.doctor.check import DoctorCheck

if TYPE_CHECKING:
    from quorate.inventory.models import Cluster
    from worker.runtime.wiring import Wiring


def check_etcd_pin(wiring: "Wiring", name: str, cluster: "Cluster", urls: tuple[str, ...]) -> Iterator[DoctorCheck]:
    """Ask the first API server that answers. The check `kubeconfig` reports those that do not."""
    from quorate.remote.command import build_node

    if not (cluster.etcd.manifest and cluster.kubernetes):
        return
    nodes = [build_node(name, cluster, member) for member in cluster.members]
    for url in urls:
        try:
            with wiring.api_rights.apis.at(cluster.kubernetes.kubeconfig, url, nodes) as api:
                config = api.read_kubeadm_config()
        except QuorateError:
            continue
        yield from judge_etcd_pin(name, config)
        return


def judge_etcd_pin(name: str, config: str) -> Iterator[DoctorCheck]:
    """Fail if a node could not join today. Any other pin is a note."""
    from quorate.rolling import etcd_pin

    if not (tag := etcd_pin.read_pinned_tag(config)):
        return
    if failure := etcd_pin.explain_unstartable_etcd(etcd_pin.read_kubernetes_minor(config), tag):
        message = f"kubeadm's configuration pins etcd to {tag}, so every join and upgrade fails: {failure}"
        yield DoctorCheck("etcd-pin", name, ok=False, said=message, next="quorate page upgrade")
    else:
        yield DoctorCheck("etcd-pin", name, ok=True, said=etcd_pin.describe_pin(config, tag), note=True)
