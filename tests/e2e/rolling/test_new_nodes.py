"""A new node is compared with the present one and proved before that one stops: under kubeadm, and under systemd.

The present API server encrypts Secrets, and was set up for that by hand. The tests of a lab build on each other.
"""

import base64
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.lab.https import Caller
from deploy.lab.lab import Node
from deploy.lab.pod_images import PAUSE, REPOSITORY
from deploy.lab.ready import api_identity, api_ready
from tests.support.e2e import rolling_work as work
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.rolling_work import BUSY_MACHINE, list_members, on_node, override, run_runbook
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
SYSTEM = "/api/v1/namespaces/kube-system"
KEY_FILE = "/etc/kubernetes/pki/encryption.yaml"
ENCRYPTION = f"--encryption-provider-config={KEY_FILE}"
API_MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml"
SECRET_DATA = {"word": base64.b64encode(b"kept").decode()}
ENDPOINT = "kubernetes.default"  # every API server's certificate has this name
ACCEPT = (*BUSY_MACHINE, *override("node-differs"))


def call_api(quorate: QuorateCli, method: str, path: str, body: object = None) -> Any:
    return Caller(list_members(quorate)[0].api_url, api_identity(quorate.lab), 30).call(
        method, path, body, (200, 201)
    )


def list_names(quorate: QuorateCli, path: str) -> list[str]:
    return [each["metadata"]["name"] for each in call_api(quorate, "GET", path)["items"]]


def read_refusals(quorate: QuorateCli) -> dict[str, str]:
    result = quorate.json("migrate", quorate.cluster, *BUSY_MACHINE, "--dry-run", exit_code=4)
    return {gate["id"]: gate["evidence"] for gate in result["refusals"]}


def list_failed_steps(result: dict[str, Any]) -> list[str]:
    return [step["id"] for step in result["steps"] if step["state"] == "failed"]


def write_key(quorate: QuorateCli, node: Node, key: bytes = b"a") -> None:
    keys = [{"name": "one", "secret": base64.b64encode(key * 32).decode()}]
    config = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"secretbox": {"keys": keys}}, {"identity": {}}]}],
    }
    on_node(quorate, node, f"mkdir -p /etc/kubernetes/pki; echo {shlex.quote(yaml.safe_dump(config))} >{KEY_FILE}")


def write_encrypted_secret(quorate: QuorateCli) -> None:
    node = quorate.lab.nodes[0]
    count = f"cat /proc/$(pidof -s kube-apiserver)/cmdline | grep -ac -e {ENCRYPTION} || true"
    wait_until(lambda: on_node(quorate, node, count) == "1" and api_ready(quorate.lab, node.api_url), 300, 1)
    call_api(quorate, "POST", f"{SYSTEM}/secrets", {"metadata": {"name": "kept"}, "data": SECRET_DATA})


@contextmanager
def edit_kubeadm_config(quorate: QuorateCli) -> Iterator[dict[str, Any]]:
    there = call_api(quorate, "GET", f"{SYSTEM}/configmaps/kubeadm-config")
    config = yaml.safe_load(there["data"]["ClusterConfiguration"])
    yield config
    there["data"]["ClusterConfiguration"] = yaml.safe_dump(config)
    call_api(quorate, "PUT", f"{SYSTEM}/configmaps/kubeadm-config", there)


@contextmanager
def change_local_etcd(quorate: QuorateCli, **fields: object) -> Iterator[None]:
    with edit_kubeadm_config(quorate) as config:
        former = config["etcd"]["local"]
        config["etcd"]["local"] = former | fields
    try:
        yield
    finally:
        with edit_kubeadm_config(quorate) as config:
            config["etcd"]["local"] = former


def record_encryption(quorate: QuorateCli) -> None:
    with edit_kubeadm_config(quorate) as config:
        config["apiServer"]["extraArgs"][1:] = [{"name": "encryption-provider-config", "value": KEY_FILE}]


def assert_join_is_undone(quorate: QuorateCli, result: dict[str, Any]) -> None:
    (old,), (new,) = quorate.lab.nodes, quorate.lab.spares
    with work.temporary_inventory(quorate):
        with work.edit_cluster(quorate) as cluster:
            del cluster["members"][1:]
        work.assert_whole(quorate, result, "undone")
    assert list_names(quorate, "/api/v1/nodes") == [old.name]
    assert not list_invitations(quorate)
    assert on_node(quorate, new, "find /etc/kubernetes/pki /etc/kubernetes/manifests -type f") == KEY_FILE


def list_invitations(quorate: QuorateCli) -> list[str]:
    """List kubeadm's uploaded keys, and the tokens that are no part of the lab."""
    secrets = call_api(quorate, "GET", f"{SYSTEM}/secrets")["items"]
    described = {each["metadata"]["name"]: base64.b64decode(each["data"].get("description", "")) for each in secrets}
    return [
        name for name, text in described.items() if name == "kubeadm-certs" or text.startswith((b"quorate", b"Proxy"))
    ]


@pytest.fixture(scope="module")
def stacked() -> Iterator[QuorateCli]:
    for quorate in work.run_changing_lab("nk", members=1, control_plane="static-pods", spares=1):
        (old,), (new,) = quorate.lab.nodes, work.enlist(quorate, 1)
        with edit_kubeadm_config(quorate) as config:
            config["controlPlaneEndpoint"] = f"{ENDPOINT}:6443"
            config["apiServer"] = {"extraArgs": [{"name": "etcd-servers", "value": old.client_url}]}
        on_node(quorate, new, f"echo {old.address} {ENDPOINT} >>/etc/hosts")
        write_key(quorate, old)
        edited = f"sed 's|^    - kube-apiserver$|&\\n    - {ENCRYPTION}|' {API_MANIFEST}"
        on_node(quorate, old, f"{edited} >/etc/kubernetes/edited; mv /etc/kubernetes/edited {API_MANIFEST}")
        write_encrypted_secret(quorate)
        yield quorate


@pytest.mark.kubeadm
def test_kubeadm_plan_names_a_flag_by_hand_an_old_image_and_the_pods_of_the_leaving_node(stacked: QuorateCli) -> None:
    (old,), (new,) = stacked.lab.nodes, stacked.lab.spares
    container = {"name": "dns", "image": f"{REPOSITORY}/pause:{PAUSE}"}
    spec = {
        "nodeName": old.name,
        "hostNetwork": True,
        "automountServiceAccountToken": False,
        "containers": [container],
    }
    call_api(stacked, "POST", f"{SYSTEM}/pods", {"metadata": {"name": "dns"}, "spec": spec})
    count = "crictl pods -q --state ready --name '^dns$' | wc -l"
    wait_until(lambda: on_node(stacked, old, count) == "1", 300, 1)
    with change_local_etcd(stacked, imageTag="3.5.33-0"):
        refusals = read_refusals(stacked)
    call_api(stacked, "DELETE", f"{SYSTEM}/pods/dns")
    wait_until(lambda: on_node(stacked, old, count) == "0", 300, 1)
    assert list(refusals) == ["same-version", "node-differs", "pods"]
    assert f"etcd:3.5.33-0 on {new.name}" in refusals["same-version"]
    assert refusals["node-differs"].split("; ")[:-1] == [
        f"{new.name}: kube-apiserver --encryption-provider-config is not set, on {old.name} it is {KEY_FILE}"
    ]
    assert f"the pods kube-system/dns on {old.name}" in refusals["pods"]
    assert on_node(stacked, new, "find /etc/kubernetes /var/lib/etcd -type f 2>/dev/null || true") == ""


@pytest.mark.kubeadm
def test_kubeadm_node_that_differs_once_it_runs_is_taken_back_before_the_old_one_stops(stacked: QuorateCli) -> None:
    (old,), (new,) = stacked.lab.nodes, stacked.lab.spares
    write_key(stacked, new)
    record_encryption(stacked)
    with work.begin_runbook(stacked, "migrate", *BUSY_MACHINE) as running:
        assert running.reach(f"kubeadm:{new.name}")
        on_node(stacked, old, f"echo '# changed after the plan' >>{KEY_FILE}")
        result = running.finish(exit_code=9)
    write_key(stacked, old)
    assert list_failed_steps(result) == [f"prove:{new.name}"]
    assert f"{KEY_FILE}, whose contents differ from those on {old.name}" in result["error"]["message"]
    assert_join_is_undone(stacked, result)


@pytest.mark.kubeadm
def test_failed_kubeadm_join_quotes_the_log_of_etcd(stacked: QuorateCli) -> None:
    (new,) = stacked.lab.spares
    write_key(stacked, new)
    with change_local_etcd(stacked, extraArgs=[{"name": "election-timeout", "value": "1"}]):
        result = run_runbook(stacked, "migrate", *ACCEPT, exit_code=9)
    assert list_failed_steps(result) == [f"kubeadm:{new.name}"]
    assert "--election-timeout[1ms] should be at least" in result["error"]["message"]
    assert_join_is_undone(stacked, result)


@pytest.mark.kubeadm
def test_kubeadm_node_takes_over_with_the_key_the_taints_and_a_list_of_living_members(stacked: QuorateCli) -> None:
    (old,), (new,) = stacked.lab.nodes, stacked.lab.spares
    write_key(stacked, new)
    record_encryption(stacked)
    on_node(stacked, old, f"kubectl --kubeconfig /etc/kubernetes/admin.conf taint node {old.name} own=yes:NoSchedule")
    result = run_runbook(stacked, "migrate", *BUSY_MACHINE)
    work.assert_whole(stacked, result, "migrated")
    assert call_api(stacked, "GET", f"{SYSTEM}/secrets/kept")["data"] == SECRET_DATA
    taints = call_api(stacked, "GET", f"/api/v1/nodes/{new.name}")["spec"]["taints"]
    assert {"own", "node-role.kubernetes.io/control-plane"} <= {each["key"] for each in taints}
    assert f"--node-ip={new.address}" in on_node(stacked, new, "cat /var/lib/kubelet/kubeadm-flags.env")
    with edit_kubeadm_config(stacked) as config:
        assert config["apiServer"]["extraArgs"][0] == {"name": "etcd-servers", "value": new.client_url}
    assert not list_invitations(stacked)
    assert result["worse"] == []


def add_encryption_to_unit(quorate: QuorateCli, node: Node) -> None:
    unit = "$(systemctl show -p FragmentPath --value kube-apiserver)"
    on_node(quorate, node, f"sed -i 's|--secure-port=|{ENCRYPTION} &|' {unit}; systemctl daemon-reload")


def keep_only_documented_rights(quorate: QuorateCli) -> None:
    """Give the kubeconfig of the inventory a user who may do only what the page `needs` asks for."""
    rbac, metadata = "/apis/rbac.authorization.k8s.io/v1", {"name": "quorate"}
    rules = [
        {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "create", "update"]},
        {"apiGroups": [""], "resources": ["nodes", "secrets"], "verbs": ["list"]},
    ]
    binding = {
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", **metadata},
        "subjects": [{"kind": "ServiceAccount", "namespace": "kube-system", **metadata}],
    }
    call_api(quorate, "POST", f"{rbac}/clusterroles", {"metadata": metadata, "rules": rules})
    call_api(quorate, "POST", f"{rbac}/clusterrolebindings", {"metadata": metadata, **binding})
    call_api(quorate, "POST", f"{SYSTEM}/serviceaccounts", {"metadata": metadata})
    token = call_api(quorate, "POST", f"{SYSTEM}/serviceaccounts/quorate/token", {"spec": {}})["status"]["token"]
    path = Path(str(quorate.lab.kubeconfig))
    kubeconfig = yaml.safe_load(path.read_text())
    kubeconfig["users"][0]["user"] = {"token": token}
    path.write_text(yaml.safe_dump(kubeconfig))


def test_systemd_node_needs_the_flag_and_the_key_of_the_present_one() -> None:
    for quorate in work.run_changing_lab("ns", members=1, control_plane="systemd", spares=1):
        (old,), (new,) = quorate.lab.nodes, work.enlist(quorate, 1)
        write_key(quorate, old)
        add_encryption_to_unit(quorate, old)
        on_node(quorate, old, "systemctl restart kube-apiserver")
        write_encrypted_secret(quorate)
        keep_only_documented_rights(quorate)
        flag = f"{new.name}: kube-apiserver --encryption-provider-config"
        assert read_refusals(quorate) == {"node-differs": f"{flag} is not set, on {old.name} it is {KEY_FILE}"}
        add_encryption_to_unit(quorate, new)
        write_key(quorate, new, b"b")
        assert read_refusals(quorate) == {
            "node-differs": f"{flag} names {KEY_FILE}, whose contents differ from those on {old.name}"
        }
        result = run_runbook(quorate, "migrate", *ACCEPT, exit_code=9)
        assert list_failed_steps(result) == [f"prove:{new.name}"]
        assert "cannot read every Secret" in result["error"]["message"]
        write_key(quorate, new)
        work.assert_whole(quorate, run_runbook(quorate, "migrate", *BUSY_MACHINE), "migrated")
        assert call_api(quorate, "GET", f"{SYSTEM}/secrets/kept")["data"] == SECRET_DATA
