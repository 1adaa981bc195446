"""The revision before a deletion began."""

import random

import pytest

from quorate.continuous.burst_collector import list_bursts
from quorate.continuous.bursts import list_actions
from quorate.continuous.changes import Change
from quorate.continuous.object_keys import ObjectKey, parse_object_key
from quorate.continuous.versions import list_versions
from quorate.engine.undeletion import UndeleteChoice
from quorate.etcd.routine_keys import UNDO_KEY
from quorate.kubernetes.stored_objects import decode_stored_object
from quorate.undelete.selection import choose_deletion
from tests.support.continuous.kubernetes_changes import WrittenLog, encode_custom_object, encode_object

RELEASE, ENCRYPTED = "secrets/shop/sh.helm.release.v1.shop.v1", b"k8s:enc:aescbc:v1:key:data"


def list_deletions(log):
    return [each for each in list_bursts(log.transactions) if each.is_deletion]


def find_beginning(log, selector="", namespace="shop"):
    deletion = choose_deletion(list_deletions(log), UndeleteChoice(namespace), selector)
    return deletion and (deletion.first_revision, deletion.is_finished, deletion.is_exact)


def test_deletion_of_namespace_begins_with_its_mark() -> None:
    log = WrittenLog()
    log.put("namespaces/shop")
    log.delete("configmaps/shop/old")
    log.now += 60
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


def test_last_deletion_of_what_is_missing_beats_an_undone_one_and_a_finished_job():
    log = WrittenLog()
    log.delete_namespace("shop")
    for key in ("namespaces/shop", "deployments/shop/web", "services/specs/shop/web"):
        log.put(key, version=1)
    log.now += 60
    deleted = log.delete("deployments/shop/web")
    log.now += 60
    log.delete("jobs/shop/nightly-1")
    assert find_beginning(log) == find_beginning(log, "deployments") == (deleted, True, True)


def test_namespace_begins_with_what_emptied_it_unless_it_was_used_in_between():
    for is_used in (False, True):
        log = WrittenLog()
        first = log.delete("secrets/shop/db")
        log.now += 15
        if is_used:
            log.put("configmaps/shop/new", version=1)
        marked = log.delete_namespace("shop")
        assert [each.first_revision for each in list_deletions(log)] == [first, marked][: 1 + is_used]


def test_uninstall_is_one_entry_from_the_first_write_of_helm():
    log = WrittenLog()
    first = log.put(RELEASE, ENCRYPTED, version=3)
    for key in ("services/specs/shop/web", "roles/kube-system/shop", "clusterroles/shop", "pods/shop/web-1", RELEASE):
        log.delete(key)
    assert [(each.first_revision, each.total) for each in list_bursts(log.transactions)] == [(first, 5)]


def test_definition_is_one_entry_with_its_cascade_in_all_namespaces():
    log, key = WrittenLog(), "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
    marked = log.put(key, encode_custom_object(log.now))
    for each in ("example.com/widgets/shop/a", "example.com/widgets/blog/b", key, "secrets/shop/a", "secrets/blog/b"):
        log.delete(each)
    (burst,) = list_bursts(log.transactions, "blog")
    assert (burst.total, str(burst.advise_undoing("prod"))) == (
        5,
        f"quorate undelete prod --cluster-scoped --deletion {marked}",
    )


def test_definition_whose_object_is_newer_than_another_deletion_begins_its_own():
    log = WrittenLog()
    first = log.delete("clusterroles/reader")
    log.put("example.com/widgets/shop/a", version=1)
    second = log.mark("apiextensions.k8s.io/customresourcedefinitions/widgets.example.com")
    assert [each.first_revision for each in list_deletions(log)] == [first, second]


def test_object_that_is_stuck_does_not_keep_its_burst_open():
    log = WrittenLog()
    first, *_ = (log.mark("example.com/widgets/shop/a") for _ in range(20))
    second = log.delete("configmaps/shop/other")
    assert [each.first_revision for each in list_deletions(log)] == [first, second]


def test_only_an_owner_without_a_namespace_reaches_other_namespaces():
    for owner, entries in (("apiextensions.k8s.io/customresourcedefinitions/a.b.c", 2), ("example.com/tenants/a", 1)):
        log = WrittenLog()
        log.delete(owner)
        log.delete("secrets/blog/b")
        assert len(list_deletions(log)) == entries


def test_deletions_of_two_teams_stay_apart():
    log = WrittenLog()
    revisions = [log.delete(each) for each in ("secrets/shop/a", "clusterroles/reader", "secrets/blog/b")]
    assert [each.first_revision for each in list_deletions(log)] == revisions


@pytest.mark.parametrize("folder", ["configmaps/shop", "/app"])
def test_what_was_changed_during_a_deletion_begins_its_own(folder):
    log = WrittenLog()
    first, _, second = log.delete(f"{folder}/a"), log.put(f"{folder}/b"), log.delete(f"{folder}/b")
    assert [each.first_revision for each in list_deletions(log)] == [first, second]


@pytest.mark.parametrize("key", ["/app/config", "configmaps/shop/web"])
def test_edit_after_a_quick_undelete_is_listed_after_the_deletion(key):
    log = WrittenLog()
    log.put(key, version=1)
    deleted = log.delete(key)
    log.put(key, version=1)
    edited = log.put(key, encode_object(content=b"wrong"))
    assert [each.first_revision for each in list_bursts(log.transactions) if each.targets] == [deleted, edited]


@pytest.mark.parametrize(("returns_after_s", "count"), [(0, 1), (4, 2)])
def test_undelete_ends_a_deletion_and_a_quick_replacement_does_not(returns_after_s, count):
    log = WrittenLog()
    first = log.delete("configmaps/shop/a")
    log.now += returns_after_s
    log.put("configmaps/shop/a", version=1)
    second = log.delete("configmaps/shop/b")
    assert [each.first_revision for each in list_deletions(log)] == [first, second][:count]


def test_undo_of_an_undelete_is_no_deletion():
    log = WrittenLog()
    deleted = log.delete("/app/a")
    log.put("/app/a", version=1)
    log.commit(Change(UNDO_KEY, b"", 1, 1), Change(b"/app/a"))
    assert [(each.first_revision, each.recreated) for each in list_deletions(log)] == [(deleted, set())]


def test_status_is_no_version_and_each_encrypted_write_is_one():
    log, key = WrittenLog(), "example.com/widgets/shop/a"
    created = log.put(key, encode_custom_object(spec=1), version=1)
    log.put(key, encode_custom_object(spec=1, status=2))
    changed = [log.put(key, each) for each in (encode_custom_object(spec=2, status=2), ENCRYPTED, ENCRYPTED)]
    assert [each.revision for each in list_versions(log.transactions, bool)] == [created, *changed]
    (burst,) = list_bursts(log.transactions)
    assert (
        str(burst.advise_undoing("prod"))
        == f"quorate revert prod --namespace shop widgets.example.com/a --revision {changed[0] - 1}"
    )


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
    assert find_beginning(log, f"{kind}/web") == (deleted, True, True)


def test_definition_begins_with_its_mark_in_json() -> None:
    log, key = WrittenLog(), "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com"
    marked = log.put(key, encode_custom_object(log.now))
    log.delete("example.com/widgets/shop/one")
    log.delete(key)
    assert find_beginning(log, "crd/widgets.example.com", "") == (marked, True, True)


def test_object_that_went_with_its_namespace_begins_with_the_namespace() -> None:
    log = WrittenLog()
    earlier = log.delete("configmaps/shop/old")
    log.now += 60
    marked = log.delete_namespace("shop")
    assert find_beginning(log, "svc/web") == (marked, True, True)
    assert find_beginning(log, "cm/old") == (earlier, True, True)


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


def test_damaged_value_is_no_object() -> None:
    generator = random.Random(1)
    values = [b"k8s\x00" + generator.randbytes(40) for _ in range(300)]
    values += [
        b'"deletionTimestamp"',
        b'{"spec": {"deletionTimestamp": 1}}',
        b'{"metadata":{"deletionTimestamp":null}}',
    ]
    assert {decode_stored_object(each) for each in values} == {None}


@pytest.mark.parametrize("pause_s", [0, 60])
def test_wrong_put_right_after_an_undelete_of_plain_keys_is_an_entry_of_its_own(pause_s):
    log, keys = WrittenLog(), [b"/app/%d" % number for number in range(10)]
    log.commit(*(Change(key, b"1", 2, 1) for key in keys), Change(b"/app/lock", b"1", 2, 1, lease=7))
    log.commit(*map(Change, (*keys, b"/app/lock")))
    log.now += pause_s
    log.commit(*(Change(key, b"1", 2, 1) for key in keys))
    wrong = log.put("/app/7", b"wrong")
    actions = [each for burst in list_bursts(log.transactions) for each in list_actions(burst)]
    assert [(each.id, each.burst.is_undone) for each in actions] == [
        (42, False),
        (43, True),
        (44, False),
        (45, False),
    ]
    assert str(actions[-1].advise_undoing("prod")) == f"quorate revert prod --change {wrong}"
