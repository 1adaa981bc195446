"""`python -m tests.support.suite`: what `make test`, `make test-rest`, `make test-long` and `make test-turn` run."""

import argparse
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from deploy.lab.errors import LabError
from tests.support.lab_programs import make_lab_programs
from tests.support.suite import long_tests, turns
from tests.support.suite.areas import is_in_area, list_areas
from tests.support.suite.durations import read_durations_s, record_durations
from tests.support.suite.phases import LONG, PHASES, Phase, select_phase
from tests.support.suite.plugin import ListedTest, group_by_file
from tests.support.suite.runs import (
    Batch,
    BatchRun,
    list_tests,
    measure_fixed_work_s,
    repeat_failed_lab_tests,
    run_batch,
)
from tests.support.suite.summary import format_omitted_tests, format_summary, list_failures


def parse_options(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.support.suite")
    parser.add_argument("command", choices=("test", "test-rest", "test-long", "test-turn"))
    parser.add_argument("files", nargs="*")
    parser.add_argument("--area", choices=list_areas(), help="run every test of this area, of all commands")
    parser.add_argument("--record", action="store_true", help="record the durations of the files that pass")
    parser.add_argument("--part", type=long_tests.Part.parse, default=long_tests.Part(), help="such as 2/8")
    parser.add_argument("--turn", type=int, help="its number; by default, the number of commits decides")
    parser.add_argument("--within-s", type=int, default=3600, help="start no test of a turn that would end later")
    options = parser.parse_intermixed_args(words)
    if options.record and (options.area or any("::" in each for each in options.files)):
        parser.error("a duration is recorded only for a whole file: leave out AREA and the names of tests")
    return options


def main(words: list[str]) -> int:
    suite = SuiteRun(parse_options(words))
    tests = suite.prepare_machine()
    if suite.options.command == "test-turn":
        suite.run_turn(select_phase(tests, LONG))
    else:
        suite.run_phases(tests)
    print("", format_summary(suite.runs, time.monotonic() - suite.began), *suite.notes, sep="\n")
    if suite.without_docker:
        print(format_omitted_tests(suite.without_docker, f"they need Docker: {suite.docker_problem}"))
        if os.environ.get("CI") or suite.options.command != "test":
            print("FAILED: only `make test` passes without Docker, and only if the variable CI is not set")
            return 1
    return 1 if list_failures(suite.runs) else 0


@dataclass
class SuiteRun:
    options: argparse.Namespace
    began: float = field(default_factory=time.monotonic)
    runs: list[BatchRun] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    docker_problem: str = ""
    without_docker: list[ListedTest] = field(default_factory=list)

    def prepare_machine(self) -> list[ListedTest]:
        """List the tests. Build meanwhile, so that a new machine does not look like a slow test."""
        fixed_work_s, options = measure_fixed_work_s(), self.options
        with ThreadPoolExecutor(1) as pool:
            listing = pool.submit(list_tests, options.files or ["tests"])
            self.docker_problem = make_lab_programs(with_kubernetes=options.command != "test")
        self.runs.append(BatchRun("builds, and the list of tests", time.monotonic() - self.began, fixed_work_s))
        return listing.result()

    def run_phases(self, tests: list[ListedTest]) -> None:
        command, area = self.options.command, self.options.area
        tests = [test for test in tests if not area or is_in_area(test, area)]
        by_phase = {phase: select_phase(tests, phase) for phase in PHASES if area or phase.command == command}
        if not any(by_phase.values()):
            sys.exit(f"`make {command}` has no test in {' '.join(self.options.files)}")
        for phase, of_phase in by_phase.items():
            runnable = self.select_runnable(of_phase)
            if phase is LONG:
                self.run_long_tests(runnable)
            elif runnable:
                self.run_phase(phase, runnable)

    def run_phase(self, phase: Phase, tests: list[ListedTest]) -> None:
        if not phase.divides_files:  # the longest files first, so that the workers end together
            durations_s = read_durations_s(phase)
            tests = sorted(tests, key=lambda test: -durations_s.get(test.file, 0))
        self.runs.append(repeat_failed_lab_tests(self.run_and_record(phase, Batch(phase.name, tests, phase.options))))

    def run_long_tests(self, tests: list[ListedTest]) -> None:
        """Run each file in a process of its own, as a turn does: so its duration has the start of all its labs."""
        by_file = group_by_file(tests)
        files = long_tests.choose_part(by_file, read_durations_s(LONG), self.options.part)
        with_kubelets = {test.file for test in tests if "kubeadm" in test.markers}

        def run_file(file: str) -> BatchRun:
            print(f"starting {file}\n", end="", flush=True)  # one write, because two threads print
            return self.run_and_record(LONG, Batch(file, by_file[file], holds_output=True))

        self.runs += map(repeat_failed_lab_tests, long_tests.run_two_at_once(files, with_kubelets, run_file))

    def run_turn(self, tests: list[ListedTest]) -> None:
        all_turns, too_long = turns.divide_into_turns(tests, read_durations_s(LONG))
        number = (count_commits() if self.options.turn is None else self.options.turn) % len(all_turns)
        waiting, deadline = list(all_turns[number]), self.began + self.options.within_s
        for piece in turns.select_pieces_in_time(all_turns[number], lambda: deadline - time.monotonic()):
            waiting.remove(piece)
            if runnable := self.select_runnable(list(piece.tests)):
                self.runs.append(repeat_failed_lab_tests(run_batch(Batch(runnable[0].file, runnable))))
        self.notes.append(f"There are {len(all_turns)} turns. To repeat this one: make test-turn TURN={number}")
        if late := [test for piece in waiting for test in piece.tests]:
            self.notes.append(format_omitted_tests(late, "they would have ended after WITHIN_S"))
        if too_long:
            self.notes.append(format_omitted_tests(too_long, "they fit into no turn; `make test-long` runs them"))

    def select_runnable(self, tests: list[ListedTest]) -> list[ListedTest]:
        if not self.docker_problem:
            return tests
        self.without_docker += [test for test in tests if "lab" in test.markers]
        return [test for test in tests if "lab" not in test.markers]

    def run_and_record(self, phase: Phase, batch: Batch) -> BatchRun:
        run = run_batch(batch)
        if self.options.record:
            record_durations(phase, run)
        return run


def count_commits() -> int:
    return int(subprocess.check_output(["git", "rev-list", "--count", "HEAD"]))


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except LabError as error:
        sys.exit(f"lab: {error}")
