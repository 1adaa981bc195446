"""How `make test`, `make test-long` and `make test-turn` choose their tests, and what they report."""

import json
import re
import subprocess
import sys
import threading
from argparse import ArgumentTypeError
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.repository import ROOT
from tests.support.suite.__main__ import BY_FILE, LAB_FOLDERS, find_test_files
from tests.support.suite.long_tests import (
    TURN_S,
    Part,
    choose_part,
    choose_turn,
    read_durations_s,
    record_duration,
    run_two_at_once,
    select_files_in_time,
)
from tests.support.suite.phases import Phase, PhaseRun, run_phase
from tests.support.suite.result_log import Result
from tests.support.suite.summary import format_summary, format_turn_commands, list_failures

DURATIONS_S = {"a": 500, "b": 300, "c": 200, "d": 90, "e": 600}
FAILS_ONCE = """
from pathlib import Path
import pytest
def test_good(): pass
def test_unsteady():
    marker = Path(__file__).with_name("has-run")
    has_run = marker.exists()
    marker.touch()
    assert has_run
"""
FAILS_AFTER_ANOTHER = """
import pytest
changes = []
def test_first(): changes.append(1)
def test_second(): assert not changes
@pytest.mark.long
def test_of_another_phase(): pass
"""


def test_parts_have_each_file_once_and_similar_durations():
    parts = [choose_part([*DURATIONS_S, "unrecorded"], DURATIONS_S, Part(number, 3)) for number in (1, 2, 3)]
    assert parts == [["unrecorded"], ["e", "c", "d"], ["a", "b"]]


@pytest.mark.parametrize("text", ["", "2", "0/8", "9/8", "a/b", "1/0"])
def test_invalid_part_of_long_tests_is_refused(text):
    with pytest.raises(ArgumentTypeError, match="write 2/8"):
        Part.parse(text)


def test_long_files_run_two_at_once_and_those_with_kubelets_one_after_another():
    started, both_have_started = [], threading.Barrier(2, timeout=30)

    def run_file(file):
        started.append(file)
        both_have_started.wait()
        return file

    assert sorted(run_two_at_once("KLabcd", "KL", run_file)) == list("KLabcd")
    assert [set(started[first : first + 2]) for first in (0, 2, 4)] == [{"K", "a"}, {"L", "b"}, {"c", "d"}]


def test_turn_moves_with_the_commits_and_fits_into_fifteen_minutes():
    turns = ["".join(choose_turn(DURATIONS_S, commits)) for commits in range(3)]
    assert turns == ["abd", "ce", "abd"]


def test_turn_starts_no_file_that_would_end_too_late():
    time_left_s = [800]
    turn = select_files_in_time(choose_turn(DURATIONS_S, 0), lambda: time_left_s[0])
    assert next(turn) == "a"
    time_left_s[0] = 100  # the file took longer than its record says
    assert list(turn) == ["d"]


def test_turn_ends_with_the_commands_for_the_files_that_it_ran_and_left_out():
    runs = [PhaseRun(file, 1, 1) for file in "ad"]
    assert format_turn_commands("ad", runs) == ['To repeat these long tests: make test-long FILES="a d"']
    assert format_turn_commands("abd", runs)[1:] == [
        'The time was too short for these long tests: make test-long FILES="b"'
    ]


def test_only_a_file_whose_tests_have_all_passed_at_once_gets_a_new_duration(tmp_path):
    path = tmp_path / "durations.json"
    path.write_text(json.dumps({"good": 99, "repeated": 7, "other": 5}))
    for run in (
        PhaseRun("good", 3.2, 1, results=[Result("good::a")]),
        PhaseRun("repeated", 1, 1, results=[Result("repeated::a"), Result("repeated::b", failed=True)]),
        PhaseRun("skipped", 1, 1, results=[Result("skipped::a", skipped=True)]),
        PhaseRun("broken", 1, 1, exit_code=2),
    ):
        record_duration(run, path)
    assert read_durations_s(path) == {"good": 4, "repeated": 7, "other": 5}


@pytest.mark.slow
def test_files_with_long_tests_are_recorded_and_fit_into_a_turn():
    durations_s = read_durations_s()
    long_files = find_test_files("long", ["tests"])
    assert set(durations_s) == long_files, 'record a file: make test-long RECORD=1 FILES="…"'
    assert [file for file in durations_s if durations_s[file] > TURN_S] == []


@pytest.fixture
def run_source(tmp_path, monkeypatch):
    """Run a phase of one file in a folder `lab`, on two workers."""

    def run(source, marker):
        (tmp_path / "lab").mkdir()
        (tmp_path / "lab/test_one.py").write_text(f"{source}pytestmark = pytest.mark.{marker}")
        return run_phase(Phase("one", "not long", ["lab"], ("-p", "xdist", "-n", "2", *BY_FILE)))

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return run


@pytest.mark.slow
def test_lab_test_that_always_fails_after_an_earlier_one_fails_the_run(run_source):
    run = run_source(FAILS_AFTER_ANOTHER, "lab")
    assert [(each.test.partition("::")[2], each.failed) for each in run.second_results] == [
        ("test_first", False),
        ("test_second", True),
    ]
    assert "Failed in the second run: lab/test_one.py::test_second" in format_summary([run], 1).splitlines()
    assert list_failures([run]) == ["the phase 'one' has failed"]


@pytest.mark.slow
@pytest.mark.parametrize("is_on_labs", [True, False])
def test_only_lab_tests_get_a_second_run(run_source, is_on_labs):
    run = run_source(FAILS_ONCE, "lab" if is_on_labs else "slow")
    assert (run.passed, [each.failed for each in run.results]) == (is_on_labs, [False, True])
    assert ("  lab/test_one.py::test_unsteady" in format_summary([run], 1).splitlines()) == is_on_labs
    assert list_failures([run]) == ([] if is_on_labs else ["the phase 'one' has failed"])


@pytest.mark.slow
def test_lab_test_that_hangs_prints_its_stack_and_fails_the_run(run_source, monkeypatch, capfd):
    monkeypatch.setattr("tests.support.suite.phases.TEST_TIMEOUT_S", 0.5)
    run = run_source("import pytest, threading\ndef test_hanging(): threading.Event().wait(60)\n", "lab")
    assert list_failures([run]) == ["the phase 'one' has failed"]
    assert capfd.readouterr().err.count("line 2 in test_hanging") == 1


@pytest.mark.parametrize(("files", "fails"), [(3, False), (4, True)])
def test_second_runs_in_more_than_three_files_fail_the_run(files, fails):
    repeated = [Result(f"{number}.py::{test}") for number in range(files) for test in "ab"]
    failed = [replace(each, failed=True) for each in repeated]
    assert bool(list_failures([PhaseRun("labs", 1, 1, results=failed, second_results=repeated)])) == fails


def test_summary_has_the_phases_and_the_ten_slowest_files():
    results = [Result(f"{number}.py::{test}", number) for number in range(12) for test in "ab"]
    lines = format_summary(
        [PhaseRun("build", 5, 0.25), PhaseRun("labs", 130, 0.5, results=results)], 135
    ).splitlines()
    assert [line.split() for line in lines[1:4]] == [
        ["0:05", "0", "0.25", "s", "build"],
        ["2:10", "24", "0.50", "s", "labs"],
        ["2:15", "24", "all"],
    ]
    assert [line.split() for line in lines if line.endswith(".py")] == [
        [f"0:{2 * number:02}", f"{number}.py"] for number in range(11, 1, -1)
    ]
    assert lines[-1] == "No lab test needed a second run."


@pytest.mark.slow
def test_every_test_that_holds_a_promise_is_in_make_test():
    named = {
        f"tests/{test}"
        for test in re.findall(r"`([\w/]+\.py::[\w:]+)`", (ROOT / "docs/contributing/tests.md").read_text())
    }
    argv = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "not long", *named]
    listing = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert named
    assert {line.partition("[")[0] for line in listing.stdout.splitlines() if "::" in line} == named, listing.stderr


def test_phases_on_labs_get_all_folders_with_lab_tests():
    marked = [path for path in Path("tests").rglob("test_*.py") if "mark." + "lab" in path.read_text()]
    assert marked
    assert [path for path in marked if not str(path).startswith(LAB_FOLDERS)] == []
