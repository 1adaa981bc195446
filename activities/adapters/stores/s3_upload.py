"""Upload an object to S3 in parts: cut, send two at a time, complete."""

from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING, Any

from activities.adapters.stores.part_reader import PartReader
from activities.adapters.stores.s3_features import StoreFeatures
from quorate.converge import Heartbeat

if TYPE_CHECKING:
    from mypy_boto3_s3.client import S3Client

UPLOADERS = 2
TICK_S = 1.0


@dataclass(slots=True)
class PartUpload:
    """Sends two parts while a third is filled, in three reused buffers, so that memory use is constant.

    botocore sends a bytearray, unlike bytes, in one piece and without waiting for `100 Continue`.
    """

    client: "S3Client"
    target: dict[str, Any]
    abilities: StoreFeatures
    sent_bytes: int = 0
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
                part = free.pop() if free else self._settled(tick)
                if not (length := cutter.fill(part)):
                    break
            while self.under_way:
                self._settled(tick)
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
        def sent() -> dict[str, Any]:
            checksum = self.abilities.checksum(part)
            answer = self.client.upload_part(**self.target, PartNumber=number, Body=part, **checksum)  # type: ignore[arg-type]
            crc32 = {name: value for name, value in checksum.items() if name == "ChecksumCRC32"}
            return {"PartNumber": number, "ETag": answer["ETag"], **crc32}

        return self.abilities.asked(sent)

    def _settled(self, tick: Heartbeat) -> bytearray:
        """Wait for the oldest part, and return its buffer."""
        future, part = self.under_way[0]
        while not wait([future], TICK_S).done:
            tick(f"{self.sent_bytes >> 20} MiB stored")
        tick(f"{self.sent_bytes >> 20} MiB stored")
        self.done.append(future.result())
        self.under_way.popleft()
        return part
