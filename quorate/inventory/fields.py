"""Types of single values in an inventory, and how they are written."""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import pairwise
from pathlib import PurePosixPath
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field

from quorate.common.quantities import NUMBER, UNITS_S, read_duration_s

# No character of it means anything in a shell word, a path, a label or etcd's --initial-cluster.
MEMBER_NAME = r"\w[\w.:@-]*"
RESOURCE_NAME = r"^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$"
NAME_BYTES_MAX = 253
USUAL_URL = re.compile(r"https?://([a-z0-9.-]+):([1-9][0-9]{0,3}|[1-5][0-9]{4})")


def parse_duration_s(value: object) -> float:
    """Parse `30s`, `1h30m`, `1.5h`, `500ms` or `15 min` into seconds; a plain number is already in seconds."""
    if isinstance(value, str):
        if re.fullmatch(NUMBER, value):
            return float(value)
        if (seconds := read_duration_s(value)) is not None:
            return seconds
    elif isinstance(value, float) or (isinstance(value, int) and not isinstance(value, bool) and abs(value) < 1e300):
        return float(value)
    raise ValueError("expected a duration such as 30s, 15m, 1h30m or 7d")


def check_period(value: object) -> float:
    """Parse a period of minutes or more.

    A small plain number is refused: 15 would be seconds, but minutes, hours or days are probably meant.
    """
    seconds = parse_duration_s(value)
    is_whole_number = isinstance(value, int) or (isinstance(value, str) and value.isdigit())
    if is_whole_number and 0 < seconds < UNITS_S["m"]:
        raise ValueError(f"{value} has no unit: write {value}d for days, {value}h for hours or {value}m for minutes")
    return seconds


def format_setting_duration(seconds_: float) -> str:
    """Format a duration as in an inventory: 90s, 15m, 2h."""
    unit, size = next(((unit, size) for unit, size in reversed(UNITS_S.items()) if seconds_ % size == 0), ("s", 1))
    return f"{seconds_ / size:g}{unit}"


def split_url(url: str) -> tuple[str, int | None]:
    """Return host and port. A large inventory has thousands of URLs, and `urlsplit` is slow."""
    if usual := USUAL_URL.fullmatch(url):
        return usual[1], int(usual[2])
    parts = urlsplit(url)
    return parts.hostname or "", parts.port


def check_url(value: str) -> str:
    if USUAL_URL.fullmatch(value):
        return value
    try:
        parts = urlsplit(value)
        valid = parts.scheme in {"http", "https"} and parts.hostname and parts.port and not parts.path.strip("/")
    except ValueError:  # its message quotes the port, which may be a password
        valid = False
    if not valid:
        raise ValueError("expected http(s)://host:port")
    return value


def check_member_name(value: str) -> str:
    if not re.fullmatch(MEMBER_NAME, value) or len(value.encode()) > NAME_BYTES_MAX:
        raise ValueError("expected letters, digits and _ . - : @, with a letter, a digit or _ first")
    return value


def check_label_name(value: str) -> str:
    if not re.fullmatch(r"\w[\w./-]{0,252}", value):
        raise ValueError("expected letters, digits and _ . - / in the name of a label, such as region")
    return value


def check_label_value(value: str) -> str:
    """Refuse what a filter such as `region=eu,team=db` could not name."""
    if not re.fullmatch(r"[^,=]{1,63}", value) or not value.isprintable() or value != value.strip():
        raise ValueError("expected 1 to 63 printable characters, without a comma, = or a space at either end")
    return value


def check_host(value: str) -> str:
    if not re.fullmatch(r"(?!-)[A-Za-z0-9_.:-]{1,253}", value):
        raise ValueError("expected a host name or an IP address, without brackets, user or scheme")
    return value


def check_listen_address(value: str) -> str:
    parts = urlsplit(f"//{value}")
    try:
        port = parts.port
    except ValueError:
        port = None
    if not parts.hostname or port is None or parts.netloc != value or "@" in value:
        raise ValueError("expected host:port, such as 127.0.0.1:9642 or [::1]:9642")
    return value


def check_account(value: str) -> str:
    """Check a user name by ssh's rules; names from a directory service have dots, `@`, a backslash or a space."""
    if not 0 < len(value) < 256 or re.search(r"""^-|\\$|\s-|[\x00-\x1f\x7f'`";&<>|(){}]""", value):
        raise ValueError("expected an account name, such as root, ann.smith, svc@ad.example.com or CORP\\ann")
    return value


@lru_cache(maxsize=256)  # most clusters have the same paths
def check_absolute_path(value: str) -> str:
    """Check that a path is absolute and that neither a shell nor `..` can change its meaning."""
    path = PurePosixPath(value)
    if not path.is_absolute() or ".." in path.parts or str(path) != value:
        raise ValueError("expected an absolute path without .. or a trailing slash")
    return value


def list_repeated(values: Iterable[str]) -> list[str]:
    """List the values that occur more than once, sorted."""
    return sorted({first for first, second in pairwise(sorted(values)) if first == second})


def join_some(texts: Sequence[str], separator: str = ", ", *, limit: int = 20) -> str:
    """Join the first texts, and count the others."""
    more = [f"and {len(texts) - limit:,} more"] if len(texts) > limit else []
    return separator.join([*texts[:limit], *more])


def is_unset(value: object) -> bool:
    """Tell whether a later field is left out of payloads, so that older versions read them and digests stay."""
    return value is None or value == ()


ResourceName = Annotated[str, Field(pattern=RESOURCE_NAME)]
MemberName = Annotated[str, AfterValidator(check_member_name)]
Labels = dict[Annotated[str, AfterValidator(check_label_name)], Annotated[str, AfterValidator(check_label_value)]]
UnitName = Annotated[str, Field(pattern=r"^[A-Za-z0-9@_.-]{1,200}\.service$")]
AbsolutePath = Annotated[str, AfterValidator(check_absolute_path)]
Url = Annotated[str, AfterValidator(check_url)]
Duration = Annotated[float, BeforeValidator(parse_duration_s)]
Period = Annotated[float, BeforeValidator(check_period)]
Reference = Annotated[
    str,
    Field(
        pattern=r"^(env:[A-Za-z_][A-Za-z0-9_]*|file:/.+)$",
        description="env:NAME or file:/absolute/path, not the secret itself",
    ),
]
Identity = Annotated[
    str,
    Field(
        pattern=r"^(env:[A-Za-z_][A-Za-z0-9_]*|file:/.+|agent|agent:SHA256:[A-Za-z0-9+/]{43})$",
        description="env:NAME, file:/absolute/path, agent (any key of the SSH agent) or agent:SHA256:… (that key)",
    ),
]
Recipient = Annotated[
    str,
    Field(
        pattern=r"^(age1[0-9a-z]+|ssh-(ed25519|rsa) [A-Za-z0-9+/=]+( .*)?)$",
        description="age1… (a native key or one of a plugin) or an SSH public key (ssh-ed25519 …, ssh-rsa …)",
    ),
]
Host = Annotated[str, AfterValidator(check_host)]
User = Annotated[str, AfterValidator(check_account)]
Port = Annotated[int, Field(ge=1, le=65535)]
LockMode = Literal["compliance", "governance"]
Role = Literal["kube-apiserver", "kube-controller-manager", "kube-scheduler"]


class StrictModel(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, coerce_numbers_to_str=True)
