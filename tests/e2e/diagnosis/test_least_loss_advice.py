"""A restore without a source, and the advice for corrupt members, lose no write that could be kept."""

import json

import pytest

from deploy.lab.lab import node_exec, wreck
from tests.support.e2e.etcd_keys import put_key
from tests.support.e2e.journey import begin_journey
from tests.support.e2e.labs import run_lab

pytestmark = [pytest.mark.lab, pytest.mark.long]
ZERO_PAGES = """db=/var/lib/etcd/default/member/snap/db
dd if=/dev/zero of=$db bs=4096 seek=2 count=$(($(stat -c %s $db) / 4096 - 2)) conv=notrunc &&
! systemctl start etcd"""


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    for lab in run_lab("ll", control_plane="none"):
        with begin_journey(lab, tmp_path_factory.mktemp("least"), ca_keys=False) as journey:
            journey.protect()
            yield journey


def test_restore_without_a_source_keeps_the_writes_that_the_dead_daemon_has_missed(user):
    user.wait_for_change_log(user.journal.write_keys())
    user.type("quorate down")
    user.journal.write_keys()
    assert user.journal.take_lost_writes() == []
    wreck(user.lab, "quorum-loss")
    user.start_daemon()
    assert user.machine.cli.json("restore", "prod", "--confirm", "prod")["outcome"] == "restored"
    assert user.journal.take_lost_writes() == []


def test_advice_for_corrupt_members_is_a_restore_from_the_store(user):
    user.back_up()
    user.wait_for_change_log(user.journal.write_keys())
    for node in user.lab.nodes:
        wreck(user.lab, "stop", node.name)
    for node in user.lab.nodes:
        assert node_exec(user.lab, node, ["sh", "-c", ZERO_PAGES])[0] == 0
    advice = user.type("quorate", exit_code=3).next
    assert advice == "quorate restore prod --at latest"
    user.type(f"{advice} --confirm prod")
    assert user.journal.take_lost_writes() == []


def test_damaged_survivor_is_advised_only_until_its_data_was_tried(user):
    user.back_up()
    user.journal.write_keys()
    user.type("quorate down")
    user.journal.write_keys()
    *lost, survivor = user.lab.nodes
    wreck(user.lab, "stop", survivor.name)
    for node in lost:
        wreck(user.lab, "wipe", node.name)
    assert node_exec(user.lab, survivor, ["sh", "-c", ZERO_PAGES.partition(" &&")[0]])[0] == 0
    user.start_daemon()
    failed = user.machine.cli.run(
        "restore", "prod", "--from-member", survivor.name, "--confirm", "prod", "-o", "json"
    )
    assert json.loads(failed.stdout)["error"]["kind"] == "corrupt"
    advice = user.type("quorate", exit_code=3).next
    assert advice == "quorate restore prod --at latest"
    assert "--from-member" not in user.type(f"{advice} --dry-run").said
    user.type(f"{advice} --confirm prod")


def test_second_survivor_is_offered_after_the_first_has_proved_damaged(user):
    wiped, second, first = user.lab.nodes
    user.back_up()
    user.type("quorate down")
    user.journal.write_keys()
    user.journal.take_lost_writes()
    user.journal.write_keys()
    put_key(user.machine.cli, "/not-judged", node=1)  # a follower logs that a write is committed with its next entry
    for node in (second, wiped, first):
        wreck(user.lab, "stop", node.name)
    wreck(user.lab, "wipe", wiped.name)
    assert node_exec(user.lab, first, ["sh", "-c", ZERO_PAGES.partition(" &&")[0]])[0] == 0
    user.start_daemon()
    failed = user.machine.cli.run("restore", "prod", "--from-member", first.name, "--confirm", "prod", "-o", "json")
    assert json.loads(failed.stdout)["error"]["kind"] == "corrupt"
    advice = f"quorate restore prod --from-member {second.name}"
    screen = user.type("quorate", exit_code=3)
    assert screen.next == advice
    assert "at most 0 s" not in screen.said
    assert f"--from-member {second.name}" in user.type("quorate restore prod --at latest --dry-run").said
    user.type(f"{advice} --confirm prod")
    assert user.journal.take_lost_writes() == []
