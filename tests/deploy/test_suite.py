"""How the test commands choose their tests, whether they keep their budgets, and what they report."""

import json
import re
import threading
from argparse import ArgumentTypeError
from dataclasses import replace

import pytest

from tests.support.repository import ROOT
from tests.support.suite.__main__ import main
from tests.support.suite.areas import is_in_area, list_file_areas
from tests.support.suite.durations import PHASE_START_S, estimate_command_s, read_durations_s, record_durations
from tests.support.suite.long_tests import Part, choose_part, run_two_at_once
from tests.support.suite.phases import (
    BUDGETS_S,
    LONG,
    MAIN_FILES,
    PHASES,
    REST_ON_LABS,
    REST_WITHOUT_LAB,
    find_phase,
    select_phase,
)
from tests.support.suite.plugin import ListedTest, Result
from tests.support.suite.runs import Batch, BatchRun, list_tests, repeat_failed_lab_tests, run_batch
from tests.support.suite.summary import format_summary, list_failures
from tests.support.suite.turns import BUILDS, Piece, divide_into_turns, select_pieces_in_time

PAGE = ROOT / "docs/contributing/tests.md"
TEST_FILES = {str(path.relative_to(ROOT)) for path in ROOT.glob("tests/**/test_*.py")}
RECORD_ADVICE = 'record the file with the command that runs it, such as: make test RECORD=1 FILES="…"'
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
    assert parts == [["e", "c"], ["unrecorded", "d"], ["a", "b"]]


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


def list_turns(ids, durations_s):
    turns, too_long = divide_into_turns(map(ListedTest, ids.split()), durations_s)
    texts = [" ".join(test.id for piece in turn for test in piece.tests) for turn in turns]
    return texts, [test.id for test in too_long]


def test_each_turn_has_files_for_at_most_ten_minutes():
    assert list_turns("a b c d e", DURATIONS_S) == (["a d", "b c", "e"], [])


def test_file_that_is_too_long_for_a_turn_is_divided_by_its_tests():
    assert list_turns("a::1 a::2 a::3 a::4 b::1", {"a": 900, "b": 601}) == (["a::1 a::2", "a::3 a::4"], ["b::1"])


def test_turn_counts_the_builds_that_only_its_tests_need():
    assert list_turns("a::[3.6] b", {"a": 300, "b": 300})[0] == ["a::[3.6] b"]
    assert list_turns("a::[3.7] b", {"a": 300, "b": 300})[0] == ["a::[3.7]", "b"]


def test_turn_starts_no_piece_that_would_end_too_late():
    time_left_s, pieces = [800], [Piece((), duration_s) for duration_s in (300, 200, 90)]
    turn = select_pieces_in_time(pieces, lambda: time_left_s[0])
    assert next(turn) == pieces[0]
    time_left_s[0] = 100  # the piece took longer than its record says
    assert list(turn) == [pieces[2]]


@pytest.mark.parametrize(("phase", "duration_s"), [(LONG, 9), (REST_ON_LABS, 3.2)], ids=["long", "other"])
def test_only_a_file_whose_tests_have_all_passed_at_once_gets_a_new_duration(tmp_path, phase, duration_s):
    path = tmp_path / "durations.json"
    path.write_text(json.dumps({phase.name: {"good": 99, "repeated": 7, "other": 5}}))
    results = [Result("good::a", 1), Result("good::b", 2.2), Result("skipped::a", skipped=True)]
    results += [Result("repeated::a"), Result("repeated::b", failed=True), Result("broken::a")]
    tests = [*(ListedTest(each.test) for each in results), ListedTest("broken::b")]
    record_durations(phase, BatchRun("all", 9, 1, results=results, tests=tests), path)
    assert read_durations_s(phase, path) == {"good": duration_s, "repeated": 7, "other": 5}


def test_workers_share_the_recorded_time_but_not_a_file_with_a_lab(tmp_path):
    path = tmp_path / "durations.json"
    path.write_text(json.dumps({phase.name: {"a": 90, "b": 10} for phase in (REST_WITHOUT_LAB, REST_ON_LABS)}))
    assert estimate_command_s("test-rest", path) == 3 * PHASE_START_S + 100 / REST_WITHOUT_LAB.workers + 90


@pytest.mark.parametrize("command", BUDGETS_S)
def test_recorded_durations_fit_into_the_budget_of_the_command(command):
    assert estimate_command_s(command) <= BUDGETS_S[command], "make tests faster, or mark a second example as long"


def test_every_file_has_a_recorded_duration():
    assert {file for phase in PHASES for file in read_durations_s(phase)} == TEST_FILES, RECORD_ADVICE


def test_every_file_is_in_an_area():
    assert [file for file in TEST_FILES if not list_file_areas(file)] == [], "move it into a folder"


def test_area_has_its_files_and_its_stages_of_the_journeys():
    ids = [
        "e2e/undelete/test_revert.py::test_a",
        "journeys/test_k3s.py::test_commands_of_changes",
        "e2e/restore/test_auth.py::test_a",
    ]
    assert [is_in_area(ListedTest(f"tests/{each}"), "undelete") for each in ids] == [True, True, False]


def test_main_files_exist():
    assert [pattern for pattern in MAIN_FILES if not list(ROOT.glob(pattern))] == []


def list_named_tests(heading):
    section = PAGE.read_text().partition(f"# {heading}\n")[2].partition("\n#")[0]
    return {f"tests/{test}" for test in re.findall(r"`([\w/]+\.py::[\w:]+)`", section)}


@pytest.mark.slow
def test_records_builds_and_page_agree_with_the_tests_that_exist(subtests):
    tests = list_tests(["tests"])  # this takes long, so one test makes all comparisons
    long = select_phase(tests, LONG)
    for phase in PHASES:
        with subtests.test(f"records of {phase.name}"):
            assert set(read_durations_s(phase)) == {test.file for test in select_phase(tests, phase)}, RECORD_ADVICE
    with subtests.test("every promise is tested at every landing"):
        assert (promises := list_named_tests("The promises of the README"))
        assert promises - {test.id.partition("[")[0] for test in tests if find_phase(test) is not LONG} == set()
    with subtests.test("the tests without a turn are named"):
        too_long = divide_into_turns(long, read_durations_s(LONG))[1]
        assert {test.id.partition("[")[0] for test in too_long} == list_named_tests("Tests without a turn")
    with subtests.test("each build has tests"):
        assert [part for build in BUILDS for part in build.tests if not any(part in test.id for test in long)] == []


@pytest.fixture
def other_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_ADDOPTS", "-p xdist")
    return tmp_path


@pytest.fixture
def run_source(other_project):
    """Run a batch of one file in a folder `lab`, on two workers."""

    def run(source, marker):
        (other_project / "lab").mkdir()
        (other_project / "lab/test_one.py").write_text(f"{source}pytestmark = pytest.mark.{marker}")
        tests = [test for test in list_tests(["lab"]) if find_phase(test) is not LONG]
        return repeat_failed_lab_tests(run_batch(Batch("one", tests, replace(REST_ON_LABS, workers=2).options)))

    return run


@pytest.mark.slow
@pytest.mark.parametrize(("ci", "exit_code"), [("", 0), ("true", 1)])
def test_without_docker_the_other_tests_run_and_only_ci_fails(other_project, monkeypatch, capfd, ci, exit_code):
    file = other_project / "tests/journeys/test_systemd.py"
    file.parent.mkdir(parents=True)
    file.write_text("import pytest\ndef test_quick(): pass\n@pytest.mark.lab\ndef test_on_lab(): assert False\n")
    monkeypatch.setenv("CI", ci)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{other_project}/none")
    monkeypatch.setattr("os.geteuid", lambda: 1000)  # root would start an engine
    assert main(["test"]) == exit_code
    output = capfd.readouterr().out
    assert "1 passed" in output
    reason, files = output.splitlines()[-2 - exit_code :][:2]
    assert reason.startswith("These tests did not run, because they need Docker: no Docker engine answers")
    assert files.strip() == "1 of tests/journeys/test_systemd.py"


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
    monkeypatch.setattr("tests.support.suite.runs.TEST_TIMEOUT_S", 0.5)
    run = run_source("import pytest, threading\ndef test_hanging(): threading.Event().wait(60)\n", "lab")
    assert list_failures([run]) == ["the phase 'one' has failed"]
    assert capfd.readouterr().err.count("line 2 in test_hanging") == 1


@pytest.mark.parametrize(("files", "fails"), [(3, False), (4, True)])
def test_second_runs_in_more_than_three_files_fail_the_run(files, fails):
    repeated = [Result(f"{number}.py::{test}") for number in range(files) for test in "ab"]
    failed = [replace(each, failed=True) for each in repeated]
    assert bool(list_failures([BatchRun("labs", 1, 1, results=failed, second_results=repeated)])) == fails


@pytest.mark.slow
def test_summary_ends_with_the_reason_of_a_skipped_test(run_source):
    run = run_source("import pytest\ndef test_cut(): pytest.skip('loop disks need root')\n", "lab")
    assert format_summary([run], 1).splitlines()[-1] == "Skipped: lab/test_one.py::test_cut: loop disks need root"


def test_summary_has_the_phases_and_the_ten_slowest_files():
    results = [Result(f"{number}.py::{test}", number) for number in range(12) for test in "ab"]
    lines = format_summary(
        [BatchRun("build", 5, 0.25), BatchRun("labs", 130, 0.5, results=results)], 135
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
