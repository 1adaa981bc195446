"""Cut a stream into the parts of an upload."""

from collections.abc import Iterator
from dataclasses import dataclass, field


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
