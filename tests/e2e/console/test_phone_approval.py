"""An approval from a phone, through the real daemon and with real nodes."""

import asyncio
import shutil
from types import SimpleNamespace

import pytest
import yaml

from deploy.lab.lab import digest
from tests.support.browser import PHONE, add_authenticator, check_appearance
from tests.support.console.passkeys import read_auditor_commands, run_shell
from tests.support.e2e.etcd_keys import put_key
from tests.support.e2e.inventory_edits import temporary_cluster_fields
from tests.support.e2e.node_programs import without_etcd_program
from tests.support.e2e.running_operations import wait_for_result
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture
def site(bare, tmp_path):
    """Add a console and a webhook to the inventory of the daemon that runs."""
    port = find_free_port()
    url = f"http://localhost:{port}"
    with run_webhook_server() as webhook:
        (tmp_path / "webhook").write_text(webhook.url)
        console = {"listen": f"127.0.0.1:{port}", "url": url}
        added = {"console": console, "notify": {"webhooks": [{"url": f"file:{tmp_path}/webhook"}]}}
        bare.config.write_text(yaml.safe_dump(yaml.safe_load(bare.config.read_text()) | added))
        bare.reload()
        yield SimpleNamespace(url=url, webhook=webhook)


def wait_for_link(site, outcome):
    wait_until(lambda: any(each["outcome"] == outcome for each in site.webhook.bodies), 240)
    return next(each["link"] for each in site.webhook.bodies if each["outcome"] == outcome)


async def test_restore_is_approved_and_retried_from_the_links_of_a_webhook(bare, site, browser, tmp_path, request):
    backed_up = digest(bare.lab)
    put_key(bare, "/after-the-backup")
    page = await browser.open_page(site, bare.json("console", "--invite", "kim")["url"], cookie="", viewport=PHONE)
    await add_authenticator(page)
    await page.get_by_role("button", name="Make a passkey").click()
    approvers = yaml.safe_load(await page.locator("#approver-line code:visible").inner_text())
    inventory = yaml.safe_load(bare.config.read_text())
    inventory["console"]["people"] = [{"name": "kim", "may": "operate", "key": approvers[0]["ssh_key"]}]
    bare.config.write_text(yaml.safe_dump(inventory))

    with temporary_cluster_fields(bare, approval={"people": 2, "approvers": approvers}):
        with without_etcd_program(bare, bare.lab.nodes[1]):
            command = bare.begin_restore(
                "--override-gate", "quorum-healthy", "--reason", "a namespace is gone", "--as", "ann"
            )
            request.addfinalizer(command.kill)
            await page.goto(await asyncio.to_thread(wait_for_link, site, "awaiting-approval"))
            await page.get_by_role("button", name="Log in with your passkey").click()
            await page.get_by_role("heading", name="What will be lost").wait_for()
            await check_appearance(page, "real-approval")
            await page.get_by_role("button", name="Approve with your passkey").click()
            answer = page.locator("#error, #signed-approvals section, output:not(:empty)")
            assert "signed by kim" in await answer.inner_text()
            hold_link = await asyncio.to_thread(wait_for_link, site, "held")
            exit_code, held = await asyncio.to_thread(wait_for_result, command)
            assert exit_code == 10, held
        await page.goto(hold_link)
        await check_appearance(page, "real-hold")
        async with page.expect_navigation():
            await page.get_by_role("button", name="Retry the step").click()
        operation = held["operation"]
        assert (bare.json("watch", operation)["outcome"], digest(bare.lab)) == ("restored", backed_up)

    assert bare.json("audit", "verify", operation)["sealed"]
    assert bare.run("audit", "show", operation).stdout.count("kim (console, passkey)") == 2
    record = shutil.copytree(bare.state / "operations" / operation, tmp_path / "record")
    assert 'Good "quorate-approve" signature for kim' in run_shell(read_auditor_commands(), record).stdout
