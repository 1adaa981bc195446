"""Decode a text file by its byte-order mark."""

import codecs

from quorate.errors import BadInput

BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # before UTF-16, whose mark is the beginning of this one
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)


def decode_file_text(data: bytes, name: str) -> str:
    """Decode as UTF-8 unless a byte-order mark says otherwise.

    BadInput names the line, because a code page cannot be guessed.
    """
    encoding = next((encoding for mark, encoding in BYTE_ORDER_MARKS if data.startswith(mark)), "utf-8")
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        if encoding == "utf-8":
            line, byte = data.count(b"\n", 0, error.start) + 1, data[error.start]
            raise BadInput(
                f"{name}:{line}: byte 0x{byte:02x} is not UTF-8: save the file as UTF-8, not as ANSI or Windows-1252"
            ) from error
        raise BadInput(f"{name} has a byte-order mark of {encoding}, but other content: {error.reason}") from error
    if "\0" in text:
        raise BadInput(f"{name} contains zero bytes: save it as UTF-8, not as UTF-16 without a byte-order mark")
    return text
