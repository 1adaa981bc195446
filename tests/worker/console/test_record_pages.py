"""The pages of drills, schedules and reports, made from what the daemon has in memory."""

import time
from dataclasses import replace
from datetime import UTC, datetime
from zipfile import ZipFile

import pytest
from playwright.async_api import expect

from quorate.common.operation_ids import format_operation_id
from quorate.drill.coverage import DrillCoverage
from quorate.monitoring.metrics import RunOutcome
from quorate.runbooks.row import DrillVerdict
from tests.support.browser import check_appearance
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import run_console, run_fleet_console
from tests.support.monitoring.sample_fleet import (
    HOSTILE_NAME,
    HOSTILE_TEXT,
    SettableFleetSource,
    build_fleet,
    build_health,
)
from tests.support.report.sample_history import DAY_S, RESTORE, copy_real_records, record_drill
from worker.inventory_file import load_settings
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import Fleet
from worker.service.operations.drills import list_last_drills
from worker.service.records.operation_history import FinishedOperation, OperationHistory
from worker.service.schedules.schedule_status import ScheduleStatus

pytestmark = pytest.mark.slow
MARCH = datetime(2026, 3, 1, tzinfo=UTC).timestamp()


@pytest.fixture
def cli(tmp_path, capsys):
    cli = InProcessCli(tmp_path, capsys).with_sandbox()
    cli.config.write_text(
        cli.config.read_text() + "    drills: {scenarios: {restore-sandbox: 7d, member-loss: 30d}}\n"
    )
    return cli


@pytest.fixture
def console(cli):
    settings = load_settings(cli.config)
    copy_real_records(settings.operations)
    for number, took_s in enumerate((310, 1100, 240, 200, 260, 130, 95, 120, 70, 64, 81, 48, 55, 41)):
        record_drill(settings.operations, MARCH + 18 * number * DAY_S, took_s)
    record_drill(settings.operations, MARCH + 80 * DAY_S, 1, verdict=DrillVerdict.FAILED, scenario="data-loss")
    with run_console(settings, SettableFleetSource()) as console:
        publish_records(console)
        yield console


def publish_records(console):
    records, drills = (
        OperationHistory(console.settings.operations).read_operations(),
        list_last_drills(console.settings),
    )
    console.backend.fleet_source.set_fleet(
        build_fleet(build_health("demo"), finished_operations=records, drills=drills)
    )


def build_schedule(cluster, note=""):
    schedule_id = f"quorate/{cluster}/backup"
    return schedule_id, (
        None,
        ScheduleStatus(schedule_id, "every 1h", "", bool(note), note, MARCH, 2, 0, is_running=False),
    )


async def test_due_drills_come_first_and_leave_when_they_have_passed(browser, console):
    page = await browser.open_page(console, "/drills")
    due = page.locator(".due-drills li")
    await expect(due).to_contain_text(["drill start member-loss demo", "restore-sandbox"])
    await check_appearance(page, "drills")
    record_drill(console.settings.operations, time.time(), 30, scenario="member-loss")
    publish_records(console)
    await expect(due).to_have_count(1)


async def test_reports_plot_every_recovery_and_show_damage_without_a_reload(browser, console):
    page = await browser.open_page(console, "/reports")
    await expect(page.locator(".opening")).to_contain_text("14 recovered, 1 failed")
    await expect(page.locator(".opening")).to_contain_text("1 more recovered in an unknown time.")
    kinds = ("drill", "restore", "slow", "failure")
    assert [await page.locator(f"#plot .is-{each}").count() for each in kinds] == [13, 0, 1, 1]
    heights = [
        (await page.locator(f"#plot .is-{each}").first.bounding_box())["y"] for each in ("slow", "objective", "drill")
    ]
    assert heights == sorted(heights)
    await check_appearance(page, "reports")
    chain = next(console.settings.operations.glob(f"{RESTORE}/audit/*.jsonl"))
    chain.write_text(chain.read_text().replace('"intent"', '"other"', 1))
    publish_records(console)
    await page.get_by_role("link", name="Show the damaged").click()
    await expect(page.locator("#operations")).to_have_text("1 operation with a damaged audit trail")


async def test_auditor_downloads_a_period_without_script_and_verifies_it(browser, console, cli):
    page = await browser.open_page(
        console, "/reports", cookie=console.make_cookie("auditor", may="view"), script=False
    )
    for name, value in (("from", "2026-03-01"), ("to", "2026-03-31"), ("cluster", "demo")):
        await page.locator(f"[name={name}]").fill(value)
    await page.get_by_role("button", name="Filter").click()
    async with page.expect_download() as download:
        await page.get_by_role("link", name="Download 2 sealed reports").click()
    with ZipFile(await (await download.value).path()) as archive:
        archive.extractall(folder := cli.root / "reports")
    key = str(folder / "signing.pub")
    assert [cli("report", "verify", str(each), "--key", key)[0] for each in folder.glob("*.html")] == [0, 0]


def test_json_is_that_of_the_commands(console, cli):
    commands = {
        "/drills.json": "drill ls",
        "/drills.json?show=due": "drill due",
        "/reports.json": "operations ls",
        "/reports.json?kind=drill&limit=3": "operations ls --kind drill --limit 3",
    }
    for path, command in commands.items():
        cli.capture.readouterr()
        assert cli.json(*command.split())[1] == console.get(path).json
    assert len(console.get("/reports.json?to=2026-03-31").json["operations"]) == 2


def test_bad_parameters_are_refused(console):
    paths = ["/drills?show=x", "/drills?page=-1", "/schedules?cluster=x", "/reports?from=march"]
    paths += ["/reports?from=2026-03-02&to=2026-03-01", "/reports.json?limit=1001", "/reports.zip?cluster=none"]
    assert {each: console.get(each).status for each in paths} == dict.fromkeys(paths, 400)
    assert "17 operations" in console.get("/reports?from=0001-01-01&to=9999-12-31&page=99").text


def test_schedules_that_wait_for_their_turn_are_counted(tmp_path):
    now, unread_ids = time.time(), frozenset({"quorate/a/backup", "quorate/b/backup"})
    fleet = Fleet(schedules_observed_at=now, unread_schedule_ids=unread_ids, oldest_schedule_read_at=now - 600)
    with run_fleet_console(fleet, tmp_path) as console:
        text = console.get("/schedules").text
        assert "lacks 2 schedules" in text
        assert "The oldest row" in text
        assert console.get("/schedules.json").status == 503


def test_what_the_daemon_has_not_read_is_unknown_and_not_empty(tmp_path):
    with run_fleet_console(Fleet(), tmp_path) as console:
        for path in ("/drills", "/schedules", "/reports"):
            assert "unknown" in console.get(path).text.partition("<main")[2]
        assert {console.get(each).status for each in ("/drills.json", "/schedules.json", "/reports.zip")} == {503}


@pytest.mark.long
async def test_pages_show_hostile_names_as_text_while_temporal_is_down(browser, console):
    record_drill(console.settings.operations, time.time(), 30, cluster=HOSTILE_NAME)
    publish_records(console)
    source, drill = (
        console.backend.fleet_source,
        DrillCoverage(HOSTILE_NAME, HOSTILE_TEXT, datetime.now(UTC), why_due=HOSTILE_TEXT),
    )
    schedules = dict([build_schedule("<script>alert(1)", HOSTILE_TEXT)])
    source.set_fleet(replace(source.fleet, drills=(drill,), schedules=schedules, temporal_silent_since=time.time()))
    for name in ("drills", "reports", "schedules"):
        page = await browser.open_page(console, f"/{name}")
        await expect(page.locator("main")).to_contain_text("<script>alert(1)")
        assert "\u202e" not in await page.content()
        await check_appearance(page, f"{name}-hostile")
    await expect(page.locator("tbody")).to_contain_text("unknown")
    assert console.get("/schedules.json").status == 503


@pytest.mark.long
async def test_pages_stay_small_with_1000_clusters_and_100000_records(browser, tmp_path):
    names, records, now = [f"cluster-{number:04}" for number in range(1000)], {}, datetime.now(UTC)
    for number in range(100_000):
        kind, cluster, at = "backup" if number % 11 else "drill", names[number % 1000], MARCH + 250 * number
        run = RunOutcome(cluster, kind, "passed", at, file="outcome.json")
        record = FinishedOperation((run,), at, cluster=cluster, recovery_s=20 * 1.003 ** (number * 7919 % 997))
        records[format_operation_id(kind, int(at * 1000), 1)] = record
    fleet = build_fleet(
        *(ClusterSummary(each, "staging") for each in names),
        finished_operations=records,
        schedules=dict(map(build_schedule, names)),
        drills=tuple(DrillCoverage(each, "quorum-loss", now, why_due="it was never held") for each in names),
    )
    with run_fleet_console(fleet, tmp_path) as console:
        for path, rows in (("/drills", 50), ("/schedules", 50), ("/reports", 25)):
            page = await browser.open_page(console, path, script=False)
            await page.get_by_role("link", name="Next page").click()
            await expect(page.locator(".list-pages")).to_contain_text("Page 2 of")
            await expect(page.locator("tbody").last.locator("tr")).to_have_count(rows)
            assert len(console.get(path).body) < 300_000
        assert "100 operations" in console.get("/reports?cluster=cluster-0007&kind=all").text
        assert console.get("/reports.zip").status == 400
