"""Upload an object to S3 in parts: cut, send two at a time, complete."""

import io
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING, Any

from botocore.awsrequest import AWSHTTPConnection, AWSHTTPConnectionPool, AWSHTTPSConnection, AWSHTTPSConnectionPool

from activities.adapters.stores.part_reader import PartReader
from activities.adapters.stores.s3_features import StoreFeatures
from activities.adapters.stores.slow_link import SlowSending
from activities.adapters.tls import WithOwnContext
from quorate.converge import Heartbeat

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client

UPLOADERS = 2
TICK_S = 1.0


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
