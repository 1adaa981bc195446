"""The input of a handler: a request that has passed the guards, its session, and the daemon's services."""

import base64
import hashlib
import hmac
import json
import re
import secrets
import time
from collections.abc import Awaitable, Callable, Hashable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from functools import cached_property
from http import HTTPStatus
from urllib.parse import quote, urlencode

import structlog
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response

from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.errors import BadInput
from quorate.common.ssh_signatures import format_fingerprint
from worker.console.events import EventStreams, ReadCache
from worker.console.rendering import TEMPLATES
from worker.console.request_checks import RateLimits, Sender
from worker.inventory_file import Settings
from worker.runtime.operations_client import OperationsClient, get_version
from worker.runtime.wiring import Wiring
from worker.service.console.authentication import LINK, PROXY, ConsolePeople, PasskeyLogins, Person
from worker.service.console.named_commands import add_actor
from worker.service.diagnosis.fleet import Fleet, FleetSource
from worker.service.operations.sandbox_advice import complete_advice
from worker.service.store_reads import StoreReads
from worker.state.console_logins import ConsoleLogins, LoginGrant

OWN_PATH = re.compile(r"/(?![/\\])[!-~]*")  # a browser takes `//` and `/\` for the beginning of another host
log = structlog.get_logger("quorate.console")


class ConsoleBackend:
    """The services of all requests. The daemon replaces `fleet_source` when it becomes active or stands by."""

    def __init__(self, wiring: Wiring, operations: OperationsClient, fleet_source: FleetSource) -> None:
        self.wiring, self.operations, self.fleet_source = wiring, operations, fleet_source
        self.is_standby = False
        self.version = get_version()
        self.sessions = Sessions(ConsoleLogins(self.settings.state))
        self.passkey_logins = PasskeyLogins()
        self.rates, self.cache, self.events = RateLimits(), ReadCache(), EventStreams()
        self.store_reads = StoreReads()
        self._people = ConsolePeople(self.settings.inventory)

    @property
    def settings(self) -> Settings:
        return self.operations.settings

    @property
    def people(self) -> ConsolePeople:
        """The people of the inventory in force."""
        if self._people.inventory is not (inventory := self.settings.inventory):
            self._people = ConsolePeople(inventory)
        return self._people


@dataclass
class ConsoleRequest:
    http: Request
    backend: ConsoleBackend
    sender: Sender
    path: Mapping[str, str] = field(default_factory=dict)  # the parameters in the route's path
    form: Mapping[str, str] = field(default_factory=dict)
    field_errors: dict[str, BadInput] = field(default_factory=dict)  # by the name of the field
    marks_fields: bool = False  # the answer is the page with the form, which marks a wrong field

    @property
    def query(self) -> QueryParams:
        return self.http.query_params

    @property
    def is_refresh(self) -> bool:
        """Whether the script fetches an open page again."""
        return "X-Quorate-Refresh" in self.http.headers

    @property
    def wiring(self) -> Wiring:
        return self.backend.wiring

    @property
    def operations(self) -> OperationsClient:
        return self.backend.operations

    @property
    def fleet_source(self) -> FleetSource:
        return self.backend.fleet_source

    @cached_property
    def settings(self) -> Settings:
        return self.backend.settings

    @cached_property
    def fleet(self) -> Fleet:
        return self.fleet_source.get_fleet()

    @cached_property
    def visitor(self) -> Person | None:
        """The person, on a route that needs no login; None if nobody has logged in."""
        return self.identify_person()

    @property
    def person(self) -> Person:
        assert self.visitor, "the route needs a login"
        return self.visitor

    @property
    def next_path(self) -> str:
        """The page that a person wanted before they were asked to log in."""
        path = self.form.get("next") or self.query.get("next", "")
        return path if OWN_PATH.fullmatch(path) else "/"

    def read_field[T](self, name: str, parse: Callable[[str], T]) -> T | None:
        """Parse what a person has typed. None if it is empty, or if it is wrong and the page can say so."""
        try:
            return parse(text) if (text := ",".join(self.query.getlist(name))) else None
        except BadInput as error:
            if not self.marks_fields:
                raise
            self.field_errors[name] = error
            return None

    def read_session(self) -> LoginGrant | None:
        return self.backend.sessions.read_session(self.http.cookies, self.sender.origin)

    def identify_person(self) -> Person | None:
        people = self.backend.people
        if self.sender.proxy_user and (person := people.find_person(self.sender.proxy_user, PROXY)):
            return person
        session = self.read_session()
        if session is None or (session.login == LINK and not self.sender.is_local):
            return None
        return people.find_person(session.name, session.login, session.key)

    def log_in(self, *, name: str, login: str, key: str = "", path: str = "") -> Response:
        """Start a session, and go to `path` or to the page that the person wanted. `key` is their public passkey."""
        response, fingerprint = self.redirect(path or self.next_path), format_fingerprint(key) if key else ""
        self.backend.sessions.start_session(
            response, origin=self.sender.origin, name=name, login=login, fingerprint=fingerprint
        )
        log.info("login", person=name, login=login, key=fingerprint, address=self.sender.address)
        return response

    def render(self, template: str, /, **values: object) -> Response:
        """Render a template. It also gets `request` and `now`."""
        page = TEMPLATES.get_template(template).render({"request": self, "now": time.time(), **values})
        is_wrong = self.field_errors and not self.is_refresh  # the script shows a page only after a success
        status = HTTPStatus.BAD_REQUEST if is_wrong else HTTPStatus.OK
        return HTMLResponse(page.encode(errors="backslashreplace"), status)

    def redirect(self, path: str) -> Response:
        return RedirectResponse(path, HTTPStatus.SEE_OTHER)

    def build_link(self, **changes: object) -> str:
        """Return the address of this page with other parameters. An empty value removes a parameter."""
        kept = [(name, value) for name, value in self.query.multi_items() if name not in changes]
        query = urlencode([(name, value) for name, value in (*kept, *changes.items()) if value])
        return quote(self.http.scope["path"]) + (f"?{query}" if query else "")

    def format_advice(self, advice: Advice) -> str:
        """Format a command that works in any directory of the daemon's machine."""
        config = self.settings.source or self.settings.path
        return complete_advice(advice, lambda: self.settings.inventory, NO_ADVICE).format_line(config=str(config))

    def format_own_command(self, advice: Advice) -> str:
        """Format a command that the person copies from a page. It runs under their name, whatever the account is."""
        return self.format_advice(add_actor(advice, self.visitor.name) if self.visitor else advice)

    async def read_cached[T](self, key: Hashable, max_age_s: float, read: Callable[[], Awaitable[T]]) -> T:
        """Share a read with all other requests. Every action empties the cache."""
        return await self.backend.cache.read_value(key, max_age_s, read)


# Sessions: a cookie that names a person, and that is signed with a key of the state directory.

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
