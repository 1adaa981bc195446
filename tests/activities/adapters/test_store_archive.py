"""A listing shows which objects a lifecycle rule has archived, and nothing counts on those."""

from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

import pytest

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.sqlite_store_cache import decode_listing, encode_listing
from activities.adapters.stores.s3_clients import S3Stores
from activities.backup.program_upload import copy_restore_tools
from quorate.backup.catalogue import load_backup_index
from quorate.backup.programs import choose_stored_tool
from quorate.backup_runbooks.verify import find_due_verifications
from quorate.common.errors import Archived
from quorate.inventory.stores import S3, Azure
from quorate.ports import StoredObject
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_with_tool import BackupWithTool
from tests.support.backup.s3_fault_proxy import Fault, run_fault_proxy
from tests.support.backup.signing import OWN_SIGNERS
from worker.runtime.store_wiring import load_azure_stores

SECRETS = LocalSecrets({"KEY": "key", "SAS": "sv=1&sig=s"})
RESTORING = "<IsRestoreInProgress>true</IsRestoreInProgress>"
RESTORED = (
    "<IsRestoreInProgress>false</IsRestoreInProgress><RestoreExpiryDate>2040-01-01T00:00:00Z</RestoreExpiryDate>"
)
S3_OBJECTS = {
    "back": ("GLACIER", RESTORED),
    "coming": ("GLACIER", RESTORING),
    "deep": ("DEEP_ARCHIVE", ""),
    "instant": ("GLACIER_IR", ""),
    "usual": ("STANDARD", ""),
}


@dataclass
class ArchivingStore(MemoryStore):
    archived: set[str] = field(default_factory=set)

    def archive_large_objects(self):
        self.archived = {key for key in self.objects if key.endswith(".zst")}

    def get(self, key):
        if key in self.archived:
            raise Archived(f"get {key}: it is in GLACIER")
        return super().get(key)

    def ls(self, prefix, *, skip=""):
        return tuple(replace(each, is_archived=each.key in self.archived) for each in super().ls(prefix, skip=skip))


def test_archived_restore_tool_counts_as_missing_and_the_next_backup_stores_it_again():
    store = ArchivingStore()
    backup_run = BackupWithTool(store=store)
    backup_run.carry_out()
    store.archive_large_objects()
    assert choose_stored_tool(store, "3.6.1", "x86_64", OWN_SIGNERS) is None
    backup_run.next(1)
    tool = choose_stored_tool(store, "3.6.1", "x86_64", OWN_SIGNERS)
    assert tool
    assert (tool.unsigned, tool.key in store.archived) == ("", False)


def test_restore_tool_that_only_a_copy_has_archived_is_copied_again_once():
    backup_run, copy = BackupWithTool(), ArchivingStore()
    backup_run.carry_out()
    (backup,) = load_backup_index(backup_run.store, "prod").manifests
    for copies in (1, 2, 3):
        copy.archive_large_objects()
        for _ in range(2):
            assert copy_restore_tools(backup_run.services, backup_run.store, copy, backup, lambda _: None) == ""
        tool = choose_stored_tool(copy, "3.6.1", "x86_64", OWN_SIGNERS)
        assert tool
        assert (tool.unsigned, tool.key in copy.archived) == ("", False)
        assert sum(key.endswith(".zst") for key in copy.objects) == copies


def test_archived_backup_is_marked_and_is_not_due_for_a_verification():
    store = ArchivingStore()
    backup_run = BackupWithTool(store=store)
    backup_run.carry_out()
    store.archive_large_objects()
    backup_run.next(1)
    index = load_backup_index(store, "prod")
    assert [index.standing(each).words for each in index.manifests] == [("archived",), ()]
    due = find_due_verifications(index, 0.0, {}, datetime(2100, 1, 1, tzinfo=UTC))
    assert due.snapshots == (index.manifests[1].id,)


def test_cached_listing_remembers_what_is_archived():
    listing = (StoredObject("a", 1, "e", is_archived=True), StoredObject("b", 1, "e"))
    assert decode_listing(encode_listing(listing)) == listing


@pytest.mark.slow
@pytest.mark.parametrize(("tells_restores", "archived"), [(True, ""), (False, "back")])
def test_s3_listing_shows_archived_objects_without_a_restored_copy(tells_restores, archived):
    def list_objects(asked):
        is_asked = "x-amz-optional-object-attributes" in asked.headers
        if is_asked and not tells_restores:
            return Fault(501, "NotImplemented")
        rows = "".join(
            f"<Contents><Key>quorate/{key}</Key><Size>1</Size><StorageClass>{kind}</StorageClass>"
            f"{f'<RestoreStatus>{status}</RestoreStatus>' if status and is_asked else ''}</Contents>"
            for key, (kind, status) in S3_OBJECTS.items()
        )
        return Fault(200, text=f"<ListBucketResult>{rows}</ListBucketResult>")

    with run_fault_proxy("http://127.0.0.1:1") as (url, traffic):
        traffic.faults = list_objects
        settings = S3(bucket="backups", endpoint=url, path_style=True, access_key="env:KEY", secret_key="env:KEY")
        listing = S3Stores(SECRETS).at(settings).ls("")
    assert [each.key for each in listing if each.is_archived] == [*archived.split(), "coming", "deep"]


@pytest.mark.slow
def test_azure_listing_shows_objects_in_the_archive_tier():
    rows = "".join(
        f"<Blob><Name>quorate/{tier}</Name><Properties><Content-Length>1</Content-Length>"
        f"<BlobType>BlockBlob</BlobType><AccessTier>{tier}</AccessTier></Properties></Blob>"
        for tier in ("Archive", "Cold")
    )
    with run_fault_proxy("http://127.0.0.1:1") as (url, traffic):
        traffic.faults = lambda _: Fault(200, text=f"<EnumerationResults><Blobs>{rows}</Blobs></EnumerationResults>")
        settings = Azure(account="account", container="backups", endpoint=f"{url}/account", sas="env:SAS")
        listing = load_azure_stores(SECRETS).at(settings).ls("")
    assert [(each.key, each.is_archived) for each in listing] == [("Archive", True), ("Cold", False)]
