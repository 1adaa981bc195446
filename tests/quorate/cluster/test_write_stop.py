"""A later figure of loss lies within the earlier one, unless the cluster could take writes between them."""

from dataclasses import replace

import pytest
from pydantic import TypeAdapter

from quorate.cluster.revision_loss import (
    VALID_S,
    account_backup_loss,
    account_member_loss,
    account_moment_loss,
    find_write_stop,
    is_stop_current,
)
from quorate.cluster.state import BackupListing, LastWrites, Lineage, OutageDetails, WriteStop
from quorate.common.errors import NoAnswer
from quorate.continuous.follower_state import FollowerState
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.revision_clock import NO_QUORUM, RevisionSample
from quorate.restore.runbook import describe_losses
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import HEALTHY, QUORUM_LOST
from tests.support.continuous.moment_on_fakes import MOMENT
from worker.state.daemon_notes import ClusterNotes

BACKUP = manifest()
TAKEN_AT = BACKUP.created_at.timestamp()
REFUSED = NoAnswer("Connection refused")


def look(after_s, *, index=90, **writes):
    return replace(
        QUORUM_LOST,
        etcd={**QUORUM_LOST.etcd, "b": REFUSED, "c": REFUSED},
        asked_at=TAKEN_AT + after_s,
        outage=OutageDetails(disks={"a": LogPosition(BACKUP.cluster_id, index=index)}),
        writes=LastWrites(**writes),
    )


def estimate_loss(seen):
    return account_backup_loss(seen, BACKUP).estimate(seen.asked_at)


def test_loss_of_a_lost_quorum_does_not_grow_between_commands_without_a_daemon(tmp_path):
    files, figures = ClusterNotes(tmp_path, "write-stop", TypeAdapter(WriteStop)), []
    for after_s in (60, 200, 3000, 6000):
        seen = look(after_s, earlier_stop=files.read("demo"))
        files.write("demo", find_write_stop(seen, seen.writes.earlier_stop))
        figures.append(estimate_loss(seen).most_s)
    assert figures == [60] * 4
    files.write("demo", find_write_stop(HEALTHY, files.read("demo")))
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("is_admitted", "most_s"), [(True, 200), (False, 60)])
def test_loss_includes_a_restored_cluster_that_has_served_between_two_looks(is_admitted, most_s):
    restore = Lineage("restore-1", BACKUP.cluster_id, "c2", 10**9, is_admitted=is_admitted, ended_at=TAKEN_AT + 130)
    seen = replace(look(200, earlier_stop=find_write_stop(look(60))), lineages=(restore,))
    assert estimate_loss(seen).most_s == most_s
    assert any("restore-1" in each for each in describe_losses(BACKUP, None, seen)) is is_admitted


@pytest.mark.parametrize(("after_s", "index"), [(200, 91), (61 + VALID_S, 90), (30, 90)])
def test_earlier_stop_does_not_count_after_a_write_a_long_time_or_a_step_of_the_clock(after_s, index):
    assert estimate_loss(look(after_s, index=index, earlier_stop=find_write_stop(look(60)))).most_s == after_s


@pytest.mark.parametrize(
    "earlier_loss",
    [
        {"samples": (RevisionSample(TAKEN_AT - 60, TAKEN_AT - 5, NO_QUORUM, 0),)},
        {"earlier_stop": WriteStop(TAKEN_AT - 60, TAKEN_AT - 5, {"a": (BACKUP.cluster_id, 90)})},
    ],
    ids=["revision clock", "earlier command"],
)
def test_loss_of_the_quorum_before_a_verified_backup_does_not_date_the_next_one(earlier_loss):
    assert estimate_loss(replace(look(20, **earlier_loss), listing=BackupListing((BACKUP,)))).most_s == 20


@pytest.mark.parametrize(
    "listing",
    [
        BackupListing((BACKUP,), untrusted={BACKUP.id: "not signed"}),
        BackupListing((BACKUP.model_copy(update={"outcome": "degraded"}),)),
    ],
    ids=["untrusted", "perhaps without a quorum"],
)
def test_backup_that_proves_no_quorum_does_not_move_the_stop(listing):
    samples = (RevisionSample(TAKEN_AT - 60, TAKEN_AT + 15, NO_QUORUM, 0),)
    assert find_write_stop(replace(look(20, samples=samples), listing=listing)).stopped_at == TAKEN_AT - 60


def test_loss_of_the_quorum_before_a_logged_write_does_not_date_the_next_one():
    samples = (RevisionSample(TAKEN_AT + 1, TAKEN_AT + 5, NO_QUORUM, 0),)
    moment = replace(MOMENT, not_before=TAKEN_AT + 10, not_after=TAKEN_AT + 11)
    assert estimate_loss(look(20, samples=samples)).most_s == 1
    assert estimate_loss(look(20, samples=samples, latest_moment=moment)).most_s == 20


def test_backup_after_which_the_log_has_no_write_loses_as_little_as_the_log():
    moment = replace(MOMENT, backup=BACKUP.id, revision=BACKUP.revision, not_before=TAKEN_AT, not_after=TAKEN_AT)
    follower = FollowerState("demo", chain=moment.chain, stored_revision=BACKUP.revision, complete_at=TAKEN_AT + 6)
    assert estimate_loss(look(7, latest_moment=moment, follower=follower)).most_s == 1
    written = replace(follower, stored_revision=BACKUP.revision + 1)
    assert estimate_loss(look(7, latest_moment=moment, follower=written)).most_s == 7


def test_result_lies_within_the_plan_although_heartbeats_came_before_the_first_lost_write():
    samples = tuple(
        RevisionSample(TAKEN_AT + at, TAKEN_AT + at, BACKUP.cluster_id, BACKUP.revision + at, led=True)
        for at in range(5, 50, 10)
    )
    assert estimate_loss(look(47, samples=samples)).least_s == 30  # without a log, heartbeats count everywhere
    planned = account_backup_loss(look(47, samples=samples, latest_moment=MOMENT), BACKUP)
    from_log = LossAccount(TAKEN_AT + 19, TAKEN_AT + 20, ended_after=TAKEN_AT + 45)
    plan, result = planned.estimate(0.0), planned.narrow(from_log).estimate(0.0)
    assert (plan.least_s, result.least_s, result.most_s, plan.most_s) == (0, 25, 28, 47)


def test_source_that_is_dated_in_the_future_has_no_bound():
    assert LossAccount(TAKEN_AT).build_write_loss("after 5", TAKEN_AT - 600).estimate is None


@pytest.mark.parametrize(("after_s", "most_s"), [(200, 60), (3000, 3000)])
def test_stop_of_members_without_logs_counts_only_for_minutes(after_s, most_s):
    earlier = find_write_stop(replace(look(60), outage=OutageDetails()))
    assert estimate_loss(replace(look(after_s, earlier_stop=earlier), outage=OutageDetails())).most_s == most_s


def test_member_that_has_the_newest_moment_loses_no_more_than_that():
    seen, cluster_id = look(60, latest_moment=MOMENT), get_chain_cluster_id(MOMENT.chain)
    of_moment = account_moment_loss(seen, MOMENT)
    assert account_member_loss(seen, cluster_id, MOMENT.revision).began_after == of_moment.began_after > 0
    assert account_member_loss(seen, cluster_id, MOMENT.revision - 1).began_after == 0
    assert account_member_loss(seen, "other", MOMENT.revision).began_after == 0


@pytest.mark.parametrize(
    ("answered_at", "now", "is_current"),
    [(90.0, 120.0, True), (115.0, 120.0, False), (90.0, 500.0, False), (90.0, 100.0, False)],
    ids=["just seen", "a member has answered since", "seen long ago", "seen in the future"],
)
def test_daemon_takes_only_a_recent_stop_from_a_command(answered_at, now, is_current):
    assert is_stop_current(WriteStop(100.0, 110.0, {}), answered_at=answered_at, now=now) is is_current
