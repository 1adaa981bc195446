"""How the benchmark judges and records, and whether its simulated clusters still look healthy."""

from collections import Counter
from dataclasses import replace

import pytest

from docs.tools.tables.figures import (
    COMMANDS_BY_SIZE,
    Figure,
    build_command_table,
    build_readme_tables,
    find_row,
    format_sources,
    list_performance_results,
)
from quorate.admission.scheduled_runs import compute_schedule_offset_s
from tests.tools.bench.__main__ import (
    build_parser,
    choose_records,
    list_part_options,
    list_runs,
    list_shape_options,
    list_shapes,
)
from tests.tools.bench.backup_and_restore import Shape
from tests.tools.bench.backup_impact import CACHED, UNCACHED, Timing, list_backup_rows
from tests.tools.bench.command import Quorate
from tests.tools.bench.commands import list_command_rows
from tests.tools.bench.lost_quorum import FROM_BACKUP, FROM_MOMENT, Recovery, list_peer_rows, list_survivor_rows
from tests.tools.bench.missed_backups import match_backups
from tests.tools.bench.open_pages import WatchedRestore, compare_outages
from tests.tools.bench.recording import name_result, read_records, record_outcome, write_records
from tests.tools.bench.rows import Row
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


def record_rows(folder, rows, options=("--mib 1",)):
    with record_outcome("bench", options, enabled=True, folder=folder) as outcome:
        outcome.runs, outcome.rows = 5, list(rows)


def record_error(folder, error, *, enabled=True):
    with pytest.raises(type(error)), record_outcome("bench", ["--mib 1"], enabled=enabled, folder=folder):
        raise error


def test_new_record_replaces_the_figures_and_keeps_the_failures(tmp_path):
    figure = Figure("", "bench-mib-1", "backup")
    record_rows(tmp_path, [Row("backup", None, " s", 1)])
    record_error(tmp_path, OSError())
    assert find_row(figure, tmp_path).seen == 1
    record_error(tmp_path, OSError())
    record_rows(tmp_path, [Row("backup", None, " s", 2)], ("--mib 1", "--times 5"))
    assert find_row(figure, tmp_path).seen == 2
    assert format_sources([figure.result], tmp_path).endswith("(12 runs, **2 failed**).")


def test_figures_of_a_new_version_replace_the_failures_of_an_earlier_one(tmp_path):
    record_error(tmp_path, OSError())
    (path,) = tmp_path.iterdir()
    write_records(path, [replace(each, version="0.1.0") for each in read_records(path)])
    record_rows(tmp_path, [Row("backup", None, " s", 1)])
    assert format_sources([path.stem], tmp_path) == "Measured with `--mib 1` (5 runs)."


def test_interrupted_run_and_run_without_the_flag_are_not_recorded(tmp_path):
    record_error(tmp_path, KeyboardInterrupt())
    record_error(tmp_path, OSError(), enabled=False)
    assert not list(tmp_path.iterdir())


def test_command_with_long_options_is_recorded_apart_from_a_similar_one(tmp_path):
    for ending in "ab":
        record_rows(tmp_path, [Row("steps", None, "", 18)], (f"--sequence {'restore:0,' * 30}{ending}",))
    assert len(list(tmp_path.iterdir())) == 2


def test_selected_row_that_a_record_lacks_is_an_error(tmp_path):
    record_rows(tmp_path, [Row("backup", None, " s", 1)])
    with pytest.raises(ValueError, match="bench-mib-1.json needs exactly one row 'restore'"):
        find_row(Figure("", "bench-mib-1", "restore"), tmp_path)


def list_recorded_names(*commands):
    runs = [run for words in commands for run in list_runs(build_parser().parse_args(words.split()))]
    parts = [list_part_options(run.only, run) for run in runs if run.only]
    shapes = [list_shape_options(shape, run) for run in runs if not run.only for shape in list_shapes(run)]
    return {name_result("bench", options) for options in parts + shapes}


def test_whole_benchmark_records_every_figure_of_records():
    wanted = {each for each in list_performance_results() if "records" in each}
    assert wanted - list_recorded_names("", "--link far") == set()


def list_lost_quorum_rows(run):
    shape, rounds = Shape(choose_records(run.only, run), run.control_plane or "none"), [Recovery(*[777] * 5)]
    if run.only == "from-survivor":
        return list(list_survivor_rows(rounds, rounds, shape, run.link))
    what = FROM_BACKUP if run.only == "from-backup" else FROM_MOMENT
    return list(list_peer_rows(what, rounds, rounds, shape, run.link))


def test_runs_of_a_lost_quorum_judge_every_target_and_each_estimate():
    runs = list_runs(build_parser().parse_args(["--only", "lost-quorum"]))
    assert [[row.limit for row in list_lost_quorum_rows(run)] for run in runs] == [
        [2, 2.5, 2],
        [1, 2],
        [1.4, 2],
        [1.5, 2],
        [1, None, 2],
        [25, 2, 2],
        [0.5, 2],
    ]


def test_new_records_have_the_rows_that_the_readme_selects(tmp_path):
    rounds = dict.fromkeys((CACHED, UNCACHED), ((Timing(777, 777),) * 2,))
    for run in list_runs(build_parser().parse_args([])):
        if run.only == "backup":
            record_rows(tmp_path, list_backup_rows(rounds, None), list_part_options(run.only, run))
        elif run.only.startswith("from-"):
            record_rows(tmp_path, list_lost_quorum_rows(run), list_part_options(run.only, run))
    lines = build_readme_tables(tmp_path)["figures"].partition("\n\n")[0].splitlines()[2:]
    assert (len(lines), [line for line in lines if "| 777 s |" not in line]) == (5, [])


def test_table_of_commands_has_a_column_for_each_size_and_shows_a_failure(tmp_path):
    for result, names in zip(COMMANDS_BY_SIZE.values(), (["`doctor`"], ["`status`"], ["`doctor`"]), strict=True):
        rows = list_command_rows({name: [(Timing(2, 0.5), 200.0)] for name in names}, [], 0)
        record_rows(tmp_path, rows, (result.removeprefix("bench-"),))
    assert "| `doctor` | 2 s | failed | 2 s |" in build_command_table(tmp_path)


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
