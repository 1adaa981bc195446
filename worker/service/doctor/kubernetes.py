"""Checks of Kubernetes: our rights, machines with only an API server, and the version of etcd that kubeadm pins."""

from collections.abc import Iterator

from quorate.advice import advise
from quorate.errors import QuorateError, Refusal, Unreachable
from quorate.inventory.models import Cluster
from quorate.node.supervision.supervised_processes import build_process_probe, get_etcd_process
from quorate.remote.command import Node, build_node
from quorate.remote.sudo_log import describe_sudo_log
from quorate.rolling import etcd_pin
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, WarningText


def describe_api_rights(wiring: Wiring, name: str, cluster: Cluster, url: str) -> str:
    """Describe our rights. Refusal if one is missing. A server that is down is no fault of the kubeconfig."""
    try:
        wiring.api_rights.check(name, cluster, url, for_changes=True)
    except Unreachable as error:
        if not error.retryable:
            raise
        return WarningText(f"the permissions are unknown: {error}")
    return "the kubeconfig has the permissions to verify a restore"


def check_api_machine(wiring: Wiring, node: Node, process: str) -> str:
    """Log in to a machine that has an API server and no member, and find that server."""
    seen = wiring.hosts.survey(node, build_process_probe(process))
    unit = seen.units.get(process)
    if unit is None or unit.load != "loaded":
        raise Refusal(f"{node.name} has no {process}")
    if seen.is_sudo_logged:
        return WarningText(f"backups get no files of this machine: {describe_sudo_log(node.name)}")
    description = f"{process} is {unit.state}"
    return description if unit.state == "active" else WarningText(f"the API server does not run: {description}")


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
