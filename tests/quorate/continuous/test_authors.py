"""A person's action is told from a controller's by the record."""

import json
from datetime import UTC, datetime

import pytest

from quorate.continuous.burst_collector import list_bursts
from quorate.continuous.bursts import describe_action, list_actions
from quorate.continuous.changes import Change
from quorate.continuous.versions import list_versions
from quorate.engine.undeletion import UndeleteChoice
from quorate.kubernetes.object_content import build_replacement, compare_content
from quorate.kubernetes.stored_objects import POD_TEMPLATE, encode_message, encode_stored_object
from quorate.undelete.selection import choose_deletion
from tests.support.continuous.kubernetes_changes import WrittenLog, expand_key

WEB = "deployments/shop/web"
AUTOSCALER = {
    "manager": "kube-controller-manager",
    "subresource": "scale",
    "fieldsV1": {"f:spec": {"f:replicas": {}}},
}
SETS_OWNER = {"f:metadata": {"f:ownerReferences": {".": {}}}}


def build_manager(log, name, **more):
    return {"manager": name, "time": f"{datetime.fromtimestamp(log.now + 1, UTC):%Y-%m-%dT%H:%M:%SZ}", **more}


def build_object(*managers, owner="", **spec):
    owners = [{"kind": owner, "name": "a", "uid": "1", "controller": True}] if owner else []
    metadata = {"name": "web", "managedFields": list(managers), "ownerReferences": owners}
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, "spec": spec}


def put(log, key, *managers, version=2, **fields):
    return log.put(key, json.dumps(build_object(*managers, **fields)).encode(), version)


def get_last_author(log):
    *_, last = list_versions(log.transactions, bool)
    return last.author.kind, last.author.manager


@pytest.mark.parametrize(
    ("name", "fields", "kind"),
    [
        ("kubectl-edit", {}, "person"),
        ("helm", SETS_OWNER, "person"),
        ("argocd-controller", {}, "person"),
        ("Terraform", {}, "person"),
        ("elastic-operator", SETS_OWNER, "controller"),
        ("kube-controller-manager", {}, "controller"),
        ("quorate", {}, "quorate"),
    ],
)
def test_change_has_the_author_of_its_field_manager(name, fields, kind):
    log = WrittenLog()
    put(log, WEB, first := build_manager(log, "kubectl-create"), version=1, image=1, owner="Database")
    put(log, WEB, first, build_manager(log, name, fieldsV1=fields), image=2, owner="Database")
    assert get_last_author(log) == (kind, name)


def test_each_scaling_by_an_autoscaler_is_a_controllers_and_one_by_kubectl_is_a_persons():
    log = WrittenLog()
    put(log, WEB, applied := build_manager(log, "kubectl"), version=1, replicas=2)
    for replicas in (8, 5):
        put(log, WEB, applied, AUTOSCALER, replicas=replicas)
        assert get_last_author(log) == ("controller", "kube-controller-manager")
    put(log, WEB, applied, AUTOSCALER | {"manager": "kubectl"}, replicas=0)
    assert get_last_author(log) == ("person", "kubectl")


def test_encrypted_change_and_removed_field_count_as_a_persons():
    log = WrittenLog()
    log.put("secrets/shop/db", b"k8s:enc:aescbc:v1:key:data")
    assert get_last_author(log) == ("person", "")
    put(log, WEB, applied := build_manager(log, "helm"), AUTOSCALER, version=1, replicas=2, limit=1)
    log.now += 60
    put(log, WEB, applied, AUTOSCALER, replicas=2)
    assert get_last_author(log) == ("person", "")


def test_records_of_an_exact_undelete_are_quorates():
    log = WrittenLog()
    applied = build_manager(log, "kubectl")
    log.delete(WEB)
    log.now += 60
    put(log, WEB, applied, version=1)
    assert get_last_author(log) == ("quorate", "")
    log.commit(*(Change(expand_key(f"secrets/shop/{name}"), b"k8s:enc:", 99, 1) for name in "ab"))
    assert get_last_author(log) == ("quorate", "")


def test_replacement_keeps_the_replicas_of_an_autoscaler_and_no_others():
    former = build_object(image=1, replicas=2)
    scaled, edited = build_object(AUTOSCALER, image=2, replicas=8), build_object(image=2, replicas=8)
    assert [build_replacement(former, each)["spec"]["replicas"] for each in (scaled, edited)] == [8, 2]
    assert [each.path for each in compare_content(former, scaled)] == ["spec.image"]


@pytest.mark.parametrize("resource", ["persistentvolumeclaims", "resourceclaims", "wgpolicyk8s.io/policyreports"])
def test_deleted_deployment_is_chosen_among_pods_and_what_they_own(resource):
    log = WrittenLog()
    mistake = log.delete("deployments/ci/runner")
    for number in range(4):
        log.now += 15
        put(log, f"pods/ci/build-{number}", version=1)
        put(log, f"{resource}/ci/build-{number}", version=1, owner="Pod")
        log.delete(f"pods/ci/build-{number}")
        log.delete(f"{resource}/ci/build-{number}")
    deletions = [each for each in list_bursts(log.transactions) if each.is_deletion]
    assert [each.author for each in deletions] == ["person", *["controller"] * 4]
    assert choose_deletion(deletions, UndeleteChoice("ci")).first_revision == mistake


def test_burst_that_controllers_keep_open_has_an_action_for_each_apply():
    log = WrittenLog()
    created = put(log, "configmaps/shop/early", build_manager(log, "helm"), version=1)
    for _ in range(5):
        log.now += 5
        put(log, "pods/shop/web-1", build_manager(log, "kubelet", subresource="status"), owner="ReplicaSet")
    put(log, "networkpolicies/shop/deny-all", build_manager(log, "kubectl"), version=1)
    changed = put(log, WEB, build_manager(log, "kubectl"), image=2)
    (burst,) = list_bursts(log.transactions)
    assert [(each.id, each.managers, describe_action(each)) for each in list_actions(burst)] == [
        (created, ["helm"], ["created configmaps/early"]),
        (changed, ["kubectl"], ["changed deployments/web", "created networkpolicies/deny-all"]),
    ]


@pytest.mark.parametrize(("manager", "is_named"), [("kube-controller-manager", True), ("quorate-undelete", False)])
def test_claim_that_was_deleted_twice_names_the_first_deletion(manager, is_named):
    log, key = WrittenLog(), "persistentvolumeclaims/shop/data"
    first = log.delete(key)
    put(log, key, build_manager(log, manager), version=1)
    log.now += 60
    log.delete(key)
    assert list_bursts(log.transactions)[-1].replaced_claims == ({expand_key(key): first} if is_named else {})


def test_action_names_a_new_image():
    def store_deployment(image):
        template = encode_message({"spec": {"containers": [{"image": image}]}}, POD_TEMPLATE)
        fields = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
        return encode_stored_object(fields | {"spec": {"replicas": 2, "#3": [template]}})

    log = WrittenLog()
    log.put(WEB, store_deployment("good"), 1)
    log.now += 60
    log.put(WEB, store_deployment("bad"), 2)
    (action,) = list_actions(list_bursts(log.transactions)[-1])
    assert describe_action(action) == ["changed deployments/web (image)"]
