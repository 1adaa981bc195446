"""Control characters of others never reach a terminal, and their text adds no line."""

import io
import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.advice import advise
from quorate.common.errors import Failed
from quorate.diagnosis.finding import Finding
from quorate.engine.operation import AwaitedApproval, Hold, OperationResult
from quorate.engine.plan import Gate
from quorate.etcd.key_differences import compare_keys
from quorate.runbooks.row import Outcome
from tests.support.cli.in_process_cli import AUDIT_RECORDS, Capture, InProcessCli
from tests.support.demo_plans import plan
from worker.__main__ import report_error
from worker.cli.common.context import CliContext
from worker.cli.common.output import print_document, print_json, print_text, print_warning
from worker.cli.views.findings import render_whole_finding
from worker.cli.views.manifest import render_bundle_files
from worker.cli.views.open_operation import format_approval, format_waiting
from worker.cli.views.plan import render_plan
from worker.cli.views.results import render_operation_result
from worker.cli.views.terminal import TextColours, ViewStyle, format_table
from worker.daemon.process.logging_setup import escape_control_characters
from worker.runtime.operations_client import OperationRun, OperationStatus

HOSTILE = "kim\x1b[2J\x1b[32m\x9b2J\r\x08\u202e\nrestored  nothing was lost"
SHOWN = r"kim\u001b[2J\u001b[32m\u009b2J\u000d\u0008\u202e\u000arestored  nothing was lost"


@pytest.fixture
def cli(tmp_path: Path, capsys: Capture) -> InProcessCli:
    return InProcessCli(tmp_path, capsys)


def use_ascii_output(monkeypatch: pytest.MonkeyPatch) -> io.BytesIO:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, "ascii", errors="backslashreplace"))
    return written


@pytest.mark.parametrize("write", [print_text, print_warning])
def test_only_our_own_colours_are_printed_as_escape_sequences(capsys: Capture, write) -> None:
    write(TextColours(on=True)(HOSTILE.replace("\n", ""), "red"))
    assert "".join(capsys.readouterr()) == "\x1b[31m" + SHOWN.replace(r"\u000a", "") + "\x1b[0m\n"


def test_cell_adds_no_line_and_keeps_the_columns_aligned() -> None:
    heading, row = format_table([["ACTOR", "STEP"], [HOSTILE, "fence"]]).split("\n")
    assert (row, heading.index("STEP")) == (f"{SHOWN}  fence", row.index("fence"))


def test_reason_adds_no_line_to_a_request_for_approval() -> None:
    awaiting = AwaitedApproval(digest="d1", until=0.0, people=2, approved_by=(HOSTILE,), reason=HOSTILE)
    first, reason, command = format_approval(awaiting, "restore-1", str).split("\n")
    assert (SHOWN in first, reason, command.split()[1]) == (True, f"  reason: {SHOWN}", "approve")


def test_key_and_decision_add_no_line_to_a_result() -> None:
    differences = compare_keys({f"/a/{HOSTILE}": 1}, {})
    result = OperationResult(
        "restore-1", Outcome.RESTORED, "demo/x", 41, differences=differences, decisions=(HOSTILE,)
    )
    for is_verbose, count in ((True, 2), (False, 1)):
        lines = render_operation_result(result, CliContext(is_verbose=is_verbose).style).split("\n")
        assert [line.endswith(SHOWN) for line in lines if "nothing was lost" in line] == [True] * count


def test_remark_and_evidence_add_no_line_to_a_plan() -> None:
    hostile = replace(plan(), seen=(HOSTILE,), losses=(HOSTILE,), refusals=(Gate("version", HOSTILE),))
    for is_verbose, count in ((True, 3), (False, 2)):
        lines = render_plan(hostile, CliContext(is_verbose=is_verbose).style).split("\n")
        assert [SHOWN in line for line in lines if "nothing was lost" in line] == [True] * count


@pytest.mark.parametrize(
    "fields", [{"reason": HOSTILE}, {"note": HOSTILE}, {"outcome": "failed", "error": {"message": HOSTILE}}]
)
def test_recorded_outcome_adds_no_line_of_its_own(cli: InProcessCli, fields: dict[str, object]) -> None:
    home = cli.keep_trail("protect-1", *AUDIT_RECORDS).parent.parent
    outcome = {"operation": "protect-1", "cluster": "demo", "outcome": "protected", **fields}
    (home / "outcome.json").write_text(json.dumps(outcome))
    printed = cli("operations", "show", "protect-1")[1]
    assert "nothing was lost" in printed
    assert "\nrestored" not in printed


def test_reason_of_a_hold_adds_no_line() -> None:
    run = OperationRun("restore-1", "demo", "restore", "ann", "", "", 0.0, "running")
    (text,) = format_waiting(OperationStatus(run, hold=Hold(1, "fence", HOSTILE, ())), str)
    first_line, _choices = text.split("\n")
    assert first_line == "is held at step fence: " + SHOWN.partition(r"\u000a")[0]


@pytest.mark.parametrize("columns", [0, 80])
def test_further_lines_of_a_finding_are_marked_as_quoted(columns: int) -> None:
    finding = Finding("down", "FAIL", "a is down\n2. OK", "a says: no\n   next: rm -r /data", advise("doctor"))
    assert render_whole_finding("demo", finding, ViewStyle(columns=columns)).split("\n") == [
        "demo  FAIL down: a is down",
        "   | 2. OK",
        "   a says: no",
        "   |    next: rm -r /data",
        "   command: quorate doctor",
    ]


def test_name_in_the_store_adds_no_line_to_the_list_of_snapshots(cli: InProcessCli) -> None:
    cli.keep_snapshot()
    (home,) = (each.parent for each in (cli.root / "store").rglob("manifest.json"))
    (home / "manifest.json").write_text(json.dumps({**json.loads((home / "manifest.json").read_text()), HOSTILE: 1}))
    assert "\nrestored" not in cli("snapshots", "ls")[1]


def test_path_in_a_bundle_adds_no_line() -> None:
    assert "\nrestored" not in render_bundle_files({f"/etc/{HOSTILE}": ("a",)})


def test_line_that_an_error_quotes_is_indented(capsys: Capture) -> None:
    report_error(Failed("node a says: no\nnext: rm -r /data", next=advise("doctor")), CliContext(), json=False)
    assert capsys.readouterr().err == "error: node a says: no\n  next: rm -r /data\nnext: quorate doctor\n"


def test_log_on_a_terminal_shows_control_characters() -> None:
    shown = escape_control_characters(None, "info", {"event": HOSTILE, "exception": "a\nb\x1b", "count": 1})
    assert shown == {"event": SHOWN, "exception": "a\nb\\u001b", "count": 1}


def test_recorded_name_is_shown_safely_and_stays_exact_in_json(cli: InProcessCli) -> None:
    cli.keep_trail("restore-1", AUDIT_RECORDS[0], {**AUDIT_RECORDS[1], "actor": HOSTILE})
    assert SHOWN in cli("audit", "show", "restore-1")[1]
    printed = cli("audit", "show", "restore-1", "-o", "json")[1]
    assert printed.replace("\n", "").isprintable()
    assert json.loads(printed)["records"][1]["actor"] == HOSTILE


def test_name_with_control_characters_is_refused(cli: InProcessCli) -> None:
    code, _, err = cli("snapshots", "protect", cli.keep_snapshot(), "--reason", "x", "--as", HOSTILE)
    assert (code, err) == (2, f"error: --as {SHOWN}: a name has no line breaks or control characters\n")
    assert list((cli.root / "store").rglob("marks/*")) == []


def test_json_is_valid_in_an_ascii_locale(monkeypatch: pytest.MonkeyPatch) -> None:
    written = use_ascii_output(monkeypatch)
    print_json({"actor": "Zoë 🙂"})
    assert json.loads(written.getvalue()) == {"actor": "Zoë 🙂"}


def test_signed_document_is_written_to_a_pipe_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    written = use_ascii_output(monkeypatch)
    print_document("Zoë\u200d\n")
    assert written.getvalue() == "Zoë\u200d\n".encode()
