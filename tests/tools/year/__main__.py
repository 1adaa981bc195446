"""`python -m tests.tools.year`: runs one sequence on one lab; exit 1 if the checker finds anything."""

import argparse
import signal
import sys
from dataclasses import replace
from pathlib import Path

from docker.errors import DockerException

from deploy.lab.https import NoAnswerError
from deploy.lab.lab import LabError, up
from deploy.lab.spec import LINKS
from tests.tools.bench.recording import list_options, record_outcome
from tests.tools.bench.rows import Row
from tests.tools.robustness.__main__ import raise_interrupt, say
from tests.tools.robustness.machine_cases import MACHINES
from tests.tools.robustness.product import remove_lab
from tests.tools.year.lab_spec import build_spec
from tests.tools.year.labs import LABS
from tests.tools.year.run import StepResult, begin_run
from tests.tools.year.sequence import (
    LENGTH,
    LOG_KINDS,
    SequenceError,
    Step,
    draw_machine_steps,
    draw_year,
    format_sequence,
    parse_sequence,
)


def main() -> int:
    signal.signal(signal.SIGTERM, raise_interrupt)
    parser = build_parser()
    options = parser.parse_args()
    try:
        steps = choose_steps(options)
    except SequenceError as error:
        parser.error(str(error))
    origin = f"lab {options.lab}" + ("" if options.sequence else f", seed {options.seed}")
    say(f"year: {origin}: {format_sequence(steps)}")
    if options.dry_run:
        return 0
    results: list[StepResult] = []
    changed = list_options(parser, options, ignored=("name", "record", "record_result", "keep"))
    try:
        with record_outcome("year", changed, enabled=options.record_result) as outcome:
            try:
                run_on_new_lab(options, steps, results)
            except KeyboardInterrupt:  # a flaw that was found before it still counts
                outcome.runs = outcome.failures = int(any(each.flaws for each in results))
                raise
            outcome.runs, outcome.failures = 1, int(any(each.flaws for each in results))
            minutes = sum(each.duration_s for each in results) / 60
            outcome.rows = [Row("steps", None, "", len(results)), Row("all steps", None, " min", minutes)]
    except (LabError, NoAnswerError, DockerException) as error:
        results.append(StepResult(len(results), "the lab", 0, (str(error),)))
        say(format_result(results[-1]))
    except KeyboardInterrupt:
        say("year: interrupted")
        return 130
    say(format_summary(origin, options.lab, steps, results, options.link))
    return 1 if any(each.flaws for each in results) else 0


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.year", description="Operations and faults in a row.")
    parser.add_argument("--lab", choices=LABS, default="kubeadm")
    parser.add_argument("--link", choices=LINKS, default="", help="between Quorate and the lab")
    parser.add_argument("--seed", type=int, default=1, help="draws the sequence")
    parser.add_argument(
        "--steps", type=int, default=LENGTH, help=f"how many steps are drawn; from {LENGTH} on, the incidents follow"
    )
    parser.add_argument("--sequence", help="run these steps instead, such as upgrade,restore:0,scale:5")
    parser.add_argument("--only", choices=(MACHINES,), help="draw only the four faults of machines")
    parser.add_argument("--dry-run", action="store_true", help="only print the sequence")
    parser.add_argument("--name", default="year", help="of the lab; one that exists is removed first")
    parser.add_argument("--record", type=Path, help="append every command and its answer to this file")
    parser.add_argument(
        "--record-result", action="store_true", help="write the result into tests/tools/bench/results/"
    )
    parser.add_argument(
        "--keep", action="store_true", help="stop at the first flaw, and leave lab and daemon running"
    )
    return parser


def choose_steps(options: argparse.Namespace) -> tuple[Step, ...]:
    if options.sequence:
        return parse_sequence(options.lab, options.sequence)
    if options.only:
        if not (steps := draw_machine_steps(options.lab, options.seed)):
            raise SequenceError(f"the lab {options.lab} has no faults of machines")
        return steps
    if options.steps < 1:
        raise SequenceError(f"--steps is at least 1, not {options.steps}")
    return draw_year(options.lab, options.seed, options.steps)


def run_on_new_lab(options: argparse.Namespace, steps: tuple[Step, ...], results: list[StepResult]) -> None:
    """Print each result and add it to `results`, where it outlasts an error of the lab."""
    remove_lab(options.name)
    kept = False
    try:
        lab = up(replace(build_spec(options.name, options.lab, steps), link=options.link), say)
        continuous = any(step.kind in LOG_KINDS for step in steps)
        for result in begin_run(lab, options.record, continuous=continuous).run_sequence(steps):
            results.append(result)
            say(format_result(result))
            if kept := options.keep and bool(result.flaws):
                say(f"year: the lab stays: `quorate -c {lab.config} down`, `make lab-down LAB={lab.name}`")
                return
    finally:
        if not kept:
            remove_lab(options.name)


def format_result(result: StepResult) -> str:
    head = f"{result.number:3} {result.name:20} {result.duration_s:5.0f} s  {'FAILED' if result.flaws else 'ok'}"
    return "\n      ".join([f"{head}  {result.note}".rstrip(), *result.flaws])


def format_summary(origin: str, lab: str, steps: tuple[Step, ...], results: list[StepResult], link: str = "") -> str:
    minutes = sum(each.duration_s for each in results) / 60
    if not (failed := [each.number for each in results if each.flaws]):
        return f"year: {origin}: no failure in {len(steps)} steps and {minutes:.0f} minutes"
    numbers = ", ".join(map(str, failed))
    return (
        f"year: {origin}: FAILED at step {numbers}; {results[-1].number} of {len(steps)} were run\n"
        f"  again: make year ON={lab} SEQUENCE={format_sequence(steps)}{link and f' LINK={link}'}"
    )


if __name__ == "__main__":
    sys.exit(main())
