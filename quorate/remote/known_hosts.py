"""Read OpenSSH's file of pinned host keys, compare it with the keys that a host shows, and replace one key.

paramiko's reader is not used: it refuses the whole file if one line has `@revoked`, and understands no patterns.
"""

import base64
import binascii
import hashlib
import hmac
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Literal

from quorate.common.advice import advise
from quorate.common.errors import BadInput, Refusal

HostKeyState = Literal["equal", "differs", "revoked", "not pinned", "not shown"]


@dataclass(frozen=True, slots=True)
class HostKey:
    """A machine's public key: type and base64, as written in known_hosts."""

    type: str
    base64: str

    @property
    def fingerprint(self) -> str:
        """Fingerprint in the format of `ssh-keygen -lf`."""
        digest = hashlib.sha256(base64.b64decode(self.base64)).digest()
        return "SHA256:" + base64.b64encode(digest).decode().rstrip("=")

    def __str__(self) -> str:
        return f"{self.type} {self.fingerprint}"


@dataclass(frozen=True, slots=True)
class PinnedKeys:
    """The pinned keys of one machine; a revoked key is refused even if it is pinned too."""

    keys: tuple[HostKey, ...] = ()
    revoked: tuple[HostKey, ...] = ()
    authorities: tuple[HostKey, ...] = ()

    def accept(self, key: HostKey) -> bool:
        return key in self.keys and key not in self.revoked

    @property
    def types(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(key.type for key in self.keys))


@dataclass(frozen=True, slots=True)
class KnownHostsLine:
    """One line that pins a key; its names are patterns or hashes."""

    marker: str
    names: tuple[str, ...]
    key: HostKey

    def covers(self, name: str) -> bool:
        if any(each[:1] == "!" and matches_host(each[1:], name) for each in self.names):
            return False
        return any(matches_host(each, name) for each in self.names)


@dataclass(frozen=True, slots=True)
class HostKeyRow:
    """One type of key of one machine: the pinned keys and the one that it shows."""

    type: str
    pinned: tuple[str, ...]
    shown: str
    standing: HostKeyState


def format_known_host_name(host: str, port: int = 22) -> str:
    """Format a host's name for known_hosts; a port other than 22 is part of it."""
    return host if port == 22 else f"[{host}]:{port}"


def find_pinned_keys(text: str, name: str) -> PinnedKeys:
    """Find the keys for a name.

    As in ssh, a line without a port also counts for a port that has no key of that type.
    """
    found = _collect_keys(text, name)
    if not name.startswith("["):
        return found
    anywhere = _collect_keys(text, name[1:].rpartition("]:")[0])
    return PinnedKeys(
        (*found.keys, *(key for key in anywhere.keys if key.type not in found.types)),
        _drop_repeats(found.revoked + anywhere.revoked),
        _drop_repeats(found.authorities + anywhere.authorities),
    )


def _collect_keys(text: str, name: str) -> PinnedKeys:
    found = [line for _, line in parse_known_hosts(text) if line and line.covers(name)]

    def of(marker: str) -> tuple[HostKey, ...]:
        return _drop_repeats(line.key for line in found if line.marker == marker)

    return PinnedKeys(of(""), of("@revoked"), of("@cert-authority"))


def _drop_repeats(keys: Iterable[HostKey]) -> tuple[HostKey, ...]:
    return tuple(dict.fromkeys(keys))


def compare_host_keys(pinned: PinnedKeys, shown: Iterable[HostKey]) -> tuple[HostKeyRow, ...]:
    """Compare by type of key, pinned types first."""
    seen = {key.type: key for key in shown}
    types = dict.fromkeys((*pinned.types, *seen))
    return tuple(build_host_key_comparison(pinned, kind, seen.get(kind)) for kind in types)


def build_host_key_comparison(pinned: PinnedKeys, kind: str, shown: HostKey | None) -> HostKeyRow:
    known = tuple(key.fingerprint for key in pinned.keys if key.type == kind)
    return HostKeyRow(kind, known, shown.fingerprint if shown else "", get_host_key_state(pinned, kind, shown))


def get_host_key_state(pinned: PinnedKeys, kind: str, shown: HostKey | None) -> HostKeyState:
    if shown is None:
        return "not shown"
    if shown in pinned.revoked:
        return "revoked"
    if shown in pinned.keys:
        return "equal"
    return "differs" if kind in pinned.types else "not pinned"


def compare_host_authorities(pinned: PinnedKeys, found: HostKey | None) -> HostKeyRow:
    """Build the row of the certificate authorities; `found` is the one that signed the certificate shown."""
    known = tuple(key.fingerprint for key in pinned.authorities)
    return HostKeyRow("@cert-authority", known, found.fingerprint if found else "", "equal" if found else "not shown")


def is_host_trusted(rows: Iterable[HostKeyRow]) -> bool:
    """Whether a pinned key is shown and no key differs or is revoked."""
    found = {row.standing for row in rows}
    return "equal" in found and not found & {"differs", "revoked"}


def replace_host_key(text: str, name: str, key: HostKey) -> str:
    """Return the file with `key` as the only one of its type for that name; other lines are unchanged.

    A key that is pinned by a pattern covers other machines too, so its replacement is refused.
    """
    if key in find_pinned_keys(text, name).revoked:
        raise Refusal(f"{key} is marked @revoked for {name}: nothing was changed")
    out: list[str] = []
    at: int | None = None
    for number, (raw, line) in enumerate(parse_known_hosts(text), 1):
        if line is None or line.marker or line.key.type != key.type or not line.covers(name):
            out.append(raw)
            continue
        at = len(out) if at is None else at
        if rest := _drop_name(line, name, number):
            out.append(raw.replace(",".join(line.names), ",".join(rest), 1))
    out.insert(len(out) if at is None else at, f"{name} {key.type} {key.base64}")
    return "\n".join(out) + "\n"


def _drop_name(line: KnownHostsLine, name: str, number: int) -> tuple[str, ...]:
    covering = [each for each in line.names if matches_host(each, name)]
    if any(set(each) & set("*?") and each[:1] != "|" for each in covering):
        raise BadInput(
            f"line {number} pins {line.key} for {', '.join(covering)}, which covers more hosts than {name}: "
            "nothing was changed",
            next=advise("hosts ls", comment="after you split that line by hand into one line for each name"),
        )
    return tuple(each for each in line.names if each not in covering)


def parse_known_hosts(text: str) -> Iterator[tuple[str, KnownHostsLine | None]]:
    """Parse every line; each is returned with its original text."""
    for raw in text.splitlines():
        yield raw, parse_known_hosts_line(raw)


def parse_known_hosts_line(raw: str) -> KnownHostsLine | None:
    """Parse a line; None for a comment and for lines that ssh ignores: keys of protocol 1, or no key at all."""
    words = raw.removeprefix("\ufeff").split()
    marker = words.pop(0) if words and words[0].startswith("@") else ""
    if len(words) < 3 or raw.lstrip().startswith("#"):
        return None
    names, kind, encoded = words[:3]
    try:
        base64.b64decode(encoded, validate=True)
    except binascii.Error, ValueError:
        return None
    if kind.isdigit():
        return None
    return KnownHostsLine(marker, tuple(names.split(",")), HostKey(kind, encoded))


def matches_host(pattern: str, name: str) -> bool:
    """Match a name against an entry: a name, a pattern with * and ?, or a hashed name."""
    if pattern.startswith("|1|"):
        return _matches_hashed_name(pattern, name)
    return matches_pattern(pattern.lower(), name.lower())


def matches_pattern(pattern: str, name: str) -> bool:
    """Whether an OpenSSH pattern with * and ? matches a name."""
    wanted = "".join({"*": ".*", "?": "."}.get(each, re.escape(each)) for each in pattern)
    return re.fullmatch(wanted, name) is not None


def _matches_hashed_name(pattern: str, name: str) -> bool:
    try:
        salt, digest = (base64.b64decode(each) for each in pattern.split("|")[2:4])
    except ValueError:
        return False
    return hmac.compare_digest(hmac.digest(salt, name.encode(), "sha1"), digest)
