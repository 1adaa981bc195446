"""Ask a cluster's installer whether it can still do its work there.

`kubeadm upgrade plan` has to succeed. On K3s, `k3s etcd-snapshot save` has to succeed, and a server restarts. On
both, a blank machine joins as a worker and runs a pod, and another pod reads its volume.
"""

from typing import TYPE_CHECKING

from deploy.lab.binaries import KUBERNETES
from deploy.lab.k3s_files import SERVER_UNIT
from deploy.lab.lab import add_blank_machine, join_worker, remove_container
from deploy.lab.node_access import get_container, run_checked
from deploy.lab.workloads import read_volume_in_pod, run_pod_on
from tests.tools.year.administrator import delete_node
from tests.tools.year.observer import Attempts

if TYPE_CHECKING:
    from deploy.lab.spec import Lab, Node

FIRST_WORKER = 40  # the number of the machine that joins after step 0
WORKERS_MAX = 100


def ask_installer(lab: Lab, step: int) -> list[str]:
    """Return what fails. Each step asks on another member."""
    attempts, asked = Attempts(lab), [lab.nodes[step % len(lab.nodes)]]
    if lab.spec.shape == "k3s":
        attempts.run_on(asked, "K3s takes no snapshot", save_snapshot)
        attempts.run_on(asked, "K3s does not start again", restart_server)
    else:
        attempts.run_on(asked, "kubeadm plans no upgrade", plan_upgrade)
    worker = add_blank_machine(lab, FIRST_WORKER + step % WORKERS_MAX)
    attempts.run_on([worker], "the new worker runs no pod", try_worker)
    attempts.run_on(lab.nodes[:1], "its volume cannot be read", lambda lab, _: read_volume_in_pod(lab))
    return attempts.failures


def save_snapshot(lab: Lab, node: Node) -> None:
    run_checked(lab, node, "timeout", "120", "k3s", "etcd-snapshot", "save")


def restart_server(lab: Lab, node: Node) -> None:
    run_checked(lab, node, "timeout", "300", "systemctl", "restart", SERVER_UNIT)


def plan_upgrade(lab: Lab, node: Node) -> None:
    """Name the version, so that kubeadm needs no internet. The lab has no CoreDNS, and no image for a trial job."""
    words = (
        "upgrade",
        "plan",
        f"v{KUBERNETES}",
        "--ignore-preflight-errors=CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration",
    )
    run_checked(lab, node, "timeout", "180", "kubeadm", *words)


def try_worker(lab: Lab, worker: Node) -> None:
    try:
        join_worker(lab, worker)
        run_pod_on(lab, worker, "true")
    finally:
        remove_container(get_container(lab, worker))
        delete_node(lab, worker)
