"""Types of single values in an inventory, and how they are written."""

import re
from pathlib import PurePosixPath
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field

UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}


def parse_duration_s(value: object) -> object:
    """Parse `15m`, `30s`, `2h` or `7d` into seconds; a plain number is already in seconds."""
    if isinstance(value, str) and value[:-1].isdigit() and value[-1:] in UNITS_S:
        return float(value[:-1]) * UNITS_S[value[-1]]
    if isinstance(value, int | float) and not isinstance(value, bool):
        return float(value)
    raise ValueError("expected a duration such as 30s, 15m, 2h or 7d")


def check_period(value: object) -> object:
    """Parse a period of minutes or more.

    A small plain number is refused: 15 would be seconds, but minutes or hours are probably meant.
    """
    if isinstance(value, int) and not isinstance(value, bool) and 0 < value < UNITS_S["m"]:
        raise ValueError(f"{value} has no unit: write for example {value}m")
    return parse_duration_s(value)


def format_setting_duration(seconds_: float) -> str:
    """Format a duration as in an inventory: 90s, 15m, 2h."""
    unit, size = next(((unit, size) for unit, size in reversed(UNITS_S.items()) if seconds_ % size == 0), ("s", 1))
    return f"{seconds_ / size:g}{unit}"


def check_url(value: str) -> str:
    parts = urlsplit(value)
    if parts.scheme not in {"http", "https"} or not parts.hostname or not parts.port or parts.path.strip("/"):
        raise ValueError("expected http(s)://host:port")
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


def check_absolute_path(value: str) -> str:
    """Check that a path is absolute and that neither a shell nor `..` can change its meaning."""
    path = PurePosixPath(value)
    if not path.is_absolute() or ".." in path.parts or str(path) != value:
        raise ValueError("expected an absolute path without .. or a trailing slash")
    return value


def is_unset(value: object) -> bool:
    """Tell whether a later field is left out of payloads, so that older versions read them and digests stay."""
    return value is None or value == ()


ResourceName = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$")]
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
Host = Annotated[str, Field(pattern=r"^[A-Za-z0-9.:-]{1,253}$")]
User = Annotated[str, AfterValidator(check_account)]
Port = Annotated[int, Field(ge=1, le=65535)]
LockMode = Literal["compliance", "governance"]
Role = Literal["kube-apiserver", "kube-controller-manager", "kube-scheduler"]


class StrictModel(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True)
