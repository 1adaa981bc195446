"""What the transfers of all stores share: the parts of an upload, and the patience for a slow link."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http.client import HTTPConnection
from typing import Any

from quorate.common.errors import Unreachable

# Transfers with a store over a slow link: an upload ends only if it stalls, and a broken download continues.

FRUITLESS_TRIES_MAX = 2  # the library of a store repeats each request several times by itself
STALL_S = 30


class SlowSending(HTTPConnection):
    """Gives each block of a request the time of an answer. urllib3 gives it only the short time for connecting."""

    def send(self, data: Any) -> None:
        if self.sock:
            self.sock.settimeout(STALL_S)
        super().send(data)


def resume_download(chunks: Iterator[bytes], read_from: Callable[[int], Iterator[bytes]]) -> Iterator[bytes]:
    """Yield all chunks of a download. `read_from` returns the rest of the same object from an offset on."""
    position_bytes, fruitless_tries, is_broken = 0, 0, False
    while True:
        try:
            for chunk in read_from(position_bytes) if is_broken else chunks:
                position_bytes, fruitless_tries = position_bytes + len(chunk), 0
                yield chunk
        except Unreachable:
            if fruitless_tries >= FRUITLESS_TRIES_MAX:
                raise
            fruitless_tries, is_broken = fruitless_tries + 1, True
        else:
            return


# Cut a stream into the parts of an upload.

UPLOADERS = 2  # the number of parts that are sent at the same time
TICK_S = 1.0  # between the reports of an upload that waits for a part


@dataclass(slots=True)
class PartReader:
    """Cuts chunks into parts of equal size, except for the last: some stores require that."""

    chunks: Iterator[bytes]
    rest: memoryview = field(default_factory=lambda: memoryview(b""))

    def read_part(self, size_bytes: int) -> bytearray:
        """Read into a new buffer, which grows with the data: most objects are much smaller than a part."""
        part = bytearray()
        for piece in self._take_pieces(size_bytes):
            part += piece
        return part

    def fill(self, part: bytearray) -> int:
        """Fill the buffer, and return the number of bytes; it is smaller than the buffer only at the end."""
        length = 0
        for piece in self._take_pieces(len(part)):
            memoryview(part)[length : length + len(piece)] = piece  # a bytearray would copy the piece twice
            length += len(piece)
        return length

    def _take_pieces(self, size_bytes: int) -> Iterator[memoryview]:
        while size_bytes:
            if not self.rest:
                if (chunk := next(self.chunks, None)) is None:
                    return
                self.rest = memoryview(chunk)
            piece, self.rest = self.rest[:size_bytes], self.rest[size_bytes:]
            size_bytes -= len(piece)
            yield piece
