"""Back up, prove, and steer a schedule from a browser, on the real Temporal server."""

import asyncio
import json
from dataclasses import replace

import pytest
from playwright.async_api import expect

from tests.support.backup.backup_steps import BackupRun
from tests.support.browser import PHONE, check_appearance
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.console.console_server import run_console
from tests.support.daemon.daemon_workers import run_daemon_workers
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT, SettableFleetSource, build_fleet, build_health
from tests.support.restore.restore_through_service import wait_for_poller
from worker.__main__ import run_command_line
from worker.daemon.temporal.schedules import reconcile_schedules
from worker.inventory_file import load_settings
from worker.scenarios import list_shipped_scenarios
from worker.service.console.steering import has_safe_drill
from worker.service.records.audit_trail import parse_audit_records, verify_trail
from worker.service.schedules.schedule_status import read_schedule_status, survey_schedules

pytestmark = [pytest.mark.slow, pytest.mark.server]
ACTOR = "kim (console, link)"
SCHEDULES = "/schedules/quorate/shop"
POLICIES = """\
    backup: {{store: here, schedule: {{every: 7d}}}}
    environment: staging
    sandbox: {{host: 127.0.0.9}}
    maintenance: {{schedule: {{every: 30d}}}}
    drills:
      allowed: true
      scenarios:
        leader-failover: {{within: 90d, schedule: {{every: 30d}}, file: {scenario}}}
        restore-sandbox: {{within: 90d, schedule: {{every: 30d}}}}
temporal: {{address: "{address}", namespace: {namespace}}}
"""


@pytest.fixture
async def console(client, tmp_path):
    config, scenario = tmp_path / "quorate.yaml", tmp_path / "scenario.yaml"
    scenario.write_text(list_shipped_scenarios()["leader-failover"].read_text())
    text = INVENTORY.replace("  demo:", "  shop:").partition("    backup:")[0] + POLICIES
    server = {"address": client.service_client.config.target_host, "namespace": client.namespace}
    config.write_text(text.format(state=tmp_path / "state", store=tmp_path, scenario=scenario, **server))
    settings, source = load_settings(config), SettableFleetSource(build_fleet(build_health("shop")))
    await reconcile_schedules(settings, client)
    with run_console(settings, source, client=client) as console:
        await publish_schedules(console)
        yield console


async def publish_schedules(console):
    """Do what the daemon's monitoring does."""
    source = console.backend.fleet_source
    schedules = await survey_schedules(console.settings, console.backend.operations.client, "shop")
    source.set_fleet(replace(source.fleet, schedules=schedules))


def read_actors(console, kind):
    (record,) = console.settings.operations.glob(f"{kind}-*")
    trail = verify_trail(console.backend.wiring, record.name)
    assert (trail.is_sealed, trail.problems) == (True, ())
    return {each["actor"] for each in parse_audit_records(trail.record) if each.get("actor")}


@pytest.mark.parametrize(("button", "kind"), [("Back up now", "backup"), ("Prove the newest", "prove")])
async def test_button_starts_the_operation_under_the_name_and_login(browser, console, client, button, kind):
    async with run_daemon_workers(client, BackupRun(name="shop")):
        page = await browser.open_page(console, "/clusters/shop/backups", script=False)
        await page.get_by_role("button", name=button).click()
        await page.wait_for_url(f"**/operations/{kind}-*")
        run = await console.backend.operations.find_run(page.url.rpartition("/")[2])
    assert (run.cluster, run.kind, run.actor) == ("shop", kind, ACTOR)


async def test_second_click_leads_to_the_backup_that_runs(console, client):
    async with run_daemon_workers(client, BackupRun(name="shop")):
        await wait_for_poller(console.settings)
    # No worker runs now, so the backup stays open.
    first, second = [await asyncio.to_thread(console.post, "/clusters/shop/backup") for _ in range(2)]
    run = await console.backend.operations.find_run(first.headers["Location"].rpartition("/")[2])
    await client.get_workflow_handle(run.workflow_id).terminate()
    assert (second.status, second.headers["Location"]) == (303, first.headers["Location"])


async def test_pause_and_resume_show_who_and_why_and_are_on_record(browser, console, monkeypatch):
    monkeypatch.setattr("worker.console.pages.schedules.SWITCH_WAIT_S", 0)
    watcher = await browser.open_page(console, "/schedules")
    page = await browser.open_page(console, "/schedules?q=backup", viewport=PHONE, script=False)
    await page.get_by_text("Pause…").click()
    await page.get_by_label("Reason").fill(HOSTILE_TEXT)
    await page.get_by_role("button", name="Pause").click()
    await page.wait_for_url("**/schedules?cluster=shop")
    assert console.post(f"{SCHEDULES}/backup/pause", {"reason": "again"}).status == 409
    await publish_schedules(console)
    await expect(watcher.locator("tbody tr").first).to_contain_text(f'paused by {ACTOR}: "><img src=x')
    await check_appearance(watcher, "schedules")
    async with watcher.expect_navigation():
        await watcher.locator("form[action$=resume] button").click()
    await publish_schedules(console)
    assert console.get("/schedules.json?show=paused").json == {"schedules": []}
    assert read_actors(console, "schedule-pause") == read_actors(console, "schedule-resume") == {ACTOR}


async def test_run_now_leads_to_the_backup_and_records_who_asked(browser, console, client):
    async with run_daemon_workers(client, BackupRun(name="shop")):
        page = await browser.open_page(console, "/schedules", script=False)
        await expect(page.locator("form[action$=run-now]")).to_have_count(2)
        await page.locator("form[action$='backup/run-now'] button").click()
        await page.wait_for_url("**/operations/backup-*")
        run = (await read_schedule_status(client, "quorate/shop/backup")).last_run
        assert (await client.get_workflow_handle(run.workflow_id).result())["outcome"] == "verified"
    assert read_actors(console, "schedule-run") == {ACTOR}


async def test_run_that_may_change_the_cluster_is_refused_with_its_command(console, client, tmp_path):
    # The file now has a harmless scenario, but the server would still start the one with faults.
    (tmp_path / "scenario.yaml").write_text(list_shipped_scenarios()["restore-sandbox"].read_text())
    for task, options in (("maintain", "--maintenance"), ("drill/leader-failover", "--drill leader-failover")):
        answer = console.post(f"{SCHEDULES}/{task}/run-now")
        assert answer.status == 409
        assert f"schedule run-now shop {options}" in answer.text
        assert (await client.get_schedule_handle(f"quorate/shop/{task}").describe()).info.num_actions == 0
    assert await has_safe_drill(client, "quorate/shop/drill/restore-sandbox")


async def test_viewer_and_bad_input_change_nothing(console, capsys):
    before, viewer = console.get("/schedules.json?cluster=shop").json, console.make_cookie("auditor", may="view")
    paths = [f"{SCHEDULES}/backup/{verb}" for verb in ("pause", "resume", "run-now")]
    for path in (*paths, "/clusters/shop/backup", "/clusters/shop/prove"):
        assert console.post(path, {"reason": "why"}, cookie=viewer).status == 403
    assert "run-now" not in console.get("/schedules", cookie=viewer).text
    empty = console.post(paths[0], {"reason": " "})
    assert (empty.status, "--reason" in empty.text) == (400, False)
    for schedule in ("quorate.other/shop/backup", "quorate/shop/restore", "quorate/shop/drill/none", "x"):
        assert console.post(f"/schedules/{schedule}/pause", {"reason": "why"}).status == 400
    capsys.readouterr()
    words = ["--config", str(console.settings.path), "schedule", "ls", "shop", "-o", "json"]
    assert await asyncio.to_thread(run_command_line, words) == 0
    assert json.loads(capsys.readouterr().out) == before
