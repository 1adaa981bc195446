"""S3 with boto3: puts that never overwrite, parts with checksums, and cleanup after a failed put."""

import secrets
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from botocore import exceptions as boto

from activities.adapters.stores.s3_errors import get_error_code, get_error_kind, map_s3_errors
from activities.adapters.stores.s3_upload import (
    OBJECT_LISTING,
    VERSION_LISTING,
    ListingKind,
    PartUpload,
    StoreFeatures,
    is_archived,
    list_rows,
)
from activities.adapters.stores.transfers import PartReader, resume_download
from quorate.backup.store_costs import PART_BYTES
from quorate.common.advice import Advice
from quorate.common.converge import Heartbeat
from quorate.common.errors import AlreadyThere, Archived, Denied, Missing, Unreachable
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.common.times import format_utc_minute
from quorate.etcd.key_ranges import find_common_prefix
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import S3
from quorate.ports import CREATE_ONLY, StoredObject

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client
    from mypy_boto3_s3.literals import ObjectLockRetentionModeType
    from mypy_boto3_s3.type_defs import MultipartUploadTypeDef, ObjectLockRetentionUnionTypeDef

# The smallest part that S3 accepts; 10,000 of them are 50 GB, six times etcd's recommended limit.
DELETIONS_MAX = 1000  # in one request
CANARY_KEY = "canary/create-only"
MARK_METADATA = "quorate-put"  # object metadata with the id of a put
NO_SUCH_UPLOAD = "NoSuchUpload"
REFUSAL_KEPT_S = 60.0  # after this time, a right that was added counts
READ_BYTES = 1 << 20


LOCK_MODES: dict[LockMode, ObjectLockRetentionModeType] = {"compliance": "COMPLIANCE", "governance": "GOVERNANCE"}


@dataclass(frozen=True, slots=True)
class S3Store:
    client: S3Client
    settings: S3
    part_bytes: int = PART_BYTES
    abilities: StoreFeatures = field(default_factory=StoreFeatures)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        """Store an object with the id of this put. After a lost answer the id tells whether the object is ours."""
        self._try_abilities(key)
        if not self.abilities.create_only and self._mark_of(key) is not None:
            raise AlreadyThere(f"put {self._url(key)}: the object already exists")
        cutter, mark = PartReader(iter(chunks)), secrets.token_hex(8)
        first = cutter.read_part(self.part_bytes)
        if (size_bytes := len(first)) == self.part_bytes:
            size_bytes = self._put_parts(key, mark, first, cutter, tick)
        else:
            with self._first(key, mark):
                self._put_whole(key, mark, bytes(first))
        self.abilities.tried = True  # only now: a store that refuses everything has not answered the test
        return StoredObject(key, size_bytes, unchecked=() if self.abilities.create_only else (CREATE_ONLY,))

    def _put_whole(self, key: str, mark: str, data: bytes) -> None:
        self.abilities.asked(
            lambda: self.client.put_object(
                **self._new(key, mark), **self.abilities.condition, **self.abilities.checksum(data), Body=data
            )
        )

    @contextmanager
    def _first(self, key: str, mark: str) -> Iterator[None]:
        """Run a request that creates the object. AlreadyThere unless the existing object is from this put.

        After a lost answer the client repeats the request, and finds its own object.
        """
        try:
            with self._map_errors(f"put {self._url(key)}"):
                yield
        except (AlreadyThere, Unreachable) as error:
            if (isinstance(error, AlreadyThere) or get_error_code(error) == NO_SUCH_UPLOAD) and self._mark_of(
                key
            ) == mark:
                return
            raise
        if not self.abilities.create_only and self._mark_of(key) not in {mark, None}:
            raise AlreadyThere(f"put {self._url(key)}: another process wrote the object at the same time")

    def _mark_of(self, key: str) -> str | None:
        """Return the put id of the existing object; None if there is none, or if it cannot be read."""
        try:
            with self._map_errors(f"look at {self._url(key)}"):
                metadata = self.client.head_object(**self._object(key)).get("Metadata", {})
                return next((value for name, value in metadata.items() if name.lower() == MARK_METADATA), "")
        except Missing, Denied:
            return None

    def _try_abilities(self, key: str) -> None:
        """Test the store's features once before a large upload, because a store may ignore the condition silently."""
        if self.abilities.tried:
            return
        for _ in range(2):
            try:
                with self._map_errors(f"put {self._url(CANARY_KEY)}"):
                    self._put_whole(CANARY_KEY, "", b"it must not be possible to write over this\n")
            except AlreadyThere:
                break
            except Denied:  # the key may lack a right that only this test needs
                return
            except Unreachable as error:
                raise Unreachable(f"put {self._url(key)}: {error}") from error
        else:
            self.abilities.create_only = False
        self.abilities.tried = True

    def get(self, key: str) -> Iterator[bytes]:
        what = f"get {self._url(key)}"
        try:
            with self._map_errors(what):
                answer = self.client.get_object(**self._object(key))
        except Archived as error:
            arguments = ("--bucket", self.settings.bucket, "--key", self._key(key), "--restore-request", "Days=7")
            raise Archived(str(error), next=Advice("aws s3api restore-object", arguments)) from error

        def read_from(offset_bytes: int) -> Iterator[bytes]:
            with self._map_errors(what):
                rest = self.client.get_object(**self._object(key), Range=f"bytes={offset_bytes}-")
            if (rest.get("ETag"), offset_bytes + rest["ContentLength"]) != (
                answer.get("ETag"),
                answer["ContentLength"],
            ):
                rest["Body"].close()
                raise Unreachable(f"{what}: the answer broke off, and the store did not send the rest of it")
            return self._body(rest["Body"], rest["ContentLength"], what)

        return resume_download(self._body(answer["Body"], answer["ContentLength"], what), read_from)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        with self._map_errors(f"ls {self._url(prefix)}"):
            knew_of_archive = self.abilities.has_archive
            found = self._list_objects(prefix, skip, with_restores=knew_of_archive)
            if not knew_of_archive and any(each.is_archived for each in found):
                self.abilities.has_archive = True
                found = self._list_objects(prefix, skip, with_restores=True)
        return tuple(sorted((each for each in found if each.key != CANARY_KEY), key=lambda stored: stored.key))

    def _list_objects(self, prefix: str, skip: str, *, with_restores: bool) -> list[StoredObject]:
        """List objects. Only a store with an archive is asked for restored copies, since others may refuse that."""
        options = {"OptionalObjectAttributes": ["RestoreStatus"]} if with_restores else {}
        try:
            return [
                StoredObject(
                    self._relative(row["Key"]), row["Size"], row.get("ETag", ""), is_archived=is_archived(row)
                )
                for row in self._list_rows(OBJECT_LISTING, prefix, skip, **options)
            ]
        except boto.ClientError as error:
            if not with_restores or get_error_kind(error) is not Denied:
                raise
            return self._list_objects(prefix, skip, with_restores=False)

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        """List uploads that a killed worker could not abort.

        MinIO takes the prefix as a whole key, and lists every upload of a bucket without one.
        """
        with self._map_errors(f"uploads below {self._url(prefix)}"):
            rows = self._uploads(self._key(prefix)) or (self._uploads("") if self.settings.endpoint else [])
            return tuple(
                IncompleteUpload(self._relative(row["Key"]), row["UploadId"], self._read_last_part_time(row))
                for row in rows
                if row["Key"].startswith(self._key(prefix))
            )

    def _uploads(self, prefix: str) -> list[MultipartUploadTypeDef]:
        pages = self.client.get_paginator("list_multipart_uploads")
        return [row for page in pages.paginate(**self._bucket(), Prefix=prefix) for row in page.get("Uploads", [])]

    def abandon(self, upload: IncompleteUpload) -> None:
        with self._map_errors(f"abandon {self._url(upload.key)}"):
            self._abort(self._key(upload.key), upload.id)

    def _read_last_part_time(self, upload: MultipartUploadTypeDef) -> float:
        """Return the time of the latest part; an upload that is being completed has none."""
        at = [upload["Initiated"]]
        try:
            pages = self.client.get_paginator("list_parts")
            for page in pages.paginate(**self._bucket(), Key=upload["Key"], UploadId=upload["UploadId"]):
                at += [part["LastModified"] for part in page.get("Parts", [])]
        except self.client.exceptions.NoSuchUpload:
            pass
        except boto.ClientError as error:
            if get_error_kind(error) is not Denied:  # without the right to list parts, use the start time
                raise
        return max(at).timestamp()

    def remove(self, key: str) -> None:
        """Remove every version by its id: a delete by name would only hide the object. A lock refuses this."""
        what = f"remove {self._url(key)}"
        with self._map_errors(what):
            for version in self._versions_of(key):
                which: dict[str, Any] = {"VersionId": version} if version else {}
                self.client.delete_object(**self._object(key), **which)

    def remove_many(self, keys: Collection[str]) -> None:
        """Remove the objects together. If the store cannot or refuses a part, single requests do it or say why."""
        with self._map_errors(f"remove {len(keys)} objects from {self._url('')}"), suppress(boto.ClientError):
            if len(keys) > 1 and self._remove_together(keys):
                return
        for key in keys:
            with suppress(Missing):
                self.remove(key)

    def _remove_together(self, keys: Collection[str]) -> bool:
        """Tell whether one listing has shown all objects, and the store has removed all their versions."""
        wanted = {self._key(key) for key in keys}
        rows = self._list_versions(find_common_prefix(keys, ""))
        versions: list[Any] = [
            {name: each[name] for name in ("Key", "VersionId") if each.get(name)}
            for each in rows
            if each["Key"] in wanted
        ]
        for first in range(0, len(versions), DELETIONS_MAX):
            batch = versions[first : first + DELETIONS_MAX]
            if self.client.delete_objects(**self._bucket(), Delete={"Objects": batch, "Quiet": True}).get("Errors"):
                return False
        return wanted == {each["Key"] for each in versions}

    def _versions_of(self, key: str) -> list[str]:
        """List all version ids. If the listing is refused or late, return the current one, which may have no id."""
        versions = [each["VersionId"] for each in self._list_versions(key) if each["Key"] == self._key(key)]
        return versions or [self.client.head_object(**self._object(key)).get("VersionId", "")]

    def _list_versions(self, prefix: str) -> Iterator[Any]:
        """Yield no row if the store refuses the listing. It is then not asked again for each object."""
        if time.monotonic() < self.abilities.versions_refused_until:
            return
        try:
            yield from self._list_rows(VERSION_LISTING, prefix)
        except boto.ClientError as error:
            if get_error_kind(error) is not Denied:
                raise
            self.abilities.versions_refused_until = time.monotonic() + REFUSAL_KEPT_S

    def lock(self, key: str, until: datetime, mode: LockMode) -> None:
        """Lock the object. S3 refuses a lock that is shorter or weaker than the default of the bucket."""
        try:
            self._put_retention(key, until, mode)
        except Denied:
            present = {}
            with suppress(Denied):
                present = self._read_head(key)
            if not (present_until := present.get("ObjectLockRetainUntilDate")):
                raise
            present_mode = present["ObjectLockMode"]
            mode = "compliance" if present_mode == LOCK_MODES["compliance"] else mode
            if present_until < until or present_mode != LOCK_MODES[mode]:
                try:
                    self._put_retention(key, max(until, present_until), mode)
                except Denied as error:
                    raise Denied(
                        f"{error}; it has a lock of mode {present_mode} already, as from a default of the bucket"
                    ) from error

    def _put_retention(self, key: str, until: datetime, mode: LockMode) -> None:
        retention: ObjectLockRetentionUnionTypeDef = {"Mode": LOCK_MODES[mode], "RetainUntilDate": until}
        with self._map_errors(f"lock {self._url(key)} until {until:%Y-%m-%d}"):
            self.client.put_object_retention(**self._object(key), Retention=retention)

    def describe_lock(self, key: str) -> str:
        """Describe the lock: retention or a legal hold."""
        head = self._read_head(key)
        if (until := head.get("ObjectLockRetainUntilDate")) and until > datetime.now(UTC):
            return f"locked until {format_utc_minute(until)}"
        return "under a legal hold" if head.get("ObjectLockLegalHoldStatus") == "ON" else ""

    def _read_head(self, key: str) -> dict[str, Any]:
        """Read the headers, which have the locks if we may read those. rclone misreads the requests for locks."""
        with self._map_errors(f"lock of {self._url(key)}"):
            return dict(self.client.head_object(**self._object(key)))

    def list_hidden_keys(self, prefix: str, *, skip: str = "") -> tuple[str, ...]:
        with self._map_errors(f"ls {self._url(prefix)}"):
            return tuple(
                sorted(
                    self._relative(each["Key"])
                    for each in self._list_rows(VERSION_LISTING, prefix, skip)
                    if each["IsLatest"] and "Size" not in each
                )
            )

    def check(self) -> None:
        try:
            with self._map_errors(f"bucket {self.settings.bucket}"):
                self.client.head_bucket(**self._bucket())
        except Missing as error:
            raise Denied(f"there is no bucket {self.settings.bucket}") from error
        except Denied:  # a policy for one prefix refuses that, and the answer to HEAD names no reason
            with self._map_errors(f"bucket {self.settings.bucket}"):
                self.client.list_objects_v2(**self._bucket(), Prefix=self._key(""), MaxKeys=1)

    def _list_rows(self, kind: ListingKind, prefix: str, skip: str = "", **options: Any) -> Iterator[Any]:
        where = {**self._bucket(), "Prefix": self._key(prefix), **options}
        return list_rows(self.client, kind, where, skip and self._key(skip))

    def _put_parts(self, key: str, mark: str, first: bytearray, cutter: PartReader, tick: Heartbeat) -> int:
        def begin() -> str:
            checksum: dict[str, Any] = {"ChecksumAlgorithm": "CRC32"} if self.abilities.crc32 else {}
            return self.client.create_multipart_upload(**self._new(key, mark), **checksum)["UploadId"]

        with self._map_errors(f"put {self._url(key)}"):
            upload_id = self.abilities.asked(begin)
            upload = PartUpload(self.client, {**self._object(key), "UploadId": upload_id}, self.abilities)
            try:
                upload.send(first, cutter, tick)
                with self._first(key, mark):
                    upload.complete()
            except BaseException as error:
                self._abort_after(error, self._key(key), upload_id)
                raise
        return upload.sent_bytes

    def _abort_after(self, error: BaseException, key: str, upload_id: str) -> None:
        """Abort the upload. The first error remains the reported one."""
        try:
            self._abort(key, upload_id)
        except (boto.BotoCoreError, boto.ClientError) as second:
            error.add_note(f"and its multipart upload {upload_id} could not be aborted: {second}")

    def _abort(self, key: str, upload_id: str) -> None:
        try:
            self.client.abort_multipart_upload(**self._bucket(), Key=key, UploadId=upload_id)
        except self.client.exceptions.NoSuchUpload:
            return

    def _body(self, body: Any, size_bytes: int, what: str) -> Iterator[bytes]:
        got = 0
        with self._map_errors(what), body:
            for chunk in body.iter_chunks(READ_BYTES):
                got += len(chunk)
                yield chunk
        if got != size_bytes:
            raise Unreachable(f"{what}: the answer ended after {got} of {size_bytes} bytes")

    def _map_errors(self, what: str) -> AbstractContextManager[None]:
        return map_s3_errors(what, self.client.meta.endpoint_url)

    def _object(self, key: str) -> dict[str, Any]:
        return {**self._bucket(), "Key": self._key(key)}

    def _new(self, key: str, mark: str) -> dict[str, Any]:
        encrypted = {"ServerSideEncryption": self.settings.sse, "SSEKMSKeyId": self.settings.sse_kms_key}
        wanted = {name: value for name, value in encrypted.items() if value}
        return {**self._object(key), "Metadata": {MARK_METADATA: mark}, **wanted}

    def _bucket(self) -> dict[str, Any]:
        """Return the bucket and its expected owner.

        The store then refuses a bucket of this name in another account.
        """
        owner = self.settings.expected_owner
        return {"Bucket": self.settings.bucket, **({"ExpectedBucketOwner": owner} if owner else {})}

    def _key(self, key: str) -> str:
        return f"{self.settings.prefix.strip('/')}/{key}"

    def _relative(self, key: str) -> str:
        return key.removeprefix(self._key(""))

    def _url(self, key: str) -> str:
        return f"s3://{self.settings.bucket}/{self._key(key)}"
