"""The life of a cluster of three etcd units, from `init` to the loss of its site."""

import asyncio
import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from types import SimpleNamespace

import pytest
import yaml

from deploy.lab.https import NoAnswerError
from deploy.lab.lab import node_exec, wreck
from deploy.lab.load import encode_base64
from deploy.lab.printed_figures import read_loss
from deploy.lab.quorate_yaml import build_authority_entry
from deploy.lab.ready import connect_etcd
from deploy.lab.wreck import read_node_file, run_checked
from tests.support.browser import PHONE, add_authenticator
from tests.support.console.passkeys import read_auditor_commands, run_shell
from tests.support.e2e.backup_policy import find_stored_objects
from tests.support.e2e.inventory_edits import temporary_fields
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab
from tests.support.e2e.new_site import blank_spares
from tests.support.e2e.undone_restore import slow_command
from tests.support.monitoring.webhook_server import run_webhook_server
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab
DATA_DIR = "/var/lib/etcd/default"
OVERRIDE = "--override-gate quorum-healthy --reason 'a release has gone wrong'"
LOSS_MAX_S = 2.0  # the README's promise


@pytest.fixture(scope="module")
def journey(tmp_path_factory):
    for lab in run_lab("js", control_plane="none", spares=1):
        blank_spares(lab)
        authority = build_authority_entry(lab.spec)  # no node has its key
        with begin_journey(lab, tmp_path_factory.mktemp("systemd"), etcd={"authority": authority}) as journey:
            yield journey


def temporary_settings(journey, **settings):
    return temporary_fields(journey.machine.cli, {"clusters": {"prod": settings}})


def list_leaders(lab):
    """Yield the leader of each member that answers and has one."""
    for url in lab.etcd.endpoints:
        with suppress(NoAnswerError, KeyError):
            yield connect_etcd(lab, url, timeout_s=1).call("POST", "/v3/maintenance/status", {})["leader"]


def test_init_and_up_protect_the_cluster(protected):
    protected.check_protection()


def test_schedule_takes_a_backup_without_a_command(protected):
    schedules = protected.machine.cli.json("schedule", "ls")["schedules"]
    assert [each["timing"] for each in schedules if each["schedule"].endswith("/backup")] == ["every 1h"]
    last = protected.journal.write_keys()

    def has_backup_of_last_write():
        folders = (path.parent for path in find_stored_objects(protected.lab, "prod/*/*/manifest.json"))
        return any(int(folder.name.rpartition("-")[2]) >= last.revision for folder in folders)

    protected.wait_for_change_log(last)
    assert not has_backup_of_last_write()
    with temporary_settings(protected, backup={"schedule": {"every": "10s"}}):
        wait_until(has_backup_of_last_write, poll_s=0.2)


def test_commands_of_changes_undo_a_deleted_prefix_and_a_wrong_put(protected):
    etcd = connect_etcd(protected.lab, protected.lab.nodes[0].client_url)
    prefix = {"key": encode_base64(b"/app/"), "range_end": encode_base64(b"/app0")}

    def put(key, value, **more):
        etcd.call("POST", "/v3/kv/put", {"key": encode_base64(key), "value": encode_base64(value), **more})

    def read_values():
        return {each["key"]: each["value"] for each in etcd.call("POST", "/v3/kv/range", prefix)["kvs"]}

    def follow_changes(exit_code):
        protected.wait_for_change_log(protected.journal.write_keys())
        command = protected.type("quorate changes prod").next.partition("  #")[0]
        return protected.type(f"{command} --confirm prod", exit_code).said

    for number in range(200):  # more than one transaction takes
        put(b"/app/%d\xff" % number, b"value %d" % number)
    before = read_values()
    put(b"/app/lock", b"held", lease=etcd.call("POST", "/v3/lease/grant", {"TTL": 600})["ID"])
    etcd.call("POST", "/v3/kv/deleterange", prefix)
    assert "not back: /app/lock: it had a lease" in follow_changes(exit_code=3)
    assert read_values() == before
    put(b"/app/7\xff", b"wrong")
    assert "- wrong\n    + value 7" in follow_changes(exit_code=0)
    assert read_values() == before


def test_drill_changes_the_leader_and_loses_no_write(protected):
    leaders = set()
    drill = "quorate drill start leader-failover prod --in-production prod --confirm prod"
    with temporary_settings(protected, drills={"allowed": True}), protected.journal.keep_writing():
        with protected.begin_typing(drill) as command:
            wait_until(lambda: leaders.update(list_leaders(protected.lab)) or command.done(), 420, poll_s=0.5)
        protected.journal.wait_for_writes()
    assert "passed" in command.result().said
    assert len(leaders) > 1
    assert protected.journal.take_lost_writes() == []


def test_restore_to_a_moment_under_a_writer_takes_back_exactly_the_later_writes(protected):
    journal = protected.journal
    protected.back_up()
    with journal.keep_writing():
        moment = journal.wait_for_writes()
        protected.wait_for_change_log(journal.wait_for_writes())
        restore = protected.type(
            f"quorate restore prod --revision {moment.revision} {OVERRIDE} --confirm prod --verbose"
        )
        journal.wait_for_writes()
    assert f"revision {moment.revision}" in restore.said.partition("what will be lost:")[2].partition("\n\n")[0]
    restarted_at = moment.revision + 10**9  # a restore raises the revision by that much
    unwanted = [write for write in journal.writes if moment.revision < write.revision < restarted_at]
    assert journal.writes[-1].revision > restarted_at
    assert journal.take_lost_writes() == unwanted
    protected.check_figures(restore, unwanted)
    # etcd can acknowledge a write and stop before the change log gets it. So the result says where its list ends.
    compared_revision = int(re.search(r"compared with revision (\d+)", restore.said)[1])
    compared = [write for write in unwanted if write.revision <= compared_revision]
    assert unwanted[-1].acknowledged_at - compared[-1].acknowledged_at <= LOSS_MAX_S
    assert int(re.search(r"/journal\S* +(\d+) removed", restore.said)[1]) >= len(compared)
    first = next(write for write in journal.writes if write.revision > restarted_at)
    protected.wait_for_change_log(first)
    protected.type(f"quorate snapshots verify prod --revision {first.revision}")  # no backup is as old as this write
    assert protected.type("quorate restore prod --dry-run", exit_code=2).next.startswith("quorate changes prod")


async def test_restore_waits_for_the_passkey_of_a_second_person(protected, browser, tmp_path):
    journal, cli, console = protected.journal, protected.machine.cli, SimpleNamespace(url=protected.console_url)
    invitation = cli.json("console", "--invite", "kim")["url"]
    phone = await browser.open_page(console, invitation, cookie="", viewport=PHONE)
    await add_authenticator(phone)
    await phone.get_by_role("button", name="Make a passkey").click()
    approvers = yaml.safe_load(await phone.locator("#approver-line code:visible").inner_text())
    protected.back_up()
    moment = journal.write_keys()
    protected.wait_for_change_log(journal.write_keys())

    with run_webhook_server() as webhook:
        (tmp_path / "webhook").write_text(webhook.url)
        settings = {
            "clusters": {"prod": {"approval": {"people": 2, "approvers": approvers}}},
            "notify": {"webhooks": [{"url": f"file:{tmp_path}/webhook"}]},
        }
        restore = f"quorate restore prod --revision {moment.revision} {OVERRIDE} --as ann --confirm prod"
        with journal.keep_writing(), temporary_fields(cli, settings), protected.begin_typing(restore) as command:
            asked_at = time.monotonic()
            request = await asyncio.to_thread(wait_for_approval_request, webhook)
            notified_loss = read_loss("the webhook", request["why"], asked_at)
            await phone.goto(request["link"])
            await phone.get_by_role("button", name="Log in with your passkey").click()
            await phone.get_by_role("heading", name="What will be lost").wait_for()
            await asyncio.to_thread(journal.wait_for_writes, 300)  # the approval is late
            assert journal.writes[-1].revision < moment.revision + 10**9
            asked_at = time.monotonic()
            await phone.reload()
            shown_loss = read_loss("the console", await phone.locator("main").inner_text(), asked_at)
            await phone.get_by_role("button", name="Approve with your passkey").click()

    unwanted = [write for write in journal.writes if moment.revision < write.revision < moment.revision + 10**9]
    assert journal.take_lost_writes() == unwanted
    protected.check_figures(command.result(), unwanted, notified_loss, shown_loss)
    (record,) = find_stored_objects(protected.lab, f"prod/operations/{request['operation']}")
    verified = run_shell(read_auditor_commands(), shutil.copytree(record, tmp_path / "record"))
    assert 'Good "quorate-approve" signature for kim' in verified.stdout, verified.stderr


def wait_for_approval_request(webhook):
    wait_until(lambda: any(each["outcome"] == "awaiting-approval" for each in webhook.bodies))
    return next(each for each in webhook.bodies if each["outcome"] == "awaiting-approval")


def test_restore_of_a_lost_quorum_continues_after_daemon_and_temporal_are_killed(protected):
    lab, journal, cli = protected.lab, protected.journal, protected.machine.cli
    protected.back_up()
    backed_up = len(journal.writes)
    journal.write_keys()
    later = journal.writes[backed_up:]
    wreck(lab, "quorum-loss")
    survivor = lab.nodes[2]
    earlier = set(list_kept_data(lab, survivor))

    with protected.begin_typing("quorate restore prod --snapshot latest --confirm prod") as command:
        with slow_command(cli, survivor, "mv", f"-T {DATA_DIR}.quorate-* {DATA_DIR}"):
            wait_until(lambda: set(list_kept_data(lab, survivor)) > earlier or command.done(), poll_s=0.2)
            assert node_exec(lab, survivor, ["test", "-e", DATA_DIR])[0] == 1, "this is not between the two renames"
            for process in ("temporal", "daemon"):
                cli.kill(process)
        protected.start_daemon()

    assert journal.take_lost_writes() == later
    (kept,) = set(list_kept_data(lab, survivor)) - earlier
    assert later[-1].value in read_node_file(lab, survivor, f"{kept}/member/snap/db")


def list_kept_data(lab, node):
    return run_checked(lab, node, "find", "/var/lib/etcd", "-maxdepth", "1", "-name", "default.before-*").split()


def test_all_members_destroyed_under_a_writer_lose_at_most_two_seconds(protected):
    """The daemon dies with them, so that it cannot store what it still holds."""
    lab, journal = protected.lab, protected.journal
    protected.back_up()
    with journal.keep_writing():
        protected.wait_for_change_log(journal.wait_for_writes())
        # A segment has just been stored. If none follows until the kill, more is lost than the promise allows.
        late_at = time.monotonic() + LOSS_MAX_S + 0.5
        wait_until(lambda: journal.writes[-1].acknowledged_at > late_at)
        protected.machine.cli.kill("daemon")
        destroyed_at = time.monotonic()
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lambda node: wreck(lab, "wipe", node.name), lab.nodes))

    protected.start_daemon()
    protected.type("quorate restore prod --confirm prod")

    lost = journal.take_lost_writes()
    loss_s = destroyed_at - lost[0].acknowledged_at if lost else 0
    assert loss_s <= LOSS_MAX_S, f"the {len(lost)} writes of the last {loss_s:.1f} s are lost"


def test_lost_site_comes_back_on_a_blank_machine_with_every_write(protected):
    with protected.restore_lost_site():  # the daemon then protects the new cluster by itself
        wait_until(lambda: bool(find_stored_objects(protected.lab, "prod-new/*/*/manifest.json")), poll_s=0.2)
