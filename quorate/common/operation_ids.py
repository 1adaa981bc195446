"""The ids of operations and of a member's data. An operation's id is a kind and a ULID, so ids sort by time."""

import re

from ulid import ULID, base32

ULID_LETTERS = base32.ENCODE
TIME_LETTERS = 10
SAFE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,99}")


def is_operation_id(text: str) -> bool:
    """Tell whether a text from outside may be used as the id of an operation, and so as the name of a folder."""
    return SAFE_ID.fullmatch(text) is not None


def format_operation_id(kind: str, at_ms: int, chance: int) -> str:
    """Format an id such as `restore-01J…` from the start time and 80 random bits (`chance`)."""
    return f"{kind}-{ULID.from_int(at_ms << 80 | chance)}"


def parse_operation_time(operation: str) -> float:
    """Read the start time in seconds from the first ten letters of the ULID; ValueError if there is none."""
    time_letters = operation.rpartition("-")[2][:TIME_LETTERS]
    if not set(time_letters) <= set(ULID_LETTERS):  # the library also takes small letters, as in a folder's name
        raise ValueError(f"{operation} has no ULID")
    return ULID.from_str(time_letters.zfill(TIME_LETTERS).ljust(26, "0")).timestamp


# The id that a plan and a result give to the data of a member, as long as no store has a snapshot of it.

PREFIX = "member:"


def format_member_data_id(cluster: str, member: str) -> str:
    return f"{cluster}/{PREFIX}{member}"


def is_member_data(snapshot: str) -> bool:
    return snapshot.partition("/")[2].startswith(PREFIX)
