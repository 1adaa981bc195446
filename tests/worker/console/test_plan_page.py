"""The page of a plan, as far as it needs no node. tests/e2e/console/test_console_plans.py runs its commands."""

import threading
from dataclasses import replace
from urllib.parse import urlencode

import pytest
from playwright.async_api import expect

from activities.undelete.deleted_objects import KeptReadings
from quorate.common.advice import advise, decode_advice
from quorate.engine.options import RevertOptions
from quorate.engine.undeletion import Omission, Reversion, RevertItem, UndeleteChoice
from quorate.inventory.models import Cluster
from quorate.undelete.revert import plan_revert
from tests.support.browser import check_appearance
from tests.support.cli.in_process_cli import InProcessCli
from tests.support.console.console_server import run_console
from tests.support.continuous.kubernetes_changes import SECRET_VALUE
from tests.support.demo_plans import plan as build_demo_plan
from tests.support.monitoring.sample_fleet import SettableFleetSource, build_fleet, build_health
from tests.support.report.sample_history import store_day
from tests.support.restore.lost_quorum import LostQuorum
from worker.console.operation_view import build_plan_view
from worker.console.pages.plan import PLAN_THREADS
from worker.console.routes import link_plan
from worker.inventory_file import load_settings
from worker.service.console.plan_preview import find_plan_command
from worker.service.inputs import Requester
from worker.service.store_reads import GROUP_THREADS_MAX
from worker.service.undelete.undelete import build_undelete_request

pytestmark = pytest.mark.slow
PATH = "/clusters/demo/plan"


@pytest.fixture
def console(tmp_path, capsys):
    settings = load_settings(InProcessCli(tmp_path, capsys).with_sandbox().config)
    kubernetes = {"kubeconfig": f"file:{tmp_path}/kubeconfig", "api_urls": ["https://127.0.0.1:1"]}
    demo = settings.get_cluster("demo").model_dump(exclude_unset=True) | {"kubernetes": kubernetes}
    with run_console(settings, SettableFleetSource(build_fleet(build_health()))) as console:
        console.edit_inventory(clusters={"demo": Cluster.model_validate(demo)})
        yield console


@pytest.mark.parametrize(
    "line",
    [
        "restore demo --from-member a --without b --without c",
        "restore demo --revision 7 --override-gate quorum-healthy --reason 'by mistake' --store far",
        "undelete demo --cluster-scoped --deletion 7",
        "revert demo --namespace shop configmaps/a secrets/b --revision 7",
        "replace-member demo a",
        "start-member demo a",
        "lay demo --node a",
        "scale demo --remove a",
        *(f"{runbook} demo" for runbook in ("freeze", "thaw", "maintain", "rotate-certificates")),
    ],
)
def test_advised_command_is_planned_with_all_its_words(line):
    advice = decode_advice(f"quorate {line}")
    assert find_plan_command(advice).advice == advice
    assert link_plan(advise("page", "a-gate", then=advice)).startswith(f"{PATH}?command=")


def test_advice_without_a_plan_has_no_link():
    lines = ("quorate doctor demo", "ssh a systemctl start etcd", "quorate restore demo --with-old-token")
    assert not any(link_plan(decode_advice(each)) for each in lines)


def test_bad_commands_are_refused_with_their_cause(console, monkeypatch):
    monkeypatch.setattr("worker.console.pages.plan.PLAN_WAIT_S", 50)  # the machine may be busy
    for command, cause in {
        "upgrade 3.6.1": "expected one of restore",
        "restore --confirm demo": "cannot plan restore with",
        "restore --at": "--at needs a value",
        "restore --at 'x": "No closing quotation",
        "restore --revision x": "expected a whole number",
        "restore --without x": "there is no such node",
        "restore --reason 'a\nb'": "no line breaks",
        "replace-member a b": "cannot plan replace-member with",
        "undelete --namespace shop": "only with --deletion",
    }.items():
        answer = console.get(f"{PATH}?{urlencode({'command': command})}")
        assert (answer.status, cause in answer.text) == (400, True), command


async def test_undelete_that_needs_a_sandbox_shows_names_and_says_what_is_unknown(console, browser, tmp_path):
    revision = store_day(tmp_path / "store").namespace_revision
    page = await browser.open_page(console, f"{PATH}?burst={revision}")
    await expect(page.locator("#command code")).to_contain_text(f"shop --deletion {revision} --on-member --as kim")
    for text in ("This plan is not complete", "deployments/web", f"revision {revision - 1}"):
        await expect(page.locator("main")).to_contain_text(text)
    assert SECRET_VALUE.decode() not in await page.content()
    assert not list(console.settings.operations.glob("*"))
    await check_appearance(page, "plan-outline")


async def test_requests_leave_no_work_behind_while_other_plans_hang(console, browser, monkeypatch):
    monkeypatch.setattr("worker.console.pages.plan.PLAN_WAIT_S", 0)
    reads, may_end = console.backend.store_reads, threading.Event()
    try:
        for number in range(GROUP_THREADS_MAX):
            await reads.read_value(PLAN_THREADS, number, may_end.wait, max_age_s=0, deadline=0)
        answers = [console.get(f"{PATH}?command=restore+--without+x{number}") for number in range(10)]
        assert {(each.status, "loads itself again" in each.text) for each in answers} == {(200, True)}
        assert (len(reads.running), reads.results) == (GROUP_THREADS_MAX, {})
        page = await browser.open_page(console, f"{PATH}?without=x#command", script=False)
    finally:
        may_end.set()
    await expect(page.locator("#error")).to_contain_text("there is no such node")


def test_forgotten_records_leave_no_thread(console):
    kept, choice = KeptReadings(), UndeleteChoice("", is_exact=True, prefix="/app/")
    request = build_undelete_request(console.settings, "demo", Requester("kim"), choice)
    kept.read(request, lambda: "records")
    (timer,) = kept.timers.values()
    kept.forget_operation(request)
    timer.join(60)
    assert (kept.values, timer.is_alive()) == ({}, False)


def test_plan_of_a_revert_names_the_values_that_it_overwrites():
    options = RevertOptions(revert=Reversion("", "/app/", 9, (RevertItem("/app/rate", 7, ("value",)),)))
    plan = plan_revert(replace(LostQuorum().build_request(), options=options))
    assert build_plan_view(plan, 0.0).main_loss == "the present value of 1 key"


def test_plan_names_a_webhook_that_denies_but_not_its_text():
    denial = 'admission webhook "policy" denied the request'
    reversion = Reversion(
        "shop", "", 9, left_alone=(Omission("deployments/web", f"{denial}: env has {SECRET_VALUE}"),)
    )
    plan = build_demo_plan()
    view = build_plan_view(replace(plan, chosen=replace(plan.chosen, runbook="revert", reversion=reversion)), 0.0)
    assert [line for each in view.actions for line in each.lines] == [f"deployments/web: {denial}"]
