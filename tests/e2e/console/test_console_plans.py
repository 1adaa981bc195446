"""The command at the end of a plan in the console runs on real nodes, and carries out the plan that was shown."""

import re
import shlex
from pathlib import Path
from types import SimpleNamespace

import pytest
from playwright.async_api import expect

from deploy.lab.wreck import wreck
from tests.support.browser import check_appearance
from tests.support.e2e.backup_policy import change_backup_policy
from tests.support.e2e.etcd_keys import etcdctl_argv, get_key
from tests.support.e2e.inventory_edits import write_fields
from tests.support.e2e.labs import run_daemon, run_lab
from tests.support.e2e.quorate_cli import QuorateCli, run_on_node
from tests.support.waiting import wait_until
from worker.runtime.temporal_server import find_free_port

pytestmark = [pytest.mark.lab, pytest.mark.long]
VALUE = "a-value-that-no-page-shows"


@pytest.fixture(scope="module")
def plan_lab():
    yield from run_lab("cp", members=3, etcd="3.6", control_plane="none")


@pytest.fixture(scope="module")
def quorate(plan_lab):
    change_backup_policy(plan_lab, continuous={"every": "1s"}, schedule={"every": "1d"})
    console = {"listen": f"127.0.0.1:{find_free_port()}"}
    write_fields(QuorateCli(plan_lab, Path(plan_lab.config)), {"console": console})
    for key in ("/app/rate", "/shop/cart"):
        run_etcdctl(plan_lab, "put", key, VALUE)
    for quorate in run_daemon(plan_lab):
        wait_until(lambda cli=quorate: cli.run("backup", cli.cluster).returncode == 0, 300, poll_s=1)
        yield quorate


@pytest.fixture
async def page(browser, quorate):
    link = quorate.json("console", "--no-browser", "--as", "kim")["url"]
    return await browser.open_page(SimpleNamespace(url=link.partition("/login")[0]), link, cookie="")


def run_etcdctl(lab, *words):
    run_on_node(lab, shlex.join(etcdctl_argv(*words)))


async def read_plan(page):
    """Return the words of the page's command, and its digest."""
    words = shlex.split(await page.locator("#command .cmd code").inner_text())[3:]
    assert words[-2:] == ["--as", "kim"], await page.locator("main").inner_text()
    assert VALUE not in await page.content()
    return words, await page.locator("dt:text-is('Digest') + dd").text_content()


async def check_dry_run(quorate, page):
    words, digest = await read_plan(page)
    assert quorate.json(*words, "--dry-run")["plan"]["digest"] == digest


async def run_shown_command(quorate, page):
    words, digest = await read_plan(page)
    assert not list(quorate.state.glob(f"operations/{words[0]}-*")), "reading a plan leaves no record"
    operation = quorate.json(*words, "--confirm", quorate.cluster)["operation"]
    assert quorate.json("operations", "show", operation)["digest"] == digest
    assert {each["actor"] for each in quorate.trail(operation) if each.get("actor")} == {"kim"}


async def complete_command(page):
    async with page.expect_navigation():
        await page.get_by_role("button", name="Complete the command").click()


@pytest.mark.parametrize(
    ("mistake", "title"),
    [(("put", "/app/rate", f"{VALUE}-2"), "wrote 1 key under /app/"), (("del", "/shop/cart"), "deleted 1 key")],
)
async def test_mistake_on_the_timeline_is_undone_by_the_command_of_its_plan(quorate, page, mistake, title):
    run_etcdctl(quorate.lab, *mistake)
    await page.goto(f"/clusters/{quorate.cluster}/backups")
    await page.get_by_role("link", name=title).click()
    await page.get_by_role("link", name="Show the plan").click()
    await read_plan(page)
    await expect(page.locator("#planned")).to_contain_text(mistake[1])
    await check_appearance(page, f"plan-{mistake[0]}")
    assert get_key(quorate, mistake[1]) != VALUE
    await run_shown_command(quorate, page)
    assert get_key(quorate, mistake[1]) == VALUE


async def test_command_overrides_a_gate_only_with_the_reason_of_the_person(quorate, page):
    await page.goto(f"/clusters/{quorate.cluster}/plan?command=restore+--at+latest")
    words, _ = await read_plan(page)
    assert "--override-gate needs --reason" in quorate.run(*words, "--dry-run").stderr
    await page.get_by_label("Your reason").fill("it's INC-7")
    await complete_command(page)
    await check_dry_run(quorate, page)
    await check_appearance(page, "plan-override")


async def test_other_runbooks_have_the_plans_of_their_commands(quorate, page):
    for command in ("freeze", "maintain", f"replace-member+{quorate.lab.nodes[1].name}"):
        await page.goto(f"/clusters/{quorate.cluster}/plan?command={command}&reason=test")
        await check_dry_run(quorate, page)


async def test_node_that_is_out_of_reach_can_be_left_out(quorate, page):
    node = quorate.lab.nodes[2].name
    wreck(quorate.lab, "stop-node", node)
    try:
        await page.goto(f"/clusters/{quorate.cluster}/plan?command=restore+--snapshot+latest&reason=test")
        await page.get_by_label(node, exact=True).check()
        await expect(page.locator("#command")).to_contain_text("Correct this first: node-unreachable")
        await check_appearance(page, "plan-refused")
        await complete_command(page)
        await check_dry_run(quorate, page)
    finally:
        wreck(quorate.lab, "start-node", node)


async def test_each_way_after_a_lost_quorum_has_its_plan_and_the_timeline_shows_the_incident(quorate, page):
    wait_until(lambda: "3 of 3" in quorate.run("inspect", quorate.cluster).stdout, 120, poll_s=1)
    wreck(quorate.lab, "quorum-loss")
    await page.goto(f"/clusters/{quorate.cluster}")
    await expect(page.locator("#findings")).to_contain_text("--from-member", timeout=120_000)
    top, best_way, *_ = re.findall(r"at most .*?(?= of writes|\n)", await page.locator("main").inner_text())
    assert top == best_way
    links = await page.locator(".ways .plan-link").evaluate_all("links => links.map(each => each.href)")
    assert len(links) == await page.locator(".ways > li").count() > 1
    await check_appearance(page, "cluster-real")
    for link in reversed(links):
        await page.goto(f"{link}&reason=test")
        await check_dry_run(quorate, page)
    await check_appearance(page, "plan-restore")
    await run_shown_command(quorate, page)
    await page.goto(f"/clusters/{quorate.cluster}/backups")
    for text in ("Outage: no quorum", "Restore: requested, now restored", "Restore: approved by kim"):
        await expect(page.locator("#in-words")).to_contain_text(text, timeout=120_000)
    await check_appearance(page, "timeline-real")
