"""Objects come back with a node down, after a deleted right of the administrator, and after a dead webhook."""

import json
from contextlib import suppress

import pytest

from deploy.lab.lab import wreck
from deploy.lab.pod_images import PAUSE, REPOSITORY
from deploy.lab.quorate_yaml import build_tool_entry
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.k3s_lab import run_k3s_lab
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import Shop
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.kubeadm, pytest.mark.long]
DEAD_WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: dead}
webhooks:
  - name: dead.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: none}}
    rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"]}]
"""


@pytest.fixture(params=["kubeadm", "k3s"])
def cluster(request, tmp_path):
    is_k3s = request.param == "k3s"
    for lab in run_k3s_lab("d3") if is_k3s else run_lab("dk", control_plane="static-pods"):
        with begin_journey(lab, tmp_path, **{"etcd": build_tool_entry(lab.spec)} if is_k3s else {}) as journey:
            journey.protect()
            yield SmallCluster(journey, Shop(lab, "default", []))


def test_deployment_is_undeleted_and_reverted_with_a_node_down(cluster):
    shop, lab = cluster.shop, cluster.shop.lab
    shop.kubectl(f"create deployment web --image {REPOSITORY}/pause:{PAUSE} --replicas 0")
    wait_until(lambda: cluster.read_object("replicasets")["items"], poll_s=0.5)
    before = cluster.read_object("deployment/web")
    shop.kubectl("delete deployment/web")
    cluster.wait_for_log()
    wreck(lab, "stop-node", lab.nodes[2].name)

    def has_other_leader():
        with suppress(AssertionError):
            lease = json.loads(shop.kubectl("-n kube-system get lease kube-controller-manager -o json"))
            return not lease["spec"]["holderIdentity"].startswith(lab.nodes[2].name)

    wait_until(has_other_leader, deadline_s=180, poll_s=1)
    steps = [each["id"] for each in cluster.run("quorate undelete prod --namespace default")["steps"]]
    after, is_k3s = cluster.read_object("deployment/web"), lab.spec.shape == "k3s"
    assert steps == (["wait", "create"] if is_k3s else ["wait", "fence", "write", "restart", "lift", "compare"])
    assert (after["spec"], after["metadata"]["uid"] == before["metadata"]["uid"]) == (before["spec"], not is_k3s)

    shop.kubectl("set env deployment/web MODE=bad")
    cluster.run("quorate revert prod --namespace default deployment/web")
    assert cluster.read_object("deployment/web")["spec"] == before["spec"]


@pytest.fixture(scope="module")
def single_node(tmp_path_factory):
    for lab in run_lab("dl", control_plane="static-pods", members=1):
        with begin_journey(lab, tmp_path_factory.mktemp("single")) as journey:
            journey.protect()
            yield SmallCluster(journey, Shop(lab, "default", []))


def test_next_leads_out_of_a_deleted_right_and_a_dead_webhook(single_node):
    shop, journey = single_node.shop, single_node.journey
    shop.kubectl("create configmap web")
    shop.kubectl("delete configmap/web")
    shop.kubectl("delete clusterrolebinding/kubeadm:cluster-admins")
    single_node.wait_for_log()
    undelete = "quorate undelete prod --namespace default --confirm prod"
    advice = journey.type(undelete, exit_code=4).next
    assert "super-admin.conf" in advice
    journey.type(advice)

    shop.kubectl("create -f -", text=DEAD_WEBHOOK)
    wait_until(lambda: single_node.cli.run("undelete", "prod", "-n", "default", "--dry-run").returncode == 4, 30)
    advice = journey.type(undelete, exit_code=4).next
    assert advice.startswith("kubectl delete validatingwebhookconfiguration/dead")
    assert journey.type(f"{undelete} --through-api --on-member", exit_code=4).next == advice
    journey.type(advice)
    journey.type(undelete)
    assert single_node.read_object("configmap/web")


def test_next_of_a_revert_leads_out_too(single_node):
    shop, journey = single_node.shop, single_node.journey
    shop.kubectl("create configmap theme --from-literal=colour=red")
    shop.patch("configmap/theme", data={"colour": "blue"})
    shop.kubectl("create -f -", text=DEAD_WEBHOOK.replace('resources: ["*"]', "resources: [configmaps]"))
    shop.kubectl("delete clusterrolebinding/kubeadm:cluster-admins")
    single_node.wait_for_log()
    revert = "quorate revert prod --namespace default configmap/theme --confirm prod"
    for way_out in ("super-admin.conf", "kubectl delete validatingwebhookconfiguration/dead"):
        advice = journey.type(revert, exit_code=3).next
        assert way_out in advice
        journey.type(advice)
    journey.type(revert)
    assert single_node.read_object("configmap/theme")["data"] == {"colour": "red"}
