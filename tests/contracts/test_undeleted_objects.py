"""The creation of an undelete against a real API server with its controllers. That server also plays the backup."""

import json
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import cast

import pytest

from activities.adapters.kube_api import KubeApis
from activities.adapters.local.audit_files import FileJournals
from activities.adapters.local.local_secrets import LocalSecrets
from activities.drill.sandbox_session import ServedBackup
from activities.engine.audited import AuditWriter
from activities.undelete.deleted_objects import read_served_objects
from activities.undelete.live_objects import LiveObjects
from activities.undelete.undelete_activities import ObjectCreation, wait_until_gone
from quorate.common.errors import DidNotConverge
from quorate.engine.undeletion import FormerState, UndeleteChoice, UndeletedObjects, Undeletion
from quorate.kubernetes.object_cleanup import TOKEN_SECRET_TYPE
from quorate.kubernetes.recreation import Recreation
from quorate.remote.command import Ticket
from quorate.undelete.comparison import compare_objects, name_object
from tests.support.deployment_tools import find_tool
from tests.support.e2e.shop_namespace import DEFINITION
from tests.support.node.control_plane_processes import TOKEN, ControlPlane, run_control_plane
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.server, pytest.mark.long]
DATABASE = """
apiVersion: v1
kind: PersistentVolume
metadata: {name: NAME}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /srv/disk}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data-db-0}
spec: {accessModes: [ReadWriteOnce], volumeName: NAME, resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 0
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: db}]}}
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
"""


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with run_control_plane(tmp_path_factory.mktemp("plane")) as running:
        yield running


@dataclass
class Team:
    """One namespace of the cluster."""

    plane: ControlPlane
    folder: Path
    namespace: str

    def kubectl(self, words: str, text: str = "") -> str:
        return self.plane.check_shell(f"kubectl -n {self.namespace} {words}", text)

    def read_object(self, name: str) -> dict[str, dict[str, object]]:
        return dict(self.plane.read_object(f"-n {self.namespace} {name}"))

    def back_up(self, *words: str) -> Recreation:
        return read_served_objects(cast("ServedBackup", self.plane), self.namespace, FormerState("", None, words))

    def connect(self, token: str = TOKEN) -> LiveObjects:
        path, url = self.folder / "kubeconfig", f"https://127.0.0.1:{self.plane.port}"
        path.write_text((self.plane.folder / "kubeconfig").read_text().replace(TOKEN, token))
        return LiveObjects(url, KubeApis(LocalSecrets({})).open_objects(f"file:{path}", url))

    def plan(self, recreation: Recreation) -> Undeletion:
        return self.connect().compare(UndeleteChoice(self.namespace), recreation)[0]

    def create(
        self, recreation: Recreation, undeletion: Undeletion | None = None, tick: Callable[[str], None] = print
    ) -> UndeletedObjects:
        journal = FileJournals(self.folder, "cli", time.time).at("undelete-1")
        audit = AuditWriter(journal, Ticket("undelete-1", 1, 1, "create", "ann"), "api", time)
        undeletion = undeletion or self.plan(recreation)
        return ObjectCreation(undeletion, recreation, self.connect(), audit, tick, is_repeated=False).run()


@pytest.fixture
def team(plane: ControlPlane, tmp_path: Path) -> Team:
    made = Team(plane, tmp_path, f"team-{time.time_ns()}")
    made.kubectl(f"create namespace {made.namespace}")
    return made


def test_volume_that_is_taken_after_the_plan_stays_with_its_new_claim(team: Team) -> None:
    team.kubectl("apply -f -", DATABASE.replace("NAME", team.namespace))
    wait_until(lambda: team.read_object("pvc/data-db-0")["status"]["phase"] == "Bound", poll_s=0.5)
    recreation = team.back_up()
    team.kubectl("delete statefulset/db pvc/data-db-0")
    undeletion = team.plan(recreation)
    theirs = json.dumps({"spec": {"claimRef": {"name": "theirs", "uid": None}}})
    team.kubectl(f"patch pv/{team.namespace} --type=merge -p '{theirs}'")
    done = team.create(recreation, undeletion)
    assert [each.subject for each in done.failed] == ["persistentvolumeclaim/data-db-0", "statefulset.apps/db"]
    assert team.kubectl(f"get pv/{team.namespace} -o jsonpath={{.spec.claimRef.name}}") == "theirs"
    assert team.kubectl("get statefulset,pvc -o name") == ""


def test_volume_that_is_rescued_after_the_backup_comes_back_to_its_claim(team: Team) -> None:
    """The rescue comes after the first plan, which would give the claim another volume."""
    own_class = f"storageClassName: {team.namespace}"
    text = DATABASE.replace("volumeName: NAME", own_class).replace("NAME", team.namespace)
    team.kubectl("apply -f -", text.replace("Policy: Retain", f"Policy: Delete\n  {own_class}"))
    wait_until(lambda: team.read_object("pvc/data-db-0")["status"]["phase"] == "Bound", poll_s=0.5)
    recreation = team.back_up()
    team.kubectl("delete pvc/data-db-0")
    early_plan = team.plan(recreation)
    retained = json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    team.kubectl(f"patch pv/{team.namespace} -p '{retained}'")
    assert ["rescued" in each.reason for each in team.create(recreation, early_plan).failed] == [True]

    done = team.create(recreation)
    assert ([each.volume for each in done.bound], done.failed) == ([team.namespace], ())
    wait_until(lambda: team.read_object("pvc/data-db-0")["status"]["phase"] == "Bound", poll_s=0.5)
    assert team.read_object("pvc/data-db-0")["spec"]["volumeName"] == team.namespace


def test_claim_is_not_created_for_a_rescued_volume_that_is_deleted_after_the_plan(team: Team) -> None:
    """The rescue came too late: the provisioner had begun to delete the volume."""
    team.kubectl("apply -f -", DATABASE.replace("NAME", team.namespace).replace("Policy: Retain", "Policy: Delete"))
    wait_until(lambda: team.read_object("pvc/data-db-0")["status"]["phase"] == "Bound", poll_s=0.5)
    recreation = team.back_up()
    retained = json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    team.kubectl(f"patch pv/{team.namespace} -p '{retained}'")
    team.kubectl("delete pvc/data-db-0")
    undeletion = team.plan(recreation)
    team.kubectl(f"delete pv/{team.namespace}")
    done = team.create(recreation, undeletion)
    assert (done.bound, ["is deleted" in each.reason for each in done.failed]) == ((), [True])
    assert team.kubectl("get pvc -o name") == ""


def test_plan_of_a_stateful_set_brings_its_missing_claim(team: Team) -> None:
    team.kubectl("apply -f -", DATABASE.replace("NAME", team.namespace))
    recreation = team.back_up("statefulset/db")
    team.kubectl("delete statefulset/db pvc/data-db-0")
    undeletion, untouched, _ = team.connect().compare(UndeleteChoice(team.namespace), recreation)
    assert list(map(str, undeletion.creates)) == ["persistentvolumeclaim/data-db-0", "statefulset.apps/db"]
    assert untouched.lost == ()


def test_object_that_appears_after_the_plan_is_not_overwritten(team: Team) -> None:
    team.kubectl("create configmap prices --from-literal=tea=1")
    recreation = team.back_up()
    team.kubectl("delete configmap prices")
    undeletion = team.plan(recreation)
    team.kubectl("create configmap prices --from-literal=tea=2")
    before = team.read_object("configmap/prices")
    done = team.create(recreation, undeletion)
    assert (done.created, list(map(str, done.existing))) == ((), ["configmap/prices"])
    assert team.read_object("configmap/prices") == before


def test_next_undelete_gives_owners_to_objects_of_an_interrupted_one(team: Team) -> None:
    team.kubectl("create configmap owner --from-literal=a=1")
    uid = team.read_object("configmap/owner")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
    part = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "part", "ownerReferences": [owner]}}
    team.kubectl("create -f -", json.dumps(part))
    recreation = team.back_up()
    team.kubectl("delete secret/part configmap/owner")

    def interrupt_before_owner(name: str) -> None:
        if name == "configmap/owner":
            raise InterruptedError

    with pytest.raises(InterruptedError):
        team.create(recreation, tick=interrupt_before_owner)
    assert list(map(str, team.create(recreation).created)) == ["configmap/owner"]
    uid = team.read_object("configmap/owner")["metadata"]["uid"]
    assert team.read_object("secret/part")["metadata"]["ownerReferences"] == [{**owner, "uid": uid}]
    assert team.plan(recreation).is_empty


def test_object_that_has_outlived_its_owner_gets_the_new_one(team: Team) -> None:
    def list_owners():
        uids = {name: team.read_object(f"configmap/{name}")["metadata"]["uid"] for name in ("first", "second")}
        return [{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid} for name, uid in uids.items()]

    team.kubectl("create configmap first")
    team.kubectl("create configmap second")
    part = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "part", "ownerReferences": list_owners()}}
    team.kubectl("create -f -", json.dumps(part))
    recreation = team.back_up()
    seen = {name_object(each.former): each.former for each in recreation.objects if each.name != "first"}
    team.kubectl("delete configmap first")  # the plan comes before the garbage collector
    team.create(recreation, compare_objects(UndeleteChoice(team.namespace), recreation, seen, ())[0])
    assert team.read_object("secret/part")["metadata"]["ownerReferences"] == list_owners()


def test_service_whose_port_is_taken_comes_back_with_another(team: Team) -> None:
    team.kubectl("create service nodeport web --tcp=80 --node-port=30080")
    recreation = team.back_up()
    team.kubectl("delete service web")
    team.kubectl("create service nodeport theirs --tcp=80 --node-port=30080")
    done = team.create(recreation)
    assert (list(map(str, done.created)), [each.subject for each in done.lost]) == (["service/web"], ["service/web"])


def test_missing_rights_are_all_named_before_anything_is_created(team: Team) -> None:
    team.kubectl("create secret generic db")
    team.kubectl("create role killer --verb=delete --resource=pods")
    recreation = team.back_up()
    team.kubectl("delete secret/db role/killer")
    team.kubectl("create serviceaccount quorate")
    team.kubectl(f"create clusterrole {team.namespace} --verb=get,create,patch --resource=roles,namespaces")
    account = f"--serviceaccount={team.namespace}:quorate"
    team.kubectl(f"create clusterrolebinding {team.namespace} --clusterrole={team.namespace} {account}")
    token = team.kubectl("create token quorate").strip()
    wanted = {"get secrets", "create secrets", "patch secrets", "escalate roles.rbac.authorization.k8s.io/killer"}

    def list_missing() -> set[str]:
        missing = team.connect(token).compare(UndeleteChoice(team.namespace), recreation)[2]
        return {str(each).partition(" in ")[0] for each in missing}

    wait_until(lambda: list_missing() == wanted, poll_s=0.5)
    assert team.kubectl("get secrets,roles -o name") == ""


def test_definition_comes_back_with_its_objects(team: Team) -> None:
    team.kubectl("apply -f -", DEFINITION)
    team.kubectl("wait --for=condition=established crd/widgets.example.com --timeout=60s")
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "blue"}, "spec": {"size": 1}}
    team.kubectl("create -f -", json.dumps(widget))
    backup = cast("ServedBackup", team.plane)
    recreation = read_served_objects(backup, "", FormerState("", None, ("crd/widgets.example.com",)))
    team.kubectl("delete crd/widgets.example.com")
    done = team.create(recreation)
    assert ([each.name for each in done.created], done.failed) == (["widgets.example.com", "blue"], ())
    assert team.read_object("widgets.example.com/blue")["spec"] == {"size": 1}


def test_helm_upgrades_its_release_after_the_namespace_is_back(team: Team) -> None:
    chart = team.folder / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("apiVersion: v2\nname: cache\nversion: 1.0.0\n")

    def deploy(data: str) -> None:
        manifest = f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: cache\ndata: {data}\n"
        (chart / "templates" / "cache.yaml").write_text(manifest)
        team.plane.check_shell(f"{find_tool('helm')} upgrade --install cache {chart} -n {team.namespace}")

    deploy("{size: small, colour: red}")
    recreation = team.back_up()
    team.kubectl(f"delete namespace {team.namespace}")
    assert team.create(recreation).failed == ()
    deploy("{size: large}")
    assert team.read_object("configmap/cache")["data"] == {"size": "large"}
    assert "sh.helm.release.v1.cache.v2" in team.kubectl("get secrets -o name")


def test_terminating_namespace_is_awaited_and_named_if_it_is_stuck(team: Team) -> None:
    team.kubectl("create configmap slow --from-literal=a=1")
    recreation = team.back_up()
    team.kubectl("""patch configmap/slow -p '{"metadata": {"finalizers": ["example.com/slow"]}}'""")
    team.kubectl(f"delete namespace {team.namespace} --wait=false")
    undeletion = team.plan(recreation)
    with pytest.raises(DidNotConverge, match=f"namespace/{team.namespace} is still terminating"):
        wait_until_gone(team.connect(), undeletion, 0, time, print)
    team.kubectl("""patch configmap/slow --type=merge -p '{"metadata": {"finalizers": null}}'""")
    wait_until_gone(team.connect(), undeletion, 300, time, print)
    assert team.plan(recreation) == undeletion
    assert [each.name for each in team.create(recreation, undeletion).created] == [team.namespace, "slow"]


def test_token_that_its_account_owns_is_not_deleted_by_the_token_controller(team: Team) -> None:
    team.kubectl("create serviceaccount ci")
    uid = team.read_object("serviceaccount/ci")["metadata"]["uid"]
    metadata = {
        "name": "ci",
        "annotations": {"kubernetes.io/service-account.name": "ci"},
        "ownerReferences": [{"apiVersion": "v1", "kind": "ServiceAccount", "name": "ci", "uid": uid}],
    }
    token = {"apiVersion": "v1", "kind": "Secret", "type": TOKEN_SECRET_TYPE, "metadata": metadata}
    team.kubectl("create -f -", json.dumps(token))
    recreation = team.back_up()
    team.kubectl("delete secret/ci serviceaccount/ci")

    def let_controller_see_token(_name: str) -> None:
        wait_until(lambda: all(each.get("data") for each in team.plane.read_object(secrets)["items"]), poll_s=0.2)

    secrets = f"-n {team.namespace} secrets"
    team.create(recreation, tick=let_controller_see_token)
    assert "token" in team.read_object("secret/ci")["data"]


@pytest.mark.parametrize("is_replaced", [False, True])
def test_object_that_is_deleted_right_after_its_creation_is_named_as_lost(team: Team, is_replaced: bool) -> None:
    team.kubectl("create configmap prices --from-literal=tea=1")
    recreation = team.back_up()
    team.kubectl("delete configmap prices")
    theirs = list[object]()

    def delete_once_created(_name: str) -> None:
        if team.kubectl("delete configmap prices --ignore-not-found") and is_replaced:
            team.kubectl("create configmap prices --from-literal=tea=2 --field-manager=theirs")
            theirs.append(team.read_object("configmap/prices"))

    done = team.create(recreation, tick=delete_once_created)
    assert theirs == ([team.read_object("configmap/prices")] if is_replaced else [])
    assert (done.created, [each.subject for each in done.lost]) == ((), ["configmap/prices"])


def test_claim_that_names_its_volume_takes_no_other_one(team: Team) -> None:
    team.kubectl("apply -f -", DATABASE.replace("NAME", team.namespace))
    wait_until(lambda: team.read_object("pvc/data-db-0")["status"]["phase"] == "Bound", poll_s=0.5)
    recreation = team.back_up()
    team.kubectl("delete statefulset/db pvc/data-db-0")
    theirs = json.dumps({"spec": {"claimRef": {"name": "theirs", "uid": None}}})
    team.kubectl(f"patch pv/{team.namespace} --type=merge -p '{theirs}'")
    assert team.create(recreation).bound == ()
    assert team.read_object("pvc/data-db-0")["spec"].get("volumeName") == team.namespace
    assert team.kubectl(f"get pv/{team.namespace} -o jsonpath={{.spec.claimRef.name}}") == "theirs"
