"""What of a namespace is given to `kubectl apply`, in which order, and what is said of the rest."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.common.errors import BadInput
from quorate.drill.prove import build_reading_request
from quorate.kubernetes.extracted_files import dump_manifests
from quorate.kubernetes.kinds import (
    KubeObject,
    ObjectKind,
    list_object_kinds,
    parse_custom_kind,
    parse_object_selectors,
)
from quorate.kubernetes.object_cleanup import LAST_APPLIED
from quorate.kubernetes.recreation import KIND_ORDER, Recreation, plan_recreation
from quorate.kubernetes.skipped_objects import (
    CONTROLLER_REASON,
    DELETED_REASON,
    FINISHED_OWNER_REASON,
    FINISHED_REASON,
    RECREATED_REASON,
    UNREAD_KINDS,
    NamespaceContents,
    ObjectRemark,
)
from quorate.undelete.extract import advise_apply, build_files
from tests.support.cluster.demo_cluster import inventory
from tests.support.resource_definitions import resource_definition

DEPLOYMENT = ObjectKind("apps", "v1", "deployments", "Deployment", ("deployment", "deploy"))
SECRET = ObjectKind("", "v1", "secrets", "Secret", ("secret",))
SERVER_SET = {
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "managedFields",
    "ownerReferences",
    "finalizers",
}


GROUP_BY_KIND = {kind: group for group, kind in KIND_ORDER} | {"Widget": "example.com"}
BOUND_BY_CONTROLLER = {"pv.kubernetes.io/bound-by-controller": "yes"}


def make_object(kind: str, name: str = "web", version: str = "", owner: str = "", **fields: Any) -> KubeObject:
    """Make an object as an API server returns it."""
    metadata: dict[str, Any] = {
        "name": name,
        "namespace": "shop",
        "uid": f"{kind}-{name}",
        "resourceVersion": "7",
        "generation": 2,
        "creationTimestamp": "2026-01-01T00:00:00Z",
        "managedFields": [{"manager": "kubectl"}],
        "finalizers": ["foregroundDeletion"],
        **fields.pop("metadata", {}),
    }
    if owner:
        metadata["ownerReferences"] = [{"kind": owner, "name": "web", "controller": True, "uid": f"{owner}-web"}]
    version = version or f"{GROUP_BY_KIND[kind]}/v1".lstrip("/")
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def plan_shop(*objects: KubeObject, **contents: Any) -> Recreation:
    namespace = make_object("Namespace", "shop", spec={"finalizers": ["kubernetes"]}, status={"phase": "Active"})
    del namespace["metadata"]["namespace"]
    return plan_recreation(NamespaceContents(namespace, objects, **contents))


def plan_manifest(*objects: KubeObject, **contents: Any) -> KubeObject:
    """Return the only object that comes back beside the namespace."""
    _, recreated = plan_shop(*objects, **contents).objects
    return recreated.manifest


def list_left_out(*objects: KubeObject, **contents: Any) -> dict[str, str]:
    return {each.name: each.reason for each in plan_shop(*objects, **contents).left_out if each.name}


def list_changes(*objects: KubeObject, **contents: Any) -> list[str]:
    return [each.reason for each in plan_shop(*objects, **contents).changed]


def make_claim(annotations: dict[str, str] = BOUND_BY_CONTROLLER, **spec: Any) -> KubeObject:
    spec = {"volumeName": "pv-1", "storageClassName": "fast", **spec}
    return make_object("PersistentVolumeClaim", spec=spec, metadata={"annotations": annotations})


def make_volumes(policy: str, claim: str = "web") -> dict[str, KubeObject]:
    spec = {"persistentVolumeReclaimPolicy": policy, "claimRef": {"namespace": "shop", "name": claim, "uid": "1"}}
    return {"pv-1": {"metadata": {"name": "pv-1"}, "spec": spec}}


class TestServerFields:
    def test_extract_keeps_labels_and_annotations_of_people(self) -> None:
        annotations = {"team": "shop", LAST_APPLIED: "{}"}
        found = plan_manifest(
            make_object("ConfigMap", metadata={"labels": {"a": "b"}, "annotations": annotations}, data={"k": "v"})
        )
        assert found == {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "web", "namespace": "shop", "labels": {"a": "b"}, "annotations": annotations},
            "data": {"k": "v"},
        }

    def test_extract_drops_addresses_and_node_ports_that_kubernetes_chose(self) -> None:
        spec = {"clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1"], "ports": [{"port": 80, "nodePort": 30080}]}
        assert plan_manifest(make_object("Service", spec=spec, status={"loadBalancer": {}})).get("spec") == {
            "ports": [{"port": 80}]
        }
        headless = {"clusterIP": "None", "clusterIPs": ["None"]}
        assert plan_manifest(make_object("Service", spec=headless))["spec"] == {"clusterIP": "None"}

    @pytest.mark.parametrize("record", ["annotation", "managers"])
    def test_extract_keeps_address_and_node_port_that_a_client_chose(self, record: str) -> None:
        chosen = {"clusterIP": "10.0.0.10", "ports": [{"port": 80, "nodePort": 30080}]}
        fields = {"f:clusterIP": {}, "f:ports": {'k:{"port":80,"protocol":"TCP"}': {"f:nodePort": {}}}}
        metadata = {
            "annotation": {"annotations": {LAST_APPLIED: json.dumps({"spec": chosen})}},
            "managers": {"managedFields": [{"fieldsV1": {"f:spec": fields}}]},
        }[record]
        spec = {**chosen, "ports": [*chosen["ports"], {"port": 81, "nodePort": 31111}], "healthCheckNodePort": 32222}
        service = make_object("Service", spec=spec, metadata=metadata)
        assert plan_manifest(service)["spec"] == {**chosen, "ports": [*chosen["ports"], {"port": 81}]}
        assert list_changes(service) == ["it gets other node ports than 31111, 32222, which Kubernetes had chosen"]

    @pytest.mark.parametrize("text", ["", "no JSON", "[]", '{"spec": 1}', '{"spec": {"ports": [1]}}'])
    def test_extract_survives_damaged_last_applied_annotation(self, text: str) -> None:
        spec = {"ports": [{"port": 80, "nodePort": 30080}]}
        service = make_object("Service", spec=spec, metadata={"annotations": {LAST_APPLIED: text}})
        assert plan_manifest(service)["spec"] == {"ports": [{"port": 80}]}

    def test_extract_drops_node_of_pod_and_keeps_volume_whatever_its_name(self) -> None:
        volumes = [{"name": "vault-token-cache"}]
        spec = {"volumes": volumes, "containers": [{"name": "a", "volumeMounts": volumes}]}
        assert plan_manifest(make_object("Pod", spec={"nodeName": "n", "priority": 0, **spec}))["spec"] == spec

    def test_extract_keeps_node_that_a_client_chose(self) -> None:
        managers = {"managedFields": [{"fieldsV1": {"f:spec": {"f:nodeName": {}}}}]}
        assert plan_manifest(make_object("Pod", spec={"nodeName": "n"}, metadata=managers))["spec"] == {
            "nodeName": "n"
        }

    def test_extract_keeps_status_only_if_the_definition_makes_it_a_plain_field(self) -> None:
        widget, definition = make_object("Widget", status={"count": 1}), resource_definition("Widget")
        assert plan_manifest(widget, definitions=(definition,))["status"] == {"count": 1}
        definition["spec"]["versions"][1]["subresources"] = {"status": {}}
        assert "status" not in plan_manifest(widget, definitions=(definition,))

    def test_extract_drops_generated_selector_of_job(self) -> None:
        labels = {"batch.kubernetes.io/controller-uid": "1", "app": "web"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": {}}}
        found = plan_manifest(make_object("Job", version="batch/v1", spec=spec, metadata={"labels": labels}))
        assert found["spec"] == {"template": {"metadata": {"labels": {"app": "web"}}, "spec": {}}}
        assert found["metadata"]["labels"] == {"app": "web"}
        by_hand = {**spec, "manualSelector": True}
        assert plan_manifest(make_object("Job", version="batch/v1", spec=by_hand))["spec"] == by_hand

    def test_extract_drops_fields_set_by_server(self) -> None:
        kinds = ("Namespace", "Secret", "Service", "Role", "Widget")
        for each in plan_shop(*(make_object(kind, spec={}, status={"a": 1}) for kind in kinds)).objects:
            assert not SERVER_SET & each.manifest["metadata"].keys()
            assert "status" not in each.manifest


class TestLeftOutObjects:
    def test_extract_omits_objects_recreated_by_controllers(self) -> None:
        owned = (
            make_object("ReplicaSet", "web-1", owner="Deployment"),
            make_object("Pod", "web-1-a", owner="ReplicaSet", spec={}),
            make_object("Job", "nightly-1", owner="CronJob"),
        )
        assert set(list_left_out(*owned).values()) == {CONTROLLER_REASON}
        assert len(plan_shop(*owned).objects) == 1

    def test_extract_keeps_owned_objects_that_contain_data(self) -> None:
        """Another password in a Secret would not open the database in a volume."""
        kinds = ("Secret", "ConfigMap", "PersistentVolumeClaim")
        assert list_left_out(*(make_object(kind, owner="Postgres", spec={}) for kind in kinds)) == {}
        assert list_left_out(make_object("PersistentVolumeClaim", "scratch", owner="Pod", spec={}))

    def test_extract_keeps_objects_with_unreadable_owner(self) -> None:
        unread = (ObjectRemark("Postgres", "", "no webhook"),)
        found = plan_shop(make_object("StatefulSet", owner="Postgres", spec={}), unread=unread)
        assert [each.kind for each in found.objects] == ["Namespace", "StatefulSet"]
        assert found.unread == unread

    def test_extract_omits_objects_that_every_namespace_gets(self) -> None:
        label = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}
        given = (
            make_object("ConfigMap", "kube-root-ca.crt"),
            make_object("ServiceAccount", "default"),
            make_object("EndpointSlice", "web-a", metadata={"labels": label}),
        )
        assert list_left_out(*given) == {each["metadata"]["name"]: RECREATED_REASON for each in given}

    @pytest.mark.parametrize(
        "settings", [{"imagePullSecrets": [{"name": "ghcr-token-creds"}]}, {"automountServiceAccountToken": False}]
    )
    def test_extract_keeps_default_account_with_any_setting(self, settings: dict[str, Any]) -> None:
        assert plan_manifest(make_object("ServiceAccount", "default", **settings)).items() >= settings.items()

    def test_extract_keeps_token_with_generated_name_after_its_account(self) -> None:
        metadata = {"annotations": {"kubernetes.io/service-account.name": "default"}}
        token = make_object("Secret", "ci-token-x7x2z", type="kubernetes.io/service-account-token", metadata=metadata)
        recreation = plan_shop(token, make_object("ServiceAccount", "default"))
        assert [each.name for each in recreation.objects] == ["shop", "default", "ci-token-x7x2z"]

    def test_extract_keeps_endpoints_without_service(self) -> None:
        assert list_left_out(make_object("Endpoints")) == {}

    @pytest.mark.parametrize(
        ("status", "has_finished"),
        [
            ({"phase": "PartiallyFailed"}, True),
            ({"completionTime": "2026-01-01T00:00:00Z"}, True),
            ({"conditions": [{"type": "Succeeded", "status": "True"}]}, True),
            ({"state": {"phase": "Completed"}, "conditions": [{"status": "Completed"}]}, True),
            ({"state": {"phase": "Running"}, "conditions": [{"status": "Running"}]}, False),
            ({"conditions": [{"type": "Completed", "status": "True"}, {"type": "Available"}]}, False),
            ({"phase": "Failed", "conditions": [{"type": "Ready", "status": "False"}]}, False),
            ({"phase": ["a"], "conditions": "none"}, False),
            ("text", False),
        ],
    )
    def test_extract_omits_custom_resource_that_had_finished(self, status: Any, has_finished: bool) -> None:
        job = make_object("Job", version="example.com/v1", status=status)
        expected = {"web": FINISHED_REASON} if has_finished else {}
        assert list_left_out(job, definitions=(resource_definition("Job"),)) == expected

    @pytest.mark.parametrize("kind", ["Service", "Secret", "PersistentVolumeClaim", "Pod", "Endpoints", "Namespace"])
    def test_custom_resource_with_name_of_built_in_kind_comes_back_unchanged(self, kind: str) -> None:
        spec = {"volumeName": "a", "nodeName": "b", "clusterIP": "c"}
        recreation = plan_shop(make_object(kind, version="example.com/v1", spec=spec))
        assert (recreation.objects[1].manifest["spec"], recreation.changed, recreation.secrets) == (spec, (), ())

    def test_extract_does_not_promise_that_finished_owner_creates_its_pods_again(self) -> None:
        job = make_object("Job", status={"conditions": [{"type": "Failed", "status": "True"}]})
        assert list_left_out(job, make_object("Pod", "web-a", owner="Job"))["web-a"] == FINISHED_OWNER_REASON

    def test_finished_object_comes_back_if_it_is_named(self) -> None:
        contents = NamespaceContents(None, (make_object("Pod", spec={}, status={"phase": "Failed"}),))
        kinds = (ObjectKind("", "v1", "pods", "Pod"),)
        assert plan_recreation(contents, parse_object_selectors(("pods",), kinds)).objects == ()
        named = plan_recreation(contents, parse_object_selectors(("pod/web",), kinds))
        assert (named.kinds, named.changed[0].reason) == ({"Pod": 1}, "it had finished, and it runs again")

    def test_extract_keeps_manual_endpoints(self) -> None:
        selects, alone = (
            make_object("Service", "web", spec={"selector": {"app": "web"}}),
            make_object("Service", "db", spec={}),
        )
        assert list_left_out(selects, alone, make_object("Endpoints", "web"), make_object("Endpoints", "db")) == {
            "web": RECREATED_REASON
        }

    def test_extract_omits_finished_jobs_and_pods(self) -> None:
        ended = make_object("Job", "once", status={"conditions": [{"type": "Complete", "status": "True"}]})
        assert list_left_out(ended, make_object("Pod", "run", status={"phase": "Failed"})) == {
            "once": FINISHED_REASON,
            "run": FINISHED_REASON,
        }

    def test_extract_omits_objects_being_deleted_unless_namespace_was(self) -> None:
        going = make_object("ConfigMap", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
        assert list_left_out(going) == {"web": DELETED_REASON}
        namespace = make_object("Namespace", "shop", metadata={"deletionTimestamp": "2026-01-01T00:00:00Z"})
        found = plan_recreation(NamespaceContents(namespace, (going,)))
        assert len(found.objects) == 2
        assert DELETED_REASON in found.changed[0].reason

    def test_extract_names_unread_kinds(self) -> None:
        assert {each.kind for each in plan_shop().left_out} == set(UNREAD_KINDS)


class TestVolumes:
    def test_claim_keeps_its_retained_volume_which_is_released_first(self) -> None:
        recreation = plan_shop(make_claim(), volumes=make_volumes("Retain"))
        assert recreation.objects[1].manifest["spec"]["volumeName"] == "pv-1"
        (release,) = advise_apply(recreation, Path("/shop")).first
        assert str(release).startswith("kubectl patch pv pv-1 --type=json -p ")
        volume = yaml.safe_load(build_files(recreation)["volumes/pv-1.yaml"])
        assert volume["spec"]["claimRef"] == {"namespace": "shop", "name": "web"}

    def test_volume_of_another_claim_is_not_released(self) -> None:
        assert plan_shop(make_claim({}), volumes=make_volumes("Retain", claim="other")).volumes == ()

    def test_claim_keeps_volume_name_that_a_client_wrote(self) -> None:
        assert plan_manifest(make_claim({}), volumes=make_volumes("Delete"))["spec"]["volumeName"] == "pv-1"
        assert "waits until it exists" in list_changes(make_claim({}), volumes=make_volumes("Delete"))[0]

    @pytest.mark.parametrize(
        ("spec", "outcome"),
        [
            ({}, "the claim gets an empty volume"),
            ({"storageClassName": ""}, "the claim takes any free volume that fits"),
            ({"dataSource": {"kind": "VolumeSnapshot", "name": "old"}}, "filled from VolumeSnapshot/old"),
        ],
    )
    def test_claim_of_deleted_volume_says_what_it_gets_instead(self, spec: dict[str, Any], outcome: str) -> None:
        recreation = plan_shop(make_claim(**spec), volumes=make_volumes("Delete"))
        assert recreation.objects[1].manifest["spec"] == {"storageClassName": "fast", **spec}
        assert "its data does not come back" in recreation.changed[0].reason
        assert outcome in recreation.changed[0].reason


class TestDifferences:
    def test_extract_names_owner_that_does_not_come_back(self) -> None:
        secret = make_object("Secret", owner="Widget")
        assert "its owner Widget/web is not created with it" in list_changes(secret)[0]
        assert list_changes(secret, make_object("Widget")) == []

    def test_metadata_patch_has_only_owners_with_new_uid(self) -> None:
        _, secret = plan_shop(make_object("Secret", owner="Widget")).objects
        assert secret.build_metadata_patch({}) == {"metadata": {"managedFields": [{"manager": "kubectl"}]}}
        assert secret.build_metadata_patch({"Widget-web": "new"})["metadata"]["ownerReferences"][0]["uid"] == "new"

    def test_extract_names_finalizer_of_a_controller(self) -> None:
        assert (
            "example.com/wait"
            in list_changes(make_object("Widget", metadata={"finalizers": ["example.com/wait"]}))[0]
        )

    def test_extract_names_former_cluster_ip(self) -> None:
        assert "10.0.0.10" in list_changes(make_object("Service", spec={"clusterIP": "10.0.0.10"}))[0]

    def test_only_the_file_of_secrets_has_their_values(self) -> None:
        metadata = {"annotations": {LAST_APPLIED: '{"stringData": {"a": "xyzzy"}}'}}
        files = build_files(plan_shop(make_object("Secret", data={"a": "xyzzy"}, metadata=metadata)))
        assert [path for path, text in files.items() if "xyzzy" in text] == ["2-secrets.yaml"]

    def test_extract_notes_former_addresses_and_ports_of_service(self) -> None:
        balancer = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
        ports, address = list_changes(make_object("Service", spec={"ports": [{"nodePort": 30080}]}, status=balancer))
        assert "30080" in ports
        assert "192.0.2.1" in address

    def test_extract_notes_that_requested_tokens_change(self) -> None:
        token = make_object("Secret", "ci", type="kubernetes.io/service-account-token", data={"token": "old"})
        assert "data" not in plan_manifest(token)
        assert "new token" in list_changes(token)[0]


class TestOrder:
    def test_extract_orders_accounts_secrets_and_workloads(self) -> None:
        kinds = ("Widget", "Deployment", "Service", "PersistentVolumeClaim", "Secret", "ServiceAccount")
        found = plan_shop(*(make_object(kind, "a", spec={}) for kind in kinds))
        assert [each.kind for each in found.objects] == ["Namespace", *reversed(kinds)]
        assert {path: text.count("\nkind: ") for path, text in build_files(found).items()} == {
            "1-namespace.yaml": 2,
            "2-secrets.yaml": 1,
            "3-objects.yaml": 4,
            "4-metadata.sh": 0,
        }

    def test_extract_writes_needed_definitions_into_separate_folder(self) -> None:
        widget = make_object("Widget", version="example.com/v1")
        found = plan_shop(widget, definitions=(resource_definition("Widget"), resource_definition("Other")))
        assert [each.name for each in found.definitions] == ["widgets.example.com"]
        assert "definitions/widgets.example.com.yaml" in build_files(found)

    def test_extract_writes_object_of_two_api_groups_once(self) -> None:
        ingress = make_object("Ingress")
        assert (
            plan_manifest(ingress, {**ingress, "apiVersion": "extensions/v1beta1"})["apiVersion"]
            == "networking.k8s.io/v1"
        )

    @pytest.mark.parametrize(
        ("character", "count", "is_large"), [("x", 262_000, True), ("<", 44_000, True), ("é", 100_000, False)]
    )
    def test_extract_advises_server_side_apply_for_large_objects(
        self, character: str, count: int, is_large: bool
    ) -> None:
        recreation = plan_shop(make_object("ConfigMap", data={"a": character * count}))
        assert ("--server-side" in str(advise_apply(recreation, Path("/shop")).apply)) == is_large

    def test_extract_advises_no_command_without_objects(self) -> None:
        assert not advise_apply(Recreation(), Path("/shop")).apply


class TestKinds:
    def test_extract_reads_only_listable_and_creatable_kinds(self) -> None:
        each = {"name": "deployments", "kind": "Deployment", "singularName": "deployment", "shortNames": ["deploy"]}
        verbs = ["create", "list"]
        resources = [
            {**each, "namespaced": True, "verbs": verbs},
            {**each, "name": "deployments/scale", "namespaced": True, "verbs": verbs},
            {**each, "name": "nodes", "namespaced": False, "verbs": verbs},
            {**each, "name": "reviews", "namespaced": True, "verbs": ["create"]},
        ]
        assert list_object_kinds({"groupVersion": "apps/v1", "resources": resources}) == (DEPLOYMENT,)

    def test_custom_resource_is_read_in_its_storage_version(self) -> None:
        kind = parse_custom_kind(resource_definition("Widget"))
        assert kind
        assert kind.path("shop") == "/apis/example.com/v1/namespaces/shop/widgets"
        cluster_wide = resource_definition("Widget")
        cluster_wide["spec"]["scope"] = "Cluster"
        assert parse_custom_kind(cluster_wide) is None

    @pytest.mark.parametrize("word", ["deploy", "Deployment", "deployments", "deployments.apps"])
    def test_object_selector_accepts_kubectl_kind_names(self, word: str) -> None:
        (found,) = parse_object_selectors((f"{word}/web",), (DEPLOYMENT, SECRET))
        assert (found.kind, found.name) == (DEPLOYMENT, "web")

    def test_unknown_object_kind_suggests_similar_kinds(self) -> None:
        with pytest.raises(BadInput, match="similar kinds: deployments"):
            parse_object_selectors(("deplyoments",), (DEPLOYMENT, SECRET))

    def test_extract_of_selected_objects_omits_namespace(self) -> None:
        objects = (make_object("Secret", "a"), make_object("Secret", "b"), make_object("ConfigMap", "a"))
        found = plan_recreation(
            NamespaceContents(make_object("Namespace", "shop"), objects),
            parse_object_selectors(("secret/b",), (SECRET,)),
        )
        assert [each.name for each in found.objects] == ["b"]
        assert found.secrets == ("b",)


@pytest.mark.parametrize(
    "value",
    [
        "1e3",
        "y",
        "on",
        "0755",
        "0o7",
        "1_000",
        "~",
        "",
        " a\nb",
        "a\n\n",
        "a\r\nb",
        "\ta\n",
        "a: b # c",
        "é\u2028\n",
        "=",
        "12:30:45",
    ],
)
def test_extracted_yaml_keeps_strings_as_strings(value: str) -> None:
    """YAML 1.1 and 1.2 differ in what is a number or a truth: only quotes and blocks mean the same in both."""
    written = dump_manifests([{"key": value, value: "key"}])
    assert yaml.safe_load(written) == {"key": value, value: "key"}
    assert written.splitlines()[1].removeprefix("key: ")[0] in '"|'


def test_extract_without_sandbox_names_missing_setting(tmp_path: Path) -> None:
    made = inventory(tmp_path)
    (cluster,) = made.clusters
    with pytest.raises(BadInput, match="no sandbox") as refused:
        build_reading_request(made, cluster, "extract-1", "ann")
    assert "--on-member" in refused.value.next
