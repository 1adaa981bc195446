"""The console of a real daemon shows a real deletion, and the commands that it offers bring the data back."""

import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest
from playwright.async_api import expect

from tests.support.browser import check_appearance
from tests.support.e2e.backup_policy import change_backup_policy
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli
from tests.support.e2e.shop_namespace import PASSWORD, get_object, kubectl
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def console_lab():
    yield from run_lab("h", members=1, etcd="3.6", control_plane="systemd", sandbox=True)


@pytest.fixture(scope="module")
def quorate(console_lab):
    change_backup_policy(console_lab, continuous={"every": "1s"}, schedule={"every": "1d"})
    console = {"listen": f"127.0.0.1:{find_free_port()}"}
    write_fields(QuorateCli(console_lab, Path(console_lab.config)), {"console": console})
    for quorate in run_daemon(console_lab):
        wait_until(lambda cli=quorate: cli.run("backup", cli.cluster).returncode == 0, 300, poll_s=1)
        yield quorate


@pytest.fixture
async def page(browser, quorate):
    link = quorate.json("console", "--no-browser", "--as", "kim")["url"]
    return await browser.open_page(SimpleNamespace(url=link.partition("/login")[0]), link, cookie="")


async def read_command(page):
    return shlex.split(await page.locator("#moment code").first.inner_text(), comments=True)[3:]


async def test_buttons_take_and_prove_a_backup_on_record(quorate, page):
    for button, outcome in (("Back up now", "verified"), ("Prove the newest", "proved")):
        await page.goto(f"/clusters/{quorate.cluster}/backups")
        await page.get_by_role("button", name=button).click()
        await page.wait_for_url("**/operations/*")
        operation = page.url.rpartition("/")[2]
        assert quorate.json("watch", operation)["outcome"] == outcome
        assert {each["actor"] for each in quorate.trail(operation) if each.get("actor")} == {"kim (console, link)"}


async def test_pause_shows_on_the_page_and_among_the_reports(quorate, page):
    await page.goto("/schedules")
    await page.get_by_text("Pause…").click()
    await page.get_by_label("Reason").fill("the store moves")
    await page.get_by_label("Reason").press("Enter")
    await expect(page.locator("tbody")).to_contain_text("paused by kim (console, link): the store moves")
    await page.goto(f"/reports?cluster={quorate.cluster}&kind=schedule-pause")
    await expect(page.locator("tbody")).to_contain_text("kim (console, link)", timeout=150_000)
    assert (await page.request.get("/reports.zip?kind=all")).ok


async def test_copied_commands_undo_a_deletion_and_restore_the_time_before_it(quorate, page):
    kubectl(quorate, "create", "namespace", "shop")
    kubectl(quorate, "create", "secret", "generic", "db", "-n", "shop", f"--from-literal=password={PASSWORD}")
    secret, confirm = get_object(quorate, "secret/db"), ("--confirm", quorate.cluster)
    await page.goto(f"/clusters/{quorate.cluster}/backups?period=1h")
    kubectl(quorate, "delete", "namespace", "shop")
    await page.get_by_role("link", name="deleted namespace shop").click()
    undelete, content = await read_command(page), await page.content()
    assert [each for each in (PASSWORD, secret["data"]["password"]) if each in content] == []
    await check_appearance(page, "backups-real")
    timeline = page.url
    for link, text in (("Show the plan", "secrets/db"), ("Plan the exact way", "secret/db")):
        await page.get_by_role("link", name=link).click()
        await expect(page.locator("#planned")).to_contain_text(text, timeout=120_000)
        content = await page.content()
        assert [each for each in (PASSWORD, secret["data"]["password"]) if each in content] == []
    exact = shlex.split(await page.locator("#command code").inner_text())[3:]
    assert quorate.json(*exact, "--dry-run")["plan"]["digest"] in await page.locator("#planned").text_content()
    assert not list(quorate.state.glob("operations/browse-*")), "a sandbox leaves such a record"
    await page.goto(timeline)
    quorate.json(*undelete, *confirm)
    assert get_object(quorate, "secret/db")["data"] == secret["data"]

    async with page.expect_navigation():
        await page.get_by_role("button", name="Show the command").click()
    await expect(page.locator("#moment h3")).to_contain_text("is revision")
    revision = int((await page.locator("#moment h3").inner_text()).split()[-1])
    result = quorate.json(
        *await read_command(page), *confirm, "--override-gate", "quorum-healthy", "--reason", "test"
    )
    assert (result["outcome"], result["moment"]["revision"]) == ("restored", revision)
