"""Choices at a hold, and cancels, in the console."""

import asyncio

import pytest

from quorate.common.errors import DidNotConverge, Unreachable
from tests.support.browser import PHONE, check_appearance
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT, build_open_operation
from tests.support.restore.restore_on_fakes import wait_for_hold, wait_for_phase
from tests.support.restore.steered_restore import steer_restore
from worker.service.operations.waiting import build_held_error

pytestmark = [pytest.mark.server, pytest.mark.slow]


@pytest.fixture
async def restore(temporal, tmp_path, patient_queries):
    async with steer_restore(temporal.client, tmp_path) as restore:
        yield restore


async def hold_at_verify(restore):
    restore.skippable, restore.cluster.wrong["members.verify"] = "verify", DidNotConverge(HOSTILE_TEXT)
    await restore.start()
    return await wait_for_hold(restore.handle)


async def test_each_choice_shows_its_consequence_and_answers_only_the_hold_that_was_read(restore, browser):
    hold = await hold_at_verify(restore)
    page = await browser.open_page(restore.console, restore.path, viewport=PHONE)
    terminal_text = str(build_held_error(build_open_operation("demo", hold=hold)))
    for choice in ("retry", "skip", "rollback", "abort"):
        assert f"{choice}: {await page.locator(f'#choice-{choice} summary span').inner_text()}" in terminal_text
    await check_appearance(page, "hold")

    retry = {"hold": "1", "choice": "retry"}
    await restore.expect_refusal(403, "only an operator", "resolve", retry, name="eve", may="view")
    await restore.expect_refusal(409, "nothing is undone any more", "cancel", {"confirm": "demo"})
    for change in ({"choice": "rollback"}, {"choice": "abort", "confirm": "prod"}):
        await restore.expect_refusal(400, "type the name of the cluster", "resolve", retry | change)
    for change in ({"choice": "restore"}, {"hold": ""}, {"hold": "9" * 5000}):
        await restore.expect_refusal(400, "expected the number of a hold", "resolve", retry | change)
    assert await page.locator("#choice-retry [name=run]").input_value() == restore.handle.first_execution_run_id
    await restore.expect_refusal(409, "has been adopted since then", "resolve", retry | {"run": "an earlier run"})
    assert await restore.count_updates() == 0

    await page.get_by_role("button", name="Retry the step").click()
    await page.locator("#choice-retry [name=hold][value='2']").wait_for(state="attached")
    await restore.expect_refusal(409, "hold 1 is over; the current one is 2", "resolve", retry)

    restore.cluster.wrong.clear()
    taps = await asyncio.gather(*(restore.post("resolve", retry | {"hold": "2"}, name="lee") for _ in range(2)))
    assert ([each.status for each in taps], await restore.read_outcome()) == ([303, 303], "restored")
    assert restore.list_answers() == [("retry", "kim", "link"), ("retry", "lee", "link")]
    await page.locator("#steering .act").wait_for(state="detached")


@pytest.mark.parametrize(
    ("choice", "outcome"),
    [
        ("rollback", "undone"),
        *(pytest.param(*each, marks=pytest.mark.long) for each in (("abort", "held"), ("skip", "restored"))),
    ],
)
async def test_choice_works_without_script(restore, browser, choice, outcome):
    old_data = restore.live
    await hold_at_verify(restore)
    page = await browser.open_page(restore.console, restore.path, script=False, viewport=PHONE)
    await page.locator(f"#choice-{choice} summary").click()
    if choice != "skip":
        await page.locator(f"#choice-{choice}").get_by_label("Type demo to confirm").fill("demo")
    await page.locator(f"#choice-{choice} button").click()
    assert (await restore.read_outcome(), restore.live == old_data) == (outcome, choice == "rollback")
    assert restore.list_answers() == [(choice, "kim", "link")]


async def test_approver_who_is_no_operator_cancels_before_the_first_step(restore, browser):
    restore.list_approvers("lee")
    await restore.ask_for_approval()
    await restore.expect_refusal(409, "eve is not an operator", "cancel", name="eve", may="view")
    cookie = restore.console.make_cookie("lee", may="view")
    page = await browser.open_page(restore.console, restore.path, cookie=cookie, script=False)
    await page.get_by_text("Do not approve", exact=True).click()
    await page.get_by_role("button", name="Cancel the operation").click()
    assert await restore.read_outcome() == "refused"
    assert (await restore.post("cancel", name="lee", may="view")).status == 303
    assert restore.list_answers() == [("cancel", "lee", "passkey")]
    await restore.expect_refusal(409, "it has already ended", "cancel", {"confirm": "demo"})
    trail = await asyncio.to_thread(restore.console.get, f"{restore.path}/audit")
    assert "lee (console, passkey)" in trail.text


async def test_running_restore_is_cancelled_by_an_operator_who_types_the_name(restore, browser):
    old_state, cluster = restore.state, restore.cluster
    restore.approvers, cluster.wrong["nodes.same"] = ("lee",), Unreachable("b does not answer")
    await restore.start()
    await wait_for_phase(restore.handle, "running")
    await restore.expect_refusal(409, "lee is not an operator", "cancel", {"confirm": "demo"}, name="lee", may="view")
    await restore.expect_refusal(400, "type the name of the cluster", "cancel")
    page = await browser.open_page(restore.console, restore.path, viewport=PHONE)
    await page.get_by_text("Cancel…").click()
    await page.get_by_label("Type demo to confirm").fill("demo")
    await page.get_by_role("button", name="Cancel the operation").click()
    await page.get_by_text("kim has already cancelled it").wait_for()
    assert (await restore.post("cancel", {"confirm": "demo"})).status == 303
    cluster.wrong.clear()
    assert (await restore.read_outcome(), restore.state) == ("undone", old_state)
    assert (await restore.count_updates(), restore.list_answers()) == (1, [("cancel", "kim", "link")])
