"""Read data from another program only up to a limit. docs/reference/input.md lists all limits."""

from collections.abc import Callable, Iterable, Iterator
from io import BytesIO

from quorate.text.quantities import format_size

BuildError = Callable[[str], Exception]


def describe_excess(what: str, limit_bytes: int) -> str:
    return f"{what} is larger than the limit of {format_limit(limit_bytes)}"


def format_limit(limit_bytes: int) -> str:
    return format_size(limit_bytes).replace(".0 ", " ")


def limit_chunks(chunks: Iterable[bytes], limit_bytes: int, what: str, error: BuildError) -> Iterator[bytes]:
    """Pass the chunks on. Raise `error` in place of the chunk that exceeds the limit, and read no further."""
    size_bytes = 0
    for chunk in chunks:
        if (size_bytes := size_bytes + len(chunk)) > limit_bytes:
            raise error(describe_excess(what, limit_bytes))
        yield chunk


def join_chunks(chunks: Iterable[bytes], limit_bytes: int, what: str, error: BuildError) -> bytes:
    """Return all chunks as one. Unlike `bytes.join`, this holds the data only once."""
    with BytesIO() as joined:
        joined.writelines(limit_chunks(chunks, limit_bytes, what, error))
        return joined.getvalue()
