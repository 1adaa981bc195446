"""What happens to clusters of kubeadm in an ordinary year, and what Quorate makes of it."""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from deploy.lab.lab import Lab, digest, load, wreck
from deploy.lab.pki import create_authority
from deploy.lab.ready import await_ready
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.remote.command import format_root_shell
from tests.support.e2e.next_commands import type_command
from tests.support.e2e.pods import MANIFEST_DIR, list_containers, run_on_all_nodes, start_pod
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until
from worker.inventory_file import load_settings

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
CLIENT = "/etc/kubernetes/pki/apiserver-etcd-client.crt"
HEALTHY = ("--override-gate", "quorum-healthy", "--reason", "it is a test")


def ids(found: dict[str, Any]) -> list[str]:
    return [each["id"] for each in found["findings"]]


def lose_power(made: Lab, *, damaged: int) -> None:
    """Everywhere at once; so many databases are not what they were when it comes back."""
    for number in range(damaged):
        torn = "dd if=/dev/zero of=/var/lib/etcd/member/snap/db bs=64K count=1 conv=notrunc,fsync"
        run_on_node(made, f"systemctl stop kubelet; pkill --signal KILL --exact etcd; {torn}", number)
    for kind in ("stop-node", "start-node"):
        for node in made.nodes:
            wreck(made, kind, node.name)


def crashed(made: Lab, number: int) -> bool:
    """Its kubelet has started etcd a second time since, and waits before it does so again."""
    exited = run_on_node(made, "crictl ps -a --name '^etcd$' --state exited -o json 2>/dev/null || echo '{}'", number)
    return any(each["metadata"]["attempt"] > 1 for each in json.loads(exited).get("containers", ()))


def test_kubeadm_cluster_is_restored_after_power_cut_damaged_databases(kubeadm: QuorateCli) -> None:
    """No API server answers, so these kubelets stop no container when its manifest goes."""
    made = kubeadm.lab
    load(made, 100)
    before = digest(made)
    snapshot = kubeadm.backup()["snapshot"]
    lose_power(made, damaged=2)
    wait_until(lambda: crashed(made, 0) and crashed(made, 1), deadline_s=120, poll_s=0.5)
    result = kubeadm.restore()
    assert (result["outcome"], result["snapshot"]) == ("restored", snapshot)
    assert digest(made) == before
    assert ids(kubeadm.json("inspect", made.name)) == []


def test_kubeadm_cluster_is_frozen_and_thawed_after_power_cut(kubeadm: QuorateCli) -> None:
    """What is frozen does not run, whatever its kubelet keeps of it."""
    made = kubeadm.lab
    lose_power(made, damaged=0)
    for number in range(len(made.nodes)):
        wait_until(
            lambda n=number: run_on_node(made, "systemctl is-active kubelet || true", n) == "active", poll_s=0.2
        )  # type: ignore[misc]
    frozen = kubeadm.json("freeze", made.name, "--confirm", made.name, *HEALTHY)
    assert frozen["outcome"] == "frozen"
    assert set(run_on_all_nodes(made, "sh", "-c", "pidof etcd kube-apiserver").values()) == {""}
    assert kubeadm.json("thaw", made.name, "--confirm", made.name)["outcome"] == "thawed"
    await_ready(made, 120)
    assert ids(kubeadm.json("inspect", made.name, "--wait")) == []


def test_kubeadm_restore_keeps_unrelated_etcd_pod_running(kubeadm: QuorateCli) -> None:
    """The inventory has kubeadm's admin.conf, which an API server refuses until it has read its bindings."""
    made = kubeadm.lab
    start_pod(made, "etcd")
    wait_until(lambda: bool(list_containers(made, "etcd")))
    theirs = list_containers(made, "etcd")
    kubeadm.backup()
    assert kubeadm.restore(*HEALTHY)["outcome"] == "restored"
    assert list_containers(made, "etcd") == theirs


def test_stopped_kubelet_refuses_restore(kubeadm: QuorateCli) -> None:
    made, name = kubeadm.lab, kubeadm.lab.nodes[1].name
    run_on_node(made, "systemctl stop kubelet", 1)
    try:
        found = kubeadm.json("inspect", made.name, exit_code=3)
        assert ids(found) == ["kubelet-stopped"]
        assert found["findings"][0]["next"].endswith("systemctl start kubelet.service")
        refused = kubeadm.restore(*HEALTHY, exit_code=4)
        assert f"the kubelet of {name} does not run" in refused["error"]["message"]
    finally:
        run_on_node(made, "systemctl start kubelet", 1)
    assert ids(kubeadm.json("inspect", made.name)) == []


@contextmanager
def expired(made: Lab, number: int) -> Iterator[None]:
    """The classic of kubeadm; whoever has a connection keeps it."""
    yesterday = datetime.now(UTC) - timedelta(days=1)
    old = b64encode(create_authority("etcd-ca").sign("kube-apiserver-etcd-client", until=yesterday).cert).decode()
    run_on_node(made, f"cp -p {CLIENT} {CLIENT}.kept; echo {old} | base64 -d >{CLIENT}", number)
    try:
        yield
    finally:
        run_on_node(made, f"mv {CLIENT}.kept {CLIENT}", number)


def test_expired_api_server_client_certificate_refuses_restore(kubeadm: QuorateCli) -> None:
    made = kubeadm.lab
    with expired(made, 1):
        (finding,) = kubeadm.json("inspect", made.name, exit_code=3)["findings"]
        assert finding["message"] == f"{made.nodes[1].name}: {CLIENT} expired 1.0 days ago"
        plan = kubeadm.json("plan", "restore", made.name, exit_code=4)
        assert "control-plane-certificate" in [each["id"] for each in plan["refusals"]]


def test_printed_command_puts_back_manifest_moved_aside(
    kubeadm: QuorateCli,
) -> None:
    made = kubeadm.lab
    scheduler = f"{MANIFEST_DIR}/kube-scheduler.yaml"
    run_on_node(made, f"mv {scheduler} /etc/kubernetes/kube-scheduler.yaml.quorate-fenced", 2)
    wait_until(lambda: not run_on_node(made, "pidof kube-scheduler || true", 2), poll_s=0.2)
    found = kubeadm.json("inspect", made.name, exit_code=3)["findings"]
    assert [each["id"] for each in found].count("control-plane") == 1, found
    (finding,) = (each for each in found if each["id"] == "control-plane")
    moved = type_command(kubeadm, finding["next"])
    assert moved.exit_code == 0, moved
    wait_until(lambda: bool(run_on_node(made, "pidof kube-scheduler || true", 2)), poll_s=0.2)
    wait_until(lambda: kubeadm.run("inspect", made.name).returncode == 0, poll_s=1)


def test_printed_command_reads_log_of_static_pod(kubeadm: QuorateCli) -> None:
    """A pipe, all of which has to run as root."""
    cluster = load_settings(kubeadm.config).get_cluster(kubeadm.cluster)
    typed = type_command(
        kubeadm,
        f"{format_root_shell(cluster, cluster.members[0].name)} {get_etcd_process(cluster).format_log_command()}",
    )
    assert typed.exit_code == 0, typed
    assert '"caller":"' in typed.said
