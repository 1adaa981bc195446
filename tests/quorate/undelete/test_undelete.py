"""What an undelete creates, in which order, and what it says about the rest."""

import json
from typing import Any

import pytest

from quorate.engine.operation import OperationRequest
from quorate.engine.options import UndeleteOptions
from quorate.engine.undeletion import Omission, UndeleteChoice, UndeletedObjects, Undeletion, Untouched
from quorate.kubernetes.kinds import KubeObject, ObjectKind, ObjectSelector
from quorate.kubernetes.object_cleanup import CREATING_MANAGER
from quorate.kubernetes.recreation import Recreation, plan_recreation
from quorate.kubernetes.skipped_objects import NamespaceContents
from quorate.undelete.comparison import compare_objects, index_objects, name_object
from quorate.undelete.obstacles import ADDRESS_TAKEN, describe_rejection, list_granted_rights
from quorate.undelete.runbook import describe_losses, plan_undelete
from quorate.undelete.selection import has_targets, was_terminating
from tests.support.backup.manifests import manifest
from tests.support.daemon.edited_inventory import KIM, build_inventory


def make_object(kind: str, name: str, version: str = "v1", spec: Any = None, **metadata: Any) -> KubeObject:
    scope = {} if kind in {"Namespace", "PersistentVolume"} else {"namespace": "shop"}
    metadata = {"name": name, "uid": f"{kind}-{name}", **scope, **metadata}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **({"spec": spec} if spec else {})}


def make_volume(claim: str = "data", policy: str = "Retain") -> KubeObject:
    spec = {"persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": "shop", "name": claim, "uid": "old"}}
    return make_object("PersistentVolume", "disk", spec=spec)


NAMESPACE = make_object("Namespace", "shop")
SETTINGS = make_object("ConfigMap", "settings")
CLAIM = make_object("PersistentVolumeClaim", "data", spec={"volumeName": "disk"})
TERMINATING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}


def recreate(*objects: KubeObject, namespace: KubeObject = NAMESPACE, policy: str = "Retain") -> Recreation:
    return plan_recreation(NamespaceContents(namespace, objects, {"disk": make_volume(policy=policy)}))


def compare(recreation: Recreation, *live: KubeObject) -> tuple[Undeletion, Untouched]:
    return compare_objects(UndeleteChoice("shop"), recreation, {name_object(each): each for each in live}, ())


def test_only_missing_objects_are_created() -> None:
    undeletion, untouched = compare(recreate(SETTINGS, make_object("Secret", "db")), NAMESPACE, SETTINGS)
    assert list(map(str, undeletion.creates)) == ["secret/db"]
    assert list(map(str, untouched.existing)) == ["namespace/shop", "configmap/settings"]


def test_plan_is_the_same_while_namespace_terminates_and_afterwards() -> None:
    recreation, going = recreate(SETTINGS, CLAIM), make_object("Namespace", "shop", **TERMINATING)
    assert compare(recreation, going, SETTINGS, CLAIM, make_volume()) == compare(recreation, make_volume())


def test_object_of_interrupted_undelete_is_completed_and_not_created() -> None:
    unfinished = make_object("ConfigMap", "settings", managedFields=[{"manager": CREATING_MANAGER}])
    undeletion, _ = compare(recreate(SETTINGS), NAMESPACE, unfinished)
    assert (undeletion.creates, undeletion.completes) == ((), (name_object(SETTINGS),))


def test_owner_is_created_after_its_dependents_even_in_a_circle() -> None:
    def own(name: str, owner: str) -> KubeObject:
        reference = {"apiVersion": "a.io/v1", "kind": "Widget", "name": owner, "uid": f"Widget-{owner}"}
        return make_object("Widget", name, "a.io/v1", ownerReferences=[reference])

    order = index_objects(recreate(own("a", "c"), own("b", "a"), own("c", "b")))
    assert [each.name for each in order] == ["shop", "c", "b", "a"]


def test_stateful_set_follows_its_claim_also_if_a_config_map_owns_it() -> None:
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "settings", "uid": "ConfigMap-settings"}
    database = make_object("StatefulSet", "db", "apps/v1", {"replicas": 1}, ownerReferences=[owner])
    assert [each.name for each in index_objects(recreate(SETTINGS, CLAIM, database))][-2:] == ["data", "db"]


def test_claim_gets_its_retained_volume_and_nothing_is_lost() -> None:
    undeletion, untouched = compare(recreate(CLAIM), make_volume())
    assert ([each.volume for each in undeletion.binds], untouched.lost) == (["disk"], ())


@pytest.mark.parametrize(
    ("volume", "reason"),
    [
        (make_volume(claim="theirs"), "belongs to the claim theirs"),
        (make_volume(policy="Delete"), "has the reclaim policy Delete"),
    ],
)
def test_claim_never_gets_a_volume_that_is_not_free_for_it(volume: KubeObject, reason: str) -> None:
    undeletion, untouched = compare(recreate(CLAIM), volume)
    assert undeletion.binds == ()
    assert reason in untouched.lost[0].reason


def test_claim_gets_a_volume_that_became_retained_after_the_backup() -> None:
    undeletion, untouched = compare(recreate(CLAIM, policy="Delete"), make_volume(policy="Retain"))
    assert ([each.volume for each in undeletion.binds], untouched.lost) == (["disk"], ())


def test_claim_gets_a_volume_that_a_person_has_reserved_for_it() -> None:
    volume = make_volume(policy="Delete")
    del volume["spec"]["claimRef"]["uid"]
    assert [each.volume for each in compare(recreate(CLAIM, policy="Delete"), volume)[0].binds] == ["disk"]


def test_volume_that_went_with_its_claim_is_named_once_and_not_by_the_next_undelete() -> None:
    recreation = recreate(CLAIM, policy="Delete")
    undeletion, untouched = compare(recreation)
    assert (undeletion.binds, [each.subject for each in untouched.lost]) == (
        (),
        [f"the data of {name_object(CLAIM)}"],
    )
    assert "was not retained, and is deleted" in untouched.lost[0].reason
    empty = make_object("PersistentVolumeClaim", "data", spec={"volumeName": "new"})
    assert compare(recreation, NAMESPACE, empty)[1].lost == ()


def test_stateful_set_without_its_missing_claims_names_each_of_them() -> None:
    database = make_object("StatefulSet", "db", "apps/v1", {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]})
    names = ("data-db-0", "data-db-1", "data-db-2", "data-db-copy-0")
    claims = [make_object("PersistentVolumeClaim", name, spec={"accessModes": []}) for name in names]
    wanted = (
        ObjectSelector(ObjectKind("apps", "v1", "statefulsets", "StatefulSet"), "db"),
        ObjectSelector(ObjectKind("", "v1", "persistentvolumeclaims", "PersistentVolumeClaim"), "data-db-2"),
    )
    recreation = plan_recreation(NamespaceContents(NAMESPACE, (database, *claims)), wanted)
    (omission,) = compare(recreation, NAMESPACE, claims[0])[1].lost
    assert omission.subject == "the data of persistentvolumeclaim/data-db-1"
    assert "creates an empty one; to bring it back, add `pvc/data-db-1`" in omission.reason
    assert compare(recreation, NAMESPACE, database)[1].lost == ()


def test_new_claim_of_the_same_name_stays_and_the_former_volume_is_named() -> None:
    empty = make_object("PersistentVolumeClaim", "data", spec={"volumeName": "new"})
    undeletion, untouched = compare(recreate(CLAIM), NAMESPACE, empty, make_volume())
    assert undeletion.is_empty
    assert "the volume disk" in untouched.lost[0].reason


def test_object_without_its_namespace_cannot_come_back() -> None:
    undeletion, untouched = compare(plan_recreation(NamespaceContents(None, (SETTINGS,))))
    assert undeletion.is_empty
    assert "undelete the namespace" in untouched.lost[0].reason


def test_backup_of_terminating_namespace_is_recognized() -> None:
    assert was_terminating(recreate(SETTINGS, namespace=make_object("Namespace", "shop", **TERMINATING)))
    assert not was_terminating(recreate(SETTINGS))


def test_backup_has_an_object_only_if_kind_namespace_and_name_fit() -> None:
    targets = UndeleteChoice("shop", ("deploy/web", "secrets"))
    assert has_targets([b"/registry/deployments/shop/web"], targets)
    assert not has_targets([b"/registry/services/specs/shop/web", b"/registry/deployments/blog/web"], targets)


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (422, 'data[a]: Invalid value: "xyzzy"'),
        (400, 'admission webhook "w" denied the request: xyzzy is weak'),
        (403, "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: xyzzy is weak"),
    ],
)
def test_rejection_of_a_secret_quotes_no_value(status: int, message: str) -> None:
    answer = json.dumps({"message": message, "details": {"causes": [{"field": "data[a]", "message": message}]}})
    assert "xyzzy" not in describe_rejection("/api/v1/namespaces/shop/secrets", status, answer)


def test_taken_port_is_recognized() -> None:
    answer = json.dumps({"message": "Invalid value: 30080: provided port is already allocated"})
    assert describe_rejection("/api/v1/namespaces/shop/services", 422, answer) == ADDRESS_TAKEN


def test_role_grants_each_verb_on_each_resource() -> None:
    role = {"rules": [{"verbs": ["get"], "apiGroups": [""], "resources": ["pods", "pods/log"]}]}
    assert list(map(str, list_granted_rights(role, "shop"))) == ["get pods in shop", "get pods/log in shop"]


def test_created_object_with_another_address_is_back() -> None:
    lost = (Omission("service/web", "why"), Omission("secret/db", "why"))
    done = UndeletedObjects("shop", created=(name_object(make_object("Service", "web")),), lost=lost)
    assert list(describe_losses(done)) == ["back, but different: service/web: why", "not back: secret/db: why"]


def test_undelete_needs_the_signed_approval_of_a_second_person_if_the_inventory_says_so() -> None:
    inventory = build_inventory(
        approval={"people": 2, "approvers": [KIM]},
        kubernetes={"kubeconfig": "file:/admin.conf", "api_urls": ["https://10.0.0.1:6443"]},
    )
    options = UndeleteOptions(undelete=UndeleteChoice("shop"))
    request = OperationRequest(
        "undelete-1", "demo", inventory.clusters["demo"], inventory.stores["here"], "ann", options
    )
    chosen = plan_undelete(request, manifest(), *compare(recreate(SETTINGS)), ()).chosen
    assert (chosen.people, chosen.approvers, [each.key for each in chosen.signers]) == (2, ("kim",), [KIM["ssh_key"]])
