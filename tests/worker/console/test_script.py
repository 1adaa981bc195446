"""What the script does on every page, and the pages of the login, in a real Chromium."""

import time

import pytest
from playwright.async_api import expect

from tests.support.browser import check_appearance
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import build_fleet, build_health, build_mixed_fleet
from worker.cli.console import open_browser
from worker.service.console.authentication import store_link
from worker.state.console_logins import LoginGrant

pytestmark = pytest.mark.slow
HIDE_TAB = """Object.defineProperty(document, "hidden", {value: true});
    document.dispatchEvent(new Event("visibilitychange"))"""


@pytest.fixture
def console(tmp_path):
    with run_fleet_console(build_mixed_fleet(), tmp_path) as running:
        yield running


async def test_browser_logs_in_by_the_private_file_and_logs_out(browser, console, monkeypatch):
    page, opened = await browser.open_page(console, cookie=""), []
    await check_appearance(page, "login")
    monkeypatch.setattr("webbrowser.open", opened.append)
    link = store_link(console.settings, console.url, LoginGrant("ann", "link", time.time() + 600))
    open_browser(link, console.settings.state)
    assert "token" not in opened[0]
    await page.goto(opened[0], wait_until="commit")
    await page.get_by_role("button", name="Log out").click()
    await expect(page.locator("h1")).to_have_text("Log in")
    await page.goto(link.url)
    await expect(page.locator("#error")).to_contain_text("it has been used")
    await check_appearance(page, "error")


async def test_page_says_that_it_is_old_while_the_session_or_the_daemon_is_gone(browser, tmp_path):
    fleet = build_fleet(build_health())
    with run_fleet_console(fleet, tmp_path) as console:
        page = await browser.open_page(console, cookie=console.make_cookie("lee", may="view"))
        people = console.settings.inventory.console.people
        console.edit_console(people=())
        console.backend.fleet_source.set_fleet(fleet)
        await expect(page.get_by_role("alert")).to_contain_text("your session has ended")
        console.edit_console(people=people)
        console.backend.fleet_source.set_fleet(fleet)
        await expect(page.locator("#outdated")).to_be_hidden()
    await expect(page.get_by_role("alert")).to_contain_text("The daemon does not answer.")


async def test_ten_tabs_load_because_hidden_ones_stop_listening(browser, console):
    page = await browser.open_page(console)
    for _ in range(9):
        await page.evaluate(HIDE_TAB)  # a headless browser calls every tab visible
        page = await page.context.new_page()
        await page.goto("/")
    await expect(page.locator("h1")).to_have_text("Fleet")


async def test_command_is_copied_with_the_inventory(browser, console):
    worst = console.backend.fleet_source.get_fleet().worst_first[0]
    page = await browser.open_page(
        console, f"/clusters/{worst.name}", permissions=["clipboard-read", "clipboard-write"]
    )
    await page.locator(".cmd button").first.click()
    copied = await page.evaluate("navigator.clipboard.readText()")
    assert copied.startswith(f"quorate --config {console.settings.path} ")
    assert copied == await page.locator(".cmd code").first.text_content()


async def test_form_on_a_page_of_another_port_does_nothing(browser, console):
    page = await browser.open_page(console)
    other_site = "http://localhost:9/"  # Playwright answers for it, so no request is sent there
    form = f'<form method="post" action="{console.url}/logout"><button>Go</button></form>'
    await page.route(f"{other_site}**", lambda route: route.fulfill(body=form, content_type="text/html"))
    await page.goto(other_site)
    await page.get_by_role("button").click()
    await expect(page.locator("body")).to_contain_text("does not come from a page of the console")
    await page.goto("/")
    await expect(page.locator("h1")).to_have_text("Fleet")
    browser.problems.remove(other_site)
