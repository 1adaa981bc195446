"""Backups kept by a real daemon in a real S3 store and a directory: copied, locked, verified and pruned."""

import time

import pytest
from botocore.exceptions import ClientError

from deploy.lab import s3 as lab_s3
from tests.support.e2e.s3_backups import ClusterWithBucket, back_up_in_next_second, s3_cluster
from tests.support.waiting import wait_until

__all__ = ["s3_cluster"]
pytestmark = pytest.mark.server
LOCK_S = 40  # longer than a backup takes on a busy machine


def test_backups_are_copied_verified_and_pruned_in_both_stores(s3_cluster: ClusterWithBucket) -> None:
    first, second = s3_cluster.backup(), back_up_in_next_second(s3_cluster)
    assert (first["outcome"], second["outcome"]) == ("verified", "verified")
    for store in ((), ("--store", "here")):
        listed = [each["snapshot"] for each in s3_cluster.json("snapshots", "ls", "demo", *store)["snapshots"]]
        assert listed == [second["snapshot"], first["snapshot"]]
        none_due = s3_cluster.json("snapshots", "verify", "demo", *store)
        assert (none_due["verified"], "nothing was due" in none_due["notes"][0]) == ([], True)
        verified = s3_cluster.json("snapshots", "verify", "demo", "--all", *store)
        assert (verified["outcome"], len(verified["verified"])) == ("sound", 2)
    shown = s3_cluster.json("snapshots", "prune", "demo")
    assert [row["snapshot"] for row in shown["backups"] if row["remove"]] == [first["snapshot"]]
    pruned = s3_cluster.json("snapshots", "prune", "demo", "--confirm", "demo")
    assert (pruned["outcome"], pruned["removed"]) == ("pruned", [first["snapshot"]])
    assert s3_cluster.versions(first["snapshot"]) == []
    assert len(s3_cluster.versions(second["snapshot"])) == 3  # the snapshot, its manifest, a mark; no marker
    assert len(s3_cluster.json("snapshots", "ls", "demo", "--store", "here")["snapshots"]) == 2
    s3_cluster.json("snapshots", "prune", "demo", "--store", "here", "--confirm", "demo")
    assert [path.name for path in s3_cluster.copies.glob("demo/*/2*Z-*")] == [second["snapshot"].partition("/")[2]]
    assert s3_cluster.json("audit", "verify", pruned["operation"])


def test_locked_backup_can_be_neither_deleted_nor_pruned(s3_cluster: ClusterWithBucket) -> None:
    s3_cluster.policy(lock={"keep": "1h", "mode": "compliance"}, copies=[])
    first = s3_cluster.backup()
    locked = s3_cluster.versions(first["snapshot"])
    for key, version in locked:
        with pytest.raises(ClientError, match="AccessDenied|locked|Locked"):
            s3_cluster.bucket.delete_object(Bucket=s3_cluster.server.bucket, Key=key, VersionId=version)
    back_up_in_next_second(s3_cluster)
    pruned = s3_cluster.json("snapshots", "prune", "demo", "--confirm", "demo")
    assert pruned["removed"] == []
    assert "locked until" in pruned["notes"][0]
    assert sorted(s3_cluster.versions(first["snapshot"])) == sorted(locked)
    checks = s3_cluster.product.run("doctor", "--verbose", "demo").stdout
    assert any(" lock " in line and "could not be removed" in line for line in checks.splitlines())


@pytest.mark.long
def test_backup_is_pruned_after_its_lock_ends(s3_cluster: ClusterWithBucket) -> None:
    s3_cluster.policy(lock={"keep": f"{LOCK_S}s", "mode": "compliance"}, copies=[])
    first, taken = s3_cluster.backup(), time.monotonic()
    back_up_in_next_second(s3_cluster)
    wait_until(lambda: time.monotonic() - taken > LOCK_S + 2, LOCK_S + 5, 0.5)
    assert s3_cluster.json("snapshots", "prune", "demo", "--confirm", "demo")["removed"] == [first["snapshot"]]
    assert s3_cluster.versions(first["snapshot"]) == []


@pytest.mark.long
def test_manifest_deleted_by_name_is_reported_and_kept(s3_cluster: ClusterWithBucket) -> None:
    first, second = s3_cluster.backup(), back_up_in_next_second(s3_cluster)
    manifest = next(key for key, _ in s3_cluster.versions(second["snapshot"]) if key.endswith("manifest.json"))
    s3_cluster.bucket.delete_object(Bucket=s3_cluster.server.bucket, Key=manifest)
    answer = s3_cluster.json("snapshots", "prune", "demo", exit_code=3)
    assert "a delete marker hides it" in answer["findings"][0]
    pruned = s3_cluster.json("snapshots", "prune", "demo", "--confirm", "demo", exit_code=3)
    assert (pruned["outcome"], pruned["removed"]) == ("incomplete", [])
    assert s3_cluster.json("snapshots", "verify", "demo")["newest"] == first["snapshot"]
    assert s3_cluster.json("snapshots", "show", "demo/latest")["id"] == second["snapshot"]  # from the copy


@pytest.mark.long
def test_damaged_copy_is_quarantined_only_in_its_store(s3_cluster: ClusterWithBucket) -> None:
    first, second = s3_cluster.backup(), back_up_in_next_second(s3_cluster)
    file = next(s3_cluster.copies.glob(f"demo/*/{second['snapshot'].partition('/')[2]}/*.age"))
    data = file.read_bytes()
    file.write_bytes(data[:-50] + bytes([data[-50] ^ 1]) + data[-49:])
    s3_cluster.policy(verify_within="0s")
    found = s3_cluster.json("snapshots", "verify", "demo", "--store", "here", exit_code=3)
    assert (found["quarantined"], found["newest"]) == ([second["snapshot"]], first["snapshot"])
    assert s3_cluster.json("snapshots", "verify", "demo")["newest"] == second["snapshot"]
    assert s3_cluster.json("snapshots", "show", "demo/latest", "--store", "here")["id"] == first["snapshot"]


def test_unreachable_copy_store_does_not_fail_backup(s3_cluster: ClusterWithBucket) -> None:
    s3_cluster.policy(store="here", copies=["offsite"])
    lab_s3.stop_store(s3_cluster.product.config.parent.parent / "s3")
    done = s3_cluster.json("backup", "demo", exit_code=3)
    assert done["outcome"] == "degraded"
    assert "it was not copied to offsite" in done["findings"][-1]
    assert s3_cluster.json("snapshots", "verify", done["snapshot"])["ok"]
