"""Read and compare the values of flags by their meaning to etcd, not by their spelling."""

import re
from collections.abc import Mapping
from contextlib import suppress
from posixpath import normpath
from urllib.parse import urlsplit

lazy import durationpy

from quorate.etcd.members import parse_vendor_version

BOOLEAN_VALUES = {"t": "1", "true": "1", "f": "0", "false": "0"}  # as Go parses them; 1 and 0 are valid too
V2_FLAG = "enable-v2"
V2_NOTE = f"etcd runs with --{V2_FLAG}: keys of the v2 API are in no snapshot, and a restore removes them"
V2_REMOVED_IN = (3, 6, 0)  # later versions ignore the setting in a variable or a file


def is_same_value(one: str, other: str) -> bool:
    return one == other or normalize_flag_value(one) == normalize_flag_value(other)


def normalize_flag_value(value: str) -> object:
    """Normalize a value: URLs in any order, durations in seconds, paths without redundant parts."""
    text = value.strip()
    if text.startswith("['"):  # how backups of earlier versions recorded a list
        text = re.sub(r"[\[\]' ]", "", text)
    if "://" in text:
        return frozenset(normalize_url(each) for each in text.split(",") if each.strip())
    if text.startswith("/"):
        return normalize_path(text)
    if text[:1].isdigit() and text[-1].isalpha():
        with suppress(durationpy.DurationError):
            return durationpy.from_str(text).total_seconds()
    return BOOLEAN_VALUES.get(text.lower(), text)


def normalize_path(path: str) -> str:
    """Normalize an absolute path: no `.`, no `..`, no double or trailing slashes."""
    return f"/{normpath(path).lstrip('/')}"


def normalize_url(url: str) -> str:
    parts = urlsplit(url.strip())
    return f"{parts.scheme.lower()}://{parts.netloc.lower()}{parts.path.rstrip('/')}"


def serves_v2_api(flags: Mapping[str, str], version: str) -> bool:
    """Tell whether a member may hold keys of the v2 API. One of unknown version is taken by its flag."""
    removed = bool(version) and parse_vendor_version(version) >= V2_REMOVED_IN
    return is_same_value(flags.get(V2_FLAG, "false").lower(), "true") and not removed
