"""An incident on the timeline and in the audit trail."""

import time
from dataclasses import replace

import pytest
from playwright.async_api import expect

from activities.adapters.local.audit_files import FileJournals
from quorate.common.audit import AuditedAct
from quorate.common.converge import ActRun
from quorate.common.operation_ids import format_operation_id
from quorate.engine.operation import Hold
from quorate.etcd.revision_clock import NO_QUORUM, RevisionSample, find_outages
from quorate.report.time_format import format_elapsed
from tests.support.browser import check_appearance
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import run_console
from tests.support.monitoring.sample_fleet import SettableFleetSource, build_fleet, build_health
from tests.support.report.sample_history import DAY_S, store_backup, store_day
from worker.inventory_file import load_settings
from worker.runtime.operation_status import OperationRun, OperationStatus
from worker.service.records.operation_history import OperationHistory

pytestmark = pytest.mark.slow
PATH = "/clusters/demo/backups"


@pytest.fixture
def console(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("worker.service.backup.timeline_reader.TIMELINE_WAIT_S", 50)  # the machine may be busy
    settings = load_settings(InProcessCli(tmp_path, capsys).config)
    with run_console(settings, SettableFleetSource(build_fleet(build_health()))) as console:
        yield console


def build_samples(states: str, start: float = 1000):
    """Build a sample every 10 s: `L` has a leader, `x` has no quorum, and `.` is missing."""
    times = ((start + 10 * number, state == "L") for number, state in enumerate(states) if state != ".")
    return tuple(RevisionSample(at, at, "c1" if led else NO_QUORUM, 0, led) for at, led in times)


@pytest.fixture
def restore(console):
    """A restore that was approved, held once and retried, in an outage that began 40 minutes ago."""
    start = at = int(time.time()) - 1800
    operation, root = format_operation_id("restore", start * 1000, 1), console.settings.operations
    journal = FileJournals(root, "chain", lambda: at).at(operation)
    for after_s, step, place, argv, code in (
        (120, "approval", "demo", "approve", 0),
        (200, "stage", "b", "etcdutl", 0),
        (290, "start", "a", "systemctl start", 0),
        (300, "start", "b", "systemctl start", 1),
        (600, "decision", "demo", "retry --hold 1 --step start", 0),
        (660, "start", "b", "systemctl start", 0),
    ):
        at = start + after_s
        act = AuditedAct(operation, step, place, tuple(argv.split()), "lee")
        journal.outcome(journal.intent(act), ActRun(step, code, "", at))
    (root / operation / "outcome.json").write_text('{"outcome": "restored", "cluster": "demo"}')
    console.backend.wiring.revision_samples.add("demo", build_samples("L" + "x" * 126 + "L" * 130, start - 610))
    finished = OperationHistory(root).read_operations()
    console.backend.fleet_source.set_fleet(build_fleet(build_health(), finished_operations=finished))
    return operation


@pytest.mark.parametrize(
    ("states", "outages"),
    [
        ("", []),
        ("LL..LL", []),
        ("LxxLxx", [(1010, 1030, True), (1040, None, True)]),
        ("Lxx.......L", [(1010, 1020, True), (1020, 1100, False)]),
        ("L.......", [(1000, None, False)]),
    ],
)
def test_outage_is_certain_only_while_it_was_observed(states, outages):
    found = find_outages(build_samples(states), 1000 + 10 * len(states))
    assert [(each.since, each.until, each.is_certain) for each in found] == outages


async def test_timeline_opens_on_the_incident(console, browser, restore, tmp_path):
    store_day(tmp_path / "store")
    page = await browser.open_page(console, PATH)
    await expect(page.locator("#period [aria-current]")).to_have_text("1 h")
    assert await page.locator("[aria-labelledby=history] li > span").all_inner_texts() == [
        "Restore: held at step start, until lee (name not verified) chose retry (5 min)",
        "Restore: approved by lee (name not verified)",
        "Restore: requested, now restored (11 min from the request to the end)",
        "Outage: no quorum (21 min)",
    ]
    await page.get_by_role("link", name="wrote 1 object").first.click()
    await expect(page.locator("#moment")).to_contain_text("secrets/token")
    await check_appearance(page, "timeline")
    await page.locator("#picture .is-hold").click()
    await page.wait_for_url(f"**/{restore}")


def test_timeline_and_list_of_reports_give_the_recovery_time_as_the_report_does(console, restore):
    finished = replace(console.backend.fleet_source.fleet.finished_operations[restore], recovery_s=10.6)
    console.backend.fleet_source.set_fleet(build_fleet(build_health(), finished_operations={restore: finished}))
    assert f"recovery time {format_elapsed(10.6)})" in console.get(PATH).text
    assert f"recovered in </span>{format_elapsed(10.6)}<" in console.get("/reports").text


def test_outage_and_open_hold_are_shown_while_the_store_is_away(console, restore, tmp_path):
    store_day(tmp_path / "store")
    (tmp_path / "store").rename(tmp_path / "away")
    run = OperationRun(restore, "demo", "restore", "ann", "", "", time.time(), "running")
    status = OperationStatus(run, hold=Hold(2, "verify", "", (), time.time()))
    console.backend.fleet_source.set_fleet(build_fleet(build_health(), open_operations=(status,)))
    text = console.get(PATH).text
    for words in ("cannot be listed", "Outage: no quorum", "Restore: requested, now open", "held at step verify"):
        assert words in text


@pytest.mark.parametrize(("ages_s", "label"), [((60,), "5 min"), ((9 * DAY_S, 60), "24 h"), ((3 * DAY_S,), "7 d")])
def test_period_fits_the_backups(console, tmp_path, ages_s, label):
    for revision, age_s in enumerate(ages_s, 41):
        store_backup(tmp_path / "store", time.time() - age_s, revision)
    assert f'aria-current="true">{label}<' in console.get(PATH).text


async def test_audit_trail_is_filtered_by_step_node_and_failure(console, browser, restore):
    path = f"/operations/{restore}/audit"
    page = await browser.open_page(console, path)
    for name, value, count in (("step", "start", 3), ("node", "b", 2), ("show", "failed", 1)):
        await page.locator(f"[name={name}]").select_option(value)
        await page.get_by_role("button", name="Filter", exact=True).click()
        await expect(page.locator("tbody tr")).to_have_count(count)
    await check_appearance(page, "audit-filtered")
    assert "selects 0 of" in console.get(f"{path}?node=a&show=failed").text
    assert {console.get(f"{path}?{name}=x").status for name in ("step", "node", "show")} == {400}
