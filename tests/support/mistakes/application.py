"""A shop as people run it: a release of Helm, and a Database with its operator and a retained volume."""

import json
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.lab import Lab
from deploy.lab.pod_images import PAUSE, REPOSITORY
from deploy.lab.ready import api_identity
from tests.support.deployment_tools import find_tool
from tests.support.e2e.shop_namespace import KUBECTL
from tests.support.mistakes.checker import compare_dumps, dump_objects, list_collections
from tests.support.mistakes.operator import run_operator
from tests.support.waiting import wait_until

CHART = Path(__file__).with_name("chart")
BASE = """
apiVersion: v1
kind: Namespace
metadata: {name: NAME, labels: {team: shop}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: NAME}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: NAME
  persistentVolumeReclaimPolicy: Retain
  hostPath: {path: /srv/NAME}
"""
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.NAME.example.com}
spec:
  group: NAME.example.com
  scope: Namespaced
  names: {plural: databases, kind: Database, shortNames: [db]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [{name: Restore, type: string, jsonPath: .status.restoreId}]
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


@dataclass
class Shop:
    lab: Lab
    namespace: str
    restores: list[str]
    collections: list[str] = field(default_factory=list)
    before: dict = field(default_factory=dict)
    orphan: str = ""

    @property
    def definition(self):
        return f"databases.{self.namespace}.example.com"

    def run_client(self, program, *words, text=""):
        argv = [program, "--kubeconfig", self.lab.kubeconfig, "--namespace", self.namespace, *words]
        home = {"HOME": str(self.lab.folder)}
        done = subprocess.run(argv, env=home, input=text, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def kubectl(self, line, *words, text=""):
        return self.run_client(KUBECTL, *line.split(), *words, text=text)

    def helm(self, *words):
        return self.run_client(find_tool("helm"), *words)

    def patch(self, name, **fields):
        self.kubectl(f"patch {name} --type=merge -p", json.dumps(fields))

    def deploy(self, colour):
        self.helm("upgrade", "--install", "shop", CHART, "--set", f"colour={colour},image={REPOSITORY}/pause:{PAUSE}")

    def dump(self, node=0):
        """Dump the objects as soon as the API server of this node answers."""
        dumps = []

        def try_dump():
            with suppress(NoAnswerError):
                dumps.append(dump_objects(connect_api(self.lab, node), self.collections))
            return dumps

        wait_until(try_dump, deadline_s=180, poll_s=0.5)
        return dumps[0]

    def list_differences(self, node=0):
        return compare_dumps(self.before, self.dump(node))

    def wait_until_missing(self, *names):
        wait_until(lambda: self.dump().keys().isdisjoint(names), deadline_s=180, poll_s=0.5)

    def is_known_to_garbage_collector(self):
        """It looks for new kinds every 30 s. Each call leaves an orphan, and tells whether the last one is gone."""
        api, leases = connect_api(self.lab), f"/apis/coordination.k8s.io/v1/namespaces/{self.namespace}/leases"
        if self.orphan and api.call("GET", f"{leases}/{self.orphan}", fine=(200, 404))["kind"] == "Status":
            return True
        owner = {"apiVersion": f"{self.namespace}.example.com/v1", "kind": "Database", "name": "none", "uid": "none"}
        orphan = api.call("POST", leases, {"metadata": {"generateName": "orphan-", "ownerReferences": [owner]}})
        self.orphan = orphan["metadata"]["name"]
        return False

    def is_installed(self):
        self.before = dump = self.dump()
        is_bound = dump.get("persistentvolumeclaim/orders", {}).get("status") == "Bound"
        return (
            is_bound
            and "status.restoreId" in dump["database/orders"]
            and sum(each.startswith("pod/") for each in dump) == 2
        )


def connect_api(lab, node=0):
    return Caller(lab.api_nodes[node].api_url, api_identity(lab))


def define_databases(lab, *namespaces):
    for name in namespaces:
        definition = yaml.safe_load(DEFINITION.replace("NAME", name))
        connect_api(lab).call(
            "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition, (201, 409)
        )


@contextmanager
def run_shop(lab, namespace, *, deletes_orphans=False):
    api = connect_api(lab, -1)
    api.headers |= {"Impersonate-User": "database-operator", "Impersonate-Group": "system:masters"}
    with run_operator(api, namespace, deletes_orphans=deletes_orphans) as restores:
        shop = Shop(lab, namespace, restores)
        define_databases(lab, namespace)
        shop.kubectl("create --validate=false -f -", text=BASE.replace("NAME", namespace))
        wait_until(lambda: "default" in shop.kubectl("get serviceaccounts"), deadline_s=120, poll_s=0.5)
        shop.patch("serviceaccount/default", imagePullSecrets=[{"name": "registry"}])
        shop.kubectl(f"wait --for=condition=established crd/{shop.definition} --timeout=60s")
        shop.deploy("red")
        shop.collections = list_collections(connect_api(lab), namespace)
        wait_until(shop.is_installed, deadline_s=180, poll_s=0.5)
        wait_until(shop.is_known_to_garbage_collector, deadline_s=180, poll_s=1)
        restores.clear()
        yield shop
    shop.kubectl(f"delete namespace/{namespace} crd/{shop.definition} --wait=false --ignore-not-found")
