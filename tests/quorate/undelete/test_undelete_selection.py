"""What an undelete selects from a former state, and what its comparison reports."""

from dataclasses import replace

import pytest

from quorate.common.errors import BadInput
from quorate.continuous.object_keys import ObjectKey
from quorate.engine.undeletion import FormerState, UndeleteChoice, VolumeBinding
from quorate.kubernetes.object_content import build_replacement, compare_content
from quorate.undelete.comparison import compare_objects, index_objects, name_object
from quorate.undelete.differences import StateComparison, advise_mending
from quorate.undelete.fence_choice import build_fence_scope, list_owners_first
from quorate.undelete.selection import build_recreation, select_objects

CUSTOM = "example.com/v1"


def make_object(kind, name, version="v1", owner=None, metadata=(), **fields):
    own = {"name": name, "uid": f"{kind}-{name}", "namespace": "shop", **dict(metadata)}
    if owner:
        names = {each: owner["metadata"][each] for each in ("name", "uid")}
        own["ownerReferences"] = [
            {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True, **names}
        ]
    return {"apiVersion": version, "kind": kind, "metadata": own, **fields}


NAMESPACE = make_object("Namespace", "shop", metadata={"namespace": ""})
DATABASE = make_object("Database", "db", CUSTOM, status={"id": "rds-123"})
SECRET = make_object("Secret", "password", owner=DATABASE, data={"a": "1"})


def recreate(*objects, selectors=(), is_exact=False):
    by_key = {ObjectKey("namespaces", "", "shop"): NAMESPACE}
    for each in objects:
        resource = plural = f"{each['kind'].lower().removesuffix('s')}s"
        if each["apiVersion"] == CUSTOM:
            resource, versions = (
                f"{plural}.example.com",
                [{"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}],
            )
            spec = {
                "group": "example.com",
                "scope": "Namespaced",
                "names": {"kind": each["kind"], "plural": plural},
                "versions": versions,
            }
            by_key[ObjectKey("customresourcedefinitions", "", resource)] = make_object(
                "CustomResourceDefinition", resource, "apiextensions.k8s.io/v1", metadata={"namespace": ""}, spec=spec
            )
        by_key[ObjectKey(resource, "shop", each["metadata"]["name"])] = each
    return build_recreation(
        by_key, select_objects(by_key, "shop", FormerState("", None, selectors)), {}, is_exact=is_exact
    )


def list_names(recreation):
    return {each.name for each in recreation.objects if each.former["metadata"]["namespace"]}


def index_live(*objects):
    return {name_object(each): each for each in (NAMESPACE, *objects)}


def compare(recreation, *live):
    undeletion, _ = compare_objects(UndeleteChoice("shop"), recreation, index_live(*live), ())
    return StateComparison("prod", undeletion, recreation, 7, lambda *_: ())


def renew(each, **fields):
    return each | {"metadata": each["metadata"] | {"uid": "new"}, **fields}


@pytest.mark.parametrize("is_exact", [False, True])
def test_named_object_brings_what_it_owned_and_nothing_else(is_exact):
    objects = (DATABASE, SECRET, make_object("Secret", "other"))
    assert list_names(recreate(*objects, selectors=("database/db",), is_exact=is_exact)) == {"db", "password"}


def test_name_that_never_existed_is_refused_with_a_similar_one():
    with pytest.raises(BadInput, match="has no secret/pasword in shop; similar ones: secrets/password"):
        recreate(SECRET, selectors=("secret/pasword",))


def test_finished_restore_comes_back_only_with_its_status_or_by_name():
    restore = make_object("MongoRestore", "old", CUSTOM, status={"state": "ready"})
    assert [each.subject for each in compare(recreate(restore)).list_withheld({})] == ["mongorestore.example.com/old"]
    assert (
        list_names(recreate(restore, is_exact=True))
        == list_names(recreate(restore, selectors=("mongorestore/old",)))
        == {"old"}
    )


def test_resource_that_owns_a_deployment_has_not_finished():
    canary = make_object("Canary", "web", CUSTOM, status={"phase": "Succeeded"})
    assert list_names(recreate(canary, make_object("Deployment", "primary", "apps/v1", canary))) == {"web"}


def test_adopted_object_comes_back_and_one_that_no_controller_creates_is_reported():
    adopted = make_object("Part", "adopted", CUSTOM, DATABASE, {"managedFields": [{"manager": "helm"}]})
    other = make_object("Part", "other", CUSTOM, DATABASE)
    recreation = recreate(DATABASE, adopted, other)
    assert list_names(recreation) == {"db", "adopted"}
    (missing,) = compare(recreation).list_not_recreated({})
    assert missing.next == "quorate undelete prod --through-api --revision 7 --namespace shop part.example.com/other"
    assert list(compare(recreation).list_not_recreated(index_live(other))) == []
    assert list_names(recreate(DATABASE, other, selectors=("part.example.com/other",))) == {"other"}


def make_rollout(kind):
    """Return a workload with two revisions, and a pod of each."""
    workload = make_object(kind, "db", "apps/v1", spec={})
    objects = [workload]
    for number, name in enumerate(("old", "new"), 1):
        hashed = {"labels": {"controller-revision-hash": name}}
        objects.append(make_object("ControllerRevision", f"db-{name}", "apps/v1", workload, hashed, revision=number))
        label = f"db-{name}" if kind == "StatefulSet" else name
        objects.append(
            make_object(
                "Pod", name, owner=workload, metadata={"labels": {"controller-revision-hash": label}}, spec={}
            )
        )
    return objects


@pytest.mark.parametrize("is_exact", [False, True])
@pytest.mark.parametrize("kind", ["StatefulSet", "DaemonSet"])
def test_pod_of_a_former_version_comes_back_and_its_replacement_is_reported(kind, is_exact):
    *_, old_pod, _, new_pod = objects = make_rollout(kind)
    recreation = recreate(*objects, is_exact=is_exact)
    assert list_names(recreation) & {"old", "new"} == {"old"}
    upgraded = old_pod | {"metadata": new_pod["metadata"] | {"name": "old"}}
    found = [list(compare(recreation).list_other_versions(index_live(each))) for each in (old_pod, upgraded)]
    assert [[each.subject for each in lost] for lost in found] == [[], ["pod/old"]]


def test_former_replica_set_with_pods_comes_back_through_the_api():
    web = make_object("Deployment", "web", "apps/v1", spec={})
    sets = (
        make_object(
            "ReplicaSet",
            f"web-{number}",
            "apps/v1",
            web,
            {"annotations": {"deployment.kubernetes.io/revision": str(number)}},
            spec={"replicas": replicas},
        )
        for number, replicas in ((8, 0), (9, 3), (10, 1))
    )
    assert list_names(recreate(web, *sets)) == {"web", "web-9"}


def test_fenced_write_begins_with_the_owners_and_covers_no_more_than_comes_back():
    recreation = recreate(DATABASE, SECRET, is_exact=True)
    objects, undeletion = index_objects(recreation), compare(recreation).undeletion
    assert [name.name for name in list_owners_first(undeletion.creates, objects)][-2:] == ["db", "password"]
    scope = build_fence_scope(undeletion, objects)
    assert (scope.namespaces, ("secrets", "shop", "password") in scope.names) == (set(), True)
    whole, _ = compare_objects(UndeleteChoice("shop"), recreation, {}, ())
    scope = build_fence_scope(whole, objects)
    assert (scope.namespaces, {resource for resource, *_ in scope.names}) == (
        {"shop"},
        {"namespaces", "customresourcedefinitions"},
    )


def test_replaced_objects_are_named_with_their_fields_and_one_command():
    settings, untouched = make_object("ConfigMap", "settings", data={"a": "1"}), make_object("ConfigMap", "untouched")
    live = (
        renew(SECRET, data={"a": "2"}),
        renew(settings, data={}),
        renew(DATABASE, status={}),
        untouched | {"data": {"b": "1"}},
    )
    found = list(compare(recreate(DATABASE, SECRET, settings, untouched), *live).list_different(index_live(*live)))
    assert [each.fields for each in found] == [("data.a",), ("data.a",), ("status.id",)]
    assert (
        str(advise_mending(found))
        == "quorate revert prod --revision 7 --namespace shop secret/password configmap/settings"
    )


def test_plan_of_the_exact_way_names_what_runs_and_what_becomes_valid():
    template = {"template": {}}
    objects = (
        make_object("Job", "open", "batch/v1", spec=template),
        make_object(
            "Job", "done", "batch/v1", spec=template, status={"conditions": [{"type": "Complete", "status": "True"}]}
        ),
        make_object("Secret", "ci", type="kubernetes.io/service-account-token"),
        make_object("Bucket", "logs", CUSTOM, metadata={"finalizers": ["example.com/erase"]}),
    )
    comparison = compare(recreate(*objects, is_exact=True))
    effects = replace(comparison, undeletion=replace(comparison.undeletion, is_exact=True)).list_effects()
    assert [each.subject for each in effects] == ["secret/ci", "job.batch/open", "bucket.example.com/logs"]


def test_service_without_a_selector_brings_its_endpoints():
    objects = (make_object("Service", "db", spec={}), make_object("Endpoints", "db"))
    assert [each.kind for each in recreate(*objects, selectors=("svc/db",)).objects] == [
        "Namespace",
        "Service",
        "Endpoints",
    ]


def test_custom_resource_of_a_pod_is_left_out():
    owners = {"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "web", "uid": "pod"}]}
    assert list_names(recreate(make_object("Tunnel", "web", CUSTOM, metadata=owners), is_exact=True)) == set()


def test_reverted_volume_stays_bound_to_its_present_claim():
    former, present = (
        make_object("PersistentVolume", "disk", spec={"size": uid, "claimRef": {"uid": uid}}) for uid in "ab"
    )
    assert build_replacement(former, present)["spec"] == {"size": "a", "claimRef": {"uid": "b"}}


@pytest.mark.parametrize("selector", ["secret/token", "serviceaccount/ci"])
def test_token_and_its_account_come_back_together(selector):
    metadata = {"annotations": {"kubernetes.io/service-account.name": "ci"}}
    token = make_object("Secret", "token", metadata=metadata, type="kubernetes.io/service-account-token")
    objects = (token, make_object("ServiceAccount", "ci"), make_object("ServiceAccount", "other"))
    assert list_names(recreate(*objects, selectors=(selector,), is_exact=True)) == {"token", "ci"}


def test_command_that_has_not_mended_an_object_is_not_advised_again():
    comparison = compare(recreate(SECRET))
    (first,) = comparison.list_missing(index_live())
    repeated = replace(comparison.undeletion, selectors=(first.next.split()[-1],))
    (second,) = replace(comparison, undeletion=repeated).list_missing(index_live())
    assert (first.next.split()[1], second.next.split()[1]) == ("undelete", "page")


def test_deleted_volume_is_a_loss_that_nobody_waits_for():
    claim = make_object("PersistentVolumeClaim", "data", spec={"volumeName": "disk"})
    comparison = compare(recreate(claim))
    binds = (VolumeBinding(name_object(claim), "disk"),)
    comparison = replace(comparison, undeletion=replace(comparison.undeletion, binds=binds))
    assert [each.reason for each in comparison.list_missing(index_live(claim))] == ["its volume disk is deleted"]
    assert list(comparison.list_unbound(index_live(claim))) == []


def test_labels_that_a_job_takes_from_its_template_are_no_change():
    metadata = {"labels": {"job-name": "load", "controller-uid": "1"}}
    created, started = (
        make_object("Job", "load", "batch/v1", metadata=each, spec={"template": {"metadata": metadata}})
        for each in ({}, metadata)
    )
    assert compare_content(created, started) == []


def test_named_custom_resource_brings_the_secret_that_only_a_label_ties_to_it():
    password, other = (
        make_object("Secret", name, metadata={"labels": {"example.com/cluster": cluster}})
        for name, cluster in (("password", "db"), ("other", "cache"))
    )
    assert list_names(recreate(DATABASE, password, other, selectors=("databases/db",))) == {"db", "password"}


@pytest.mark.parametrize("is_exact", [False, True])
def test_named_stateful_set_comes_with_its_own_claims(is_exact):
    template = {"metadata": {"name": "data"}, "spec": {}}
    spec = {"template": {"metadata": {}, "spec": {}}, "volumeClaimTemplates": [template]}
    claims = [make_object("PersistentVolumeClaim", name, spec={}) for name in ("data-db-0", "data-db-copy-0")]
    workload = make_object("StatefulSet", "db", "apps/v1", spec=spec)
    recreation = recreate(workload, *claims, selectors=("statefulset/db",), is_exact=is_exact)
    assert (list_names(recreation), recreation.unselected_claims) == ({"db", "data-db-0"}, ())
