"""A deleted namespace comes back by the printed commands, on a real API server with its controllers."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import pytest

from activities.drill.sandbox_objects import NamespaceObjects
from activities.drill.sandbox_session import ServedBackup
from quorate.kubernetes.object_cleanup import LAST_APPLIED
from quorate.kubernetes.recreation import plan_recreation
from quorate.undelete.extract import build_files
from tests.support.deployment_tools import find_tool
from tests.support.e2e.shop_namespace import DEFINITION
from tests.support.node.control_plane_processes import ControlPlane, run_control_plane
from tests.support.waiting import wait_until
from worker.cli.views.extract import render_extract_result
from worker.service.backup.extract import ExtractResult, write_files

pytestmark = [pytest.mark.server, pytest.mark.long]

POD = "{containers: [{name: web, image: 'example.com/web:1'}]}"
APPLICATION = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web, labels: {{stage: old}}}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template: {{metadata: {{labels: {{app: web}}}}, spec: {POD}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: v1
kind: Service
metadata: {{name: web}}
spec:
  type: NodePort
  clusterIP: 10.96.0.53
  selector: {{app: web}}
  ports: [{{name: chosen, port: 80, nodePort: 30080}}, {{name: any, port: 81}}]
---
apiVersion: v1
kind: Secret
metadata: {{name: db}}
data: {{password: eHl6enk=, old: eHl6enk=}}
"""
NEXT_VERSION = (
    APPLICATION.replace(", labels: {stage: old}", "").replace(", old: eHl6enk=", "").replace("web:1", "web:2")
)
STORAGE_CLASS = """
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
"""
VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: NAME}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: disks
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /srv/NAME}
"""
ODD_OBJECTS = f"""
apiVersion: v1
kind: ServiceAccount
metadata: {{name: default}}
automountServiceAccountToken: false
imagePullSecrets: [{{name: ghcr-token-creds}}]
---
apiVersion: v1
kind: Secret
metadata: {{name: ci-token-x7x2z, annotations: {{kubernetes.io/service-account.name: default}}}}
type: kubernetes.io/service-account-token
---
apiVersion: v1
kind: Pod
metadata: {{name: vault}}
spec:
  automountServiceAccountToken: true
  volumes: [{{name: vault-token-cache, emptyDir: {{}}}}]
  containers:
    - name: vault
      image: example.com/vault:1
      env: [{{name: TWICE, value: a}}, {{name: TWICE, value: b}}]
      volumeMounts: [{{name: vault-token-cache, mountPath: /cache}}]
---
apiVersion: batch/v1
kind: Job
metadata: {{name: import}}
spec: {{template: {{spec: {{restartPolicy: Never, {POD[1:]}}}}}
---
apiVersion: v1
kind: Endpoints
metadata: {{name: outside}}
subsets: [{{addresses: [{{ip: 192.0.2.1}}], ports: [{{port: 80}}]}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{name: "-it's $HOME `id`"}}
---
apiVersion: example.com/v1
kind: Widget
metadata: {{name: sealed}}
"""


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with run_control_plane(tmp_path_factory.mktemp("plane")) as running:
        running.check_shell("kubectl apply -f -", f"{DEFINITION}---{STORAGE_CLASS}")
        running.check_shell("kubectl wait --for=condition=established crd/widgets.example.com --timeout=120s")
        yield running


def extract_namespace(plane: ControlPlane, namespace: str, directory: Path) -> dict[str, list[str]]:
    """Write the files, and return the printed commands by their label."""
    recreation = plan_recreation(*NamespaceObjects(cast("ServedBackup", plane)).read(namespace, ()))
    write_files(directory, build_files(recreation))
    lines = render_extract_result(ExtractResult(recreation, directory, ())).splitlines()
    return {
        label: [line.removeprefix(f"{label}: ") for line in lines if line.startswith(f"{label}: ")]
        for label in ("first", "next")
    }


def create_namespace(plane: ControlPlane, namespace: str) -> None:
    plane.check_shell(f"kubectl create namespace {namespace}")
    wait_until(lambda: plane.has_path(f"/api/v1/namespaces/{namespace}/serviceaccounts/default"), poll_s=0.2)


def wait_for_phase(plane: ControlPlane, words: str, phase: str) -> None:
    plane.check_shell(f"kubectl wait {words} --for=jsonpath={{.status.phase}}={phase} --timeout=120s")


def read_client_records(plane: ControlPlane, namespace: str) -> list[Any]:
    """Return all that the next apply depends on: the annotation, and who manages which field."""
    objects = plane.read_object(f"-n {namespace} deployment/web pvc/data service/web secret/db")["items"]
    return [
        (
            each["metadata"].get("annotations", {}).get(LAST_APPLIED),
            {
                (entry["manager"], entry["operation"]): entry["fieldsV1"]
                for entry in each["metadata"]["managedFields"]
                if entry["manager"] != "kube-controller-manager"
            },
        )
        for each in objects
    ]


@pytest.mark.parametrize("tool", ["client-side", "server-side", "helm", "helm-client-side"])
def test_next_deployment_behaves_as_before_the_deletion(plane: ControlPlane, tmp_path: Path, tool: str) -> None:
    namespace, volume, chart = tool, f"disk-{tool}", tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")

    def deploy(manifests: str) -> None:
        (chart / "templates/all.yaml").write_text(manifests)
        if tool.startswith("helm"):
            helm = find_tool("helm")
            can_choose = "--server-side" in plane.check_shell(f"{helm} upgrade --help")  # since Helm 4
            flag = "--server-side=false" if can_choose and tool == "helm-client-side" else ""
            plane.check_shell(f"{helm} upgrade --install shop {chart} -n {namespace} {flag}")
        else:
            plane.check_shell(
                f"kubectl apply -n {namespace} -f {chart}/templates --server-side={tool == 'server-side'}"
            )

    create_namespace(plane, namespace)
    plane.check_shell("kubectl create -f -", VOLUME.replace("NAME", volume))
    deploy(APPLICATION)
    try:
        plane.check_shell(f"kubectl scale -n {namespace} deployment/web --replicas=3")
        wait_for_phase(plane, f"-n {namespace} pvc/data", "Bound")
        records = read_client_records(plane, namespace)
        commands = extract_namespace(plane, namespace, tmp_path / "my files")
        (release,) = commands["first"]
        assert plane.run_shell(release).returncode == 1  # the claim still uses the volume

        plane.check_shell(f"kubectl delete namespace {namespace}")
        wait_for_phase(plane, f"pv/{volume}", "Released")
        plane.check_shell("kubectl create -f -", VOLUME.replace("NAME", "empty"))
        for line in (release, *commands["next"]):
            plane.check_shell(line)
        wait_for_phase(plane, f"-n {namespace} pvc/data", "Bound")
        assert read_client_records(plane, namespace) == records

        deploy(NEXT_VERSION)
        names = "deployment/web pvc/data service/web secret/db"
        deployment, claim, service, secret = plane.read_object(f"-n {namespace} {names}")["items"]
        assert deployment["spec"]["replicas"] == 3
        assert deployment["spec"]["template"]["spec"]["containers"][0]["image"] == "example.com/web:2"
        assert "stage" not in deployment["metadata"].get("labels", {})
        assert claim["spec"]["volumeName"] == volume
        assert (service["spec"]["clusterIP"], service["spec"]["ports"][0]["nodePort"]) == ("10.96.0.53", 30080)
        assert list(secret["data"]) == ["password"]
    finally:
        plane.check_shell(f"kubectl delete -n {namespace} service/web pv/empty --ignore-not-found")


def test_unusual_objects_come_back_with_their_owner_and_definition(plane: ControlPlane, tmp_path: Path) -> None:
    create_namespace(plane, "odd")
    plane.check_shell("kubectl apply -n odd -f -", ODD_OBJECTS)
    uid = plane.read_object("-n odd widget/sealed")["metadata"]["uid"]
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "sealed", "uid": uid, "controller": True}
    owned = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sealed", "ownerReferences": [owner]}}
    plane.check_shell("kubectl create -n odd -f -", json.dumps(owned))
    names = "-n odd sa/default pod/vault endpoints/outside job/import"
    account, pod, endpoints, _ = plane.read_object(names)["items"]
    commands = extract_namespace(plane, "odd", tmp_path / "odd")

    plane.check_shell("kubectl delete namespace/odd && kubectl delete crd/widgets.example.com")
    for line in (*commands["first"], *commands["next"]):
        plane.check_shell(line)

    new_account, new_pod, new_endpoints, _ = plane.read_object(names)["items"]
    assert {**new_account, "metadata": None} == {**account, "metadata": None}
    assert (new_pod["spec"], new_endpoints["subsets"]) == (pod["spec"], endpoints["subsets"])
    new_uid = plane.read_object("-n odd widget/sealed")["metadata"]["uid"]
    assert plane.read_object("-n odd secret/sealed")["metadata"]["ownerReferences"] == [{**owner, "uid": new_uid}]
    wait_until(lambda: "token" in plane.read_object("-n odd secret/ci-token-x7x2z").get("data", {}), poll_s=0.5)


def test_commands_overwrite_a_large_object_that_still_exists(plane: ControlPlane, tmp_path: Path) -> None:
    create_namespace(plane, "large")
    page = "<b>&</b>" * 20_000
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "page"}, "data": {"html": page}}
    plane.check_shell("kubectl create -n large -f -", json.dumps(config_map))
    commands = extract_namespace(plane, "large", tmp_path / "large")
    plane.check_shell("""kubectl patch -n large configmap/page -p '{"data":{"html":"mistake"}}'""")
    plane.check_shell(*commands["next"])
    assert plane.read_object("-n large configmap/page")["data"] == {"html": page}


def test_claim_binds_to_a_volume_that_was_deleted_and_is_created_from_its_file(
    plane: ControlPlane, tmp_path: Path
) -> None:
    create_namespace(plane, "lost")
    plane.check_shell("kubectl create -f -", VOLUME.replace("NAME", "lost"))
    plane.check_shell("kubectl apply -n lost -f -", APPLICATION.split("---")[1])
    wait_for_phase(plane, "-n lost pvc/data", "Bound")
    commands = extract_namespace(plane, "lost", tmp_path / "lost")
    plane.check_shell("kubectl delete -n lost pvc/data pv/lost")
    plane.check_shell(f"kubectl create -f {tmp_path}/lost/volumes/lost.yaml")
    plane.check_shell(*commands["next"])
    wait_for_phase(plane, "-n lost pvc/data", "Bound")
    assert plane.read_object("pv/lost")["spec"]["claimRef"]["name"] == "data"


def test_script_gives_no_object_to_an_owner_that_is_being_deleted(plane: ControlPlane, tmp_path: Path) -> None:
    create_namespace(plane, "going")
    plane.check_shell("kubectl create -n going configmap owner")
    uid = plane.read_object("-n going configmap/owner")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
    owned = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "ownerReferences": [owner]}}
    plane.check_shell("kubectl create -n going -f -", json.dumps(owned))
    commands = extract_namespace(plane, "going", tmp_path / "going")
    plane.check_shell("""kubectl patch -n going configmap/owner -p '{"metadata":{"finalizers":["a.io/slow"]}}'""")
    plane.check_shell("kubectl delete -n going secret/db configmap/owner --wait=false")
    for line in commands["next"]:
        plane.check_shell(line)
    assert "ownerReferences" not in plane.read_object("-n going secret/db")["metadata"]
