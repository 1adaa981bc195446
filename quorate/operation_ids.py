"""Operation ids: a kind and a ULID, so that ids sort by time and are safe in paths."""

import re

ULID_LETTERS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
SAFE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,99}")


def is_operation_id(text: str) -> bool:
    """Tell whether a text from outside may be used as the id of an operation, and so as the name of a folder."""
    return SAFE_ID.fullmatch(text) is not None


def format_operation_id(kind: str, at_ms: int, chance: int) -> str:
    """Format an id such as `restore-01J…` from the start time and 80 random bits (`chance`)."""
    number = at_ms << 80 | chance
    return f"{kind}-" + "".join(ULID_LETTERS[number >> shift & 31] for shift in range(125, -1, -5))


def parse_operation_time(operation: str) -> float:
    """Read the start time in seconds from the first ten letters of the ULID; ValueError if there is none."""
    milliseconds = 0
    for letter in operation.rpartition("-")[2][:10]:
        milliseconds = milliseconds << 5 | ULID_LETTERS.index(letter)
    return milliseconds / 1000
