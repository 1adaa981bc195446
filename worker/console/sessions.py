"""Sessions: a cookie that names a person, and that is signed with a key of the state directory."""

import base64
import hashlib
import hmac
import json
import secrets
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict

from starlette.responses import Response

from worker.state.console_logins import ConsoleLogins, LoginGrant

SESSION_S = 12 * 3600


class Sessions:
    def __init__(self, logins: ConsoleLogins) -> None:
        self.logins = logins
        self._key = logins.load_session_key()
        self._ended: set[str] = set()

    def start_session(self, response: Response, *, origin: str, name: str, login: str, fingerprint: str) -> None:
        session = LoginGrant(name, login, time.time() + SESSION_S, fingerprint, secrets.token_hex(16))
        if fingerprint:
            with suppress(OSError):  # a full disk keeps nobody out
                self.logins.add_session(session)
        set_cookie(response, origin, self.encode_session(session, origin), SESSION_S)

    def end_session(self, response: Response, origin: str, session: LoginGrant) -> None:
        """Remove the cookie, and refuse every copy of it."""
        self._ended.add(session.id)
        with suppress(OSError):  # on a full disk, the session stays ended until the daemon starts again
            self.logins.end_session(session)
        set_cookie(response, origin, "", 0)

    def encode_session(self, session: LoginGrant, origin: str) -> str:
        payload = base64.urlsafe_b64encode(json.dumps(asdict(session)).encode()).decode().rstrip("=")
        return f"{payload}.{self._sign(payload, origin)}"

    def read_session(self, cookies: Mapping[str, str], origin: str) -> LoginGrant | None:
        """Return the session; None unless its cookie is genuine, was made for this origin, and is still valid."""
        payload, _, signature = cookies.get(format_cookie_name(origin), "").partition(".")
        if not hmac.compare_digest(signature.encode(), self._sign(payload, origin).encode()):
            return None
        session = LoginGrant(**json.loads(base64.urlsafe_b64decode(f"{payload}==")))
        has_ended = session.id in self._ended or self.logins.has_ended(session)
        return session if time.time() < session.expires_at and not has_ended else None

    def _sign(self, payload: str, origin: str) -> str:
        return hmac.new(self._key, f"{origin} {payload}".encode(), "sha256").hexdigest()


def format_cookie_name(origin: str) -> str:
    """Name the cookie after the origin, because a browser shares cookies between the ports of a host."""
    prefix = "__Host-" if origin.startswith("https:") else ""
    return f"{prefix}quorate-{hashlib.sha256(origin.encode()).hexdigest()[:8]}"


def set_cookie(response: Response, origin: str, value: str, max_age_s: int) -> None:
    # With `SameSite=Strict`, a link in a chat would open the console logged out.
    name, is_secure = format_cookie_name(origin), origin.startswith("https:")
    response.set_cookie(name, value, max_age_s, secure=is_secure, httponly=True, samesite="lax")
