"""The guards and limits of the console hold on every route."""

import http.client
import re
import socket
from contextlib import ExitStack, suppress
from urllib.parse import urlsplit

import pytest

from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import build_fleet, build_health
from tests.support.waiting import wait_until
from worker.console import events, request_checks
from worker.console.app import list_routes
from worker.console.routes import Action, Right

WITHOUT_LOGIN = {"/login", "/login/challenge", "/login/passkey", "/logout", "/static/{name}"}
HTML = {"Accept": "text/html"}


@pytest.fixture(scope="module")
def shared_console(tmp_path_factory):
    with run_fleet_console(build_fleet(build_health()), tmp_path_factory.mktemp("console")) as running:
        yield running


@pytest.fixture
def console(shared_console):
    shared_console.backend.rates = request_checks.RateLimits()
    return shared_console


def send_to_route(console, route, suffix="", **options):
    send = console.post if isinstance(route, Action) else console.get
    return send(re.sub(r"\{.*?\}", "demo", route.path) + suffix, **options)


def list_actions():
    return [each for each in list_routes() if isinstance(each, Action)]


def connect(console):
    return socket.create_connection(("127.0.0.1", urlsplit(console.url).port), timeout=30)


def test_every_route_needs_a_login_on_loopback_too(console):
    for route in (each for each in list_routes() if each.path not in WITHOUT_LOGIN):
        assert send_to_route(console, route, cookie="").status == 401, route.path
        assert send_to_route(console, route, ".json", cookie="").json["error"]["kind"] == "denied", route.path


def test_stranger_learns_no_cluster_name_and_no_path(console):
    known, unknown = (console.get(f"/clusters/{name}", cookie="") for name in ("demo", "other"))
    assert known.status == unknown.status == 401
    for answer in (known, console.get("/login", cookie="")):
        assert "demo" not in answer.text and str(console.settings.path) not in answer.text


def test_browser_without_login_is_sent_to_the_login_with_its_page(console):
    answer = console.get("/clusters/demo?a=1", cookie="", headers=HTML)
    assert (answer.status, answer.headers["Location"]) == (303, "/login?next=%2Fclusters%2Fdemo%3Fa%3D1")


@pytest.mark.parametrize("host", ["other.example", "localhost.example", "127.0.0.1.example", "a@localhost", ""])
def test_every_route_refuses_an_unknown_host(console, host):
    for route in list_routes():
        answer = send_to_route(console, route, headers={"Host": host})
        assert answer.status == 403 and "host name" in answer.text, route.path


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": None},
        {"Origin": "null"},
        {"Origin": "http://localhost:1"},
        {"Sec-Fetch-Site": None},
        {"Sec-Fetch-Site": "same-site"},
        {"Sec-Fetch-Site": "cross-site"},
    ],
    ids=str,
)
def test_every_action_refuses_another_origin(console, headers):
    for action in list_actions():
        answer = send_to_route(console, action, headers=headers)
        assert answer.status == 403 and "does not come from a page of the console" in answer.text, action.path


def test_viewer_is_refused_every_action_of_an_operator(console):
    cookie = console.make_cookie("auditor", may="view")
    for action in (each for each in list_actions() if each.right is Right.OPERATE):
        assert send_to_route(console, action, cookie=cookie).status == 403, action.path


@pytest.mark.parametrize(
    ("destination", "status"), [("document", 200), ("iframe", 403), ("image", 403), ("empty", 403)]
)
def test_another_site_can_only_link_to_a_page(console, destination, status):
    headers = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": destination}
    assert console.get("/login", cookie="", headers=headers).status == status


def test_pages_errors_and_refusals_forbid_frames_and_inline_code(console):
    for answer in (console.get("/login", cookie=""), console.get("/none"), console.get("/", headers={"Host": "a"})):
        policy = answer.headers["Content-Security-Policy"]
        assert "default-src 'none'" in policy and "frame-ancestors 'none'" in policy and "unsafe" not in policy
        assert (answer.headers["Cache-Control"], answer.headers["X-Content-Type-Options"]) == ("no-store", "nosniff")


@pytest.mark.parametrize(
    ("path", "options", "status"),
    [
        ("/?q=" + "a" * 2048, {}, 414),
        ("/", {"headers": {"X-Large": "a" * 32768}}, 431),
        ("/logout", {"form": {"a": "a" * 16384}}, 413),
        ("/logout", {"form": dict.fromkeys(range(33), "a")}, 400),
        ("/logout", {"form": b"a=%ff"}, 400),
        ("/logout", {"form": b"{}", "headers": {"Content-Type": "application/json"}}, 415),
        ("/logout", {"form": {}, "method": "PUT"}, 405),
        ("/logout", {}, 404),
        ("/static/..%2fapp.py", {}, 404),
        ("/clusters/other", {}, 404),
    ],
    ids=lambda value: str(value)[:24],
)
def test_request_beyond_a_limit_is_refused(console, path, options, status):
    assert console.get(path, **options).status == status


def test_flood_without_login_does_not_lock_out_a_person(console):
    console.backend.rates.anonymous_requests.clock = lambda: 0.0
    assert {console.get("/static/icon.svg", cookie="").status for _ in range(100)} == {200}
    refused = console.get("/static/icon.svg", cookie="")
    assert (refused.status, refused.headers["Retry-After"]) == (429, "10")
    assert console.get("/static/icon.svg").status == 200
    console.backend.rates.anonymous_requests.clock = lambda: 10.0
    assert console.get("/static/icon.svg", cookie="").status == 200


def test_rate_limit_remembers_a_bounded_number_of_senders():
    limit = request_checks.RateLimit("requests", 1, 60)
    for number in range(5000):
        limit.count_event(str(number))
    assert len(limit.times_by_sender) == 4096


def test_unfinished_request_is_ended(console, monkeypatch):
    monkeypatch.setattr(request_checks, "RECEIVE_S", 0.1)
    with connect(console) as connection, suppress(ConnectionError):
        connection.sendall(b"GET / HTTP/1.1\r\n")
        assert connection.recv(1) == b""


def test_number_of_event_streams_is_limited_and_closed_ones_make_room(console, monkeypatch):
    monkeypatch.setattr(events, "EVENT_STREAMS", 2)
    with ExitStack() as stack:
        for _ in range(2):
            connection = http.client.HTTPConnection(urlsplit(console.url).netloc, timeout=30)
            stack.callback(connection.close)
            connection.request("GET", "/events", headers={"Cookie": console.make_cookie()})
            assert b"event: changed\n" in stack.enter_context(connection.getresponse())
        assert console.get("/events").status == 429
    wait_until(lambda: console.backend.events.count == 0)
