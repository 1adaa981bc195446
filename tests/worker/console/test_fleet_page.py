"""The fleet page. These consoles have no client of Temporal, so a page that asked it would fail."""

import re
import time
from dataclasses import replace

import pytest
from playwright.async_api import expect

from tests.support.browser import PHONE, check_appearance
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import (
    HOSTILE_NAME,
    build_fleet,
    build_health,
    build_hostile_fleet,
    build_mixed_fleet,
    build_open_operation,
)
from worker.service.diagnosis.cluster_health import summarize_health

pytestmark = pytest.mark.slow

ALL_IS_WELL = "No cluster fails, and no operation waits for a person."


@pytest.fixture
def console(tmp_path):
    with run_fleet_console(build_mixed_fleet(), tmp_path) as console:
        yield console


def list_rows(answer):
    return re.findall(r'scope="row"><a href="/clusters/([^"]+)"', answer.text)


async def test_page_shows_what_needs_a_person_then_the_worst_clusters(console, browser):
    page = await browser.open_page(console)
    await expect(page.locator(".todo .what")).to_contain_text(
        ["approve Restore of prod-eu", "held Restore of prod-us"]
    )
    await expect(page.locator("tbody th a")).to_have_text(["prod-eu", "prod-us", "edge", "staging", "demo"])
    await expect(page.locator("tr", has_text="edge")).to_contain_text("quorum unknown backup unknown")
    await expect(page.locator("tr", has_text="demo").locator("time[data-ago]")).to_have_count(2)
    await check_appearance(page, "fleet")
    assert console.backend.fleet_source.requested_surveys == []


async def test_lost_quorum_and_silent_temporal_appear_while_somebody_types_a_filter(console, browser):
    set_fleet, other = console.backend.fleet_source.set_fleet, build_health("staging")
    set_fleet(build_fleet(build_health("demo"), other))
    page = await browser.open_page(console)
    await expect(page.locator("#todo")).to_contain_text(ALL_IS_WELL)
    await page.get_by_label("Name").fill("stag")
    await expect(page.locator("tbody th a")).to_have_text(["staging"])

    set_fleet(build_fleet(build_health("demo", QUORUM_LOST), other))
    await expect(page.locator("#todo")).to_contain_text("FAIL demo")
    set_fleet(build_fleet(build_health("demo"), other, temporal_silent_since=time.time()))
    await expect(page.locator("td.runs")).to_contain_text("unknown")
    await expect(page.locator("#todo")).not_to_contain_text(ALL_IS_WELL)
    await expect(page.get_by_label("Name")).to_be_focused()


async def test_filter_works_on_a_phone_without_script(console, browser):
    page = await browser.open_page(console, viewport=PHONE, script=False)
    await page.get_by_label("Label").fill("region=eu")
    await page.select_option("[name=state]", "FAIL")
    await page.get_by_role("button", name="Show").click()
    await expect(page.locator("tbody th a")).to_have_text(["prod-eu"])
    await expect(page.locator("[name=state]")).to_have_value("FAIL")
    await page.click("tbody th a")
    await expect(page.locator(".verdict")).to_contain_text("Quorum LOST")


def test_filters_select_the_same_clusters_on_the_page_and_in_json(console):
    for query, names in {
        "q=PROD": ["prod-eu", "prod-us"],
        "state=warn,unknown": ["edge", "staging"],
        "env=staging": ["demo", "staging"],
        "label=region=eu&label=team": ["prod-eu"],
        "q=nothing": [],
    }.items():
        assert sorted(list_rows(console.get(f"/?{query}"))) == names
        assert sorted(each["cluster"] for each in console.get(f"/.json?{query}").json["clusters"]) == names
    assert [console.get(f"/?{each}").status for each in ("state=fine", "label==x", "page=0", "page=x")] == [400] * 4


def test_page_stays_short_if_1000_clusters_fail_and_500_operations_wait(console):
    failed, hold = summarize_health(build_health("demo", QUORUM_LOST)), build_mixed_fleet().open_operations[1].hold
    names = [f"c{number:04}" for number in range(1000)]
    held = tuple(build_open_operation(name, hold=hold) for name in names[:500])
    fleet = build_fleet(*(replace(failed, name=name) for name in names), open_operations=held)
    console.backend.fleet_source.set_fleet(fleet)

    first = console.get("/?state=FAIL")
    assert first.text.count('class="what"') == 10
    assert "495 more operations wait" in first.text
    assert "Show all 1000 clusters that fail" in first.text
    assert "/?state=FAIL&amp;page=2" in first.text
    assert (list_rows(first), list_rows(console.get("/?page=10"))) == (names[:100], names[900:])


def test_drill_and_its_waiting_child_are_one_item(console):
    child = build_mixed_fleet().open_operations[0]
    operations = (build_open_operation("prod-eu", "drill", child=child), child)
    console.backend.fleet_source.set_fleet(build_fleet(build_health("prod-eu"), open_operations=operations))
    assert re.findall(r'class="button" href="/operations/([^"]+)', console.get("/").text) == [child.run.operation]


async def test_hostile_names_are_text(tmp_path, browser):
    with run_fleet_console(build_hostile_fleet(), tmp_path) as console:
        page = await browser.open_page(console)
        await expect(page.locator("tbody th a")).to_have_text(HOSTILE_NAME)
        await expect(page.locator("#todo")).to_contain_text("onerror=alert(1)> {{ 7*7 }} \\u202e")
        await page.goto('/?q="><img src=x>&label="><img>')
        await expect(page.get_by_label("Name")).to_have_value('"><img src=x>')
        await expect(page.locator("img")).to_have_count(0)


def test_warning_at_the_end_of_long_evidence_is_shown(console):
    health, evidence = build_health("demo", QUORUM_LOST), "a: no answer; " * 30 + "Do NOT restore yet"
    findings = tuple(replace(each, evidence=evidence) for each in health.findings)
    console.backend.fleet_source.set_fleet(build_fleet(replace(health, findings=findings)))
    assert evidence in console.get("/").text
