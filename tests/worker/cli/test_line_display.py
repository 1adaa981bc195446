"""With `--verbose` and without a terminal, a step has one line, and a long one also lines of progress."""

import time
from dataclasses import replace

from quorate.engine.operation import OperationProgress, StepRecord
from tests.support.monitoring.sample_fleet import build_open_operation
from worker.cli.common.context import CliContext
from worker.cli.common.follow import LineDisplay
from worker.cli.views.progress import LongSteps

RUNNING = StepRecord("stage", "a", "running")
DONE = replace(RUNNING, state="done", duration_s=2.0)


def build_progress(*steps: StepRecord) -> OperationProgress:
    return OperationProgress("", "running", "", steps, {"stage": "Stage"})


def follow(*steps: StepRecord) -> None:
    display = LineDisplay(CliContext(is_verbose=True))
    for step in steps:
        display.show_status(build_open_operation("demo", progress=build_progress(step)))
    display.close()


def test_short_step_is_printed_once_when_it_ends(capsys):
    follow(RUNNING, DONE, DONE)
    assert capsys.readouterr().out == "done     Stage (a), 2.0 s\n"


def test_long_step_has_a_line_of_progress(capsys):
    long_step = replace(RUNNING, started=time.time() - 1200)
    follow(long_step, long_step, DONE)
    assert capsys.readouterr().out == "running  Stage (a), 20 min so far\ndone     Stage (a), 2.0 s\n"


def test_step_that_outlasts_the_command_is_named(capsys):
    follow(RUNNING, RUNNING)
    assert capsys.readouterr().out == "running  Stage (a)\n"


def test_step_without_a_recorded_start_counts_from_its_first_status_and_names_the_hosts_at_work():
    steps, progress = LongSteps(), build_progress(RUNNING, replace(DONE, host="b"))
    lines = [line for now in (1000, 1009, 1012) for line in steps.take_due_lines(progress, (), now)]
    assert lines == ["running  Stage (a), 12 s so far"]
