"""The lab's Kubernetes cluster, in a local etcd and under a real API server."""

import os
from base64 import b64decode
from collections import Counter

import pytest

from deploy.lab.clients import api_identity, etcd_identity
from deploy.lab.etcd_grpc import GrpcCaller
from deploy.lab.https import Caller, NoAnswerError
from deploy.lab.kubernetes_records import RECORDS_AN_APPLICATION, Application
from deploy.lab.large_cluster import write_cluster
from deploy.lab.load import encode_base64
from deploy.lab.page_cache import evict_database, measure_cached_bytes
from deploy.lab.process import poll_until
from quorate.kubernetes.stored_objects import decode_stored_object
from tests.support.etcd.etcd_processes import run_etcd

RECORDS = 1250
REGISTRY = {"key": encode_base64(b"/registry/"), "range_end": encode_base64(b"/registry0")}


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with run_etcd("3.6", tmp_path_factory.mktemp("etcd")) as etcd:
        write_cluster(etcd.first.target.url, RECORDS)
        yield etcd.first


def test_seed_decides_the_records():
    records = list(Application(1, 7).list_records())
    assert records == list(Application(1, 7).list_records())
    assert not set(records) & set(Application(2, 7).list_records())


@pytest.mark.parametrize("number", [0, 1])
def test_quorate_reads_each_record_as_the_object_of_its_key(number):
    records = dict(Application(1, number).list_records())
    assert len(records) == RECORDS_AN_APPLICATION
    for key, value in records.items():
        found = decode_stored_object(value)
        assert key.startswith(f"{found['kind'].lower()}s/")
        assert key.endswith(f"{found['metadata'].get('namespace', '')}/{found['metadata']['name']}")


@pytest.mark.server
def test_cluster_has_the_wanted_keys_and_only_events_have_leases(member):
    pairs = GrpcCaller(member.target.url, None).call("POST", "/v3/kv/range", REGISTRY)["kvs"]
    assert len(pairs) == RECORDS
    leased = Counter((b64decode(each["key"]).startswith(b"/registry/events/"), "lease" in each) for each in pairs)
    assert set(leased) == {(True, True), (False, False)}
    assert leased[True, True] > RECORDS / 2


@pytest.mark.server
def test_cluster_has_a_compaction_a_later_deletion_and_free_pages(member):
    caller = GrpcCaller(member.target.url, None)
    status = caller.call("POST", "/v3/maintenance/status")
    assert int(status["dbSizeInUse"]) < int(status["dbSize"])
    counted = REGISTRY | {"count_only": True}
    before = caller.call("POST", "/v3/kv/range", counted | {"revision": int(status["header"]["revision"]) - 1})
    assert int(before["count"]) == RECORDS + 1
    with pytest.raises(NoAnswerError, match="compacted"):
        caller.call("POST", "/v3/kv/range", counted | {"revision": 2})


@pytest.mark.server
@pytest.mark.skipif(os.geteuid() != 0, reason="only root may reclaim the pages of another process")
def test_database_leaves_the_page_cache_while_etcd_has_it_mapped(member):
    database = member.log.with_suffix("") / "member/snap/db"
    GrpcCaller(member.target.url, None).call("POST", "/v3/kv/range", REGISTRY)
    assert measure_cached_bytes(database) > 3 << 20
    evict_database(member.process.pid)
    assert measure_cached_bytes(database) <= 1 << 20
    assert poll_until(member.serves, 10)


@pytest.mark.lab
@pytest.mark.long
def test_real_api_server_serves_every_kind(lab):
    write_cluster(lab.etcd.endpoints[0], RECORDS_AN_APPLICATION, identity=etcd_identity(lab))
    api = Caller(lab.api_nodes[0].api_url, api_identity(lab))
    groups = {"Deployment": "apps", "ReplicaSet": "apps", "EndpointSlice": "discovery.k8s.io"}
    groups["Lease"] = "coordination.k8s.io"
    served = {}
    for key, value in Application(1, 0).list_records():
        kind, (resource, *namespace, name) = decode_stored_object(value)["kind"], key.split("/")
        root = f"/apis/{groups[kind]}/v1" if kind in groups else "/api/v1"
        path = "/".join((root, *(f"namespaces/{each}" for each in namespace), resource, name))
        served[kind] = served.get(kind) or api.call("GET", path)
    assert len(served) == 9
    assert served["Pod"]["spec"]["containers"][0]["resources"]["limits"]["memory"] == "512Mi"
    assert [each["manager"] for each in served["Pod"]["metadata"]["managedFields"]][1] == "kubelet"
    assert served["Event"]["involvedObject"]["uid"] == served["Pod"]["metadata"]["uid"]
