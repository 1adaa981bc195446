"""Upload an object to Azure in blocks, two at a time. They form no object until their list is committed."""

import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field

from azure.storage.blob import BlobBlock, BlobClient

from activities.adapters.stores.azure_errors import map_azure_errors
from activities.adapters.stores.part_reader import PartReader
from quorate.converge import Heartbeat

UPLOADERS = 2
TICK_S = 1.0


def format_block_id(mark: str, number: int, sent_at: float) -> str:
    """Name a block. The name has the time, because Azure lists none for a block. All names have one length."""
    return f"{mark}-{number:05d}-{int(sent_at):012d}"


def parse_block_time(block_id: str) -> float:
    """Return when a block was sent; 0 if another program has named it."""
    parts = block_id.split("-")
    return float(parts[2]) if len(parts) == 3 and parts[2].isdecimal() else 0.0


@dataclass(slots=True)
class BlockUpload:
    """Sends two blocks while a third is filled, so that memory use is constant."""

    blob: BlobClient
    mark: str  # the id of this put; with it, no list commits a block of another put
    what: str
    sent_bytes: int = 0
    blocks: list[BlobBlock] = field(default_factory=list)
    under_way: deque[Future[None]] = field(default_factory=deque)

    def send_blocks(self, buffer: bytearray, reader: PartReader, tick: Heartbeat) -> None:
        """Send the full buffer and the rest. After an error wait for the blocks in transit, or they would remain."""
        length = len(buffer)
        with ThreadPoolExecutor(UPLOADERS, "upload") as pool:
            while length:
                if len(self.under_way) == UPLOADERS:
                    self._wait_for_block(tick)
                block_id = format_block_id(self.mark, len(self.blocks), time.time())
                self.under_way.append(pool.submit(self._send_block, block_id, bytes(memoryview(buffer)[:length])))
                self.blocks.append(BlobBlock(block_id))
                self.sent_bytes += length
                length = reader.fill(buffer)
            while self.under_way:
                self._wait_for_block(tick)

    def _send_block(self, block_id: str, data: bytes) -> None:
        with map_azure_errors(self.what, self.blob.url):
            self.blob.stage_block(block_id, data, validate_content=True)

    def _wait_for_block(self, tick: Heartbeat) -> None:
        oldest, is_done = self.under_way.popleft(), False
        while not is_done:
            is_done = bool(wait([oldest], TICK_S).done)
            tick(f"{self.sent_bytes >> 20} MiB stored")
        oldest.result()
