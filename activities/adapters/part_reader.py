"""Cut a stream into the parts of an upload."""

from collections.abc import Iterator
from dataclasses import dataclass, field


@dataclass(slots=True)
class PartReader:
    """Cuts chunks into parts of equal size, except for the last: some stores require that."""

    chunks: Iterator[bytes]
    rest: memoryview = field(default_factory=lambda: memoryview(b""))

    def fill(self, part: bytearray) -> int:
        """Fill the buffer, and return the number of bytes; it is smaller than the buffer only at the end."""
        length = 0
        while length < len(part):
            if not self.rest:
                chunk = next(self.chunks, None)
                if chunk is None:
                    break
                self.rest = memoryview(chunk)
            taken = self.rest[: len(part) - length]
            part[length : length + len(taken)] = taken
            self.rest = self.rest[len(taken) :]
            length += len(taken)
        return length
