"""Transfers with a store over a slow link: an upload ends only if it stalls, and a broken download continues."""

from collections.abc import Callable, Iterator
from http.client import HTTPConnection
from typing import Any

from quorate.errors import Unreachable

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
