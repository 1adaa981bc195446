"""The page of an operation that is open on a real Temporal server."""

import asyncio
import re
import time
from dataclasses import replace

import pytest
from playwright.async_api import expect
from temporalio.client import Client, Interceptor, OutboundInterceptor

from quorate.common.errors import DidNotConverge, Unreachable
from quorate.engine.approved_plan import SiteMachine, SiteMove
from quorate.engine.operation import GivenApproval
from quorate.engine.operation_records import encode_plan
from quorate.engine.plan import Gate, HoldChoice
from quorate.engine.recovery_option import RecoveryOption
from quorate.inventory.machines import Kubernetes
from quorate.monitoring.notification_messages import build_approval_notification
from tests.support.browser import PHONE, check_appearance
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.console.console_server import run_fleet_console
from tests.support.daemon.daemon_workers import wait_for_answer
from tests.support.demo_plans import plan_without_c, snapshot_ref
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT, build_fleet, build_health
from tests.support.restore.recorded_restore import RecordedRestore, make_operation_id
from tests.support.restore.restore_on_fakes import approve, resolve_hold, wait_for_approval_request, wait_for_phase
from worker.console.operation_cache import DETAIL_AGE_S

pytestmark = [pytest.mark.server, pytest.mark.slow]

LOSS = "every write after 03:01:06Z: at least 2316 revisions"
FROM_MEMBER = RecoveryOption(
    "from-member", "restore from c", "every write that c does not hold", "quorate restore demo --from-member c", "c"
)
REMARKS = {
    "had_quorum": False,
    "reason": "INC-4711: the disks of a and b are lost",
    "seen": ("a: etcd.service is failed", "b: etcd.service is failed", "c: answers at revision 2357, no leader"),
    "losses": (LOSS, "leases start again with their full time"),
    "overridden": (Gate("snapshot-age", "the snapshot is 3 h old"),),
    "ways": (FROM_MEMBER, RecoveryOption("backup", f"restore {snapshot_ref().id}", LOSS, "quorate restore demo")),
}


@pytest.fixture
async def restore(client, tmp_path, patient_queries):
    fleet = build_fleet(build_health("demo", QUORUM_LOST, environment="production"))
    with run_fleet_console(fleet, tmp_path, client=client) as console:
        restore = RecordedRestore(client, tmp_path, console=console, remarks=dict(REMARKS))
        restore.moved["overrides"] = ("snapshot-age",)
        async with restore.worker():
            yield restore


async def read_page(restore):
    return (await asyncio.to_thread(restore.console.get, f"/operations/{restore.operation}")).text


@pytest.mark.parametrize("checks_appearance", [False, pytest.param(True, marks=pytest.mark.long)])
async def test_one_page_follows_a_restore_from_the_approval_to_its_end(restore, browser, checks_appearance):
    async def expect_face(name, verdict, *texts):
        await expect(page.locator(".verdict .word")).to_contain_text(verdict)
        for text in texts:
            await expect(page.locator("#reading")).to_contain_text(text)
        if checks_appearance or name == "approval":
            await check_appearance(page, f"operation-{name}")

    restore.cluster.wrong["members.verify"] = DidNotConverge("the members elect no leader\nb: address already in use")
    handle = await restore.start()
    awaiting = await wait_for_approval_request(handle)
    page = await browser.open_page(restore.console, f"/operations/{restore.operation}", viewport=PHONE)
    await page.evaluate("window.isFirstLoad = true")
    await expect_face(
        "approval", "Waits for approval", "ann asked", "INC-4711", LOSS, "snapshot-age", awaiting.digest
    )
    await expect(page.locator("[aria-labelledby=ways] .callout")).to_contain_text("restore demo --from-member c")

    await approve(handle, GivenApproval(awaiting.digest, "kim"))
    await expect_face(
        "running", "Step", "b 12.0 MiB sent", "Point of no return: from here on, a failure waits for your decision"
    )
    restore.may_continue.set()
    await expect_face("held", "Held at step", "the members elect no leader", "address already in use")
    restore.cluster.wrong.clear()
    await resolve_hold(handle, 1, HoldChoice.RETRY)
    await expect_face("ended", "restored", "approved by kim", "retry at step verify by ann")

    await expect(page.locator("#state")).to_contain_text("has not looked at it since the operation has ended")
    await expect(page.locator("#state")).not_to_contain_text("LOST")
    await expect(page.locator("#top")).to_contain_text("requested by ann")
    await expect(page.locator(".steps .failed")).to_have_count(0)
    await expect(page.locator(".steps .done .warn")).to_have_text("Was held, then retry by ann (name not verified)")
    assert await page.evaluate("window.isFirstLoad")


@pytest.mark.parametrize("length", [1, 30])
async def test_first_screen_of_a_phone_and_the_notification_have_requester_loss_and_other_way(
    restore, browser, length
):
    ways = (replace(FROM_MEMBER, what=FROM_MEMBER.what * length), REMARKS["ways"][1])
    losses = (LOSS * min(length, 10), "`--at latest` would save 49 revisions")
    restore.remarks |= {"reason": REMARKS["reason"] * length, "losses": losses, "ways": ways}
    restore.approvers = ("kim", "lee")
    awaiting = await wait_for_approval_request(await restore.start())
    why = build_approval_notification("demo", "restore", restore.operation, 0, awaiting).why
    between_bars = PHONE | {"height": 664}  # the browser's own bars take the rest
    page = await browser.open_page(restore.console, f"/operations/{restore.operation}", viewport=between_bars)
    for part, fact in (
        ("#requester", "ann (name not verified"),
        ("#requester", "not a listed approver"),
        ("#main-loss", LOSS),
        ("#other-way", "Yes. Another way loses less or the same: restore from c"),
    ):
        await expect(page.locator(part)).to_contain_text(fact, ignore_case=True)
        await expect(page.locator(part)).to_be_in_viewport(ratio=1)
        assert fact in why
    await expect(page.locator("[aria-labelledby=ways] .cmd code")).to_contain_text("--from-member c --as kim")
    await expect(page.locator("[aria-labelledby=losses] code")).to_have_text("--at latest")


async def test_late_step_that_retries_shows_its_output_in_lines_and_promises_no_undo(restore, browser):
    restore.people, restore.patience_s = 1, 120
    restore.cluster.wrong["members.verify"] = Unreachable("`etcdctl` has failed\nfirst <line>\nsecond line")
    restore.may_continue.set()
    await restore.start()
    page = await browser.open_page(restore.console, f"/operations/{restore.operation}")
    await page.locator(".doing pre").wait_for()
    assert await page.locator(".doing pre").inner_text() == "first <line>\nsecond line"
    await expect(page.locator(".doing code")).to_have_text("etcdctl")
    await expect(page.locator("#state")).to_contain_text("If a step fails now, Quorate waits for your decision.")
    await check_appearance(page, "operation-retry")


async def test_phone_without_script_shows_the_loss_before_the_answer_and_hostile_text_as_text(restore, browser):
    way = replace(FROM_MEMBER, what=HOSTILE_TEXT, loses=HOSTILE_TEXT)
    restore.remarks |= {"reason": HOSTILE_TEXT, "losses": (HOSTILE_TEXT,), "seen": (HOSTILE_TEXT,), "ways": (way,)}
    restore.remarks["overridden"] = (Gate(HOSTILE_TEXT, HOSTILE_TEXT),)
    await wait_for_approval_request(await restore.start())
    page = await browser.open_page(restore.console, f"/operations/{restore.operation}", viewport=PHONE, script=False)

    text = await page.text_content("#reading")
    assert text.count(HOSTILE_TEXT.replace("\u202e", "\\u202e")) == 7
    assert "This is unknown. The plan is none of the ways" in text
    loss, answer = [await page.locator(each).bounding_box() for each in ("#main-loss", ".answer")]
    assert loss["y"] + loss["height"] < min(answer["y"], PHONE["height"])


async def test_approver_is_told_if_the_quorum_has_come_back(restore):
    await wait_for_approval_request(await restore.start())
    assert "has a quorum again" not in await read_page(restore)
    restore.console.backend.fleet_source.set_fleet(build_fleet(build_health("demo")))
    first_screen, _, rest = (await read_page(restore)).partition('id="reading"')
    assert all("The cluster has a quorum again" in part for part in (first_screen, rest))


async def test_plan_with_another_digest_is_not_shown_to_the_approver(restore):
    await wait_for_approval_request(await restore.start())
    other_plan = replace(plan_without_c(), losses=("nothing at all",))
    (restore.console.settings.operations / restore.operation / "plan.json").write_text(encode_plan(other_plan))
    text = await read_page(restore)
    assert "What will be lost is unknown" in text
    assert "nothing at all" not in text


async def test_plan_of_another_daemon_comes_from_the_workflow_and_not_from_the_store(restore, tmp_path):
    await wait_for_approval_request(await restore.start())
    (restore.console.settings.operations / restore.operation / "plan.json").unlink()
    (stored_plan,) = tmp_path.rglob("plan.json")
    stored_plan.write_text(encode_plan(replace(restore.plan, losses=("nothing at all",))))
    text = await read_page(restore)
    assert LOSS in text
    assert "nothing at all" not in text
    assert "<dt>Overridden gates</dt><dd>snapshot-age</dd>" in text


async def test_approver_reads_what_fits_the_situation_of_the_restore(restore):
    await wait_for_approval_request(await restore.start())
    kubernetes = Kubernetes(kubeconfig="file:/etc/kubeconfig", api_urls=("https://127.0.0.1:6443",))
    cluster = restore.console.settings.get_cluster("demo").model_copy(update={"kubernetes": kubernetes})
    restore.console.edit_inventory(clusters={"demo": cluster})
    repair = RecoveryOption("replace-member", "replace b", "nothing", "quorate replace-member demo b")
    newer = replace(FROM_MEMBER, what="restore from c, which answers at revision 2357")
    for remarks, texts in (
        ({"had_quorum": True, "ways": (repair,)}, ("/runbooks/undelete", "only repair a member")),
        ({"ways": (newer,)}, ("Newer data exists",)),
    ):
        plan = encode_plan(replace(restore.plan, **remarks))
        (restore.console.settings.operations / restore.operation / "plan.json").write_text(plan)
        restore.console.backend.cache.clear()
        text = await read_page(restore)
        assert [each for each in (*texts, "<b>Yes.", "This is unknown") if each in text] == list(texts)


async def test_restore_onto_new_machines_claims_no_lost_quorum(restore):
    site = SiteMove((), tuple(SiteMachine(name, name, (), (), template="old") for name in "abc"))
    restore.moved["shares"] = tuple(replace(share, site=site) for share in restore.plan.chosen.shares)
    await wait_for_approval_request(await restore.start())
    text = await read_page(restore)
    assert "onto new machines" in text
    assert "had no quorum" not in text


async def test_terminated_operation_is_shown_without_an_outcome(restore):
    handle = await restore.start()
    await wait_for_approval_request(handle)
    await handle.terminate()
    assert "No outcome is on record here, and Temporal does not run it" in await read_page(restore)


async def test_drill_leads_to_the_restore_that_it_waits_for(restore, browser):
    drill = make_operation_id("drill")
    await restore.start(drill=drill)

    async def is_listed():
        return drill in {each.operation for each in await restore.console.backend.operations.list_indexed_open_runs()}

    await wait_for_answer(is_listed)
    page = await browser.open_page(restore.console, f"/operations/{drill}")
    await expect(page.locator(".verdict")).to_contain_text("Restore the cluster")
    await expect(page.locator("#reading .callout")).to_have_text("Note: etcd serves again on <c>")
    await page.get_by_role("link", name="Read the plan").click()
    await expect(page.locator("#reading")).to_contain_text(LOSS)


async def test_200_pages_share_their_queries_to_temporal(restore, client):
    queries = []

    class QueryCounter(OutboundInterceptor):
        async def query_workflow(self, query):
            queries.append(query)
            return await super().query_workflow(query)

    class Counting(Interceptor):
        intercept_client = QueryCounter

    restore.console.backend.operations.client = Client(**client.config() | {"interceptors": [Counting()]})
    await wait_for_approval_request(await restore.start())
    started_at = time.monotonic()
    pages = await asyncio.gather(*(read_page(restore) for _ in range(200)))
    assert all(LOSS in each for each in pages)
    assert 1 <= len(queries) <= 1 + (time.monotonic() - started_at) / DETAIL_AGE_S


async def test_cancel_before_the_first_step_keeps_the_time_of_the_request(restore):
    handle = await restore.start()
    await wait_for_approval_request(handle)
    request = re.search(r"requested by ann \(name not verified\)( at .*?</time>)", await read_page(restore))[1]
    await asyncio.to_thread(restore.console.post, f"/operations/{restore.operation}/cancel")
    await handle.result()
    restore.console.backend.cache.clear()
    text = await read_page(restore)
    assert "Restore of demo: cancelled" in text
    assert "It was cancelled by kim (name not verified) before its first step" in text
    assert request in text


@pytest.mark.parametrize(("cancelled_by", "expected"), [("", "Its steps take"), ("kim", "Cancelling")])
async def test_time_before_the_first_step_is_not_counted_as_running(restore, client, cancelled_by, expected):
    class Planning(OutboundInterceptor):
        async def query_workflow(self, query):
            answer = await super().query_workflow(query)
            if query.query == "plan":  # the page asks for it until the record has it
                return answer
            return replace(answer, phase="planning", steps=(), cancelled_by=cancelled_by)

    class Intercepting(Interceptor):
        intercept_client = Planning

    restore.console.backend.operations.client = Client(**client.config() | {"interceptors": [Intercepting()]})
    restore.people = 1
    await wait_for_phase(await restore.start(), "running")
    text = await read_page(restore)
    assert expected in text
    assert "Running for" not in text


async def test_undelete_is_not_suggested_without_kubernetes(restore):
    restore.remarks |= {"had_quorum": True, "ways": ()}
    await wait_for_approval_request(await restore.start())
    text = await read_page(restore)
    assert "keeps its writes without a restore" in text
    assert "/runbooks/undelete" not in text
