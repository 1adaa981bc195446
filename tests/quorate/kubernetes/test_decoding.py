"""Files as editors save them: every encoding of Unicode is read, and a code page is never guessed."""

import codecs

import pytest

from quorate.common.errors import BadInput
from quorate.common.input_files import decode_file_text, encode_file_text

TEXT = "name: Zürich\r\nhost: a\n"


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        TEXT.encode("utf-8-sig"),
        TEXT.encode("utf-16"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.encode("utf-16-le"),
        codecs.BOM_UTF32_BE + TEXT.encode("utf-32-be"),
    ],
    ids=["utf-8", "utf-8 with a mark", "utf-16", "utf-16 big-endian", "utf-32", "no mark", "utf-32 big-endian"],
)
def test_text_file_is_decoded_and_encoded_again_as_it_was(data: bytes) -> None:
    assert decode_file_text(data, "q.yaml") == TEXT
    assert encode_file_text(TEXT, like=data) == data


def test_text_file_in_code_page_is_refused_with_line_number() -> None:
    with pytest.raises(BadInput, match=r"^q\.yaml:2: byte 0xfc is not UTF-8: save the file as UTF-8"):
        decode_file_text(f"a: b\n{TEXT}".encode("cp1252"), "q.yaml")


def test_text_file_with_truncated_character_is_refused() -> None:
    with pytest.raises(BadInput, match="begins as utf-16-le, but has other content"):
        decode_file_text(TEXT.encode("utf-16")[:-1], "q.yaml")
