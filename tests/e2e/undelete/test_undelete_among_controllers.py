"""`undelete` and `revert` among Kubernetes' own controllers: an autoscaler, rollouts, Jobs, devices, finalizers."""

import json
import shlex
import time
import zlib

import pytest

from quorate.kubernetes.admission_fence import ENTRIES_MAX
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import Shop
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
WORKLOAD = """
apiVersion: apps/v1
kind: KIND
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: main, image: "IMAGE"}]}}
"""
ON_DELETE = "  replicas: 3\n  podManagementPolicy: Parallel\n  updateStrategy: {type: OnDelete}\n"
DENY_ALL = """---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all}
spec: {podSelector: {}}
"""
JOB = """
apiVersion: batch/v1
kind: Job
metadata: {name: NAME}
spec: {FIELDS, template: {spec: {restartPolicy: Never, containers: [{name: main, image: job}]}}}
"""
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
DEVICES = """
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: gpu}
spec: {spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: gpu}
spec: {devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}]}}
"""
OPERATOR_PARTS = """
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.metrics.example.com}
spec:
  group: metrics.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  service: {namespace: NAMESPACE, name: operator}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: operator}
webhooks:
  - name: guard.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: NAMESPACE, name: operator}}
    objectSelector: {matchLabels: {guarded: "yes"}}
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [configmaps]}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: other-release}
webhooks:
  - name: guard.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: operator}}
"""


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("ac", members=1, control_plane="systemd"):
        with begin_journey(lab, tmp_path_factory.mktemp("controllers")) as journey:
            journey.protect()
            yield journey


@pytest.fixture
def cluster(journey, request):
    shop = Shop(journey.lab, f"team-{zlib.crc32(request.node.name.encode()):x}", [])
    shop.kubectl(f"create namespace {shop.namespace}")
    wait_until(lambda: "default" in shop.kubectl("get serviceaccounts"), deadline_s=120, poll_s=0.5)
    return SmallCluster(journey, shop)


def apply_workload(shop, kind, image, more=""):
    shop.kubectl("apply -f -", text=WORKLOAD.replace("KIND", kind).replace("IMAGE", image) + more)


def undelete(cluster, exit_code=0):
    return cluster.run(f"quorate undelete prod --namespace {cluster.shop.namespace}", exit_code)


def list_images(cluster):
    return [each["spec"]["containers"][0]["image"] for each in cluster.read_object("pods")["items"]]


def test_revert_takes_back_the_image_and_keeps_the_replicas_of_the_autoscaler(cluster):
    shop = cluster.shop

    def read_spec():
        spec = cluster.read_object("deployment/web")["spec"]
        return spec["template"]["spec"]["containers"][0]["image"], spec["replicas"]

    apply_workload(shop, "Deployment", "good")
    shop.kubectl("autoscale deployment/web --min=1 --max=9")
    time.sleep(11)  # a pause ends an action
    apply_workload(shop, "Deployment", "bad", DENY_ALL)
    shop.patch("hpa/web", spec={"minReplicas": 4})
    wait_until(lambda: read_spec() == ("bad", 4), deadline_s=120, poll_s=0.5)
    cluster.wait_for_log()
    screen = cluster.journey.type(f"quorate changes prod --namespace {shop.namespace}")
    assert "changed deployments/web (image)" in screen.said
    assert "created networkpolicies/deny-all" in screen.said
    assert "pods/" not in screen.said

    result = cluster.run(f"quorate revert prod --namespace {shop.namespace} deployment/web")

    assert read_spec() == ("good", 4)
    replicas, policy = result["kept"]
    assert (replicas["fields"], policy["subject"]) == (["spec.replicas"], "networkpolicies/deny-all")
    shop.kubectl("", *shlex.split(policy["next"])[1:])
    cluster.run(screen.next)
    assert cluster.read_object("hpa/web")["spec"]["minReplicas"] == 1


def test_pods_of_a_stateful_set_come_back_at_their_version(cluster):
    shop = cluster.shop
    apply_workload(shop, "StatefulSet", "one", ON_DELETE)
    wait_until(lambda: len(list_images(cluster)) == 3, poll_s=0.5)
    apply_workload(shop, "StatefulSet", "two", ON_DELETE)
    wait_until(lambda: len(cluster.read_object("controllerrevisions")["items"]) == 2, poll_s=0.5)
    shop.kubectl("delete pod/web-2")
    wait_until(lambda: list_images(cluster) == ["one", "one", "two"], poll_s=0.5)
    shop.kubectl(f"delete namespace {shop.namespace}")
    undelete(cluster)
    wait_until(lambda: len(list_images(cluster)) == 3, poll_s=0.5)
    assert list_images(cluster) == ["one", "one", "two"]
    assert cluster.read_object("pod/web-0")["metadata"]["ownerReferences"][0]["kind"] == "StatefulSet"


def test_expired_job_is_left_out_and_an_overdue_one_is_named(cluster):
    shop, began = cluster.shop, time.monotonic()
    for name, fields in (
        ("done", "completions: 0, ttlSecondsAfterFinished: 20"),
        ("late", "activeDeadlineSeconds: 20"),
    ):
        shop.kubectl("create -f -", text=JOB.replace("NAME", name).replace("FIELDS", fields))
    shop.kubectl("wait --for=condition=complete job/done")
    shop.kubectl("delete jobs --all")
    time.sleep(max(0, began + 25 - time.monotonic()))
    result = undelete(cluster, exit_code=3)
    assert [each["name"] for each in result["created"]] == ["late"]
    assert [each["subject"] for each in result["lost"]] == ["job.batch/late"]
    shop.kubectl("wait --for=condition=failed job/late")


def test_claims_of_devices_come_back_without_a_restart_although_their_stored_version_is_not_served(cluster):
    shop = cluster.shop
    shop.kubectl("create -f -", text=DEVICES)
    before = [cluster.read_object(f"{kind}/gpu") for kind in ("resourceclaimtemplate", "resourceclaim")]
    shop.kubectl("delete resourceclaimtemplate/gpu resourceclaim/gpu")
    assert [step["id"] for step in undelete(cluster)["steps"]] == ["wait", "fence", "write", "lift", "compare"]
    after = [cluster.read_object(f"{kind}/gpu") for kind in ("resourceclaimtemplate", "resourceclaim")]
    assert [each["spec"] for each in after] == [each["spec"] for each in before]
    assert [one["metadata"]["uid"] == other["metadata"]["uid"] for one, other in zip(before, after, strict=True)] == [
        True,
        False,
    ]


def wait_for_blockers(cluster, count):
    plans = []

    def has_blockers():
        plans.append(cluster.cli.json("undelete", "prod", "--namespace", cluster.shop.namespace, "--dry-run")["plan"])
        return len(plans[-1]["blockers"]) >= count

    cluster.wait_for_log()
    wait_until(has_blockers, deadline_s=90, poll_s=3)
    return plans[-1]["blockers"]


def test_plan_names_the_finalizer_of_a_stuck_namespace_and_its_command_leads_out(cluster):
    shop = cluster.shop
    shop.kubectl("create configmap stuck")
    shop.patch("configmap/stuck", metadata={"finalizers": ["example.com/gone"]})
    shop.kubectl(f"delete namespace {shop.namespace} --wait=false")
    (blocker,) = wait_for_blockers(cluster, 1)
    assert (blocker["subject"], "example.com/gone" in blocker["reason"]) == ("configmap/stuck", True)
    shop.kubectl("", *shlex.split(blocker["next"])[1:])
    assert "stuck" in {each["name"] for each in undelete(cluster)["created"]}


def test_commands_lead_out_of_a_namespace_whose_api_and_webhook_have_gone_with_it(cluster):
    shop = cluster.shop
    shop.kubectl("create configmap stuck")
    shop.patch("configmap/stuck", metadata={"finalizers": ["example.com/gone"], "labels": {"guarded": "yes"}})
    shop.kubectl("create -f -", text=OPERATOR_PARTS.replace("NAMESPACE", shop.namespace))
    shop.kubectl(f"delete namespace {shop.namespace} --wait=false")
    for blocker in wait_for_blockers(cluster, 3):
        shop.kubectl("", *shlex.split(blocker["next"], comments=True)[1:])
    assert "stuck" in {each["name"] for each in undelete(cluster)["created"]}
    assert shop.kubectl("get validatingwebhookconfigurations -o name").split("/")[1:] == ["other-release\n"]


def test_owner_without_a_namespace_that_is_still_terminating_comes_back_with_its_secret(cluster):
    shop = cluster.shop
    shop.kubectl("create clusterrole tenant --verb get --resource pods")
    shop.patch("clusterrole/tenant", metadata={"finalizers": ["example.com/slow"]})
    role = cluster.read_object("clusterrole/tenant")
    owner = {
        "apiVersion": role["apiVersion"],
        "kind": "ClusterRole",
        "name": "tenant",
        "uid": role["metadata"]["uid"],
    }
    shop.kubectl("create secret generic owned --from-literal=a=b")
    shop.patch("secret/owned", metadata={"ownerReferences": [owner]})
    before = cluster.read_object("secret/owned")["metadata"]["uid"]
    shop.kubectl("delete clusterrole/tenant --wait=false")
    with cluster.start_operation("undelete", "--cluster-scoped", "clusterrole/tenant") as operation:
        shop.patch("clusterrole/tenant", metadata={"finalizers": None})
    assert cluster.cli.json("watch", operation)["outcome"] == "undeleted"
    assert cluster.read_object("secret/owned")["metadata"]["uid"] == before


def test_claim_that_was_deleted_twice_comes_back_incomplete(cluster):
    for _ in range(2):
        cluster.shop.kubectl("create -f -", text=CLAIM)
        cluster.shop.kubectl("delete pvc/data")
    (lost,) = undelete(cluster, exit_code=3)["lost"]
    assert (lost["subject"], "--deletion" in lost["reason"]) == ("the data of persistentvolumeclaim/data", True)


def test_more_objects_than_a_fence_can_name_come_back_by_the_id_of_their_deletion(cluster):
    shop, names = cluster.shop, [f"part-{number}" for number in range(ENTRIES_MAX + 1)]
    items = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": each, "labels": {"a": "b"}}} for each in names
    ]
    shop.kubectl("create -f -", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    shop.kubectl("delete --raw", f"/api/v1/namespaces/{shop.namespace}/configmaps?labelSelector=a")
    cluster.wait_for_log()
    advice = cluster.journey.type(f"quorate changes prod --namespace {shop.namespace}").next
    assert "--deletion" in advice
    assert {each["name"] for each in cluster.run(advice)["created"]} == set(names)
    assert len(cluster.read_object("configmaps -l a")["items"]) == len(names)
