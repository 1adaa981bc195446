"""Continue a broken download at the byte where it has stopped."""

from collections.abc import Callable, Iterator

from quorate.errors import Unreachable

FRUITLESS_TRIES_MAX = 2  # the library of a store repeats each request several times by itself


def resume_download(chunks: Iterator[bytes], read_from: Callable[[int], Iterator[bytes]]) -> Iterator[bytes]:
    """Yield the chunks. `read_from` returns the rest of the same object from an offset on."""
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
