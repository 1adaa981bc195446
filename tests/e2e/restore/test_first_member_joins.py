"""A restore has let clients reach its first member, and then a join fails."""

import json
from collections.abc import Iterator

import pytest

from deploy.lab.lab import wreck
from tests.support.e2e.backup_policy import change_backup_policy, find_stored_objects
from tests.support.e2e.lost_quorum import LostQuorum, list_steps, run_cluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def cluster() -> Iterator[LostQuorum]:
    for each in run_cluster("j", members=3, etcd="3.6"):
        change_backup_policy(each.lab, continuous=True, schedule={"every": "1h"})
        yield each


def assert_new_writes_are_protected(cluster: LostQuorum) -> None:
    """The change log stores a new write, and the schedule takes a backup with it that counts."""
    cli, write = cluster.cli, cluster.journal.write_keys()

    def is_logged() -> bool:
        segments = find_stored_objects(cluster.lab, f"_log/{cli.cluster}/*/*.seg")
        return any(int(path.name.split("-")[1]) >= write.revision for path in segments)

    def list_outcomes() -> list[str]:
        manifests = (json.loads(path.read_text()) for path in find_stored_objects(cluster.lab, "manifest.json"))
        return [
            each["outcome"]
            for each in manifests
            if each["actor"] == "schedule" and each["revision"] >= write.revision
        ]

    wait_until(is_logged, deadline_s=60, poll_s=0.2)
    wait_until(
        lambda: bool(list_outcomes() or not cli.run("schedule", "run-now", cli.cluster)), deadline_s=60, poll_s=3
    )
    assert set(list_outcomes()) <= {"verified", "degraded"}


def assert_schedule_recovers(cluster: LostQuorum) -> None:
    """The backups during the hold were degraded. After the next one, nothing is left to report."""
    assert_new_writes_are_protected(cluster)
    wait_until(lambda: cluster.cli.run("status").returncode == 0, deadline_s=60, poll_s=1)


def test_retry_starts_a_dead_voter_and_next_leads_to_a_new_restore_if_it_cannot_start(cluster: LostQuorum) -> None:
    cli, lab, journal, (second, third, first) = cluster.cli, cluster.lab, cluster.journal, cluster.lab.nodes
    cluster.lose_majority()
    with cluster.fail_joins(third):
        with journal.keep_writing():
            held = cli.restore(*cluster.source, exit_code=10)
        operation = held["operation"]
        assert list_steps(held, "failed") == {f"join:{third.name}"}
        cluster.assert_kept_files(operation)
        assert_new_writes_are_protected(cluster)

        wreck(lab, "stop", second.name)
        cli.json("retry", operation)
        assert "skip" in cli.json("watch", operation, exit_code=10)["error"]["next"]
        journal.write_keys()
        assert journal.take_lost_writes((first, second)) == []

    wreck(lab, "wipe", first.name)
    typed = cluster.type("quorate", 3)
    assert "quorum-lost" in [each["id"] for each in cli.json("inspect", cli.cluster, exit_code=3)["findings"]]
    for command, exit_code in (("watch", 10), ("retry", 0), ("watch", 10), ("abort", 10), ("status", 3)):
        assert typed.next.split()[1] == command
        typed = cluster.type(typed.next, exit_code)
        if command == "retry":
            cli.json("watch", operation, exit_code=10)
            assert cluster.type("quorate", 3).next.split()[1] == "watch"
    assert typed.next.startswith(f"quorate restore {cli.cluster} --from-member {second.name} ")
    assert cluster.type("quorate", 3).next == typed.next
    cluster.confirm(typed.next)
    cluster.assert_whole_cluster()
    assert_schedule_recovers(cluster)


def test_skipped_nodes_stay_fenced_after_a_reboot_until_they_are_replaced(cluster: LostQuorum) -> None:
    cli, (*skipped, first) = cluster.cli, cluster.lab.nodes
    cluster.lose_majority("stop")  # with their data, the two could form the old cluster again
    with cluster.fail_joins(*skipped), cluster.journal.keep_writing():
        operation = cli.restore(*cluster.source, exit_code=10)["operation"]
        for exit_code in (10, 0):
            cli.run("skip", operation)
            result = cli.json("watch", operation, exit_code=exit_code)
    cluster.assert_kept_files(operation)
    assert result["outcome"] == "restored"
    cli.down()  # it would fence them again
    for node in skipped:
        wreck(cluster.lab, "reboot", node.name)
    wait_until(lambda: all(map(cluster.is_fenced, skipped)), poll_s=0.5)
    cli.up()
    cli.json("thaw", cli.cluster, "--confirm", cli.cluster, exit_code=4)
    assert all(map(cluster.is_fenced, skipped))
    assert cluster.journal.take_lost_writes((first,)) == []
    advice = cluster.type(f"quorate watch {operation}").next
    for node in skipped:
        assert advice == f"quorate replace-member {cli.cluster} {node.name}"
        cluster.confirm(advice)
        advice = cluster.type("quorate", 0, 3).next
    cluster.assert_whole_cluster()


def test_aborted_restore_is_adopted_during_the_joins(cluster: LostQuorum) -> None:
    cli, (second, third, _) = cluster.cli, cluster.lab.nodes
    cluster.lose_majority()
    with cluster.fail_joins(third), cluster.journal.keep_writing():
        operation = cli.restore(*cluster.source, exit_code=10)["operation"]
    cli.json("abort", operation, exit_code=10)
    advice = cluster.type("quorate", 3).next
    assert advice.startswith(f"quorate adopt {cli.cluster}")
    cluster.type(advice, 10)
    assert_new_writes_are_protected(cluster)
    wreck(cluster.lab, "stop", second.name)
    with cluster.journal.keep_writing():
        cli.json("retry", operation)
        assert cli.json("watch", operation)["outcome"] == "restored"
    cluster.assert_kept_files(operation)
    cluster.assert_whole_cluster()
    assert_schedule_recovers(cluster)
