"""A store in Azure Blob Storage: puts that never overwrite, blocks with checksums, versions and locks."""

import secrets
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from azure.core import MatchConditions
from azure.core.exceptions import ResourceModifiedError
from azure.storage.blob import BlobClient, BlobProperties, ContainerClient, ImmutabilityPolicy

from activities.adapters.stores.azure_errors import AZURE_PAGE, map_azure_errors
from activities.adapters.stores.azure_upload import BlockUpload, parse_block_time
from activities.adapters.stores.part_reader import PartReader
from activities.adapters.stores.slow_link import resume_download
from quorate.advice import Advice
from quorate.converge import Heartbeat
from quorate.errors import AlreadyThere, Archived, Denied, Missing, QuorateError, Unreachable
from quorate.etcd.key_ranges import find_common_prefix
from quorate.incomplete_uploads import IncompleteUpload
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Azure
from quorate.ports import StoredObject
from quorate.text.times import format_utc_minute

BLOCK_BYTES = 5 << 20  # an object may have 50,000 blocks
REMOVERS = 8
MARK_METADATA = "quorate_put"  # object metadata with the id of a put
ARCHIVE_TIER = "Archive"  # an object keeps it until it is back
BLOCKS_ID = "uncommitted-blocks"  # Azure has no id for an upload
BEFORE_ANY_OBJECT = datetime(2000, 1, 1, tzinfo=UTC)
LOCK_MODES: dict[LockMode, str] = {"compliance": "Locked", "governance": "Unlocked"}


@dataclass(frozen=True, slots=True)
class AzureStore:
    client: ContainerClient
    settings: Azure

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        reader, mark = PartReader(iter(chunks)), secrets.token_hex(8)
        buffer = reader.read_part(BLOCK_BYTES)
        if len(buffer) == BLOCK_BYTES:
            return StoredObject(key, self._put_blocks(key, mark, buffer, reader, tick))
        self._create_object(key, mark, self._open_blob(key).upload_blob, bytes(buffer), validate_content=True)
        return StoredObject(key, len(buffer))

    def _put_blocks(self, key: str, mark: str, buffer: bytearray, reader: PartReader, tick: Heartbeat) -> int:
        what = f"put {self._format_url(key)}"
        if self._read_mark(key) is not None:  # blocks under the name of an object could not be discarded
            raise AlreadyThere(f"{what}: the object already exists")
        upload = BlockUpload(self._open_blob(key), mark, what)
        try:
            upload.send_blocks(buffer, reader, tick)
            self._create_object(key, mark, upload.blob.commit_block_list, upload.blocks)
        except BaseException as error:
            try:
                self._discard_blocks(key)
            except QuorateError as second:
                error.add_note(f"and its blocks could not be discarded: {second}")
            raise
        return upload.sent_bytes

    def _create_object(self, key: str, mark: str, send: Callable[..., object], content: Any, **options: Any) -> None:
        """Send the request that creates the object, with the id of this put.

        After a lost answer the client repeats the request, and is refused. The id then shows whose object it is.
        """
        what = f"put {self._format_url(key)}"
        try:
            with self._map_errors(what):
                send(content, metadata={MARK_METADATA: mark}, match_condition=MatchConditions.IfMissing, **options)
        except Denied:
            raise
        except AlreadyThere, Unreachable:
            stored_mark = self._read_mark(key)
            if stored_mark is None:
                raise
            if stored_mark != mark:
                raise AlreadyThere(f"{what}: the object already exists") from None

    def _read_mark(self, key: str) -> str | None:
        """Return the put id of the existing object; None if there is none, or if it may not be read."""
        try:
            return (self._read_properties(key, "put").metadata or {}).get(MARK_METADATA, "")
        except Missing, Denied:
            return None

    def get(self, key: str) -> Iterator[bytes]:
        what = f"get {self._format_url(key)}"

        def read_from(offset_bytes: int) -> Iterator[bytes]:
            with self._map_errors(what):
                rest = self._open_blob(key).download_blob(offset_bytes)
            if rest.properties.etag != download.properties.etag:
                raise Unreachable(f"{what}: the answer broke off, and the object has changed since")
            return stream_chunks(rest.chunks(), rest.size, what)

        try:
            with self._map_errors(what):
                download = self._open_blob(key).download_blob()
                return resume_download(stream_chunks(download.chunks(), download.size, what), read_from)
        except Archived as error:
            place = ("--account-name", self.settings.account, "--container-name", self.settings.container)
            arguments = (*place, "--name", self._format_name(key), "--tier", "Hot")
            raise Archived(str(error), next=Advice("az storage blob set-tier", arguments)) from None

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        rows = self._list_rows(prefix, skip=skip)
        objects = (
            StoredObject(
                self._parse_key(row.name), row.size, row.etag or "", is_archived=row.blob_tier == ARCHIVE_TIER
            )
            for row in rows
        )
        return tuple(sorted(objects, key=lambda stored: stored.key))

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List names that have only uncommitted blocks. Azure lists such a name as an empty object."""
        uploads = []
        for key in [self._parse_key(row.name) for row in self._list_rows(prefix, "uncommittedblobs") if not row.size]:
            with suppress(Missing), self._map_errors(f"list the blocks of {self._format_url(key)}"):
                _, blocks = self._open_blob(key).get_block_list("uncommitted")
                if blocks:
                    uploads.append(
                        IncompleteUpload(key, BLOCKS_ID, max(parse_block_time(each.id) for each in blocks))
                    )
        return tuple(uploads)

    def abandon(self, upload: IncompleteUpload) -> None:
        self._discard_blocks(upload.key)

    def _discard_blocks(self, key: str) -> None:
        """Delete a name that has only uncommitted blocks. No object meets the condition, so none is deleted."""
        what = f"abandon {self._format_url(key)}"
        with suppress(Missing), self._map_errors(what), suppress(ResourceModifiedError):
            self._open_blob(key).delete_blob(if_unmodified_since=BEFORE_ANY_OBJECT)

    def remove(self, key: str) -> None:
        """Delete the object, then its versions: Azure deletes the current version only by its name."""
        was_current = self._delete_current(key)
        if not self._delete_versions({key}) and not was_current:
            raise Missing(f"remove {self._format_url(key)}: the object does not exist")

    def remove_many(self, keys: Collection[str]) -> None:
        """Remove several objects at a time, with one listing. A batch request could not spare the locked ones."""
        with ThreadPoolExecutor(REMOVERS, "remove") as pool:
            deletions = {key: pool.submit(self._delete_current, key) for key in keys}
        if deleted := [key for key, deletion in deletions.items() if not deletion.exception()]:
            self._delete_versions(deleted)
        for deletion in deletions.values():
            deletion.result()

    def _delete_current(self, key: str) -> bool:
        """Tell whether the object existed. The request would hide even a locked object, so the lock is read first."""
        what = f"remove {self._format_url(key)}"
        try:
            if lock := self.describe_lock(key):
                raise Denied(f"{what}: the object is {lock}")
        except Missing:
            return False
        with suppress(Missing), self._map_errors(what):
            self._open_blob(key).delete_blob(delete_snapshots="include")
        return True

    def _delete_versions(self, keys: Collection[str]) -> bool:
        """Delete the earlier versions of these objects, and tell whether there were any."""

        def delete_version(row: BlobProperties) -> None:
            key = self._parse_key(row.name)
            with suppress(Missing), self._map_errors(f"remove {self._format_url(key)}"):
                self._open_blob(key).delete_blob(version_id=row.version_id)

        names = {self._format_name(key) for key in keys}
        rows = self._list_rows(find_common_prefix(keys, ""), "versions")
        earlier = [row for row in rows if row.name in names and row.version_id and not row.is_current_version]
        with ThreadPoolExecutor(REMOVERS, "remove") as pool:
            return bool(list(pool.map(delete_version, earlier)))

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        """Set the immutability policy of the current version. Azure itself would shorten an unlocked one."""
        what, until = f"lock {self._format_url(key)} until {until:%Y-%m-%d}", until.replace(microsecond=0)
        present = self._read_properties(key, "lock").immutability_policy
        until, present_mode = max(until, present.expiry_time or until), (present.policy_mode or "").lower()
        mode = "compliance" if present_mode == LOCK_MODES["compliance"].lower() else mode
        if (present.expiry_time, present_mode) == (until, LOCK_MODES[mode].lower()):
            return
        with self._map_errors(what):
            policy = ImmutabilityPolicy(expiry_time=until, policy_mode=LOCK_MODES[mode])
            self._open_blob(key).set_immutability_policy(policy)

    def describe_lock(self, key: str) -> str:
        properties = self._read_properties(key, "look at")
        until = properties.immutability_policy.expiry_time
        if until and until > datetime.now(UTC):
            return f"locked until {format_utc_minute(until)}"
        return "under a legal hold" if properties.has_legal_hold else ""

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        """List names that have versions and no current one. Soft delete hides nothing: it also follows `remove`."""
        earlier, current = set[str](), set[str]()
        for row in self._list_rows(prefix, "versions", skip=skip):
            (earlier if row.version_id and not row.is_current_version else current).add(self._parse_key(row.name))
        return tuple(sorted(earlier - current))

    def check(self) -> None:
        """List one object: a SAS of a container may not read the container's properties."""
        what = f"container {self.settings.container} of the account {self.settings.account}"
        with self._map_errors(what):
            next(self.client.list_blobs(self._format_name(""), results_per_page=1).by_page())
        has_folders = False
        with suppress(Denied), self._map_errors(what):
            has_folders = bool(self.client.get_account_information().get("is_hns_enabled"))
        if has_folders:
            raise Denied(f"{what}: an account with a hierarchical namespace cannot be a store", next=AZURE_PAGE)

    def _list_rows(self, prefix: str, *include: str, skip: str = "") -> Iterator[BlobProperties]:
        """List objects. Azure cannot begin a listing after a name, so with `skip` each other folder is listed."""
        name, details = self._format_name(prefix), list(include) or None
        with self._map_errors(f"ls {self._format_url(prefix)}"):
            if not skip:
                yield from self.client.list_blobs(name, details)
                return
            for row in self.client.walk_blobs(name, details):
                if isinstance(row, BlobProperties):
                    yield row
                elif row.name != self._format_name(skip):
                    yield from self.client.list_blobs(row.name, details)

    def _read_properties(self, key: str, action: str) -> BlobProperties:
        with self._map_errors(f"{action} {self._format_url(key)}"):
            return self._open_blob(key).get_blob_properties()

    def _map_errors(self, what: str) -> AbstractContextManager[None]:
        return map_azure_errors(what, self.settings.account_url)

    def _open_blob(self, key: str) -> BlobClient:
        return self.client.get_blob_client(self._format_name(key))

    def _format_name(self, key: str) -> str:
        return f"{self.settings.prefix}/{key}"

    def _parse_key(self, name: str) -> str:
        return name.removeprefix(self._format_name(""))

    def _format_url(self, key: str) -> str:
        return f"{self.settings.url}/{key}"


def stream_chunks(chunks: Iterator[bytes], size_bytes: int, what: str) -> Iterator[bytes]:
    received_bytes = 0
    with map_azure_errors(what):
        for chunk in chunks:
            received_bytes += len(chunk)
            yield chunk
    if received_bytes != size_bytes:
        raise Unreachable(f"{what}: the answer ended after {received_bytes} of {size_bytes} bytes")
