"""Approval in the console: from the link in a notification to the auditor's check."""

import asyncio
import time
from dataclasses import replace

import pytest
import yaml
from temporalio.client import WorkflowUpdateFailedError

from quorate.common.ssh_signatures import format_fingerprint, format_signature
from quorate.engine.approval import APPROVAL_NAMESPACE, format_approval_message
from quorate.engine.operation import GivenApproval
from quorate.engine.passkeys import build_challenge, convert_assertion
from quorate.monitoring.notification_messages import build_approval_notification, build_webhook_body
from tests.support.browser import PHONE, add_authenticator, check_appearance
from tests.support.console.passkeys import SoftwarePasskey, build_form_fields, read_auditor_commands, run_shell
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT
from tests.support.restore.restore_on_fakes import approve, wait_for_approval_request
from tests.support.restore.steered_restore import LOSS, steer_restore
from worker.cli.views.recorded_outcome import render_record
from worker.cli.views.terminal import ViewStyle
from worker.service.backup.timeline_reader import list_operation_events
from worker.service.console.authentication import INVITATION, LOGIN_NAMESPACE, store_link
from worker.service.records.record_lookup import find_record
from worker.state.console_logins import LoginGrant

pytestmark = [pytest.mark.server, pytest.mark.slow]


@pytest.fixture
async def restore(temporal, tmp_path, patient_queries):
    async with steer_restore(temporal.client, tmp_path) as restore:
        yield restore


@pytest.mark.long
async def test_woken_person_approves_on_a_phone_and_an_auditor_checks_it_with_openssh(restore, browser, tmp_path):
    console = restore.console
    invitation = store_link(console.settings, console.url, LoginGrant("kim", INVITATION, time.time() + 3600))
    page = await browser.open_page(console, invitation.url, cookie="", viewport=PHONE, has_touch=True)
    await add_authenticator(page)
    await page.get_by_role("button", name="Make a passkey for kim").tap()
    (approver,) = yaml.safe_load(await page.locator("#approver-line code:visible").inner_text())
    restore.list_approvers(approver)

    await restore.start()
    awaiting = await wait_for_approval_request(restore.handle)
    notification = build_approval_notification("demo", "restore", restore.operation, 0, awaiting)
    await page.goto(build_webhook_body("json", notification, link_base=console.backend.settings.console_url)["link"])
    await page.get_by_role("button", name="Log in with your passkey").tap()
    await page.wait_for_url(restore.path)
    button = page.get_by_role("button", name="Approve with your passkey")
    loss_box, button_box = await page.get_by_text(LOSS).last.bounding_box(), await button.bounding_box()
    assert (loss_box["y"] < button_box["y"], button_box["height"] >= 44) == (True, True)
    await check_appearance(page, "approve")
    await button.tap()
    assert await restore.read_outcome() == "restored"
    assert restore.list_answers() == [("approve", "kim", "passkey")]

    restore.list_approvers()  # Kim has left
    good = f'Good "quorate-approve" signature for kim with ECDSA-SK key {format_fingerprint(approver["ssh_key"])}'
    (stored_record,) = tmp_path.rglob(f"demo/operations/{restore.operation}")
    check = run_shell(read_auditor_commands(), stored_record)
    assert (check.returncode, good in check.stdout, awaiting.digest in check.stdout) == (0, True, True), check

    page = await browser.open_page(console, restore.path, cookie=console.make_cookie("auditor", may="view"))
    for link in await page.locator("#signed-approvals a").all():
        async with page.expect_download() as pending:
            await link.click()
        download = await pending.value
        await download.save_as(tmp_path / download.suggested_filename)
    command = await page.locator("#signed-approvals .cmd code").inner_text()
    assert run_shell(command, tmp_path).stdout.strip() == good
    assert run_shell(f"sed -i s/demo/prod/ message; {command}", tmp_path).returncode == 255
    await check_appearance(page, "signature")


async def test_signed_approval_needs_the_shown_plan_and_the_persons_own_passkey(restore):
    passkeys = {name: SoftwarePasskey(restore.console.url) for name in ("ann", "kim", "lee")}
    restore.list_approvers(*({"name": name, "ssh_key": each.key} for name, each in passkeys.items()))
    plan = await restore.ask_for_approval()
    message = format_approval_message("demo", restore.operation, await wait_for_approval_request(restore.handle))

    def sign(name="kim", namespace=APPROVAL_NAMESPACE, message=message, **changes):
        return plan | build_form_fields(passkeys[name].sign(build_challenge(namespace, message), **changes))

    for reason, form in (
        ("no passkey has signed", plan | {"confirm": "demo"}),
        ("does not list this passkey for kim", sign("lee")),
        ("has digest", sign() | {"digest": "0" * 64}),
        ("expires at", sign() | {"until": "2026-01-01T00:00:00Z"}),
        ("signed other data", sign(message=message.replace(plan["digest"], "0" * 64))),
        ("signed other data", sign(namespace=LOGIN_NAMESPACE)),
        ("has not verified", sign(flags=1)),
    ):
        await restore.expect_refusal(409, reason, "approve", form)
    await restore.expect_refusal(409, "ann has asked for this operation", "approve", sign("ann"), name="ann")
    await restore.expect_refusal(409, "zoe is not among the approvers", "approve", sign(), name="zoe")
    assert await restore.count_updates() == 0

    restore.moved, form = {"bump": 7}, sign()  # the cluster has changed, so the approval ends the operation at once
    taps = await asyncio.gather(restore.post("approve", form), restore.post("approve", form))
    assert await restore.read_outcome() == "refused"
    assert [each.status for each in (*taps, await restore.post("approve", form))] == [303] * 3
    assert (await restore.count_updates(), restore.list_answers()) == (1, [("approve", "kim", "link")])
    await restore.expect_refusal(409, "does not wait for an approval", "approve", sign("lee"), name="lee")


async def test_operation_itself_refuses_a_passkey_that_signed_on_another_origin(restore):
    passkey = SoftwarePasskey()
    restore.list_approvers({"name": "kim", "ssh_key": passkey.key})
    plan = await restore.ask_for_approval()
    await restore.expect_refusal(409, "no passkey of kim for this console", "approve", plan)
    message = format_approval_message("demo", restore.operation, await wait_for_approval_request(restore.handle))
    assertion = passkey.sign(build_challenge(APPROVAL_NAMESPACE, message))
    signature = convert_assertion(assertion, key=passkey.key, origin=passkey.origin, namespace=APPROVAL_NAMESPACE)
    with pytest.raises(WorkflowUpdateFailedError) as refusal:
        await approve(restore.handle, GivenApproval(plan["digest"], "kim", format_signature(signature)))
    assert f"not on {restore.console.url}" in str(refusal.value.cause)
    assert (await asyncio.to_thread(restore.console.get, f"{restore.path}/approvals/1/message")).status == 404


async def test_approval_that_has_failed_can_be_sent_again_when_the_cause_is_gone(restore):
    passkey = SoftwarePasskey(restore.console.url)
    restore.list_approvers({"name": "kim", "ssh_key": passkey.key})
    plan = await restore.ask_for_approval()
    message = format_approval_message("demo", restore.operation, await wait_for_approval_request(restore.handle))
    form = plan | build_form_fields(passkey.sign(build_challenge(APPROVAL_NAMESPACE, message)))
    restore.console_origin, restore.moved = "", {"bump": 7}
    await restore.expect_refusal(409, "has no console", "approve", form)
    restore.console_origin = restore.console.url
    assert [(await restore.post("approve", form)).status for _ in range(2)] == [303, 303]
    assert await restore.count_updates() == 2


async def test_browser_cannot_begin_a_restore_that_nobody_has_confirmed(restore):
    form = await restore.ask_for_approval(is_confirmed=False) | {"confirm": "demo"}
    for name, reason in (("ann", "another person has to approve"), ("kim", "nobody has confirmed this plan")):
        await restore.expect_refusal(409, reason, "approve", form, name=name)
        with pytest.raises(WorkflowUpdateFailedError) as refusal:
            await approve(restore.handle, GivenApproval(form["digest"], name, login="link"))
        assert reason in str(refusal.value.cause)
    assert (await wait_for_approval_request(restore.handle)).approved_by == ()


@pytest.mark.long
async def test_unsigned_approval_needs_an_operator_and_the_typed_name_but_no_script(restore, browser):
    restore.list_approvers()
    plan = await restore.ask_for_approval()
    await restore.expect_refusal(409, "may only view", "approve", plan | {"confirm": "demo"}, name="eve", may="view")
    await restore.expect_refusal(400, "type the name of the cluster", "approve", plan | {"confirm": "prod"})
    restore.moved = {"bump": 7}
    page = await browser.open_page(restore.console, restore.path, script=False, viewport=PHONE)
    await page.get_by_label("Type demo to confirm").fill("demo")
    await page.get_by_role("button", name="Approve as kim").click()
    await restore.read_outcome()
    assert (await restore.handle.result()).decisions == ("approved by ann", "approved by kim (not proved)")
    assert restore.list_answers() == [("approve", "kim", "link")]


@pytest.mark.long
async def test_page_offers_the_button_only_where_it_can_work(restore, browser):
    console = restore.console
    restore.list_approvers({"name": "kim", "ssh_key": SoftwarePasskey(console.url).key})
    plan = await restore.ask_for_approval()
    for options, text in (
        ({"script": False}, f"approve {restore.operation} --digest {plan['digest']} --key FILE"),
        ({"cookie": console.make_cookie("ann")}, "ann has asked for this operation"),
        ({"cookie": console.make_cookie(HOSTILE_TEXT, may="view")}, "<img src=x onerror=alert(1)> {{ 7*7 }}"),
    ):
        page = await browser.open_page(console, restore.path, **options)
        assert text in await page.locator("#steering").inner_text()
        assert await page.locator("#steering button.yes:visible").count() == 0
        await page.close()

    (restore.root / restore.operation / "plan.json").write_text('{"damaged": true}')
    await restore.expect_refusal(409, "the plan cannot be shown", "approve", plan)


@pytest.mark.long
async def test_forms_give_way_to_the_runbook_while_temporal_is_silent_and_work_again_afterwards(restore, browser):
    source = restore.console.backend.fleet_source
    restore.list_approvers({"name": "kim", "ssh_key": SoftwarePasskey(restore.console.url).key})
    plan = await restore.ask_for_approval()
    page = await browser.open_page(restore.console, restore.path)
    await add_authenticator(page)  # it has no passkey

    source.set_fleet(replace(source.fleet, temporal_silent_since=time.time()))
    link = page.locator("#steering").get_by_role("link", name="follow the runbook")
    assert await link.get_attribute("href") == "/runbooks/restore"
    assert await page.locator("#steering form").count() == 0
    await restore.expect_refusal(503, "nothing was sent", "approve", plan)

    source.set_fleet(replace(source.fleet, temporal_silent_since=None))
    await page.get_by_role("button", name="Approve with your passkey").click()
    await page.get_by_text("Nothing was sent. You can try again.").wait_for()
    assert await restore.count_updates() == 0


async def test_reasons_of_request_and_refusal_reach_the_requester_the_trail_and_the_report(restore, browser):
    console, reason = restore.console, "c is newer at step 2"
    restore.list_approvers("lee")
    await restore.ask_for_approval()
    await restore.expect_refusal(400, "500 are allowed", "cancel", {"reason": "x" * 501})
    page = await browser.open_page(console, restore.path, cookie=console.make_cookie("lee", may="view"))
    await page.get_by_text("Do not approve", exact=True).click()
    await page.get_by_label("Your reason, for ann").fill(reason)
    await page.get_by_role("button", name="Cancel the operation").click()
    assert (await restore.handle.result()).error.message == f"cancelled by lee (console, passkey): {reason}"

    console.backend.cache.clear()
    texts = [render_record(find_record(console.backend.wiring, restore.operation), ViewStyle())]
    parts = ("", "/audit", "/report?format=md", "/report.json", "/report")
    texts += [(await asyncio.to_thread(console.get, restore.path + part)).text for part in parts]
    for text in texts:
        assert [
            each for each in (reason, "INC-7", "name not verified") if each not in text.replace("\\", "")
        ] == [], text
    assert ("ann is not a listed approver" in texts[-1], "was held" in texts[-1]) == (True, False)
    assert "when the plan was made | not reached |" in texts[3]  # the time of the approval
    events = list(list_operation_events(find_record(console.backend.wiring, restore.operation), None))
    assert (events[0].kind, events[-1].title) == ("operation", "Restore: lee (console, passkey) asked to cancel it")
    await page.goto(f"{restore.path}/report")
    await page.get_by_role("link", name="Back to the operation").click()
    await page.locator(".verdict", has_text=reason).wait_for()
    await check_appearance(page, "operation-refused")


async def test_requester_is_no_second_person_as_root_or_in_capitals(restore):
    restore.list_approvers()
    form = await restore.ask_for_approval() | {"confirm": "demo"}
    for name, console_reason, workflow_reason in (
        ("root", "root is a shared account", "root is a shared account"),
        ("Ann", "Ann has asked for this operation", "Ann has already approved"),
    ):
        await restore.expect_refusal(409, console_reason, "approve", form, name=name)
        with pytest.raises(WorkflowUpdateFailedError) as refusal:
            await approve(restore.handle, GivenApproval(form["digest"], name))
        assert workflow_reason in str(refusal.value.cause)
