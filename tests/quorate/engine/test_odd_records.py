"""A record that is not understood is an unknown value to every reader, and fails none of them."""

import json
import random
from copy import deepcopy
from itertools import chain

import pytest

from activities.undelete.deleted_records import open_deleted_records
from activities.undelete.former_records import SelectedRecords
from quorate.continuous.burst_collector import BurstCollector, list_bursts
from quorate.continuous.bursts import describe_action, describe_burst, describe_keys, list_actions
from quorate.continuous.changes import Change
from quorate.continuous.follower_rules import name_secret_key
from quorate.continuous.moment_survey import MomentWarnings, list_lost_writes
from quorate.continuous.object_keys import parse_object_key
from quorate.continuous.versions import list_versions
from quorate.engine.undeletion import UndeleteChoice
from quorate.etcd.key_ranges import StoredRecord
from quorate.kubernetes.extracted_files import dump_manifests
from quorate.kubernetes.kubeadm import (
    RunningImages,
    correct_etcd_arguments,
    correct_server_list,
    correct_versions,
    list_record_edits,
)
from quorate.kubernetes.object_cleanup import LAST_APPLIED
from quorate.kubernetes.object_content import build_replacement, compare_content
from quorate.kubernetes.stored_objects import (
    JSON_LEVELS_MAX,
    PROTOBUF_MARK,
    decode_stored_object,
    encode_stored_object,
    is_understood,
)
from quorate.undelete.comparison import list_compared_names
from quorate.undelete.differences import StateComparison
from quorate.undelete.record_keys import FormerRecord, RecordKeys, decode_object, find_record_problem
from tests.support.continuous.kubernetes_changes import WrittenLog, expand_key

MUTATIONS = 60  # of each object; raise it for a deeper search
TIME = "2026-09-21T14:13:21Z"
KEYS = RecordKeys({}, lambda *_: b"")
ODD_VALUES = (None, True, -1, 10**400, 1.5, "", "x", "9999-12-31T23:59:59", [], [None], [[]], [{}], {}, {"x": 1})


def make_object(key, version, kind, **fields):
    name = parse_object_key(expand_key(key))
    managed = {"f:spec": {"f:replicas": {}, "f:ports": {'k:{"port":80,"protocol":"TCP"}': {"f:nodePort": {}}}}}
    metadata = {
        "name": name.name,
        "namespace": name.namespace,
        "uid": key,
        "labels": {"app": "web"},
        "annotations": {LAST_APPLIED: '{"spec": {"ports": 1}}', "pv.kubernetes.io/bound-by-controller": "yes"},
        "finalizers": ["example.com/wait"],
        "ownerReferences": [{"apiVersion": "v1", "kind": "Namespace", "name": "shop", "uid": "namespaces/shop"}],
        "managedFields": [
            {"manager": "helm", "operation": "Apply", "time": TIME, "fieldsV1": managed},
            {"manager": "keda", "subresource": "scale", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
        ],
    }
    return expand_key(key), {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


DEFINED = {
    "group": "example.com",
    "scope": "Namespaced",
    "names": {"kind": "Widget", "plural": "widgets", "shortNames": ["w"]},
    "versions": [{"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}}],
}
JOB = {"template": {"metadata": {"labels": {"a": "b"}}}, "ttlSecondsAfterFinished": 1, "activeDeadlineSeconds": 1}
ENDED = {"conditions": [{"type": "Complete", "status": "True", "lastTransitionTime": TIME}], "startTime": TIME}
SERVICE = {"clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1"], "ports": [{"port": 80, "nodePort": 30080}]}
BALANCED = {"loadBalancer": {"ingress": [{"ip": "10.1.0.1"}]}}
CLAIM = {"volumeName": "disk", "storageClassName": "fast", "dataSourceRef": {"kind": "VolumeSnapshot", "name": "a"}}
VOLUME = {
    "claimRef": {"namespace": "shop", "name": "data-db-0", "uid": "1"},
    "persistentVolumeReclaimPolicy": "Retain",
}
TEMPLATES = {"replicas": 1, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]}
OBJECTS = dict(
    (
        make_object("namespaces/shop", "v1", "Namespace", spec={}),
        make_object("pods/shop/web", "v1", "Pod", spec={"nodeName": "a"}, status={"phase": "Running"}),
        make_object("jobs/shop/once", "batch/v1", "Job", spec=JOB, status=ENDED),
        make_object("cronjobs/shop/daily", "batch/v1", "CronJob", spec={"suspend": False}),
        make_object("services/specs/shop/web", "v1", "Service", spec=SERVICE, status=BALANCED),
        make_object("secrets/shop/t", "v1", "Secret", type="kubernetes.io/service-account-token", data={"a": "YQ=="}),
        make_object("serviceaccounts/shop/default", "v1", "ServiceAccount", imagePullSecrets=[{"name": "t"}]),
        make_object("persistentvolumeclaims/shop/data-db-0", "v1", "PersistentVolumeClaim", spec=CLAIM, status={}),
        make_object("persistentvolumes/disk", "v1", "PersistentVolume", spec=VOLUME, status={"phase": "Bound"}),
        make_object("statefulsets/shop/db", "apps/v1", "StatefulSet", spec=TEMPLATES),
        make_object("deployments/shop/web", "apps/v1", "Deployment", spec={"replicas": 1, "paused": True}),
        make_object("replicasets/shop/web-1", "apps/v1", "ReplicaSet", spec={"replicas": 1}),
        make_object("example.com/widgets/shop/one", "example.com/v1", "Widget", spec={}, status={"phase": "Done"}),
        make_object(
            "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com",
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            spec=DEFINED,
            status={"storedVersions": ["v1"]},
        ),
    )
)
RECORDS = {key: json.dumps(each).encode() for key, each in OBJECTS.items()}
POD_KEY, WIDGET_KEY = expand_key("pods/shop/web"), expand_key("example.com/widgets/shop/one")
ODD_KEYS = (
    *(b"\0", b"/registry/", b"/registry//", b"/registry/pods/shop/\xff", b"/registry/pods/shop/a\nb"),
    *(b"/registry/nodes/a", b"/registry/Pod/shop/a", b"/registry/a.b/c.d/shop/e", b"/registry/a.b/shop"),
    *(b"/registry/namespaces/shop/a", b"/registry/services/shop", b"/registry/persistentvolumeclaims/a"),
    *(b"/registry/ingresses/shop/a", b"/registry/pods/shop/a/b", b"/registry/" + b"." * 100_000),
)


def list_places(value):
    """List each field and each item, as its container and its index."""
    indexes = value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    return [place for index in indexes for place in ((value, index), *list_places(value[index]))]


def mutate_record(key, chance):
    """Remove a field or change its type, or damage the bytes in either encoding."""
    each = deepcopy(OBJECTS[key])
    if chance.random() < 0.2:
        each["metadata"]["deletionTimestamp"] = TIME
    if chance.random() < 0.75:
        container, index = chance.choice(list_places(chance.choice((each, each.get("spec") or each))))
        if chance.random() < 0.3:
            del container[index]
        else:
            container[index] = chance.choice(ODD_VALUES)
        return json.dumps(each).encode()
    data = bytearray(encode_stored_object(each) if each["apiVersion"].count(".") == 0 else RECORDS[key])
    at = chance.randrange(len(data))
    data[at : chance.choice((at, at + 1, len(data)))] = chance.randbytes(chance.randrange(2))
    return bytes(data)


def read_as_change_log(key, value):
    """Do what `changes`, the plan of a restore and the follower do. Return all that they print."""
    log, warnings = WrittenLog(), MomentWarnings()
    for number, each in enumerate((value, RECORDS.get(key, value), value), 1):
        log.commit(Change(key, each, 42, number))
    log.commit(Change(key))
    log.commit(Change(key, value, log.revision + 1, 1))
    for transaction in log.transactions:
        warnings.add_transaction(transaction)
    bursts = list_bursts(log.transactions)
    lines = [*warnings.list_warnings(), *list_lost_writes(log.transactions)[0], name_secret_key(Change(key, value))]
    lines += (text for each in bursts for text in (describe_burst(each), describe_keys(each)))
    lines += (str(each.advise_undoing("prod")) for each in bursts)
    lines += (line for burst in bursts for each in list_actions(burst) for line in describe_action(each))
    lines += (each.author.manager for each in list_versions(log.transactions, bool))
    assert not warnings.defect
    return "\n".join(lines).encode()


def read_as_revert(key, value):
    if (odd := decode_object(key, value)) and key in OBJECTS:
        for former, present in ((odd, OBJECTS[key]), (OBJECTS[key], odd)):
            compare_content(former, present)
            replacement = build_replacement(former, present)
            if PROTOBUF_MARK in former:
                encode_stored_object(former)
            json.dumps(replacement, default=repr)


class Records:
    """The records that etcd has now."""

    def __init__(self, values):
        self.records = {key: StoredRecord(value) for key, value in values.items()}

    def read_records(self, keys):
        return {key: self.records[key] for key in keys if key in self.records}


def read_as_undelete(former, present, *, is_exact):
    """Plan the undelete of the namespace, and compare its result. Return the names that it creates."""
    records = {key: each for key, each in Records(former).records.items() if parse_object_key(key)}
    volumes = {key: each for key, each in records.items() if b"/persistentvolumes/" in key}
    choice = UndeleteChoice("shop", is_exact=is_exact)
    deleted = open_deleted_records((SelectedRecords(records, volumes),), KEYS, choice)
    undeletion, _, live = deleted.compare_with_etcd(choice, Records(present))
    for name in undeletion.creates:
        key = deleted.get_key(name)
        record = FormerRecord(name, key, deleted.parse_key(name), former[key], deleted.objects[name].former)
        find_record_problem(record, KEYS, live, lambda *_: True, is_served=True, is_written=is_exact)
    after = deleted.read_present(Records(former | present), list_compared_names(deleted.recreation))
    comparison = StateComparison("prod", undeletion, deleted.recreation, 7, lambda *_: ())
    for method in (comparison.list_different, comparison.list_missing, comparison.list_unbound):
        list(method(after))
    list(chain(comparison.list_effects(), comparison.list_overdue_jobs(2e9), comparison.list_not_recreated({})))
    return {each.name for each in undeletion.creates}


def read_everywhere(key, value, *, is_exact=True):
    read_as_change_log(key, value)
    read_as_revert(key, value)
    created = read_as_undelete(RECORDS | {key: value}, {}, is_exact=is_exact)
    assert "daily" in created or key in {expand_key("cronjobs/shop/daily"), expand_key("namespaces/shop")}
    read_as_undelete(RECORDS, {key: value}, is_exact=is_exact)


@pytest.mark.parametrize("key", OBJECTS, ids=lambda key: OBJECTS[key]["kind"])
def test_sound_record_is_understood_and_no_mutation_of_it_fails_a_reader(key):
    assert decode_object(key, RECORDS[key]) == OBJECTS[key]
    chance = random.Random(key)
    for number in range(MUTATIONS):
        read_everywhere(key, mutate_record(key, chance), is_exact=bool(number % 2))


@pytest.mark.parametrize("key", [*ODD_KEYS, *OBJECTS], ids=lambda key: repr(key[:50]))
def test_object_under_another_key_fails_no_reader(key):
    for value in (b"", RECORDS[POD_KEY], RECORDS[WIDGET_KEY]):
        read_everywhere(key, value)


def test_pod_without_a_spec_is_a_change_of_unknown_content():
    value = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","namespace":"a","uid":"p"}}'
    assert decode_stored_object(value) is None
    assert not is_understood(json.loads(value))
    assert b"update /registry/pods/a/p" in read_as_change_log(b"/registry/pods/a/p", value)


def test_protobuf_that_is_cut_off_is_not_taken_for_a_smaller_object():
    whole = encode_stored_object(OBJECTS[POD_KEY])
    assert decode_stored_object(whole)["status"] == {"phase": "Running"}
    assert not any(decode_stored_object(whole[:size]) for size in range(len(whole)))


def test_deepest_object_that_is_understood_can_be_read_and_written():
    def nest(levels):
        return RECORDS[WIDGET_KEY].replace(b'"spec": {}', b'"spec":' + b'{"a":' * levels + b"1" + b"}" * levels)

    deepest = nest(JSON_LEVELS_MAX - 1)
    read_everywhere(WIDGET_KEY, deepest)
    assert dump_manifests([decode_stored_object(deepest)]).count(" a:") == JSON_LEVELS_MAX - 1
    assert decode_stored_object(nest(JSON_LEVELS_MAX + 1)) is None


@pytest.mark.parametrize("value", [b"k8s:enc:", b"k8s:enc:a:b:c:d", b"k8s:enc:aescbc:v1"])
def test_value_that_only_looks_encrypted_starts_no_backup_and_needs_no_key(value):
    log, warnings = WrittenLog(), MomentWarnings()
    log.put("secrets/shop/db", value)
    warnings.add_transaction(log.transactions[0])
    assert (name_secret_key(log.transactions[0].changes[0]), warnings.storage_keys) == ("", set())


def test_no_odd_field_in_the_configuration_of_kubeadm_fails_its_correction_after_a_restore():
    arguments = [{"name": "etcd-servers", "value": "https://a:2379"}]
    etcd = {"local": {"extraArgs": {"a": "1"}, "imageTag": "3.5.0"}, "external": {"endpoints": ["https://a:2379"]}}
    config = {"kubernetesVersion": "v1.33.0", "apiServer": {"extraArgs": arguments}, "etcd": etcd}
    images = RunningImages("registry/etcd:3.6.0", "registry/api:v1.34.0", (("quota-backend-bytes", "1"),))
    for container, index in list_places(config):
        sound = container[index]
        for container[index] in (*ODD_VALUES, "https://[", sound):
            old = json.dumps(config)
            new = correct_etcd_arguments(correct_versions(old, images, "3.5.0"), images)
            edits = list_record_edits(old, correct_server_list(new, ("https://b:2379",), ("a",)))
    assert "etcd.external.endpoints=https://b:2379" in edits


def test_failed_search_for_deletions_is_only_a_warning_and_the_keys_are_still_known():
    log, warnings = WrittenLog(), MomentWarnings(BurstCollector(records=None))
    log.put("pods/shop/web")
    log.put("secrets/shop/db", b"k8s:enc:aescbc:v1:one:data")
    for transaction in log.transactions:
        warnings.add_transaction(transaction)
    (warning,) = warnings.list_warnings()
    assert warning.startswith("it is unknown whether this moment contains a large or an unfinished deletion")
    assert [each.name for each in warnings.storage_keys] == ["one"]
