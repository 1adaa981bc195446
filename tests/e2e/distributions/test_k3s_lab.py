"""A lab of real K3s: what other tests rely on."""

from pathlib import Path

from deploy.lab.k3s import list_pod_processes
from deploy.lab.k3s_program import RELEASE
from deploy.lab.lab import READY_S, Lab, digest, load, node_exec, wreck
from deploy.lab.ready import ask_api, await_ready, etcd_healthy
from quorate.inventory.parser import parse_inventory
from tests.support.e2e.k3s_lab import K3S_MARKS
from tests.support.e2e.lab_secrets import create_secret, read_secret, read_stored_secret

pytestmark = K3S_MARKS


def test_k3s_lab_has_three_servers_and_an_agent(k3s_lab: Lab) -> None:
    nodes = ask_api(k3s_lab, k3s_lab.nodes[0].api_url, "/api/v1/nodes")["items"]
    has_etcd = {
        each["metadata"]["name"]: "node-role.kubernetes.io/etcd" in each["metadata"]["labels"] for each in nodes
    }
    assert has_etcd == {node.name: node in k3s_lab.nodes for node in k3s_lab.machines}
    assert sorted(has_etcd.values()) == [False, True, True, True]
    assert {each["status"]["nodeInfo"]["kubeletVersion"] for each in nodes} == {RELEASE}


def test_k3s_lab_encrypts_secrets(k3s_lab: Lab) -> None:
    create_secret(k3s_lab, "lab-test", "in the clear")
    stored = read_stored_secret(k3s_lab, "lab-test")
    assert stored.startswith(b"k8s:enc:")
    assert b"in the clear" not in stored
    assert {read_secret(k3s_lab, node, "lab-test") for node in k3s_lab.nodes} == {"in the clear"}


def test_k3s_inventory_names_a_restore_tool_that_no_server_has(k3s_lab: Lab) -> None:
    cluster = parse_inventory(Path(k3s_lab.config).read_text(), k3s_lab.config).clusters[k3s_lab.name]
    assert (cluster.distribution, cluster.etcd.unit) == ("k3s", "k3s.service")
    assert (Path(cluster.etcd.programs) / "etcdutl").is_file()
    assert node_exec(k3s_lab, "1", ["sh", "-c", "command -v etcdutl"])[0] != 0


def test_stopped_k3s_server_keeps_its_pods_and_its_data(k3s_lab: Lab) -> None:
    load(k3s_lab, 1)
    data, pods = digest(k3s_lab), list_pod_processes(k3s_lab)
    assert data.keys == 8
    assert all(pods.values())
    wreck(k3s_lab, "stop", "3")
    assert not etcd_healthy(k3s_lab, k3s_lab.node("3").client_url)
    wreck(k3s_lab, "start", "3")
    await_ready(k3s_lab, READY_S)
    assert (digest(k3s_lab), list_pod_processes(k3s_lab)) == (data, pods)
