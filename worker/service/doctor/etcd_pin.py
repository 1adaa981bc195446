"""The check that kubeadm can start the version of etcd which its configuration pins."""

from collections.abc import Iterator

from quorate.advice import advise
from quorate.errors import QuorateError
from quorate.inventory.models import Cluster
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.remote.command import build_node
from quorate.rolling import etcd_pin
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck


def check_etcd_pin(wiring: Wiring, name: str, cluster: Cluster, urls: tuple[str, ...]) -> Iterator[DoctorCheck]:
    """Ask the first API server that answers. The check `kubeconfig` reports those that do not."""
    if not (get_etcd_process(cluster).may_be_from_kubeadm and cluster.kubernetes):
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
    if not (tag := etcd_pin.read_pinned_tag(config)):
        return
    if failure := etcd_pin.explain_unstartable_etcd(etcd_pin.read_kubernetes_minor(config), tag):
        message = f"kubeadm's configuration pins etcd to {tag}, so every join and upgrade fails: {failure}"
        yield DoctorCheck("etcd-pin", name, ok=False, evidence=message, advice=advise("page", "upgrade"))
    else:
        yield DoctorCheck("etcd-pin", name, ok=True, evidence=etcd_pin.describe_pin(config, tag), is_note=True)
