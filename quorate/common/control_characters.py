"""Make characters visible that steer a terminal, hide text or change its direction."""

import re

INVISIBLE_CHARACTERS = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u061c\u200b-\u200f\u202a-\u202e\u2066-\u2069\ufeff]"
)
LINE_CHARACTERS = re.compile("[\t\n\r\u2028\u2029]")


def show_invisible(text: str) -> str:
    """Replace invisible characters and those that change the text direction by their numbers."""
    return text if text.isprintable() else INVISIBLE_CHARACTERS.sub(format_number, text)


def show_on_one_line(text: str) -> str:
    """Replace line breaks and tabs too, so that the text cannot add a line or a column of its own."""
    return LINE_CHARACTERS.sub(format_number, show_invisible(text))


def format_number(character: re.Match[str]) -> str:
    """Write a character as JSON does, so that JSON keeps its value when it passes through here."""
    return f"\\u{ord(character[0]):04x}"
