"""The pages of recorded operations. Temporal is down in all these tests."""

import html
import json
import re
import shutil
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from playwright.async_api import expect
from temporalio.client import Client

from quorate.engine.operation_records import encode_plan
from quorate.report.seal import open_sealed_report
from tests.support.browser import check_appearance
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import build_fleet, build_health
from tests.support.recorded_plans import list_recorded_operations
from tests.support.released.sample_files import VERSIONS, unpack_home
from tests.support.report.sample_reports import GOLDEN, RECORDS
from worker.runtime.wiring import build_signatures

pytestmark = pytest.mark.slow

RESTORE = next(each for each in RECORDS if each.startswith("restore-"))
PATH = f"/operations/{RESTORE}"


@pytest.fixture
def console(tmp_path):
    with run_fleet_console(build_fleet(build_health(), temporal_silent_since=time.time()), tmp_path) as console:
        shutil.copytree(GOLDEN / RESTORE, console.settings.operations / RESTORE)
        yield console


def test_every_ending_of_every_runbook_shows_its_plan_and_result(console):
    kinds, links = set(), set()
    for plan, outcome in list_recorded_operations():
        directory = console.settings.operations / outcome["operation"]
        directory.mkdir()
        (directory / "outcome.json").write_text(json.dumps(outcome))
        is_cancelled = outcome["outcome"] == "refused" and "cancelled by ann" in outcome.get("decisions", ())
        expected = [
            f": {'cancelled' if is_cancelled else outcome['outcome']} · Quorate",
            *outcome.get("findings", ()),
        ]
        if plan:
            (directory / "plan.json").write_text(encode_plan(plan))
            expected += [plan.chosen.digest()[12:], *plan.losses, *plan.changes, *plan.quorum, *plan.afterwards]
        text = html.unescape(console.get(f"/operations/{directory.name}").text)
        with_backticks = re.sub(r"</?code>", "`", text)
        assert [each for each in expected if each not in with_backticks] == [], directory.name
        kinds.add(directory.name.rpartition("-")[0])
        links.update(re.findall(r'href="(/runbooks/[^"]+)', text))
    assert {console.get(f"{each}.json").status for each in links} == {200}
    assert kinds >= {"restore", "undelete", "upgrade", "scale", "lay", "freeze", "drill", "backup", "prove", "prune"}


def test_work_that_a_command_did_itself_has_its_pages(console, tmp_path):
    records = unpack_home(VERSIONS[-1], "alone", tmp_path / "released") / "state/operations"
    shutil.copytree(records, console.settings.operations, dirs_exist_ok=True)
    for kind in ("import", "mark", "schedule-pause"):
        path = f"/operations/{next(records.glob(f'{kind}-*')).name}"
        assert [console.get(path + each).status for each in ("", "/report", "/audit")] == [200] * 3
        assert "verdict bad" not in console.get(path).text, kind


def test_operation_without_an_outcome_is_unknown_and_keeps_its_plan(console):
    (console.settings.operations / RESTORE / "outcome.json").unlink()
    text = console.get(PATH).text
    assert "Temporal does not answer, and no outcome is on record" in text
    assert "Expected loss" in text
    assert f'action="{PATH}' not in text


async def test_page_says_unknown_before_the_daemon_has_noticed_that_temporal_is_down(console):
    (console.settings.operations / RESTORE / "outcome.json").unlink()
    console.backend.fleet_source.set_fleet(build_fleet(build_health()))
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        console.backend.operations.client = await Client.connect(
            f"127.0.0.1:{closed_port.getsockname()[1]}", lazy=True
        )
        assert "Temporal does not answer, and no outcome is on record" in console.get(PATH).text


@pytest.mark.parametrize("query", ["", "?format=html", "?format=md", "?format=json", ".json"])
def test_report_keeps_its_seal_and_names_who_asked_for_it(console, query):
    answer = console.get(f"{PATH}/report{query}")
    assert open_sealed_report(answer.body, build_signatures()).report.operation == RESTORE
    assert "kim" in answer.text


def test_audit_page_reports_a_removed_record(console):
    assert "sealed: the operation has ended" in console.get(f"{PATH}/audit").text
    chain = next((console.settings.operations / RESTORE).glob("audit/*.jsonl"))
    first, _, *rest = chain.read_text().splitlines(keepends=True)
    chain.write_text("".join((first, *rest)))
    assert "The audit trail is damaged" in console.get(f"{PATH}/audit").text


def test_store_that_hangs_delays_no_other_operation(console):
    is_asked, may_answer, stores = threading.Event(), threading.Event(), console.backend.wiring.stores

    class HangingStores:
        def at(self, settings):
            is_asked.set()
            may_answer.wait(120)
            return stores.at(settings)

    console.backend.wiring.joined_stores = HangingStores()
    with ThreadPoolExecutor(12) as pool:
        try:
            searches = pool.map(console.get, [f"/operations/restore-{number}" for number in range(12)])
            assert is_asked.wait(60)
            assert {each.status for each in searches} == {503}
            assert [console.get(PATH + each).status for each in ("", "/audit")] == [200, 200]
        finally:
            may_answer.set()


def test_wrong_addresses_get_a_clear_error(console):
    for path, status, message in (
        ("/operations/..", 404, "is not the id of an operation"),
        ("/operations/a%00b/audit", 404, "is not the id of an operation"),
        ("/operations/restore-1", 503, "no record of restore-1, and Temporal does not answer"),
        (f"{PATH}/report?format=pdf", 400, "the formats are html, md, json"),
    ):
        answer = console.get(path)
        assert (answer.status, message in answer.text) == (status, True), path


@pytest.mark.parametrize("checks_appearance", [False, pytest.param(True, marks=pytest.mark.long)])
async def test_auditor_reaches_the_trail_and_the_report(console, browser, checks_appearance):
    page = await browser.open_page(console, PATH, cookie=console.make_cookie("auditor", may="view"))
    await expect(page.locator(".verdict")).to_contain_text("restored")
    await page.get_by_role("link", name="Audit trail").click()
    await page.get_by_role("link", name="Next page").click()
    await expect(page.locator("tbody")).to_contain_text("systemctl")
    if checks_appearance:
        await check_appearance(page, "audit")
    await page.goto(PATH)
    await page.get_by_role("link", name="Sealed report").click()
    await expect(page.locator(".verdict")).to_contain_text("PASSED")
    await expect(page.locator(".verdict")).not_to_have_css("background-color", "rgba(0, 0, 0, 0)")
