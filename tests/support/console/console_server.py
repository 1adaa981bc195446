"""A console in the test's own process, and requests to it without a browser."""

import base64
import http.client
import json
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from secrets import token_hex
from urllib.parse import urlencode, urlsplit

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.common.ssh_signatures import PASSKEY_TYPE, format_fingerprint, pack_string
from quorate.inventory.console_settings import Console, ConsolePerson
from tests.support.monitoring.sample_fleet import SettableFleetSource, build_fleet_inventory
from worker.console.request import ConsoleBackend, format_cookie_name
from worker.console.server import serve_console
from worker.inventory_file import Settings
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.fleet import Fleet
from worker.state.console_logins import LoginGrant


@dataclass(frozen=True)
class HttpAnswer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        """The body, without the marks that keep a browser from breaking the words of a command."""
        return re.sub(r'<span class="whole">([^<]*)</span>', r"\1", self.body.decode())

    @property
    def json(self) -> dict:
        return json.loads(self.body)

    @property
    def cookie(self) -> str:
        return self.headers["Set-Cookie"].partition(";")[0]


def send_request(url: str, *, cookie="", form=None, headers=None, method="", connection=None) -> HttpAnswer:
    """Send what a browser sends; with `form` it is a POST. A header whose value is None is left out."""
    parts = urlsplit(url)
    sent = {"Host": parts.netloc, "Cookie": cookie or None}
    if form is not None:
        sent |= {"Origin": f"{parts.scheme}://{parts.netloc}", "Sec-Fetch-Site": "same-origin"}
        sent |= {"Content-Type": "application/x-www-form-urlencoded"}
    connection = connection or http.client.HTTPConnection("127.0.0.1", parts.port, timeout=90)
    try:
        connection.request(
            method or ("GET" if form is None else "POST"),
            url.partition(parts.netloc)[2],
            urlencode(form) if isinstance(form, dict) else form,
            {name: value for name, value in (sent | (headers or {})).items() if value is not None},
        )
        answer = connection.getresponse()
        return HttpAnswer(answer.status, answer.headers, answer.read())
    finally:
        connection.close()


def make_public_passkey() -> str:
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    point = key.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    blob = b"".join(map(pack_string, (PASSKEY_TYPE.encode(), b"nistp256", point, b"localhost")))
    return f"{PASSKEY_TYPE} {base64.b64encode(blob).decode()}"


@dataclass
class RunningConsole:
    """`get` and `post` block. If the answer needs a worker in the test's event loop, call them in a thread."""

    backend: ConsoleBackend
    url: str  # http://localhost:PORT, which is also `console.url`

    @property
    def settings(self) -> Settings:
        return self.backend.settings

    def edit_inventory(self, **fields) -> None:
        """Put an edit in force, as a reload does."""
        settings = replace(self.settings, inventory=self.settings.inventory.model_copy(update=fields))
        self.backend.operations.settings = self.backend.wiring.settings = settings

    def edit_console(self, **fields) -> None:
        self.edit_inventory(console=self.settings.inventory.console.model_copy(update=fields))

    def make_cookie(self, name="kim", *, may="operate", lasts_s=3600) -> str:
        """Log in an operator by a link, or a viewer by a passkey that is added to the inventory."""
        session = LoginGrant(name, "link", time.time() + lasts_s, id=token_hex(8))
        if may == "view":
            person = ConsolePerson(name=name, key=make_public_passkey())
            self.edit_console(people=(*self.settings.inventory.console.people, person))
            session = replace(session, login="passkey", key=format_fingerprint(person.key))
        return f"{format_cookie_name(self.url)}={self.backend.sessions.encode_session(session, self.url)}"

    def get(self, path: str, *, cookie=None, **options) -> HttpAnswer:
        """Ask as the operator kim, or with `cookie`; "" is nobody."""
        return send_request(self.url + path, cookie=self.make_cookie() if cookie is None else cookie, **options)

    def post(self, path: str, form=None, **options) -> HttpAnswer:
        return self.get(path, form=form or {}, **options)


@contextmanager
def run_console(settings: Settings, fleet_source, *, client=None, wiring=None) -> Iterator[RunningConsole]:
    """Serve the inventory's console, or one on a free port. `client` is Temporal's, for pages that ask it."""
    console = settings.inventory.console or Console(listen="127.0.0.1:0")
    backend = ConsoleBackend(wiring or Wiring(settings, "test"), OperationsClient(settings, client), fleet_source)
    with serve_console(backend, console) as address:
        running = RunningConsole(backend, address.replace("127.0.0.1", "localhost"))
        running.edit_inventory(console=console.model_copy(update={"url": console.url or running.url}))
        yield running


def run_fleet_console(fleet: Fleet, root: Path, *, console=None, **options):
    """Serve a sample fleet. `backend.fleet_source.set_fleet` changes it."""
    inventory = build_fleet_inventory(fleet, root).model_copy(update={"console": console})
    return run_console(Settings(root / "quorate.yaml", inventory), SettableFleetSource(fleet), **options)
