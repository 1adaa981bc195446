"""The runbooks in the console, which here has neither Temporal nor a store."""

import re
import time

import pytest
from playwright.async_api import expect

from tests.support.browser import check_appearance
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import run_fleet_console
from tests.support.monitoring.sample_fleet import build_fleet
from worker.console.pages.runbooks import load_page_index
from worker.console.rendering import render_runbook
from worker.service.pages import read_page_index

pytestmark = pytest.mark.slow


@pytest.fixture
def console(tmp_path_factory):
    with run_fleet_console(
        build_fleet(temporal_silent_since=time.time()), tmp_path_factory.mktemp("console")
    ) as console:
        yield console


def test_every_link_of_every_page_and_section_leads_to_its_heading():
    index = load_page_index()
    bodies = {name: render_runbook(index, name).body for name in (*index.pages, *index.list_ids())}
    links = {each for body in bodies.values() for each in re.findall(r'href="/runbooks/([^"#]*)#?([^"]*)"', body)}
    assert len(links) > 100
    assert [name for name, body in bodies.items() if "<p>&lt;!--" in body] == []
    assert [(page, anchor) for page, anchor in links if anchor and f'id="{anchor}"' not in bodies[page]] == []
    assert [
        name for name, body in bodies.items() if re.search(r' \((?!docs/)[\w/-]+\.md\)|href="[^/]| id="main"', body)
    ] == []


def test_html_and_images_stay_text_and_the_manual_is_not_taken_for_a_runbook(tmp_path):
    (tmp_path / "page").write_text("# T\n<script>1</script> ![a](x.png) [b](javascript:x) [c](../docs/restore.md)")
    body = render_runbook(read_page_index({"restore.md": tmp_path / "page"}), "restore").body
    assert re.findall(r"<\w+", body) == ["<p"]
    assert "c (docs/restore.md)" in body


async def test_search_leads_to_a_gate_and_on_to_a_runbook_without_script(browser, console):
    page = await browser.open_page(console, "/runbooks", script=False)
    await page.get_by_role("searchbox").fill("Majority linearizable")
    async with page.expect_navigation():
        await page.get_by_role("button", name="Search").click()
    await expect(page.get_by_role("link", name="EtcdCommitSlow")).to_have_count(0)
    await page.get_by_role("link", name="quorum-healthy").click()
    await page.locator("article").get_by_role("link", name="undelete").click()
    await page.get_by_label("Sections").get_by_role("link").last.click()
    await expect(page.locator("h2:target")).to_be_in_viewport()


@pytest.mark.parametrize(
    "path",
    [
        "/freeze",
        *(pytest.param(each, marks=pytest.mark.long) for each in ("", "/restore", "/stores", "/gates/claimed")),
    ],
)
async def test_runbook_is_accessible_and_fits_a_phone(browser, console, path):
    await check_appearance(await browser.open_page(console, f"/runbooks{path}"), f"runbooks{path.replace('/', '-')}")


def test_json_is_that_of_the_command_and_a_wrong_name_gets_similar_ones(console, tmp_path, capsys):
    cli = InProcessCli(tmp_path, capsys)
    capsys.readouterr()
    assert cli.json("page")[1] == console.get("/runbooks.json").json
    assert cli.json("page", "gates/claimed")[1] == console.get("/runbooks/gates/claimed.json").json
    assert "similar: restore" in console.get("/runbooks/restor").text
    assert {console.get(f"/runbooks/{each}").status for each in ("restor", "..%2FREADME.md")} == {404}
