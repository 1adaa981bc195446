"""The revision clock: what it keeps, and between which two moments a loss lies."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Barrier

import pytest
from hypothesis import given
from hypothesis import strategies as st

from activities.adapters.local.sqlite_revision_clock import SqliteRevisionSamples
from activities.cluster.survey import ClusterSurveyor
from quorate.common.errors import Failed
from quorate.etcd.data_loss import LossAccount, LossEstimate, account_loss, choose_stop_time, select_deciding_samples
from quorate.etcd.revision_clock import (
    DENSE_SPAN_S,
    FORGET_AFTER_S,
    NO_QUORUM,
    SAMPLE_EVERY_S,
    SPARSE_EVERY_S,
    RevisionSample,
    build_revision_samples,
    select_expired_samples,
)
from tests.fakes.etcd import CLUSTER, member_status
from tests.support.cluster.demo_cluster import inventory
from tests.support.cluster.surveyed_cluster import SurveyedCluster

pytestmark = pytest.mark.slow

DAY = 86400.0


def tick(heard: float, revision: int, cluster_id: str = "c1", *, led: bool = True) -> RevisionSample:
    return RevisionSample(heard - 1, heard, cluster_id, revision, led)


def estimate_loss(samples, cluster_id, revision, since, now):
    return account_loss(samples, cluster_id, revision, since, now).estimate(now)


class TestTicks:
    def test_revision_clock_keeps_highest_revision_of_each_cluster_id(self) -> None:
        said = [
            member_status("a", revision=7),
            member_status("b", revision=9),
            member_status("c", revision=3, cluster_id="other", leader=""),
        ]
        assert build_revision_samples(said, 1.0, 2.0) == (
            RevisionSample(1.0, 2.0, CLUSTER, 9, led=True),
            RevisionSample(1.0, 2.0, "other", 3, led=False),
        )

    def test_revision_clock_records_no_sample_without_answers(self) -> None:
        assert build_revision_samples([], 1.0, 2.0) == ()


class TestLoss:
    def test_loss_estimate_is_bounded_by_samples_around_first_lost_write(self) -> None:
        known = [tick(10, 5), tick(20, 5), tick(30, 6), tick(40, 8), tick(100, 9)]
        assert estimate_loss(known, "c1", 5, since=0.0, now=101.0) == LossEstimate(39 - 30, 101 - 19)

    def test_loss_estimate_starts_at_zero_without_later_writes(self) -> None:
        assert estimate_loss([tick(10, 5), tick(100, 5)], "c1", 5, since=0.0, now=103.0) == LossEstimate(
            0.0, 103 - 99
        )

    def test_loss_estimate_without_samples_is_at_most_age_of_backup(self) -> None:
        assert estimate_loss([], "c1", 5, since=40.0, now=100.0) == LossEstimate(0.0, 60.0)

    def test_loss_estimate_ignores_samples_without_leader_for_missing_writes(self) -> None:
        known = [tick(10, 5), tick(50, 5, led=False), tick(60, 6)]
        assert estimate_loss(known, "c1", 5, since=0.0, now=60.0) == LossEstimate(0.0, 60 - 9)

    def test_loss_estimate_does_not_count_downtime_as_certain_loss(self) -> None:
        known = [tick(10, 5), tick(20, 6), tick(30, 7), tick(40, 8), tick(900, 8, led=False)]
        assert estimate_loss(known, "c1", 5, since=0.0, now=1000.0) == LossEstimate(9.0, 991.0)

    def test_loss_does_not_grow_while_no_quorum_is_seen(self):
        known = [tick(10, 5), tick(20, 6), RevisionSample(24, 500, NO_QUORUM, 0)]
        assert estimate_loss(known, "c1", 5, 0, 505).most_s == 24 - 9
        assert estimate_loss(known, "c1", 5, 0, 600).most_s == 600 - 9, "nobody has looked since"
        assert estimate_loss([*known, tick(504, 6)], "c1", 5, 0, 505).most_s == 505 - 9

    def test_leader_of_a_wiped_cluster_proves_no_absence_of_writes(self):
        assert estimate_loss([tick(3600, 5)], "c1", 1000, since=1, now=3605).most_s == 3604

    def test_stop_that_writes_have_followed_does_not_count(self):
        known = [tick(110, 6), tick(120, 7), tick(130, 8, led=False), RevisionSample(102, 130, NO_QUORUM, 0)]
        assert estimate_loss(known, "c1", 5, since=100, now=131) == LossEstimate(9, 31)

    def test_follower_dates_a_lost_quorum_unless_it_was_cut_off_long_before(self):
        assert [choose_stop_time(since, 1000) for since in (992, 700, 0)] == [992, 1000, 1000]

    def test_writes_after_the_planned_end_reopen_the_account(self):
        account = LossAccount(10, 11, 19, 20).narrow(LossAccount(0, ended_after=50))
        assert account.narrow(LossAccount(0, ended_before=52)).estimate(999) == LossEstimate(39, 42)

    def test_loss_estimate_ignores_samples_of_other_cluster_id(self) -> None:
        assert estimate_loss([tick(10, 10**9, "c2")], "c1", 5, since=5.0, now=20.0) == LossEstimate(0.0, 15.0)

    def test_loss_estimate_is_never_negative_after_clock_set_back(self) -> None:
        known = [tick(50, 5), tick(20, 6), tick(60, 7)]
        found = estimate_loss(known, "c1", 5, since=0.0, now=10.0)
        assert 0.0 <= found.least_s <= found.most_s

    @given(st.lists(st.integers(1, 400), min_size=1, max_size=60), st.integers(1, 60), st.integers(3, 30))
    def test_loss_estimate_always_contains_true_loss(self, gaps: list[int], revision: int, every: int) -> None:
        """Writes at known times, looked at every so often: the time of the first one that is lost lies within."""
        commits = [float(sum(gaps[: number + 1])) for number in range(len(gaps))]
        now = commits[-1] + every + 1
        looks = [float(at) for at in range(0, int(now), every)]
        known = [tick(at + 1, sum(each <= at for each in commits)) for at in looks]
        lost = commits[revision:]
        found = estimate_loss(known, "c1", revision, since=0.0, now=now)
        truth = now - lost[0] if lost else 0.0
        assert found.least_s <= truth <= found.most_s
        assert not lost or found.least_s <= lost[-1] - lost[0]
        assert not lost or found.most_s - found.least_s <= 4 * every + 2


@given(st.lists(st.builds(tick, st.integers(1, 99), st.integers(3, 7), led=st.booleans())))
def test_few_samples_tell_the_same_loss_as_all(ticks: list[RevisionSample]) -> None:
    cluster_id, kept = tick(0, 0).cluster_id, set()
    ticks = sorted({each.heard: each for each in ticks}.values(), key=lambda each: each.heard)
    for each in ticks:
        kept = select_deciding_samples({*kept, each}, cluster_id, 5)
    assert len(kept) <= 6
    assert estimate_loss(kept, cluster_id, 5, 0.5, 100) == estimate_loss(ticks, cluster_id, 5, 0.5, 100)


class TestThinning:
    def test_revision_clock_size_is_bounded(self) -> None:
        """More than a year of ticks, thinned now and then as the daemon does."""
        known: list[RevisionSample] = []
        for day in range(400):
            known += [tick(day * DAY + n * 1000, day * 1000 + n) for n in range(86)]
            if day % 5 != 4:
                continue
            gone = set(select_expired_samples(known, (day + 1) * DAY))
            known = [each for each in known if each not in gone]
        assert len(known) <= 92 * 87
        assert len(known) <= DENSE_SPAN_S / SAMPLE_EVERY_S + FORGET_AFTER_S / SPARSE_EVERY_S + 1

    def test_revision_clock_keeps_all_samples_of_last_day(self) -> None:
        known = [tick(n * SAMPLE_EVERY_S, n) for n in range(8640)]
        assert select_expired_samples(known, 8640 * SAMPLE_EVERY_S) == ()

    def test_revision_clock_thins_samples_older_than_a_day(self) -> None:
        known = [tick(n * SAMPLE_EVERY_S, n) for n in range(90)]
        gone = select_expired_samples(known, 2 * DAY)
        assert [each.revision for each in known if each not in gone] == [29, 59, 89]

    def test_revision_clock_keeps_highest_sample_of_cluster_id_forever(self) -> None:
        known = [tick(1, 5), tick(2, 9), tick(3, 7), tick(4, 2, "c2")]
        gone = select_expired_samples(known, 1000 * DAY)
        assert [each for each in known if each not in gone] == [tick(2, 9), tick(4, 2, "c2")]


class TestFile:
    def test_revision_samples_are_visible_to_other_processes(self, tmp_path: Path) -> None:
        here, there = SqliteRevisionSamples(tmp_path / "clock.db"), SqliteRevisionSamples(tmp_path / "clock.db")
        here.add("demo", (tick(10, 5), tick(10, 7, "c2")))
        here.add("other", (tick(11, 99),))
        here.add("demo", (tick(20, 6, led=False),))
        assert there.since("demo", 15) == (tick(20, 6, led=False),)
        assert len(there.since("demo", 0)) == 3
        assert (max(there.read_highest_revisions("demo").values()), there.read_highest_revisions("nobody")) == (7, {})

    def test_thinning_removes_only_expired_revision_samples(self, tmp_path: Path) -> None:
        file = SqliteRevisionSamples(tmp_path / "clock.db")
        file.add("demo", tuple(tick(n * SAMPLE_EVERY_S, n) for n in range(90)))
        file.add("other", (tick(1, 1), tick(2, 2)))
        file.thin("demo", 2 * DAY)
        assert [each.revision for each in file.since("demo", 0)] == [29, 59, 89]
        assert len(file.since("other", 0)) == 2

    def test_thinning_in_steps_leaves_the_same_samples_as_at_once(self, tmp_path: Path) -> None:
        file = SqliteRevisionSamples(tmp_path / "clock.db")
        ticks = tuple(tick(n * SAMPLE_EVERY_S, n) for n in range(300))
        file.add("demo", ticks)
        for now in (DAY + 450, DAY + 1700, 2 * DAY, 100 * DAY):
            file.thin("demo", now)
            assert set(file.since("demo", 0)) == set(ticks) - set(select_expired_samples(ticks, now))

    def test_revision_samples_of_100_clusters_are_written_concurrently(self, tmp_path: Path) -> None:
        daemon, command = SqliteRevisionSamples(tmp_path / "clock.db"), SqliteRevisionSamples(tmp_path / "clock.db")
        clusters, together = [f"c{number}" for number in range(100)], Barrier(100)

        def hear(cluster: str) -> None:
            together.wait()
            for at in range(3):
                daemon.add(cluster, (tick(at, at),))
            daemon.thin(cluster, 3.0)

        with ThreadPoolExecutor(100) as pool:
            list(pool.map(hear, clusters))
        assert [len(command.since(each, 0.0)) for each in clusters] == [3] * 100

    def test_reading_revision_samples_creates_no_file(self, tmp_path: Path) -> None:
        file = SqliteRevisionSamples(tmp_path / "clock.db")
        file.thin("demo", 0)
        assert (file.since("demo", 0), file.read_highest_revisions("demo"), list(tmp_path.iterdir())) == ((), {}, [])

    @pytest.mark.parametrize(
        "use", [lambda file: file.read_highest_revisions("demo"), lambda file: file.add("demo", (tick(1, 1),))]
    )
    def test_damaged_revision_clock_file_is_named(
        self, tmp_path: Path, use: Callable[[SqliteRevisionSamples], object]
    ) -> None:
        (tmp_path / "clock.db").write_bytes(b"no database at all" * 100)
        with pytest.raises(Failed, match="clock.db"):
            use(SqliteRevisionSamples(tmp_path / "clock.db"))


class TestHighWater:
    def surveyor(self, surveyed: SurveyedCluster, read_clock: Callable[[str], int]) -> ClusterSurveyor:
        whole = surveyed.surveyor()
        return replace(whole, read_clock=read_clock)

    def test_restore_bumps_above_revisions_seen_only_by_revision_clock(self, tmp_path: Path) -> None:
        file = SqliteRevisionSamples(tmp_path / "clock.db")
        file.add("demo", (tick(1, 3 * 10**9, "an id of before"),))
        whole, surveyed = inventory(tmp_path), SurveyedCluster(tmp_path)
        seen = self.surveyor(surveyed, file.read_highest_revisions).survey(
            "demo", whole.clusters["demo"], whole.stores["here"]
        )
        assert seen.high_water() == 3 * 10**9

    def test_damaged_revision_clock_does_not_prevent_restore(self, tmp_path: Path) -> None:
        (tmp_path / "clock.db").write_bytes(b"no database at all" * 100)
        whole, surveyed = inventory(tmp_path), SurveyedCluster(tmp_path)
        read_clock = SqliteRevisionSamples(tmp_path / "clock.db").read_highest_revisions
        seen = self.surveyor(surveyed, read_clock).survey("demo", whole.clusters["demo"], whole.stores["here"])
        assert seen.high_water() == max(each.revision for each in seen.manifests)
