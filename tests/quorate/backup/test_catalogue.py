"""Which snapshots exist, and which one is meant."""

import json
from dataclasses import replace
from typing import Any

import pytest

from quorate.backup.catalogue import (
    Manifest,
    ManifestContent,
    PageCounts,
    build_snapshot_id,
    find_backup,
    find_newest_backup,
    load_backup_index,
    load_manifests,
    parse_manifest,
)
from quorate.common.errors import BadInput, Corrupt
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import encode_result, load_lineages
from quorate.etcd.key_differences import LiveKeys
from quorate.runbooks.row import Outcome
from tests.fakes.etcd import CLUSTER
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import STORED_BYTES, prod_manifest, store_with
from tests.support.backup.signing import strip_signature


def held_at(revision: int) -> Manifest:
    """Begun at revision 100."""
    began = prod_manifest()
    return began.model_copy(
        update={"id": build_snapshot_id(began.directory, revision), "revision": revision, "hash_kv": None, "live": {}}
    )


def test_manifest_is_read_back_unchanged() -> None:
    assert parse_manifest(prod_manifest().encode(), prod_manifest().manifest_key) == prod_manifest()


def test_manifest_is_plain_readable_json() -> None:
    record = json.loads(prod_manifest().encode())
    assert record["id"] == "prod/20261121T104500Z-100"
    assert record["key"] == f"prod/{CLUSTER}/20261121T104500Z-100/snapshot.db.zst"
    assert record["created_at"] == "2026-11-21T10:45:00Z"
    assert record["source"] == {"name": "b", "id": "b", "version": "3.6.14"}
    assert record["outcome"] == "verified"


def test_manifest_omits_empty_newer_fields() -> None:
    bare = json.loads(strip_signature(prod_manifest()).encode())
    assert not {"content", "pages", "live", "signature", "encryption"} & bare.keys()
    full = prod_manifest(live={"/registry/pods": LiveKeys(10, 1)}).model_copy(
        update={
            "content": ManifestContent(digest="4" * 64, records=30, prefixes={"/registry/pods": 30}),
            "pages": PageCounts(used=4, free=1, torn=0),
        }
    )
    assert parse_manifest(full.encode(), full.manifest_key) == full
    record = json.loads(full.encode())
    assert record["content"]["prefixes"] == {"/registry/pods": 30}
    assert record["live"] == {"/registry/pods": {"keys": 10, "leased": 1}}


def test_backup_with_findings_is_degraded() -> None:
    assert prod_manifest(findings=("some measurements at revision",)).outcome == "degraded"


@pytest.mark.parametrize(
    "change",
    [
        {"format": "quorate/manifest/v2"},
        {"revision": "100"},
        {"revision": -1},
        {"sha256": "1"},
        {"surprise": 1},
        {"id": "prod/20261121T104500Z-101"},
        {"cluster_id": "abc"},
        {"created_at": "2026-11-21T10:45:00+01:00"},
        {"verification": {"trailer": True, "read_back": False}},
        {"outcome": "degraded"},
    ],
)
def test_inconsistent_manifest_is_corrupt(change: dict[str, object]) -> None:
    text = json.dumps({**json.loads(prod_manifest().encode()), **change}).encode()
    with pytest.raises(Corrupt, match=r"manifest\.json is not"):
        parse_manifest(text, prod_manifest().manifest_key)


@pytest.mark.parametrize(
    "text", [b"", b"{}", b"[]", b"\xff", prod_manifest().encode()[:-9], prod_manifest().encode() + b" "]
)
def test_unparsable_manifest_is_corrupt(text: bytes) -> None:
    with pytest.raises(Corrupt):
        parse_manifest(text, prod_manifest().manifest_key)


def test_manifest_under_wrong_key_is_corrupt() -> None:
    with pytest.raises(Corrupt, match="misplaced copy"):
        parse_manifest(prod_manifest().encode(), "prod/c1/20261121T104500Z-100/manifest.json")


def test_snapshot_without_manifest_is_not_listed() -> None:
    store = store_with(prod_manifest(0), prod_manifest(5))
    del store.objects[prod_manifest(5).manifest_key]
    assert load_manifests(store, "prod") == (prod_manifest(0),)


def test_manifest_with_missing_or_short_object_is_not_listed() -> None:
    store = store_with(prod_manifest(0), prod_manifest(5), prod_manifest(9))
    del store.objects[prod_manifest(0).key]
    store.objects[prod_manifest(5).key] = STORED_BYTES[:-1]
    found = load_backup_index(store, "prod")
    assert found.manifests == (prod_manifest(9),)
    assert set(found.damaged) == {prod_manifest(0).manifest_key, prod_manifest(5).manifest_key}


def test_damaged_manifest_does_not_hide_other_backups() -> None:
    store = store_with(prod_manifest(0), prod_manifest(5))
    store.objects[prod_manifest(5).manifest_key] = b"{"
    assert load_manifests(store, "prod") == (prod_manifest(0),)


def test_clusters_with_common_name_prefix_are_separate() -> None:
    store = store_with(prod_manifest(0))
    store.objects["prod-eu/c1/x/manifest.json"] = b"{}"
    assert load_backup_index(store, "prod").damaged == {}


def test_newest_backup_belongs_to_lineage_of_cluster() -> None:
    mine, other = prod_manifest(0), prod_manifest(5, cluster_id="c1")
    assert find_newest_backup((mine, other), {CLUSTER}) == mine
    assert find_newest_backup((mine, other), {"c1", CLUSTER}) == other
    assert find_newest_backup((mine,), {"c2", "c1", CLUSTER}) == mine
    assert find_newest_backup((mine,), {"c2"}) is None


@pytest.mark.parametrize("dated", [60, -60])
def test_newest_backup_of_cluster_id_has_highest_revision_despite_clock(dated: int) -> None:
    before, wrong, after = (
        prod_manifest(0, revision=100),
        prod_manifest(dated, revision=110),
        prod_manifest(5, revision=120),
    )
    assert find_newest_backup((before, wrong), ()) == wrong
    assert find_newest_backup((before, wrong, after), ()) == after


def test_accepted_backup_with_lower_revision_becomes_newest() -> None:
    fell = prod_manifest(10, revision=5).model_copy(
        update={"outcome": "degraded", "findings": ("ada accepts that: so be it",)}
    )
    assert find_newest_backup((prod_manifest(0), prod_manifest(5, revision=110), fell), ()) == fell
    assert find_newest_backup(
        (prod_manifest(0), prod_manifest(5, revision=110), fell, prod_manifest(15, revision=8)), ()
    ) == prod_manifest(15, revision=8)


def test_newest_backup_without_lineage_is_chosen_by_time() -> None:
    assert find_newest_backup((prod_manifest(0), prod_manifest(5, cluster_id="c1")), ()) == prod_manifest(
        5, cluster_id="c1"
    )


def test_backup_is_found_by_id_or_as_latest() -> None:
    manifests = prod_manifest(0), prod_manifest(5)
    assert find_backup(manifests, "prod/20261121T104500Z-100", "prod", {CLUSTER}) == prod_manifest(0)
    assert find_backup(manifests, "latest", "prod", {CLUSTER}) == prod_manifest(5)


def test_unknown_backup_lists_newest_existing_ones() -> None:
    with pytest.raises(BadInput, match="the newest are: prod/20261121T104500Z-100"):
        find_backup((prod_manifest(0),), "prod/20261121T104500Z-99", "prod", {CLUSTER})
    with pytest.raises(BadInput, match=r"`latest` chooses none. The newest is prod/20261121.* the cluster has c1"):
        find_backup((prod_manifest(0),), "latest", "prod", {"c1"})


@pytest.mark.parametrize(
    ("outcome", "changes", "links"),
    [
        (Outcome.RESTORED, {"served_revision": 1041}, [("c1", "c2", 1041)]),
        (Outcome.RESTORED, {}, [("c1", "c2", 41)]),
        (Outcome.HELD, {}, [("c1", "c2", 0)]),  # etcd was verified, then it was aborted
        (Outcome.HELD, {"cluster_id": ""}, []),
        (Outcome.UNDONE, {}, []),
    ],
)
def test_lineage_links_cluster_ids_of_restores_that_served(
    outcome: Outcome, changes: dict[str, Any], links: list[tuple[str, str, int]]
) -> None:
    result = OperationResult("restore-1", outcome, "demo/x-41", 41, cluster_id="c2", previous_cluster_id="c1")
    store = MemoryStore()
    text = encode_result(replace(result, **changes))
    store.put("demo/operations/restore-1/outcome.json", iter([text.encode()]), lambda *_: None)
    assert [(each.before, each.after, each.served_revision) for each in load_lineages(store, "demo")] == links


def test_backup_id_contains_revision_of_stored_snapshot() -> None:
    """Writes go on until the member begins to send; what is stored under the older name stays valid."""
    later = held_at(103)
    assert later.id == "prod/20261121T104500Z-103"
    assert later.directory.endswith("Z-100")
    assert parse_manifest(later.encode(), later.manifest_key) == later
    old = later.model_copy(update={"id": "prod/20261121T104500Z-100"})
    assert parse_manifest(old.encode(), old.manifest_key) == old
    for wrong in ("prod/20261121T104500Z-101", "prod/20261121T104501Z-103"):
        other = later.model_copy(update={"id": wrong})
        with pytest.raises(Corrupt):
            parse_manifest(other.encode(), other.manifest_key)
