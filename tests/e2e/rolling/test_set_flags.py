"""`quorate set-flags` under systemd."""

import pytest

from tests.support.e2e import rolling_work as work
from tests.support.e2e.flag_changes import QUOTA_MIB, fill_and_follow_advice
from tests.support.e2e.replaced_member import read_status

pytestmark = [pytest.mark.lab, pytest.mark.long]
UNIT = "cat $(systemctl show -p FragmentPath --value etcd)"
ARGUMENTS = "tr '\\0' ' ' </proc/$(pidof etcd)/cmdline"


@pytest.fixture(scope="module")
def small():
    yield from work.run_changing_lab("f", quota_mib=QUOTA_MIB)


def read_all(quorate, script):
    return [work.on_node(quorate, node, script) for node in quorate.lab.nodes]


def test_member_that_does_not_come_back_gets_its_former_flags_like_all_others(small):
    before = read_all(small, UNIT)
    leader = next(node for node in small.lab.nodes if read_status(small.lab, node).leads)
    with (
        work.start_only_if(small, leader, "! systemctl cat etcd | grep -q log-level.erro[r]"),
        work.lose_no_write(small),
    ):
        result = work.run_runbook(small, "set-flags", "log-level=error", exit_code=9)
    work.assert_whole(small, result, "undone")
    assert [each["id"] for each in result["steps"] if each["id"].startswith("restart:")][
        2
    ] == f"restart:{leader.name}"
    assert read_all(small, UNIT) == before
    assert not any("log-level=error" in each for each in read_all(small, ARGUMENTS))


def test_flags_reach_every_member_although_the_daemon_is_killed(small):
    words = ("election-timeout=1.5s", "auto-compaction-retention=1h", "compact-hash-check-enabled=true")
    assert work.list_refusals(small, "set-flags", "heartbeat-interval=1s", "quota-backend-bytes=100TiB") == [
        "timeouts",
        "quota-beyond-disk",
    ]
    with work.lose_no_write(small):
        result = work.run_runbook(small, "set-flags", *words, kill=lambda steps: steps[3:4])
    work.assert_whole(small, result, "configured")
    for arguments in read_all(small, ARGUMENTS):
        assert all(each in arguments.replace(" ", "=") for each in ("timeout=1500", "retention=1h", "HashCheck=true"))
    again = small.json("set-flags", small.cluster, *words, "--dry-run", exit_code=4)
    assert again["error"]["message"].startswith("nothing to do")


def test_quota_full_of_live_data_takes_writes_after_following_next(small):
    fill_and_follow_advice(small)
