"""Real operators run while their objects are deleted and undeleted, and every Secret keeps its data."""

import json
import time
from dataclasses import dataclass

import pytest

from deploy.lab.add_ons import CLOUDNATIVE_PG, ECK, find_definitions, run_cloudnative_pg, run_eck
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.mistakes.application import Shop
from tests.support.mistakes.small_cluster import SmallCluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]
ROUNDS, WATCHED_S = 5, 60


@dataclass(frozen=True)
class Database:
    namespace: str
    definition: str
    manifest: dict
    password_secret: str


ELASTICSEARCH = Database(
    "search",
    "elasticsearches.elasticsearch.k8s.elastic.co",
    {
        "apiVersion": "elasticsearch.k8s.elastic.co/v1",
        "kind": "Elasticsearch",
        "spec": {"version": "9.1.0", "nodeSets": [{"name": "all", "count": 1}]},
    },
    "main-es-elastic-user",
)
POSTGRESQL = Database(
    "orders",
    "clusters.postgresql.cnpg.io",
    {"apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster", "spec": {"instances": 1, "storage": {"size": "1Gi"}}},
    "main-app",
)
DATABASES = (ELASTICSEARCH, POSTGRESQL)


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("op", members=1, control_plane="systemd"):
        for operator in (ECK, CLOUDNATIVE_PG):
            Shop(lab, "default", []).kubectl("create -f", find_definitions(operator, print))
        Shop(lab, "default", []).kubectl("wait --for=condition=established crd --all --timeout=120s")
        with (
            run_eck(lab, print),
            run_cloudnative_pg(lab, print),
            begin_journey(lab, tmp_path_factory.mktemp("operators")) as journey,
        ):
            for database in DATABASES:
                create_database(Shop(lab, database.namespace, []), database)
            journey.protect()
            yield journey


def create_database(shop, database):
    shop.kubectl(f"create namespace {shop.namespace}")
    shop.kubectl("create -f -", text=json.dumps(database.manifest | {"metadata": {"name": "main"}}))
    wait_until(lambda: shop.kubectl("get pods -o name"), deadline_s=300, poll_s=1)  # they come after the Secrets


def read_secrets(shop):
    listed = json.loads(shop.kubectl("get secrets -o json"))["items"]
    return {each["metadata"]["name"]: (each["metadata"]["uid"], each.get("data")) for each in listed}


def delete_and_undelete(cluster, database, mistake):
    shop = cluster.shop
    target, scope = {
        "namespace": (f"namespace/{shop.namespace}", f"--namespace {shop.namespace}"),
        "resource": (f"{database.definition}/main", f"--namespace {shop.namespace}"),
        "definition": (f"crd/{database.definition}", f"--cluster-scoped crd/{database.definition}"),
    }[mistake]
    shop.kubectl(f"delete {target}")
    wait_until(lambda: database.password_secret not in read_secrets(shop), deadline_s=120, poll_s=0.5)
    assert cluster.run(f"quorate undelete prod {scope}")["outcome"] == "undeleted"


@pytest.mark.parametrize("mistake", ["namespace", "resource", "definition"])
def test_every_secret_has_its_former_data_a_minute_after_each_undelete(journey, mistake):
    """The operators take turns, so that one's minute passes during the other's undelete."""
    clusters = {each.namespace: SmallCluster(journey, Shop(journey.lab, each.namespace, [])) for each in DATABASES}
    former = {name: read_secrets(each.shop) for name, each in clusters.items()}
    due_at = dict.fromkeys(clusters, 0.0)
    for number in range(ROUNDS + 1):
        for database in DATABASES:
            name = database.namespace
            time.sleep(max(0, due_at[name] - time.monotonic()))  # nothing shows that an operator will not act
            assert database.password_secret in former[name]
            assert read_secrets(clusters[name].shop) == former[name], f"after {number} undeletes"
            if number < ROUNDS:
                delete_and_undelete(clusters[name], database, mistake)
                due_at[name] = time.monotonic() + WATCHED_S
