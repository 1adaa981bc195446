"""A control plane as kubeadm makes it: static pods under a real kubelet, wrecked and restored."""

from pathlib import Path

import pytest

from deploy.lab.lab import Lab, digest, load, node_exec, wreck
from deploy.lab.ready import api_ready
from tests.support.e2e.drafted_inventory import (
    draft_inventory,
    existing_credentials,
    host_key_fingerprints,
    omit_protection,
)
from tests.support.e2e.pods import MANIFEST_DIR, list_containers, run_on_all_nodes, start_pod
from tests.support.e2e.power_cut import list_lost_paths, list_pod_moments, list_undone_removals, read_trace, trace_ssh
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.undone_restore import cancel_during_step, read_node
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]


def test_init_drafts_kubeadm_inventory_and_fetches_credentials(kubeadm: QuorateCli, tmp_path: Path) -> None:
    made = kubeadm.lab
    mine = draft_inventory(made, tmp_path / "mine", *existing_credentials(made))
    assert (mine.code, mine.differing(made), mine.said["findings"]) == (0, set(), [])
    fetched = draft_inventory(
        made, tmp_path / "fetched", *host_key_fingerprints(made), "--fetch-pki", str(tmp_path / "pki")
    )
    assert (fetched.code, len(fetched.said["copied"])) == (0, 4)
    assert {path.stat().st_mode & 0o777 for path in (tmp_path / "pki").iterdir()} == {0o600}
    assert (fetched.config.parent / "known_hosts").read_text() == (made.folder / "ssh/known_hosts").read_text()
    found = QuorateCli(made, fetched.config).json("inspect", made.name, exit_code=3)
    assert [each["id"] for each in found["findings"]] == ["no-backup"]  # in a store of its own


def test_static_pod_cluster_is_restored_with_unchanged_manifests(kubeadm: QuorateCli, tmp_path: Path) -> None:
    load(kubeadm.lab, 8)
    before = digest(kubeadm.lab)
    manifests = run_on_all_nodes(kubeadm.lab, "sh", "-c", f"cd {MANIFEST_DIR} && sha256sum *")
    snapshot = kubeadm.backup()["snapshot"]
    start_pod(kubeadm.lab, "phantom")
    wait_until(lambda: bool(list_containers(kubeadm.lab, "phantom")))
    wreck(kubeadm.lab, "quorum-loss")
    drawn = draft_inventory(
        kubeadm.lab, tmp_path, *existing_credentials(kubeadm.lab)
    )  # somebody may hear of Quorate only now
    differing = drawn.differing(kubeadm.lab)
    assert (drawn.code, "stores.local" in differing, omit_protection(differing)) == (3, True, set())
    with trace_ssh(kubeadm.lab):
        result = kubeadm.restore()
    assert (result["outcome"], result["snapshot"]) == ("restored", snapshot)
    proved_durable(kubeadm.lab)
    assert digest(kubeadm.lab) == before
    assert run_on_all_nodes(kubeadm.lab, "sh", "-c", f"cd {MANIFEST_DIR} && sha256sum *") == manifests
    assert kubeadm.json("inspect", kubeadm.cluster)["findings"] == []
    assert kubeadm.run("audit", "verify", result["operation"]).returncode == 0
    wait_until(
        lambda: not list_containers(kubeadm.lab, "phantom")
    )  # younger than the snapshot: nobody knows it any more
    assert {step["id"] for step in result["steps"]} >= {"equip", "unequip"}  # kubeadm puts no restore tool on a node
    assert left(kubeadm.lab) == ""


def test_frozen_static_pod_member_is_restored_with_the_programs_of_its_image(kubeadm: QuorateCli) -> None:
    """The others are gone; nothing of its pod runs, and no program of etcd lies on the node."""
    made = kubeadm.lab
    load(made, 8)
    before = digest(made)
    wreck(made, "quorum-loss")
    survivor = next(n.name for n in made.nodes if node_exec(made, n.name, ["pidof", "etcd"])[0] == 0)
    assert kubeadm.json("freeze", made.name, "--confirm", made.name)["outcome"] == "frozen"
    plan = kubeadm.json("plan", "restore", made.name, "--from-member", survivor)
    copied = {each["member"]: each["copied"] for each in plan["hosts"]}
    assert copied == {node.name: [*(["etcdutl"] if node.name == survivor else []), "etcd"] for node in made.nodes}
    result = kubeadm.restore("--from-member", survivor)
    assert (result["outcome"], digest(made)) == ("restored", before)
    assert kubeadm.json("inspect", made.name)["findings"] == []
    assert left(made) == ""


def test_cancelled_restore_puts_back_manifests_and_removes_tools(kubeadm: QuorateCli) -> None:
    nodes = kubeadm.lab.nodes
    kubeadm.backup()
    before = [read_node(kubeadm, node) for node in nodes]
    moves = ("mv", f"-T {MANIFEST_DIR}/kube-apiserver.yaml *")
    healthy = ("--override-gate", "quorum-healthy", "--reason", "it is a test")
    cancel_during_step(kubeadm, "fence-api", nodes[0], *moves, *healthy)
    wait_until(lambda: all(api_ready(kubeadm.lab, node.api_url) for node in nodes), 60, 0.5)
    assert [read_node(kubeadm, node) for node in nodes] == before
    assert left(kubeadm.lab) == ""


def proved_durable(made: Lab) -> None:
    """Whenever a pod is stopped, its manifest comes back, or all is over."""
    seen = list(list_pod_moments(read_trace(made), f"{MANIFEST_DIR}/etcd.yaml"))
    assert [each.verb for each in seen if each.verb != "stop"] == ["start", "end"]
    for each in seen:
        gone = {
            path for path in list_lost_paths(made, each) if not path.endswith("/kubelet-restarted")
        }  # at worst once more
        assert gone == set(), each.verb
    assert list_undone_removals(read_trace(made)) == set()


def left(made: Lab) -> str:
    """What a restore should have taken away again, on whichever node."""
    copies = f"ls -d /var/lib/quorate/{made.name}/*/tools* /var/lib/quorate/{made.name}/*/image /var/lib/etcd*-copy*"
    ours = "ctr --namespace k8s.io snapshots ls; ctr --namespace k8s.io leases ls; nft list tables; mount"
    script = f"ls -d /etc/kubernetes/*quorate*; {copies}; ({ours}) | grep quorate; true"
    return "".join(run_on_all_nodes(made, "sh", "-c", f"({script}) 2>/dev/null").values())


KEPT = """cd /etc/kubernetes; find . -type f -o -type d | sort | while read -r f; do stat -c '%n %U:%G %a' "$f"; done
find . -type f -exec sha256sum {} + | sort -k2"""


def test_lost_static_pod_control_plane_is_restored_from_bundle(
    kubeadm: QuorateCli,
) -> None:
    """The kubelet makes whatever a static pod mounts; then files and a manifest are lost that no drill takes."""
    made = kubeadm.lab
    kubeadm.backup()
    before = run_on_all_nodes(made, "sh", "-c", KEPT)
    result = kubeadm.json("drill", "start", "control-plane-loss", made.name, "--confirm", made.name)
    assert (result["outcome"], result["findings"]) == ("passed", [])
    assert run_on_all_nodes(made, "sh", "-c", KEPT) == before
    node = made.nodes[2].name
    lost = f"/etc/kubernetes/pki/etcd /etc/kubernetes/pki/front-proxy-client.* {MANIFEST_DIR}/kube-scheduler.yaml"
    assert node_exec(made, node, ["sh", "-ec", f"rm -r {lost}"])[0] == 0
    kept_keys = node_exec(made, made.nodes[1].name, ["sh", "-c", "ls /etc/kubernetes/pki/etcd"])[1].split()
    assert kubeadm.json("lay", made.name, "--node", node, "--confirm", made.name)["outcome"] == "laid"
    now = run_on_all_nodes(made, "sh", "-c", KEPT)
    away = [line for line in before[node].splitlines() if line not in now[node].splitlines()]
    assert "ca.key" in kept_keys
    assert all("./pki/etcd/ca.key" in line for line in away), (
        away
    )  # of which no bundle has any, unless it is asked to
    wait_until(lambda: "kube-scheduler" in node_exec(made, node, ["crictl", "ps"])[1], deadline_s=60, poll_s=0.5)
