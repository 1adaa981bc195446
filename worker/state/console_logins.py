"""The console's files in the state directory: the key that signs sessions, login links, and sessions."""

import hashlib
import json
import secrets
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from activities.durable_files import PRIVATE_MODE, make_private_directory, rename_file, replace_file
from activities.path_checks import path_exists

KEY_BYTES = 32


@dataclass(frozen=True, slots=True)
class LoginGrant:
    """Who a link or a cookie logs in, and until when."""

    name: str
    login: str  # the method, such as `passkey`
    expires_at: float
    key: str = ""  # fingerprint of the passkey
    id: str = ""  # of the session


@dataclass(frozen=True, slots=True)
class ConsoleLogins:
    state: Path

    @property
    def directory(self) -> Path:
        return self.state / "console"

    def load_session_key(self) -> bytes:
        """Read the key, or make it. On a full disk it is not saved, so sessions end with the daemon."""
        with suppress(OSError):
            if len(key := (self.directory / "session.key").read_bytes()) == KEY_BYTES:
                return key
        key = secrets.token_bytes(KEY_BYTES)
        with suppress(OSError):
            self.write_file("session.key", key)
        return key

    def add_link(self, grant: LoginGrant) -> str:
        """Return the token of a new link. Only its hash is stored."""
        token = secrets.token_urlsafe(KEY_BYTES)
        self._write_grant(format_link_file(token), grant)
        return token

    def read_link(self, token: str) -> LoginGrant | None:
        return read_grant(self.directory / format_link_file(token))

    def remove_link(self, token: str) -> None:
        (self.directory / format_link_file(token)).unlink()

    def add_session(self, session: LoginGrant) -> None:
        self._write_grant(f"open-{session.id}.json", session)

    def list_open_sessions(self) -> list[LoginGrant]:
        return [grant for path in self.directory.glob("open-*.json") if (grant := read_grant(path))]

    def end_session(self, session: LoginGrant) -> None:
        """End a session for good. A rename needs no free space."""
        try:
            rename_file(self.directory / f"open-{session.id}.json", self.directory / f"ended-{session.id}.json")
        except FileNotFoundError:
            self._write_grant(f"ended-{session.id}.json", session)

    def has_ended(self, session: LoginGrant) -> bool:
        return path_exists(self.directory / f"ended-{session.id}.json")

    def write_file(self, name: str, data: bytes) -> Path:
        make_private_directory(self.directory)
        replace_file(self.directory / name, data, PRIVATE_MODE)
        return self.directory / name

    def _write_grant(self, name: str, grant: LoginGrant) -> None:
        """Write a grant, and remove those that have expired."""
        for path in self.directory.glob("*.json"):
            if read_grant(path) is None:
                path.unlink(missing_ok=True)
        self.write_file(name, json.dumps(asdict(grant)).encode())


def format_link_file(token: str) -> str:
    return f"link-{hashlib.sha256(token.encode(errors='replace')).hexdigest()}.json"


def read_grant(path: Path) -> LoginGrant | None:
    """Read a grant; None if it is missing, damaged or expired."""
    try:
        grant = LoginGrant(**json.loads(path.read_bytes()))
        return grant if time.time() < grant.expires_at else None
    except OSError, ValueError, TypeError:
        return None
