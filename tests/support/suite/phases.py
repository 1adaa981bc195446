"""Run tests in phases. A phase is one run of pytest, and a second run of the lab tests that have failed in it."""

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.suite.result_log import Result, read_results

JOURNEYS = "tests/journeys"
FIXED_WORK_ROUNDS = 20_000


@dataclass(frozen=True)
class Phase:
    name: str
    markers: str
    paths: Sequence[str]
    options: Sequence[str] = ()  # they spread the tests over processes
    may_be_empty: bool = False


@dataclass(frozen=True)
class PhaseRun:
    name: str
    time_s: float
    fixed_work_s: float
    passed: bool = True
    results: Sequence[Result] = ()  # of the first run
    second_results: Sequence[Result] = ()


def run_phase(phase: Phase) -> PhaseRun:
    """A lab test may fail because others share the machine. It runs once more alone, and that run counts."""
    fixed_work_s, began = measure_fixed_work_s(), time.monotonic()
    exit_code, results = run_pytest(*phase.options, "-m", phase.markers, *phase.paths)
    failed, second_results = [each for each in results if each.failed], []
    if exit_code == pytest.ExitCode.TESTS_FAILED and failed and all(each.is_on_lab for each in failed):
        print("once more, one by one, what has failed above", flush=True)
        exit_code, second_results = run_pytest(*list_second_runs(failed))
    passed = exit_code == pytest.ExitCode.OK or (
        phase.may_be_empty and exit_code == pytest.ExitCode.NO_TESTS_COLLECTED
    )
    return PhaseRun(phase.name, time.monotonic() - began, fixed_work_s, passed, results, second_results)


def list_second_runs(failed: Sequence[Result]) -> list[str]:
    """A journey is repeated whole: a stage that passes alone may still fail after the earlier ones."""
    return list(dict.fromkeys(each.file if each.file.startswith(JOURNEYS) else each.test for each in failed))


def run_pytest(*arguments: str) -> tuple[int, list[Result]]:
    with tempfile.TemporaryDirectory() as folder:
        log = Path(folder, "results.json")
        plugin = ("-p", "tests.support.suite.result_log", f"--result-log={log}")
        exit_code = subprocess.run([sys.executable, "-m", "pytest", *plugin, *arguments], check=False).returncode
        return exit_code, read_results(log)


def measure_fixed_work_s() -> float:
    """Time a piece of work that no change of the project alters. It shows how fast the machine is just now."""
    record = {f"key {number}": [number, str(number)] for number in range(20)}
    began = time.monotonic()
    for _ in range(FIXED_WORK_ROUNDS):
        json.loads(json.dumps(record))
    return time.monotonic() - began
