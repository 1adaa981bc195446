"""How the benchmark of a large fleet judges, and whether its simulated clusters still look healthy."""

from collections import Counter

import pytest

from quorate.schedule.due_runs import compute_schedule_offset_s
from tests.tools.bench.command import Quorate
from tests.tools.bench.missed_backups import match_backups
from tests.tools.bench.open_pages import WatchedRestore, compare_outages
from tests.tools.bench.simulation.fleet import FleetSize, simulate_fleet

HOUR_S = 3600
DUE_AT = 500_000 * HOUR_S + compute_schedule_offset_s("prod", HOUR_S)


@pytest.mark.parametrize(
    ("taken_after_s", "delays_s"),
    [
        pytest.param([0, 3602], [0, 2], id="on time"),
        pytest.param([], [None, None], id="empty store"),
        pytest.param([-1, 3600], [None, 0], id="before it was due"),
        pytest.param([3599, 5], [5, None], id="twice in one hour"),
        pytest.param([3599, 7200], [3599, None], id="late, and too late"),
    ],
)
def test_backup_counts_only_for_the_hour_in_which_it_began(taken_after_s, delays_s):
    taken_at = {"prod": [DUE_AT + each for each in taken_after_s]}
    backups = match_backups(taken_at, began=DUE_AT, ended=DUE_AT + 2 * HOUR_S, every_s=HOUR_S)
    assert [each.delay_s for each in backups] == delays_s


def test_backup_that_was_due_outside_the_run_is_not_expected():
    assert not list(match_backups({"prod": []}, began=DUE_AT + 0.5, ended=DUE_AT + HOUR_S - 0.5, every_s=HOUR_S))


def test_every_cluster_is_due_twice_in_two_hours():
    taken_at = {f"c{number}": [] for number in range(1000)}
    backups = match_backups(taken_at, began=0.25, ended=2 * HOUR_S + 0.25, every_s=HOUR_S)
    assert Counter(each.cluster for each in backups) == dict.fromkeys(taken_at, 2)


@pytest.mark.parametrize(
    ("outage_s", "listening", "refused", "verdicts"),
    [(1.1, 200, 0, ["yes", "yes"]), (1.3, 200, 0, ["NO", "yes"]), (1.0, 199, 1, ["-", "NO"])],
)
def test_outage_is_judged_only_if_all_pages_listened(outage_s, listening, refused, verdicts):
    unwatched = WatchedRestore(1.0, 0, 0, Counter(), "")
    watched = WatchedRestore(outage_s, listening, 400, Counter({"status 429": refused}), "")
    assert [row.cells[-1] for row in compare_outages([unwatched], [watched])] == verdicts


@pytest.mark.long
@pytest.mark.server
@pytest.mark.slow
def test_simulated_clusters_are_healthy_until_one_loses_its_quorum():
    with simulate_fleet(FleetSize(clusters=3), print) as fleet:
        for member in fleet.clusters[0].etcd.members[1:]:
            member.kill()
        clusters = Quorate(fleet).read("--timeout", "30s", fine=(3,))["clusters"]
    states = {each["cluster"]: each["state"] for each in clusters}
    assert states == {"c0000": "FAIL", "c0001": "WARN", "c0002": "WARN"}
    warnings = [finding["id"] for each in clusters if each["state"] == "WARN" for finding in each["findings"]]
    assert warnings == ["no-daemon"] * 2  # the fleet has schedules, and the test starts no daemon
