"""Turn the bytes of a text file into text, and back."""

import json

from quorate.errors import BadInput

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
