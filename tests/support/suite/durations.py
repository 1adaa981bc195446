"""The recorded duration of each file in each phase, and the time of a command that follows from them."""

import json
import threading
from collections import Counter
from pathlib import Path

from tests.support.repository import ROOT
from tests.support.suite.phases import LONG, PHASES, Phase
from tests.support.suite.runs import BatchRun

DURATIONS = ROOT / "tests/durations.json"
PHASE_START_S = 30  # to list the tests, and to start the workers
RECORDING = threading.Lock()


def read_durations_s(phase: Phase, path: Path = DURATIONS) -> dict[str, float]:
    return json.loads(path.read_text()).get(phase.name, {})


def record_durations(phase: Phase, run: BatchRun, path: Path = DURATIONS) -> None:
    """Record the files whose tests have all passed at once. A long file also counts the start of its process."""
    passed = {each.test: each.time_s for each in run.results if not (each.failed or each.skipped)}
    spoiled, times_s = {test.file for test in run.tests if test.id not in passed}, Counter[str]()
    for test in (each for each in run.tests if each.file not in spoiled):
        times_s[test.file] += passed[test.id]
    new = {file: round(run.time_s if phase is LONG else time_s, 1) for file, time_s in times_s.items()}
    with RECORDING:
        records = json.loads(path.read_text()) | {phase.name: read_durations_s(phase, path) | new}
        path.write_text(json.dumps(records, indent=2, sort_keys=True) + "\n")


def estimate_command_s(command: str, path: Path = DURATIONS) -> float:
    """Add up the records. Each was measured beside the other workers of its phase, so the workers share the sum."""
    total_s = 0.0
    for phase in (each for each in PHASES if each.command == command):
        durations_s = read_durations_s(phase, path).values()
        longest_s = 0 if phase.divides_files else max(durations_s, default=0)
        total_s += PHASE_START_S + max(sum(durations_s) / phase.workers, longest_s)
    return total_s
