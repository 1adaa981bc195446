"""Count and hash the bytes of a stream, or compare them with a known hash."""

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator

from quorate.common.advice import advise
from quorate.common.errors import Corrupt


class StreamChecksum:
    """The size and the sha256 of a stream."""

    def __init__(self) -> None:
        self.size_bytes, self.digest = 0, hashlib.sha256()

    def of(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        for chunk in chunks:
            self.digest.update(chunk)
            self.size_bytes += len(chunk)
            yield chunk

    @property
    def sha256(self) -> str:
        return self.digest.hexdigest()

    @property
    def size_and_sha256(self) -> tuple[int, str]:
        return self.size_bytes, self.sha256


def drain_stream(chunks: Iterable[bytes]) -> None:
    """Read the stream to its end, for the steps that process it on the way."""
    deque(chunks, maxlen=0)


def check_before_last(chunks: Iterable[bytes], check: Callable[[], None]) -> Iterator[bytes]:
    """Yield the chunks, but the last one only after the check has passed. A wrong stream is thus never complete."""
    held = b""
    for chunk in chunks:
        if held:
            yield held
        held = chunk
    check()
    yield held


def verify_sha256(chunks: Iterator[bytes], wanted: str, key: str) -> Iterator[bytes]:
    """Yield the chunks. Corrupt is raised before the last one if they are not the stored ones."""
    passed = StreamChecksum()

    def check() -> None:
        if passed.sha256 != wanted:
            raise Corrupt(
                f"{key} in the store was changed: it has sha256 {passed.sha256[:12]}…, but its manifest says "
                f"{wanted[:12]}…; nothing was stopped",
                next=advise("snapshots ls", comment="and restore an earlier one with --snapshot"),
            )

    return check_before_last(passed.of(chunks), check)
