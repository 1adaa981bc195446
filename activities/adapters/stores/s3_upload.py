"""Requests to S3 that take several calls: an upload in parts and a listing, by the features that the store has."""

import base64
import hashlib
import io
import zlib
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING, Any

from botocore.awsrequest import AWSHTTPConnection, AWSHTTPConnectionPool, AWSHTTPSConnection, AWSHTTPSConnectionPool
from botocore.exceptions import ClientError

from activities.adapters.stores.transfers import TICK_S, UPLOADERS, PartReader, SlowSending
from activities.adapters.tls import WithOwnContext
from quorate.common.converge import Heartbeat

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client


# Learn from its answers which S3 features a store supports, because many differ from Amazon's.

NOT_IMPLEMENTED = frozenset({"NotImplemented", "XNotImplemented"})
REFUSAL_CODES = NOT_IMPLEMENTED | {
    "InvalidArgument",
    "InvalidRequest",
}  # the error names the header; a wrong checksum has other codes


@dataclass(slots=True)
class StoreFeatures:
    """The features of one store, shared by all its users. Each counts as supported until the store refuses it.

    `create_only`: the store refuses to overwrite an object (`If-None-Match: *`). `crc32`: it accepts this checksum;
    otherwise MD5 is used, which S3 has supported from its beginning.
    """

    create_only: bool = True
    crc32: bool = True
    tried: bool = False
    has_archive: bool = False  # a listing has shown an archived object
    versions_refused_until: float = 0.0  # on the monotonic clock

    def asked[T](self, ask: Callable[[], T]) -> T:
        """Send the request. Repeat it with fewer headers for as long as the store refuses one of them."""
        while True:
            before = self.create_only, self.crc32
            try:
                return ask()
            except ClientError as error:
                if before == (self.create_only, self.crc32):  # otherwise another thread has learnt it meanwhile
                    self.learn(error)
                if before == (self.create_only, self.crc32):
                    raise

    def learn(self, error: ClientError) -> None:
        """Note the refused header, if it is optional."""
        answer = error.response.get("Error", {})
        code, said = str(answer.get("Code", "")), " ".join(map(str, answer.values())).lower()
        if code not in REFUSAL_CODES:
            return
        if self.crc32 and "checksum" in said:
            self.crc32 = False
        elif self.create_only and ("if-none-match" in said or code in NOT_IMPLEMENTED):
            self.create_only = False
        elif code in NOT_IMPLEMENTED:
            self.crc32 = False

    @property
    def condition(self) -> dict[str, Any]:
        return {"IfNoneMatch": "*"} if self.create_only else {}

    def checksum(self, data: bytes | bytearray) -> dict[str, Any]:
        """Return the checksum header with which the store verifies the received bytes."""
        if self.crc32:
            return {"ChecksumCRC32": encode_base64(zlib.crc32(data).to_bytes(4, "big"))}
        return {"ContentMD5": compute_md5(data)}


def use_md5_checksum(request: Any, **_: Any) -> None:
    """Replace the CRC32 that botocore adds to a request that needs a checksum. Every store takes MD5."""
    for name in ("x-amz-checksum-crc32", "x-amz-sdk-checksum-algorithm", "Content-MD5"):
        del request.headers[name]
    request.headers["Content-MD5"] = compute_md5(request.body)


def compute_md5(data: bytes | bytearray) -> str:
    return encode_base64(hashlib.md5(data, usedforsecurity=False).digest())


def encode_base64(digest: bytes) -> str:
    return base64.b64encode(digest).decode()


# Upload an object to S3 in parts: cut, send two at a time, complete.


class SlowSendingPool(AWSHTTPConnectionPool):
    ConnectionCls = type("AWSHTTPConnection", (AWSHTTPConnection, SlowSending), {})


class SlowSendingTlsPool(AWSHTTPSConnectionPool):
    ConnectionCls = type("AWSHTTPSConnection", (WithOwnContext, AWSHTTPSConnection, SlowSending), {})


def allow_slow_sending(client: Any) -> None:
    """Replace the pools of a new client; botocore has no setting for them."""
    with suppress(AttributeError):  # another version of botocore keeps its own limit
        pools = client._endpoint.http_session._pool_classes_by_scheme  # noqa: SLF001
        pools.update(http=SlowSendingPool, https=SlowSendingTlsPool)


class PartBody(io.IOBase):
    """A part as a file, without a copy of its buffer.

    A file is sent in blocks, and the socket's time limit holds for each block. A bytearray would be sent in one
    write, which a slow link cannot finish within that limit.
    """

    def __init__(self, part: bytearray) -> None:
        self.view, self.position = memoryview(part), 0

    def read(self, size: int = -1) -> bytes:
        block = self.view[self.position : None if size < 0 else self.position + size]
        self.position += len(block)
        return bytes(block)

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self.position = offset + {io.SEEK_SET: 0, io.SEEK_CUR: self.position, io.SEEK_END: len(self.view)}[whence]
        return self.position

    def seekable(self) -> bool:
        return True


@dataclass(slots=True)
class PartUpload:
    """Sends two parts while a third is filled, in three reused buffers, so that memory use is constant."""

    client: S3Client
    target: dict[str, Any]
    abilities: StoreFeatures
    sent_bytes: int = 0
    bodies: list[PartBody] = field(default_factory=list)
    done: list[dict[str, Any]] = field(default_factory=list)
    under_way: deque[tuple[Future[dict[str, Any]], bytearray]] = field(default_factory=deque)

    def send(self, first: bytearray, cutter: PartReader, tick: Heartbeat) -> None:
        """Send all parts. After an error wait for those in transit: one that arrives after an abort would remain."""
        free = [bytearray(len(first)) for _ in range(UPLOADERS)]
        part, length = first, len(first)
        pool = ThreadPoolExecutor(UPLOADERS, "upload")
        try:
            for number in count(1):
                whole = part if length == len(part) else part[:length]
                self.under_way.append((pool.submit(self._part, number, whole), part))
                self.sent_bytes += length
                part = free.pop() if free else self._wait_for_oldest_part(tick)
                if not (length := cutter.fill(part)):
                    break
            while self.under_way:
                self._wait_for_oldest_part(tick)
        finally:
            pool.shutdown(wait=True, cancel_futures=True)

    def complete(self) -> None:
        self.abilities.asked(
            lambda: self.client.complete_multipart_upload(
                **self.target,
                **self.abilities.condition,
                MultipartUpload={"Parts": self.done},  # type: ignore[typeddict-item]
            )
        )

    def _part(self, number: int, part: bytearray) -> dict[str, Any]:
        self.bodies.append(body := PartBody(part))

        def sent() -> dict[str, Any]:
            body.seek(0)
            checksum = self.abilities.checksum(part)
            answer = self.client.upload_part(**self.target, PartNumber=number, Body=body, **checksum)  # type: ignore[arg-type]
            crc32 = {name: value for name, value in checksum.items() if name == "ChecksumCRC32"}
            return {"PartNumber": number, "ETag": answer["ETag"], **crc32}

        return self.abilities.asked(sent)

    def _wait_for_oldest_part(self, tick: Heartbeat) -> bytearray:
        """Wait for the oldest part, and return its buffer."""
        future, part = self.under_way[0]
        while not wait([future], TICK_S).done:
            tick(self._describe_progress())
        tick(self._describe_progress())
        self.done.append(future.result())
        self.under_way.popleft()
        return part

    def _describe_progress(self) -> str:
        return f"{sum(each.position for each in self.bodies)} bytes stored"


# List the objects or the versions of an S3 bucket, and leave out a folder that is not wanted.


@dataclass(frozen=True, slots=True)
class ListingKind:
    """A request that lists, and the fields that have its rows."""

    request: str
    row_fields: tuple[str, ...]


OBJECT_LISTING = ListingKind("list_objects_v2", ("Contents",))
VERSION_LISTING = ListingKind("list_object_versions", ("Versions", "DeleteMarkers"))  # these lack Size
ARCHIVE_CLASSES = frozenset({"GLACIER", "DEEP_ARCHIVE"})  # GLACIER_IR can be read at once


def is_archived(row: Mapping[str, Any]) -> bool:
    """Tell whether a listed object is in an archive, and has no restored copy."""
    return row.get("StorageClass") in ARCHIVE_CLASSES and not row.get("RestoreStatus", {}).get("RestoreExpiryDate")


def list_rows(client: Any, kind: ListingKind, where: Mapping[str, Any], skip: str) -> Iterator[Any]:
    """Yield the rows of all pages. `skip` is a folder directly below the prefix; none of its keys is fetched."""
    by_folder = {"Delimiter": "/"} if skip else {}
    for page in client.get_paginator(kind.request).paginate(**where, **by_folder):
        yield from (row for name in kind.row_fields for row in page.get(name, []))
        for folder in page.get("CommonPrefixes", []):
            if folder["Prefix"] != skip:
                yield from list_rows(client, kind, {**where, "Prefix": folder["Prefix"]}, "")
