"""Read what people and other programs give us: its encoding, a key inside of it, and the limit of its size."""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO

from quorate.common.errors import BadInput
from quorate.common.quantities import format_size

# Turn the bytes of a text file into text, and back.

KEEP_BYTES = "surrogateescape"  # for a file whose comments may have any encoding


def decode_file_text(data: bytes, name: str, errors: str = "strict") -> str:
    """Decode UTF-8, UTF-16 or UTF-32. BadInput names the line, because a code page cannot be guessed."""
    try:
        return data.decode(json.detect_encoding(data), errors)  # YAML has the same rule as JSON
    except UnicodeDecodeError as error:
        if error.encoding != "utf-8":
            raise BadInput(f"{name} begins as {error.encoding}, but has other content: {error.reason}") from error
        line, byte = error.object.count(b"\n", 0, error.start) + 1, error.object[error.start]
        raise BadInput(
            f"{name}:{line}: byte 0x{byte:02x} is not UTF-8: save the file as UTF-8, not as ANSI or Windows-1252"
        ) from error


def encode_file_text(text: str, *, like: bytes) -> bytes:
    """Encode YAML with the byte-order mark and the byte order of a file. Its first character shows that order."""
    mark = like[: len("".encode(json.detect_encoding(like)))]
    return mark + text.encode(json.detect_encoding(like.removeprefix(mark)))


# Find a key in a file that went through an editor, a mail or a template.


def find_pem_block(text: str, label_end: str) -> str:
    """Return the first block whose label ends with `label_end`, without indentation and text around it; else ""."""
    begin = re.search(rf"-----BEGIN ([A-Z0-9 ]{{0,40}}{label_end})-----", text)
    if begin is None:
        return ""
    block, end, _ = text[begin.start() :].partition(f"-----END {begin[1]}-----")
    lines = [line.strip() for line in (block + end).splitlines()]
    has_headers = any(":" in line for line in lines)  # of an encrypted key; an empty line ends them
    return "".join(f"{line}\n" for line in lines if line or has_headers)


def clean_pem_file(data: bytes) -> bytes:
    """Remove what TLS libraries stumble over: indentation, other line ends, and comments that are not ASCII."""
    lines = data.decode("ascii", errors="ignore").splitlines()
    return "".join(f"{line.strip()}\n" for line in lines).encode()


def is_pem_file(data: bytes) -> bool:
    return any(line.lstrip().startswith(b"-----BEGIN ") for line in data.splitlines())


# Read data from another program only up to a limit. docs/reference/input.md lists all limits.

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
