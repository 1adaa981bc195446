"""Sealed reports in a real browser."""

import pytest

from tests.support.browser import check_appearance
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import build_fleet
from tests.support.report.sample_reports import GOLDEN, RECORDS

pytestmark = [pytest.mark.slow, pytest.mark.long]


@pytest.mark.parametrize("name", ["drill-failed", RECORDS[-1]])
async def test_report_fits_a_phone_and_is_dark_only_on_a_dark_screen(browser, tmp_path, name):
    with run_fleet_console(build_fleet(), tmp_path) as console:
        page = await browser.open_page(console, (GOLDEN / f"{name}.html").as_uri())
    await check_appearance(page, f"report-{name}")
    for media, colour in (("screen", "rgb(17, 23, 30)"), ("print", "rgb(255, 255, 255)")):
        await page.emulate_media(media=media, color_scheme="dark")
        assert await page.evaluate("getComputedStyle(document.body).backgroundColor") == colour
