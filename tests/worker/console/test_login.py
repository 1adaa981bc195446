"""Logins by a link and by a proxy, sessions, and the listeners beyond plain loopback."""

import http.client
import socket
import ssl
import stat
import time

import pytest
from pydantic import ValidationError
from starlette.exceptions import HTTPException
from starlette.requests import Request

from deploy.lab.pki import create_authority
from quorate.common.errors import Denied, Unreachable
from quorate.common.ssh_signatures import format_fingerprint
from quorate.inventory.console_settings import Console
from quorate.inventory.policies import Approval
from tests.support.console.console_server import make_public_passkey, run_fleet_console, send_request
from tests.support.monitoring.sample_fleet import build_fleet, build_health
from worker.console.request import Sessions
from worker.console.request_checks import check_request, is_own_address
from worker.runtime.temporal_server import find_free_port
from worker.state.console_logins import LoginGrant

URL = "https://quorate.example.org"
PEOPLE = [{"name": "kim", "may": "operate"}, {"name": "Zoë"}]
TLS = {"cert": "file:/web.crt", "key": "file:/web.key"}
PUBLIC = {"listen": "0.0.0.0:9643", "url": URL, "tls": TLS, "people": PEOPLE}


def serve(root, **settings):
    return run_fleet_console(build_fleet(build_health()), root, console=Console(**settings) if settings else None)


@pytest.fixture
def console(tmp_path):
    with serve(tmp_path) as running:
        yield running


def make_link(console, login="link", lasts_s=60):
    return f"/login?token={console.backend.sessions.logins.add_link(LoginGrant('ann', login, time.time() + lasts_s))}"


def test_link_logs_an_operator_in_once(console):
    link = make_link(console)
    answer = console.get(link, cookie="")
    assert {"HttpOnly", "SameSite=lax", "Max-Age=43200"} <= set(answer.headers["Set-Cookie"].split("; "))
    assert 'ann<span class="soft">, operator' in console.get("/", cookie=answer.cookie).text
    assert console.get(link, cookie="").status == 403


def test_expired_link_and_expired_or_edited_cookie_are_refused(console):
    assert console.get(make_link(console, lasts_s=-1), cookie="").status == 403
    payload, signature = console.make_cookie("ann").partition(".")[0], console.make_cookie().partition(".")[2]
    for cookie in (console.make_cookie(lasts_s=-1), f"{payload}.{signature}", payload, f"{payload}.é"):
        assert console.get("/", cookie=cookie).status == 401


def test_forwarded_request_is_not_taken_for_loopback(console):
    link = make_link(console)
    for header in ("Forwarded", "X-Forwarded-For", "X-Real-IP", "Via"):
        assert console.get(link, cookie="", headers={header: "127.0.0.1"}).status == 403
        assert console.get("/", headers={header: "127.0.0.1"}).status == 401


def test_sixth_login_in_a_minute_is_refused_after_five_failures(console):
    assert [console.get("/login?token=x", cookie="").status for _ in range(6)] == [403] * 5 + [429]
    link = make_link(console)
    assert console.get(link, cookie="").status == 429
    console.backend.rates.failed_logins.clock = lambda: time.monotonic() + 60
    assert console.get(link, cookie="").status == 303


def test_login_leads_only_to_a_page_of_the_console(console):
    for target in (
        "//other.example",
        "/%5Cother.example",
        "https://other.example",
        "/%09/other.example",
        "/a%0d%0ab",
    ):
        assert console.get(f"/login?next={target}").headers["Location"] == "/"
    assert console.get("/login?next=/clusters/demo").headers["Location"] == "/clusters/demo"


def test_invitation_opens_no_page_of_the_fleet(console):
    answer = console.get(make_link(console, "invitation"), cookie="")
    assert answer.headers["Location"] == "/passkey"
    assert {console.get(path, cookie=answer.cookie).status for path in ("/", "/.json", "/events")} == {401}


def test_session_follows_the_inventory(console):
    cookie = console.make_cookie("lee", may="view")
    (lee,) = console.settings.inventory.console.people
    assert ", operator" not in console.get("/", cookie=cookie).text
    console.edit_console(people=(lee.model_copy(update={"may": "operate"}),))
    assert ", operator" in console.get("/", cookie=cookie).text
    for people in ((lee.model_copy(update={"key": make_public_passkey()}),), ()):
        console.edit_console(people=people)
        assert console.get("/", cookie=cookie).status == 401


def test_key_of_an_approver_does_not_get_the_rights_of_an_operator_of_the_same_name(console):
    key = make_public_passkey()
    approval = Approval(people=2, approvers=[{"name": "kim", "ssh_key": key}])
    cluster = console.settings.get_cluster("demo").model_copy(update={"approval": approval})
    console.edit_inventory(console=Console(people=PEOPLE), clusters={"demo": cluster})
    assert not console.backend.people.find_person("kim", "passkey", format_fingerprint(key)).can_operate
    assert console.backend.people.find_person("kim", "proxy").can_operate


@pytest.mark.parametrize(("connections", "receive_s"), [(1, 600), (600, 0.1)])
def test_connection_without_a_tls_handshake_is_counted_and_ended(tmp_path, monkeypatch, connections, receive_s):
    monkeypatch.setattr("worker.console.request_checks.CONNECTIONS", connections)
    monkeypatch.setattr("worker.console.request_checks.RECEIVE_S", receive_s)
    create_authority("ca").sign("web").write(tmp_path, "web")
    port, tls = find_free_port(), {"cert": f"file:{tmp_path}/web.crt", "key": f"file:{tmp_path}/web.key"}
    with (
        serve(tmp_path, listen=f"127.0.0.1:{port}", url=URL, tls=tls),
        socket.create_connection(("127.0.0.1", port)),
        socket.create_connection(("127.0.0.1", port), timeout=30) as second,
    ):
        assert second.recv(1) == b""


def test_logout_ends_copies_of_the_cookie_and_a_restart_keeps_the_others(console):
    ended, kept = console.make_cookie(), console.make_cookie()
    assert console.post("/logout", cookie=ended).status == 303
    assert console.get("/", cookie=ended).status == 401
    console.backend.sessions = Sessions(console.backend.sessions.logins)
    assert [console.get("/", cookie=each).status for each in (ended, kept)] == [401, 200]


def test_proxy_on_a_unix_socket_names_the_person_and_loopback_cannot(tmp_path_factory):
    root = tmp_path_factory.mktemp("proxy")
    settings = {"listen": f"unix:{root}/s", "url": URL, "people": PEOPLE, "proxy": {"header": "X-User"}}

    def ask_as(name):
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(f"{root}/s")
        return send_request(f"{URL}/", headers={"X-User": name and name.encode()}, connection=connection)

    with serve(root, **settings) as console:
        assert stat.S_IMODE((root / "s").stat().st_mode) == 0o660
        with pytest.raises(Unreachable, match="in use"), serve(root, **settings):
            pass
        assert [ask_as(name).status for name in ("kim", "Zoë", "stranger", None)] == [200, 200, 403, 401]
        assert [", operator" in ask_as(name).text for name in ("kim", "Zoë")] == [True, False]
        assert console.get("/", cookie="", headers={"X-User": "kim"}).status == 403
    assert not (root / "s").exists()


def test_header_of_the_proxy_counts_only_once_and_from_a_listed_address():
    console = Console(**PUBLIC, proxy={"header": "X-User", "from": ["203.0.113.4/31"]})

    def check(address, *names):
        headers = [(b"host", b"quorate.example.org"), (b"x-forwarded-for", b"a, b"), *((b"x-user", n) for n in names)]
        scope = {"type": "http", "method": "GET", "raw_path": b"/", "query_string": b"", "headers": headers}
        sender = check_request(Request({**scope, "client": (address, 1)}), console)
        return sender.proxy_user, sender.address

    assert check("203.0.113.5", b"kim") == check("::ffff:203.0.113.5", b"kim") == ("kim", "b")
    assert check("203.0.113.6") == ("", "203.0.113.6")
    for request in (("203.0.113.6", b"kim"), ("127.0.0.1", b"kim"), ("203.0.113.5", b"kim", b"lee")):
        with pytest.raises(HTTPException, match="403"):
            check(*request)
    assert is_own_address("127.0.0.2")


def test_tls_serves_a_renewed_certificate_and_a_secure_cookie(tmp_path):
    port, old, new = find_free_port(), create_authority("old"), create_authority("new")
    url, tls = f"https://localhost:{port}", {"cert": f"file:{tmp_path}/web.crt", "key": f"file:{tmp_path}/web.key"}
    old.sign("web", hosts=("localhost",)).write(tmp_path, "web")

    def log_in(authority):
        context = ssl.create_default_context(cadata=authority.pair.cert.decode())
        connection = http.client.HTTPSConnection("localhost", port, context=context)
        return send_request(url + make_link(console), connection=connection).headers["Set-Cookie"]

    with serve(tmp_path, listen=f"127.0.0.1:{port}", url=url, tls=tls) as console:
        assert log_in(old).startswith("__Host-")
        new.sign("web", hosts=("localhost",)).write(tmp_path, "web")
        assert "; Secure" in log_in(new)
        (tmp_path / "web.key").write_bytes(old.pair.key)
        assert "; Secure" in log_in(new)
    with pytest.raises(Denied, match="not a certificate and its key"), serve(tmp_path, url=url, tls=tls):
        pass


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"listen": "0.0.0.0:9643"}, "needs tls and url and people"),
        ({**PUBLIC, "tls": None}, "needs tls"),
        ({**PUBLIC, "url": "http://quorate.example.org"}, "http is only for localhost"),
        ({**PUBLIC, "url": f"{URL}/console"}, "without a path"),
        ({**PUBLIC, "proxy": {"header": "X-User"}}, "expected proxy.from"),
        ({**PUBLIC, "proxy": {"header": "X-User", "from": ["0.0.0.0/0"]}}, "can connect from loopback"),
        ({"proxy": {"header": "X-User", "from": ["10.0.0.5"]}}, "needs `listen: unix"),
        ({"people": [{"name": "kim", "key": make_public_passkey()}]}, "a passkey needs url"),
        ({"people": [*PEOPLE, {"name": "kim"}]}, "two different values"),
    ],
)
def test_unsafe_settings_are_refused(settings, message):
    with pytest.raises(ValidationError, match=message):
        Console(**settings)


def test_url_is_written_as_a_browser_writes_its_origin():
    assert Console(url="https://Quorate.Example.org:443/").url == URL
