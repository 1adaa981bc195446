"""Make a passkey, and log in with one."""

import time

import pytest
import yaml

from quorate.engine.approval import APPROVAL_NAMESPACE
from quorate.engine.passkeys import build_challenge
from quorate.inventory.console_settings import ConsolePerson
from tests.support.browser import add_authenticator, check_appearance
from tests.support.console.console_server import run_fleet_console
from tests.support.console.passkeys import SoftwarePasskey, build_form_fields
from tests.support.monitoring.sample_fleet import build_fleet, build_health
from worker.service.console.authentication import LOGIN_NAMESPACE, TICKET_S, PasskeyLogins

pytestmark = pytest.mark.slow


@pytest.fixture
def console(tmp_path):
    with run_fleet_console(build_fleet(build_health()), tmp_path) as console:
        yield console


@pytest.fixture
def passkey(console):
    passkey = SoftwarePasskey(console.url)
    console.edit_console(people=(ConsolePerson(name="lee", key=passkey.key),))
    return passkey


def sign_login(console, passkey, *, ticket="", namespace=LOGIN_NAMESPACE, **changes):
    ticket = ticket or console.post("/login/challenge", cookie="").json["ticket"]
    return {"ticket": ticket, **build_form_fields(passkey.sign(build_challenge(namespace, ticket), **changes))}


def log_in(console, form):
    return console.post("/login/passkey", form, cookie="")


def test_signed_ticket_logs_in_once(console, passkey):
    form = sign_login(console, passkey) | {"next": "/clusters/demo"}
    answer = log_in(console, form)
    assert (answer.status, answer.headers["Location"]) == (303, "/clusters/demo")
    assert "Make a passkey for lee" in console.get("/passkey", cookie=answer.cookie).text
    assert log_in(console, sign_login(console, passkey)).status == 303
    assert log_in(console, form).status == 403


def test_expired_or_foreign_ticket_logs_nobody_in(console, passkey):
    for ticket in (PasskeyLogins().issue_challenge().ticket, "ü", "."):
        assert log_in(console, sign_login(console, passkey, ticket=ticket)).status == 403
    form = sign_login(console, passkey)
    console.backend.passkey_logins.now = lambda: time.time() + TICKET_S
    assert "has expired" in log_in(console, form).text


def test_wrong_signatures_are_refused_and_count_as_failed_logins(console, passkey):
    for reason, form in (
        ("not in the inventory", sign_login(console, SoftwarePasskey(console.url))),
        ("signed other data", sign_login(console, passkey, namespace=APPROVAL_NAMESPACE)),
        ("has signed on https://example.org", sign_login(console, passkey, origin="https://example.org")),
        ("has not verified", sign_login(console, passkey, flags=1)),
        ("not base64", sign_login(console, passkey) | {"signature": "%"}),
    ):
        answer = log_in(console, form)
        assert (answer.status, reason in answer.text, answer.headers["Set-Cookie"]) == (403, True, None)
    assert log_in(console, sign_login(console, passkey)).status == 429


def test_page_without_a_console_url_says_what_is_missing(console):
    console.edit_console(url=None)
    page = console.get("/passkey").text
    assert ("console.url" in page, "data-passkey" in page) == (True, False)


async def test_printed_line_lets_a_person_with_any_name_log_in(console, browser):
    name = 'Zoë "<b>", may: view}'
    assert 'data-may="view"' in console.get("/passkey", cookie=console.make_cookie(name)).text
    console.edit_console(people=(ConsolePerson(name=name, may="operate"),))
    page = await browser.open_page(console, "/passkey", cookie=console.make_cookie(name))
    await add_authenticator(page)
    await page.get_by_role("button", name="Make a passkey").click()
    (fields,) = yaml.safe_load(await page.locator("#person-line code:visible").inner_text())
    assert (fields["name"], fields["may"]) == (name, "operate")
    await check_appearance(page, "passkey")
    console.edit_console(people=(ConsolePerson(**fields),))
    await page.get_by_role("button", name="Log out").click()
    await page.get_by_role("button", name="Log in with your passkey").click()
    assert name in await page.locator(".who").inner_text()
