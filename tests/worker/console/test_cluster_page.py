"""The page of one cluster."""

import re
import time
from dataclasses import replace
from urllib.parse import quote

import pytest
from playwright.async_api import expect

from quorate.common.advice import advise
from quorate.diagnosis.finding import Finding, Remedy
from quorate.etcd.data_loss import LossEstimate
from quorate.etcd.latencies import ClusterVitals
from quorate.inventory.machines import Component
from quorate.inventory.policies import FaultKind
from quorate.node.facts.probe import UnitState
from tests.support.browser import PHONE, check_appearance
from tests.support.cluster.cluster_states import HEALTHY, QUORUM_LOST
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT, build_fleet, build_health, build_mixed_fleet
from tests.support.state_changes import change_state
from worker.service.diagnosis.cluster_health import summarize_health
from worker.service.diagnosis.fleet import Fleet
from worker.service.records.operation_history import FinishedOperation, RunOutcome

pytestmark = pytest.mark.slow


@pytest.fixture
def console(tmp_path):
    with run_fleet_console(build_mixed_fleet(), tmp_path) as console:
        yield console


# The button says "Copied" only for a moment, so the page itself reads it.
CLICK_AND_READ_LABELS = """button => new Promise((resolve, reject) => {
  new MutationObserver(() => resolve([button.textContent, button.ariaLabel])).observe(button, { childList: true });
  setTimeout(() => reject(new Error("The button has not changed.")), 30_000);
  button.click();
})"""
LIST_BROKEN_FLAGS = r"""() => [...document.querySelectorAll("code, code *")].flatMap(each => [...each.childNodes])
  .flatMap(node => [...(node.data ?? "").matchAll(/(?<!\S)--[\w-]{1,20}(?!\S)/g)].filter(flag => {
    const range = new Range();
    range.setStart(node, flag.index);
    range.setEnd(node, flag.index + flag[0].length);
    return range.getClientRects().length > 1;
  }).map(String))"""


def read_page(console, fleet, **options):
    console.backend.fleet_source.set_fleet(fleet)
    answer = console.get("/clusters/demo", **options)
    assert answer.status == 200
    return answer.text


async def test_open_page_shows_a_lost_quorum_with_its_command_and_asks_for_one_survey(console, browser):
    source = console.backend.fleet_source
    source.set_fleet(build_fleet(build_health("prod-eu")))
    page = await browser.open_page(console, "/clusters/prod-eu", permissions=["clipboard-read", "clipboard-write"])
    await expect(page.locator("#findings")).to_contain_text("Quorate has found no problem.")

    source.set_fleet(build_mixed_fleet())
    await expect(page.locator(".verdict")).to_contain_text("Quorum LOST")
    await expect(page.locator("#running")).to_contain_text("1 of 2 approvals")
    await expect(page.locator("#members td.silent")).to_have_text(["✕ silent Nothing else is known."] * 2)
    await expect(page.locator("#findings")).to_contain_text("An operation is open on this cluster.")
    await expect(page.locator(".ways > .advised")).to_have_count(0)
    source.set_fleet(replace(build_mixed_fleet(), open_operations=()))
    await expect(page.locator(".ways > .advised")).to_contain_text(["--from-member a"])
    await expect(page.locator(".findings .id").first).to_have_attribute("href", "/runbooks/findings/quorum-lost")
    await check_appearance(page, "cluster")
    text, label = await page.locator(".findings .cmd button").first.evaluate(CLICK_AND_READ_LABELS)
    finding = build_health("prod-eu", QUORUM_LOST).findings[0]
    command = finding.advice.format_command(config=str(console.settings.path))
    copied = await page.evaluate("navigator.clipboard.readText()")
    assert copied.startswith(command)
    assert (text, label) == ("Copied", f"Copied {copied}")
    assert source.requested_surveys == ["prod-eu"]


@pytest.mark.parametrize(
    ("survey", "silent_apis", "green", "red"),
    [(HEALTHY, (), 6, 0), (HEALTHY, ("https://127.0.0.2:6443",), 5, 1), (QUORUM_LOST, (), 0, 4)],
)
def test_process_that_runs_and_does_not_serve_is_not_green(console, survey, silent_apis, green, red):
    api_server = Component(role="kube-apiserver", unit="kube-apiserver.service")
    running = {api_server.process: UnitState(api_server.process, "loaded", "active")}
    nodes = {name: replace(node, units={**node.units, **running}) for name, node in survey.nodes.items()}
    survey = change_state(survey, nodes=nodes, vitals=ClusterVitals(silent_apis=silent_apis))
    text = read_page(console, build_fleet(build_health(survey=survey, control_plane=(api_server,))))
    marks = re.findall(r'"mark (\w+)"><span[^>]*>.</span> (active|not serving)<', text)
    assert sorted(marks) == [("bad", "not serving")] * red + [("good", "active")] * green


def test_cluster_that_was_never_observed_is_unknown(console):
    text = read_page(console, Fleet())
    assert "demo: unknown" in text
    assert "The backups are unknown" in text
    assert "no problem" not in text
    assert ">never<" not in text


@pytest.mark.parametrize(("objective_s", "word"), [(3600, "met"), (595, "unknown"), (60, "missed")])
def test_loss_is_compared_with_its_objective(console, objective_s, word):
    summary = replace(summarize_health(build_health(backup_age_s=600)), rpo_objective_s=objective_s)
    assert (
        f" {word}<" in read_page(console, build_fleet(summary)).partition("The objective is")[2].partition("</p>")[0]
    )


def test_backup_button_needs_an_operator_and_temporal(console):
    fleet, button = build_fleet(build_health()), 'action="/clusters/demo/backup"'
    assert button in read_page(console, fleet)
    assert button not in read_page(console, fleet, cookie=console.make_cookie("auditor", may="view"))
    assert button not in read_page(console, replace(fleet, temporal_silent_since=time.time()))


def test_hourly_backups_do_not_hide_a_restore(console):
    runs = [RunOutcome("demo", "backup", "verified", hour * 3600, f"backup-{hour}") for hour in range(2, 50)]
    runs.append(RunOutcome("demo", "restore", "restored", 3600, "restore-1"))
    finished = {run.operation: FinishedOperation((run,)) for run in runs}
    text = read_page(console, build_fleet(build_health(), finished_operations=finished))
    assert [run.operation for run in runs if f'/{run.operation}"' in text] == ["backup-49", "restore-1"]
    assert text.index("/restore-1") < text.index("/backup-49")


def test_loss_at_the_top_is_rounded_as_that_of_the_offered_restore(console):
    health = build_health(survey=QUORUM_LOST, backup_age_s=3.2)
    text = read_page(console, build_fleet(replace(health, loss=LossEstimate(0, 3.2)))) + console.get("/").text
    assert re.findall(r"at most ([\d.]+) s", text) == ["4", "4", "4"]


def test_cluster_that_is_ok_before_its_first_survey_says_what_was_observed(console):
    text = read_page(console, build_fleet(replace(summarize_health(build_health()), surveyed_at=0)))
    assert "demo: OK" in text
    assert "has not inspected the nodes yet" in text
    assert "not observed enough" not in text


@pytest.mark.parametrize(("when_sick", "is_offered"), [("refuse", False), ("degraded", True)])
def test_backup_without_a_quorum_is_offered_only_if_it_can_succeed(console, when_sick, is_offered):
    demo = console.settings.get_cluster("demo")
    backup = demo.backup.model_copy(update={"when_sick": when_sick})
    console.edit_inventory(clusters={"demo": demo.model_copy(update={"backup": backup})})
    text = read_page(console, build_fleet(build_health(survey=QUORUM_LOST)))
    assert ("Back up now" in text, "finds no quorum" in text) == (is_offered, not is_offered)
    assert is_offered or "finds no quorum" in console.post("/clusters/demo/backup").text


async def test_command_on_a_phone_breaks_inside_no_flag(console, browser):
    page = await browser.open_page(console, "/clusters/prod-eu", viewport=PHONE)
    for path in ("/clusters/prod-eu", "/runbooks/restore"):
        await page.goto(path)
        for width in (320, 345, 390):
            await page.set_viewport_size(PHONE | {"width": width})
            assert await page.evaluate(LIST_BROKEN_FLAGS) == []


async def test_hostile_name_finding_and_remedy_are_text(tmp_path, browser):
    remedy = Remedy(next(iter(FaultKind)), "a", "maintain", "propose", advise("maintain", HOSTILE_TEXT), ("claim",))
    finding = Finding("quota", "WARN", HOSTILE_TEXT, HOSTILE_TEXT, advise("inspect", HOSTILE_TEXT), remedy=remedy)
    health = replace(build_health(HOSTILE_TEXT, labels={"a": HOSTILE_TEXT}), findings=(finding,), notes=(finding,))
    with run_fleet_console(build_fleet(health), tmp_path) as console:
        page = await browser.open_page(console, f"/clusters/{quote(HOSTILE_TEXT)}")
        await expect(page.locator("h1")).to_contain_text("onerror=alert(1)> {{ 7*7 }} \\u202e")
        await expect(page.locator("#findings")).to_contain_text("Remedy: maintain")
        await expect(page.locator("#findings")).to_contain_text("maintain '\"><img")
        await expect(page.locator("img")).to_have_count(0)
