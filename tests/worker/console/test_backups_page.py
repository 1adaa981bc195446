"""The page of a cluster's backups, on a store in a directory."""

import json
import re
import shlex
import shutil
import socket
import time
from dataclasses import replace

import pytest
from playwright.async_api import expect

from quorate.common.times import format_iso_time
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.stores import Store
from tests.support.backup.manifests import manifest
from tests.support.browser import PHONE, check_appearance
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import run_console
from tests.support.continuous.kubernetes_changes import SECRET_VALUE
from tests.support.monitoring.sample_fleet import HOSTILE_TEXT, SettableFleetSource, build_fleet, build_health
from tests.support.report.sample_history import store_backup, store_day
from worker.__main__ import run_command_line
from worker.inventory_file import load_settings

pytestmark = pytest.mark.slow
PATH = "/clusters/demo/backups"
AS_KIM = ("--as", "kim")


@pytest.fixture
def cli(tmp_path, capsys):
    return InProcessCli(tmp_path, capsys).with_sandbox()


@pytest.fixture
def day(cli):
    return store_day(cli.root / "store")


@pytest.fixture
def console(cli, monkeypatch):
    monkeypatch.setattr("worker.service.backup.timeline_reader.TIMELINE_WAIT_S", 50)  # the machine may be busy
    with run_console(load_settings(cli.config), SettableFleetSource(build_fleet(build_health("demo")))) as console:
        yield console


async def read_commands(page):
    return [shlex.split(each, comments=True) for each in await page.locator("#moment code").all_inner_texts()]


async def tap_lane(page, hours, y):
    """Tap the picture of 24 hours, which begins an hour before the stored day."""
    picture = page.locator("#picture")
    async with page.expect_navigation():
        await picture.tap(position={"x": (await picture.bounding_box())["width"] * (hours + 1) / 24, "y": y})
    return [each[3:] for each in await read_commands(page)]


async def test_taps_and_form_give_commands_on_a_phone_without_script(browser, console, day):
    page = await browser.open_page(console, PATH, viewport=PHONE, script=False, has_touch=True)
    (restore,) = await tap_lane(page, 15.5, y=105)
    assert restore[:3] == ["restore", "demo", "--at"]
    assert format_iso_time(day.get_time(15)) < restore[3] < format_iso_time(day.get_time(16))
    assert (await tap_lane(page, 10, y=105))[0] == ["restore", "demo", "--snapshot", day.backups[9], *AS_KIM]
    assert await tap_lane(page, 2, y=41) == [["restore", "demo", "--snapshot", day.backups[2], *AS_KIM]]
    undelete, _ = await tap_lane(page, 17.85, y=162)
    assert undelete[:6] == ["undelete", "demo", "--namespace", "shop", "--deletion", str(day.namespace_revision)]
    minute = format_iso_time(day.get_time(1.5))[:16]
    await page.get_by_label("enter a time").fill(minute)
    async with page.expect_navigation():
        await page.get_by_role("button", name="Show the command").click()
    assert (await read_commands(page))[0][-3:] == [f"{minute}:00Z", *AS_KIM]


async def test_burst_shows_names_but_no_value_and_its_command_lists_it(browser, console, day, capsys):
    page = await browser.open_page(console, PATH)
    await page.get_by_role("link", name="deleted namespace shop").click()
    await expect(page.locator("#moment")).to_contain_text("deployments/web, pods/web-1, services/web")
    assert SECRET_VALUE.decode() not in await page.content()
    _, changes = await read_commands(page)
    capsys.readouterr()
    assert run_command_line([*changes[1:], "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["bursts"][-1]["first_revision"] == day.namespace_revision
    await check_appearance(page, "backups")


@pytest.mark.long
async def test_hostile_keys_and_reasons_stay_text(browser, console, cli):
    day = store_day(cli.root / "store", HOSTILE_TEXT)
    page = await browser.open_page(console, f"{PATH}?show=findings&at={format_iso_time(day.get_time(10.5))}")
    for part in ("#moment", "#in-words", "#backup-list"):
        await expect(page.locator(part)).to_contain_text("<img src=x onerror=alert(1)> {{ 7*7 }}")
    await check_appearance(page, "backups-gap")
    await page.get_by_role("link", name="namespace billing").click()
    await expect(page.locator("#moment")).to_contain_text('configmaps/"><img')
    assert "\u202e" not in await page.content()
    assert "img" not in str(await read_commands(page))


@pytest.mark.long
async def test_store_that_is_away_is_unknown_until_it_returns(browser, console, cli, day):
    (cli.root / "store").rename(cli.root / "away")
    page = await browser.open_page(console, PATH)
    await expect(page.locator("#summary")).to_contain_text("unknown The backups in the store here cannot be listed")
    assert console.get(f"{PATH}.json").status == 503
    await check_appearance(page, "backups-away")
    (cli.root / "away").rename(cli.root / "store")
    await expect(page.locator("#backup-list tbody tr")).to_have_count(len(day.backups))


@pytest.mark.long
def test_store_that_hangs_is_unknown(console, monkeypatch):
    monkeypatch.setattr("worker.service.backup.timeline_reader.TIMELINE_WAIT_S", 2)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("STORE_KEY", "not-a-secret")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        s3 = {"bucket": "backups", "endpoint": f"http://127.0.0.1:{silent.getsockname()[1]}", "region": "us-east-1"}
        s3 |= {"access_key": "env:STORE_KEY", "secret_key": "env:STORE_KEY"}
        console.edit_inventory(stores={"here": Store.model_validate({"s3": s3})})
        answer = console.get(PATH)
    assert answer.status == 200
    assert "has not been read in time" in answer.text


def test_without_temporal_or_the_right_there_is_a_command_and_no_button(console, day):
    path, source = f"{PATH}?at={format_iso_time(day.get_time(20))}", console.backend.fleet_source
    assert "Back up now" in console.get(path).text
    as_viewer = console.get(path, cookie=console.make_cookie("auditor", may="view")).text
    source.set_fleet(replace(source.fleet, temporal_silent_since=time.time()))
    for text in (as_viewer, console.get(path).text):
        assert "restore demo --at" in text
        assert "Back up now" not in text


def test_part_that_was_not_searched_is_named(console, cli, monkeypatch):
    store_day(cli.root / "store")
    monkeypatch.setattr("quorate.continuous.log_index.SEARCH_SEGMENTS_MAX", 7)
    assert "was not searched for deletions" in console.get(PATH).text
    assert "deleted 400 keys under /sessions/ at once" in console.get(f"{PATH}?until=7h").text


def test_old_time_without_a_log_moves_the_picture_and_gives_a_backup(console, cli):
    ids = [store_backup(cli.root / "store", 1_790_000_000 + 3600 * hour, 41 + hour) for hour in range(30)]
    text = console.get(f"{PATH}?at={format_iso_time(1_790_005_400)}&period=6h&page=2").text
    assert f"--snapshot {ids[1]}" in text
    assert (text.count("backup, verified"), text.count('role="rowheader"')) == (5, 5)


def test_copy_is_read_and_named_in_the_command(console, cli, day):
    shutil.move(cli.root / "store", cli.root / "copy")
    demo, stores = console.settings.get_cluster("demo"), console.settings.inventory.stores
    console.edit_inventory(
        stores={**stores, "far": Store(directory=str(cli.root / "copy"))},
        clusters={"demo": demo.model_copy(update={"backup": demo.backup.model_copy(update={"copies": ("far",)})})},
    )
    assert f"{PATH}?store=far" in console.get(PATH).text
    assert f"{day.backups[3]} --store far" in console.get(f"{PATH}?store=far&backup={day.backups[3]}").text


def test_json_is_that_of_the_command_and_takes_the_filters(console, cli, day):
    served = console.get(f"{PATH}.json").json
    cli.capture.readouterr()
    assert served | {"compared_at": None} == cli.json("snapshots", "ls", "demo")[1] | {"compared_at": None}
    filtered = console.get(f"{PATH}.json?show=findings&before={format_iso_time(day.get_time(7))}").json
    assert [each["snapshot"] for each in filtered["snapshots"]] == [day.backups[5]]


def test_bad_parameters_are_refused(console):
    queries = ("at=soon", "at=2999-01-01T00:00", "until=nan", "period=2y", "show=x", "store=x", "page=0", "backup=x")
    assert {each: console.get(f"{PATH}?{each}").status for each in queries} == dict.fromkeys(queries, 400)
    assert "has no backup of this cluster" in console.get(f"{PATH}?until=1970-01-01T00:01&period=30d").text


async def test_wrong_time_is_marked_in_its_field_and_the_page_stays(browser, console, day):
    page = await browser.open_page(console, PATH, viewport=PHONE)
    await page.get_by_label("enter a time").fill("yesterdy")
    await page.get_by_role("button", name="Show the command").click()
    await expect(page.locator("[aria-invalid]")).to_have_value("yesterdy")
    await expect(page.locator("[aria-invalid]")).to_have_accessible_description(re.compile("expected a time"))
    await expect(page.locator("#picture")).to_be_visible()
    await expect(page.locator("#outdated")).to_be_hidden()


@pytest.mark.parametrize("path", [f"{PATH}?before=x", "/reports?from=x", "/reports?to=x", "/?label==x"])
def test_wrong_filter_is_named_on_its_page_and_is_an_error_of_the_json(console, path):
    answer = console.get(path)
    assert (answer.status, 'class="field-error"' in answer.text) == (400, True)
    assert console.get(path.replace("?", ".json?")).json["error"]


@pytest.mark.parametrize(("minute", "is_certain"), [(55, True), (59.5, False)])
def test_time_after_the_last_write_of_an_ended_chain_offers_the_log_first(console, day, minute, is_certain):
    """The last write is at 8:50. The leader stays at its revision until 8:59, and then the quorum is lost."""
    wiring = console.backend.wiring
    last, times = wiring.open_change_log("demo").read_index().chains[0].last_revision, range(51, 60)
    quiet = (day.get_time(8 + each / 60) for each in times)
    wiring.revision_samples.add("demo", tuple(RevisionSample(at, at, "c1", last, led=True) for at in quiet))
    text = console.get(f"{PATH}?at={format_iso_time(day.get_time(8 + minute / 60))}").text
    offers = re.findall(r"<code>quorate .*? restore demo (\S+ \S+)", text)
    assert offers == [f"--revision {last}", f"--snapshot {day.backups[8]}"]
    assert ("If the cluster took any" not in text) == is_certain
    assert re.search(r' gap</span> <span><time datetime="(.*?)"', text)[1] == format_iso_time(
        day.get_time(8 + 59 / 60)
    )


def test_backup_links_to_its_operation(console, cli):
    store_backup(cli.root / "store", time.time(), 41, operation="backup-41")
    assert 'href="/operations/backup-41"' in console.get(PATH).text
    assert f'href="/operations/{manifest().operation}"' in console.get("/clusters/demo").text


def test_age_of_the_log_stands_beside_what_a_restore_loses(console, day):
    text = console.get(PATH).text
    assert "The log has no write since." in text
    assert "A restore loses 9 min 50 s to 10 min" in text
