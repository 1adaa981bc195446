"""The rehearsal of `quorate doctor` in a store."""

from datetime import UTC, datetime, timedelta

from activities.adapters.stores.environment import describe_store_variables
from activities.backup.store_rehearsal import remove_old_samples
from quorate.backup.catalogue import BackupIndex, load_backup_index
from quorate.common.errors import Denied, Missing, Unreachable
from quorate.inventory.stores import Store
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import prod_manifest, store_with
from tests.support.backup.store_checks import WORKS, rehearse


def refuse(key, *_, **__):
    raise Denied(f"{key}: AccessDenied")


def test_rehearsal_needs_only_the_folders_of_its_cluster_and_leaves_them_as_they_were():
    store = store_with(prod_manifest(), prod_manifest(1), prod_manifest(2))
    before = dict(store.objects)
    store.refuses = lambda key, _: None if key.startswith(("prod/", "_log/prod/")) else Denied(key)
    assert (rehearse(store).evidence, store.objects) == (WORKS, before)


def test_right_to_delete_is_needed_only_with_retention_and_what_stays_is_no_backup():
    store = MemoryStore()
    store.remove = store.remove_many = refuse
    assert [rehearse(store).state, rehearse(store, retention=None).state] == ["FAIL", "WARN"]
    assert sum(len(each) > 1 << 20 for each in store.objects.values()) == 1
    assert load_backup_index(store, "prod") == BackupIndex((), {})
    del store.remove, store.remove_many
    remove_old_samples(store, "prod", datetime.now(UTC) + timedelta(hours=2))
    assert store.objects == {}


def test_folder_of_the_log_is_needed_only_with_continuous_backup():
    store = MemoryStore()
    store.refuses = lambda key, _: Denied(key) if key.startswith("_log/") else None
    assert [rehearse(store).state, rehearse(store, continuous=False).state] == ["FAIL", "OK"]


def test_prune_needs_no_room_for_its_mark():
    store = MemoryStore()
    store.refuses = lambda key, _: Unreachable("No space left on device") if "/marks/" in key else None
    assert rehearse(store).evidence == WORKS


def test_error_of_a_step_that_only_tidies_up_fails_no_job():
    def fail(*_, **__):
        raise Missing("NoSuchUpload")

    store = MemoryStore()
    store.list_unfinished_uploads = store.list_hidden_keys = fail
    assert rehearse(store).evidence.startswith(f"{WORKS}; incomplete uploads")


def test_only_variables_that_the_inventory_does_not_overrule_are_named():
    store = Store.model_validate({"s3": {"bucket": "backups", "region": "eu-west-1"}})
    environment = {"AWS_PROFILE": "old", "AWS_REGION": "x", "AWS_CA_BUNDLE": "/ca", "HOME": "/"}
    assert describe_store_variables(store, environment).endswith(": AWS_CA_BUNDLE, AWS_PROFILE")


def test_snapshot_under_a_hold_that_cannot_be_read_keeps_its_manifest():
    store = MemoryStore()
    remove = store.remove
    store.remove_many = refuse
    store.remove = lambda key: refuse(key) if "snapshot.db" in key else remove(key)
    assert rehearse(store).state == "FAIL"
    assert sum("manifest.json" in key for key in store.objects) == 2
