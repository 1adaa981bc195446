"""Progress and result fit in 12 rows, and hide no failure, no wait for a person and nothing that got worse."""

import re
import sys
from dataclasses import replace

import pytest

from quorate.cluster.comparison.observations import Kind
from quorate.cluster.comparison.regressions import Regression
from quorate.common.converge import Receipt
from quorate.common.released_strings import encode_decision
from quorate.engine.operation import (
    AwaitedApproval,
    Hold,
    OperationError,
    OperationProgress,
    OperationResult,
    StepRecord,
)
from quorate.engine.undeletion import UndeletedObjects
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.key_differences import KeyDifference
from quorate.restore.runbook import RESTORE_STEPS
from quorate.undelete.runbook import add_undeleted_objects, encode_undeleted_objects
from tests.support.monitoring.sample_fleet import build_open_operation
from tests.support.recorded_plans import read_request_and_plan
from worker.cli.common.context import CliContext
from worker.cli.common.follow import OperationFollower, print_result
from worker.cli.common.output import print_text
from worker.cli.views.progress import format_ended_lines, format_running_line
from worker.cli.views.results import render_result
from worker.cli.views.terminal import ViewStyle
from worker.runtime.operation_status import ActivityStatus
from worker.service.text.steps import PlaceActivity

Capture = pytest.CaptureFixture[str]
OPERATION = "restore-01MB5CS5R420Z62YV3YPG7SJDR"
TITLES = {step.key: step.title for step in RESTORE_STEPS}
DONE = tuple(StepRecord(key, "a", "done", 100.0 + number, 1.0) for number, key in enumerate(TITLES))
RESULT = OperationResult(
    OPERATION,
    "restored",
    "prod/20270102T072344Z-780",
    5595,
    duration_s=54.0,
    decisions=("approved by ada",),
    differences=tuple(KeyDifference(f"kind-{number}", 2, 1, 0) for number in range(9)),
    loss=LossAccount(10.0, 11.0, 50.0, 57.0, 4901),
    not_compared=("before: no API server answers",),
    next="quorate backup prod",
)
WORSE = tuple(
    Regression(Kind.UNIT, node, "x", "", "", f"{node}: x is stopped", f"ssh {node} start x") for node in "ab"
)


def build_progress(*steps: StepRecord) -> OperationProgress:
    return OperationProgress(OPERATION, "running", "", steps, TITLES)


def run_step(place: int, state: str = "running") -> OperationProgress:
    return build_progress(*DONE[:place], replace(DONE[place], state=state))


def use_terminal(monkeypatch: pytest.MonkeyPatch, columns: int) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    for name, value in {"TERM": "xterm", "NO_COLOR": "1", "COLUMNS": str(columns)}.items():
        monkeypatch.setenv(name, value)


def read_rows(output: str) -> list[str]:
    """Return what a terminal shows after the output, which moves only up and erases rows."""
    rows = [""]
    for piece in re.split(r"(\n|\x1b\[A|\r\x1b\[K)", output):
        if piece == "\n":
            rows.append("")
        elif piece == "\x1b[A":
            rows.pop()
        else:
            rows[-1] = "" if piece == "\r\x1b[K" else rows[-1] + piece
    return rows if rows[-1] else rows[:-1]


@pytest.mark.parametrize("is_terminal", [True, False])
def test_progress_and_result_take_at_most_12_rows(
    capsys: Capture, monkeypatch: pytest.MonkeyPatch, is_terminal: bool
) -> None:
    if is_terminal:
        use_terminal(monkeypatch, 100)
    monkeypatch.setattr("time.time", lambda: 101.0)  # no step is slow
    follower = OperationFollower(CliContext(), 60)
    display, closed = follower.choose_display(), build_open_operation("prod", is_closed=True)
    follower.report_start(closed.run)
    for place in range(len(DONE)):
        display.show_status(build_open_operation("prod", progress=run_step(place)))
    display.show_status(replace(closed, progress=build_progress(*DONE)))
    display.close()
    print_result(RESULT, CliContext())
    output = capsys.readouterr().out
    rows = read_rows(output)
    assert len(rows) <= 12 and max(map(len, rows)) <= 100, "\n".join(rows)
    assert rows[1:5] == [f"done     {each}.0 s" for each in ("Prepare, 4", "Switch, 4", "Verify, 2", "Resume, 7")]
    assert rows[5].startswith("The cluster is restored in 54 s, to the data of revision 5595.")
    assert rows[-2:] == [f"record: quorate operations show {OPERATION}", "next: quorate backup prod"]
    assert ("\x1b" in output, "running  Switch: Stop etcd" in output) == (is_terminal, is_terminal)


def test_wait_for_approval_stays_on_a_terminal(capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    use_terminal(monkeypatch, 80)
    display = OperationFollower(CliContext(), 60).choose_display()
    awaiting = AwaitedApproval("3f9a" * 16, 2, ("ada",), 2e9)
    for status in ({}, {"awaiting": awaiting}, {"awaiting": awaiting}, {}):
        display.show_status(build_open_operation("prod", progress=build_progress(), **status))
    display.close()
    waits, command = read_rows(capsys.readouterr().out)
    assert waits.startswith("waits for approval") and awaiting.digest in command


def test_line_that_is_printed_meanwhile_stays_above_the_running_phase(
    capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_terminal(monkeypatch, 80)
    display = OperationFollower(CliContext(), 60).choose_display()
    for line in ("first", "second"):
        display.show_status(build_open_operation("prod", progress=run_step(1)))
        print_text(line)
    assert read_rows(capsys.readouterr().out) == ["first", "second"]


def test_slow_step_is_reported_on_a_terminal_until_it_ends(capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    use_terminal(monkeypatch, 80)
    display = OperationFollower(CliContext(), 60).choose_display()
    stalled = ActivityStatus("a", "", 1, None, started_at=100.0)
    display.show_status(build_open_operation("prod", progress=run_step(0), activities=(stalled,)))
    output = capsys.readouterr().out
    assert "quorate doctor prod" in "\n".join(read_rows(output))
    display.show_status(build_open_operation("prod", progress=build_progress(DONE[0])))
    assert "quorate doctor prod" not in "\n".join(read_rows(output + capsys.readouterr().out))


@pytest.mark.parametrize("columns", [79, 99])
def test_slowest_transfer_has_a_bar_its_rate_and_the_time_left(columns: int) -> None:
    sent = [PlaceActivity(host, f"{mib} of 100 MiB sent", 1, 0, 10 * 2**20) for host, mib in (("a", 60), ("b", 20))]
    line = format_running_line("restore", run_step(1), sent, now=0, columns=columns)
    assert line.startswith("running  Prepare: Restore the") and len(line) <= columns
    assert line.endswith("[##--------] 20%, 10.0 MiB/s, 8 s left")


def test_transfer_of_unknown_size_has_no_bar() -> None:
    stored = [PlaceActivity("a", "12 MiB stored", 1, 0, 2**20)]
    assert format_running_line("restore", run_step(1), stored, now=0, columns=99).endswith("  12.0 MiB, 1.0 MiB/s")


def test_failed_step_is_named_and_its_phase_is_not_done() -> None:
    undo = StepRecord("undo-stage", "a", "done", 120.0, 2.0)
    lines = format_ended_lines("restore", build_progress(*run_step(7, "failed").steps, undo), is_closed=True)
    assert list(lines) == [
        "done     Prepare, 4.0 s",
        "failed   Swap the data directories (a)",
        "done     Undo, 2.0 s",
    ]


def test_failure_that_a_person_retries_is_shown_again_only_if_it_holds_the_operation_again() -> None:
    retry = encode_decision("retry", "ada", step="swap")
    progress = replace(run_step(7, "failed"), decisions=(retry,))
    held = replace(progress, hold=Hold(2, "swap", "a: no space", ()))
    assert list(format_ended_lines("restore", progress, is_closed=False)) == ["done     Prepare, 4.0 s"]
    assert list(format_ended_lines("restore", held, is_closed=False))[1:] == [
        "failed   Swap the data directories (a)"
    ]


def test_cancelled_phase_is_not_done() -> None:
    assert list(format_ended_lines("restore", build_progress(*DONE[:2]), is_closed=True)) == []


def test_all_that_is_worse_is_shown_with_one_next_line(capsys: Capture) -> None:
    print_result(replace(RESULT, worse=WORSE), CliContext())
    output = capsys.readouterr().out
    shown = ("a: x is stopped", "b: x is stopped", "ssh b start x", "quorate backup prod")
    assert [each for each in shown if each not in output] == []
    assert (output.count("next:"), output.splitlines()[-1]) == (1, "next: ssh a start x")


def test_next_line_after_an_error_is_that_of_the_error(capsys: Capture) -> None:
    error = OperationError("failed", "a: no space", "quorate doctor prod")
    print_result(replace(RESULT, outcome="undone", worse=WORSE, error=error), CliContext())
    out, err = capsys.readouterr()
    assert ("ssh a start x" in out, "next:" in out, err.endswith("next: quorate doctor prod\n")) == (
        True,
        False,
        True,
    )


def test_findings_gaps_and_decisions_of_others_stay_in_the_result() -> None:
    result = replace(
        RESULT,
        findings=("restart the kubelets",),
        not_compared=("afterwards: b does not answer",),
        decisions=("approved by ada", "skip at step differ by kim"),
    )
    text = render_result(result, ViewStyle())
    assert [each for each in ("restart the kubelets", "b does not answer", "by kim") if each not in text] == []


def test_objects_that_others_have_replaced_are_counted_apart() -> None:
    _, plan = read_request_and_plan("undelete")
    assert plan.chosen.undeletion and plan.untouched
    kept, replaced, *created = plan.chosen.undeletion.creates
    plan = replace(plan, untouched=replace(plan.untouched, existing=(kept,)))
    facts = encode_undeleted_objects(UndeletedObjects("shop", created=tuple(created), existing=(replaced,)))
    result = add_undeleted_objects(OperationResult("undelete-1", "undeleted", "", 0), plan, [Receipt(facts=facts)])
    text = render_result(result, ViewStyle())
    assert f"{len(created)} created, 1 replaced by others in the meantime, 1 left as they were" in text
