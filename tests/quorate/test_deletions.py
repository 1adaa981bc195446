"""The revision before a deletion began."""

import random

import pytest

from quorate.continuous.deletions import DeletionTarget, find_last_deletion
from quorate.continuous.object_keys import ObjectKey, parse_object_key, read_deletion_time
from tests.support.kubernetes_changes import WrittenLog, encode_custom_object, encode_object

SHOP = DeletionTarget("shop")


def find_beginning(log: WrittenLog, target: DeletionTarget = SHOP) -> tuple[int, bool, bool] | None:
    deletion = find_last_deletion(log.transactions, target)
    return deletion and (deletion.revision_before + 1, deletion.is_finished, deletion.is_exact)


def test_deletion_of_namespace_begins_with_its_mark() -> None:
    log = WrittenLog()
    log.put("namespaces/shop")
    log.delete("configmaps/shop/old")
    marked = log.delete_namespace("shop")
    log.delete_namespace("workshop")
    assert find_beginning(log) == (marked, True, True)


def test_last_deletion_is_found_after_the_namespace_was_created_again() -> None:
    log = WrittenLog()
    log.delete_namespace("shop")
    log.put("namespaces/shop", version=1)
    marked = log.delete_namespace("shop")
    log.put("namespaces/shop", version=1)
    assert find_beginning(log) == (marked, True, True)


def test_terminating_namespace_is_an_unfinished_deletion() -> None:
    log = WrittenLog()
    marked = log.mark("namespaces/shop")
    log.mark("namespaces/shop")
    assert find_beginning(log) == (marked, False, True)


def test_namespace_that_only_lost_objects_has_no_deletion() -> None:
    log = WrittenLog()
    log.put("namespaces/shop")
    log.delete("configmaps/shop/shop")
    assert find_beginning(log) is None


def test_deletion_that_began_before_the_log_is_not_exact() -> None:
    log = WrittenLog()
    first = log.put("namespaces/shop", encode_object(log.now - 3600))
    log.delete("namespaces/shop")
    assert find_beginning(log) == (first, True, False)


def test_encrypted_namespace_begins_with_the_first_recent_put_and_is_not_exact() -> None:
    log = WrittenLog()
    log.put("namespaces/shop", b"k8s:enc:aescbc:v1:a")
    log.now += 3600
    marked = log.put("namespaces/shop", b"k8s:enc:aescbc:v1:b")
    log.put("namespaces/shop", b"k8s:enc:aescbc:v1:c")
    log.delete("namespaces/shop")
    assert find_beginning(log) == (marked, True, False)


@pytest.mark.parametrize("kind", ["deploy", "Deployment", "deployments.apps"])
def test_object_without_finalizer_begins_with_its_delete(kind: str) -> None:
    log = WrittenLog()
    deleted = log.delete("deployments/shop/web")
    log.delete("services/specs/shop/web")
    log.delete("deployments/other/web")
    assert find_beginning(log, DeletionTarget("shop", kind, "web")) == (deleted, True, True)


def test_definition_begins_with_its_mark_in_json() -> None:
    log, key = WrittenLog(), "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
    marked = log.put(key, encode_custom_object(log.now))
    log.delete("example.com/widgets/shop/one")
    log.delete(key)
    assert find_beginning(log, DeletionTarget("", "crd", "widgets.example.com")) == (marked, True, True)


def test_object_that_went_with_its_namespace_begins_with_the_namespace() -> None:
    log = WrittenLog()
    earlier = log.delete("configmaps/shop/old")
    marked = log.delete_namespace("shop")
    assert find_beginning(log, DeletionTarget("shop", "svc", "web")) == (marked, True, True)
    assert find_beginning(log, DeletionTarget("shop", "cm", "old")) == (earlier, True, True)


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        (b"/registry/minions/node-1.example.com", ObjectKey("nodes", "", "node-1.example.com")),
        (b"/registry/services/endpoints/shop/web", ObjectKey("endpoints", "shop", "web")),
        (b"/registry/example.com/widgets/one", ObjectKey("widgets.example.com", "", "one")),
        (b"/registry/example.com/widgets/shop/one", ObjectKey("widgets.example.com", "shop", "one")),
        (b"/registry/health", None),
        (b"/app/\xff", None),
    ],
)
def test_key_is_named_as_in_kubectl(key: bytes, expected: ObjectKey | None) -> None:
    assert parse_object_key(key) == expected


def test_damaged_value_has_no_deletion_time() -> None:
    generator = random.Random(1)
    values = [b"k8s\x00" + generator.randbytes(40) for _ in range(300)]
    values += [
        b'"deletionTimestamp"',
        b'{"spec": {"deletionTimestamp": 1}}',
        b'{"metadata":{"deletionTimestamp":null}}',
    ]
    assert {read_deletion_time(each) for each in values} == {None}
