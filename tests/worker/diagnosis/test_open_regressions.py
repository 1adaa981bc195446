"""What an operation has left worse leads its result, and is a finding until it is mended or accepted."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from quorate.cluster.comparison.observations import NODE_KINDS, RUNNING, STARTING, STOPPED, Gap, Kind, Look
from quorate.cluster.comparison.regressions import Regression
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import encode_result
from quorate.monitoring.metrics import RunOutcome
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.cluster.cluster_states import HEALTHY
from tests.support.cluster.demo_cluster import inventory
from tests.support.restore.restore_on_fakes import FakeComparison
from worker.daemon.monitoring.notifier import build_late_start_notification
from worker.runtime.left_by_operations import close_mended, review_regressions, select_due
from worker.state.recorded_facts import RegressionRecords

OPERATION = "restore-01M8MTFAYM5RFTMDZ3GRPBQR92"
EXPORTER = Regression(Kind.UNIT, "a", "exporter.service", RUNNING, STOPPED, "a: it is stopped", "ssh a start it")
MENDED = Look((EXPORTER.observation,))
UNSEEN = Look(gaps=(Gap(NODE_KINDS, "a", "a is slow"),))


def keep_result(root: Path, outcome: str = "restored", **fields: tuple[Regression, ...]) -> None:
    home = root / "state" / "operations" / OPERATION
    home.mkdir(parents=True)
    (home / "cluster").write_text("demo")
    (home / "outcome.json").write_text(
        encode_result(replace(OperationResult(OPERATION, outcome, "demo/x", 1), **fields))
    )


def list_findings(root: Path, now: Look, later: timedelta = timedelta(0)) -> tuple[Finding, ...]:
    records = RegressionRecords(root / "state" / "operations", root / "state")
    case = DiagnosisContext("demo", inventory(root).clusters["demo"], HEALTHY, datetime.now(UTC) + later)
    return review_regressions(FakeComparison(after=now), records, case, select_due(records.list_open("demo"), case))


def test_finding_stays_until_it_is_seen_mended_and_does_not_come_back(tmp_path: Path) -> None:
    keep_result(tmp_path, worse=(EXPORTER,))
    (finding,) = list_findings(tmp_path, Look())
    assert (finding.id, str(finding.advice).endswith("systemctl start exporter.service")) == ("worse", True)
    assert "it cannot be seen now" in list_findings(tmp_path, UNSEEN)[0].evidence
    assert list_findings(tmp_path, MENDED) == ()
    assert list_findings(tmp_path, Look()) == ()


def test_what_was_starting_becomes_a_finding_only_if_it_does_not_start(tmp_path: Path) -> None:
    keep_result(tmp_path, starting=(replace(EXPORTER, new=STARTING),))
    looping, late = Look((replace(EXPORTER.observation, value=STARTING),)), timedelta(minutes=7)
    assert list_findings(tmp_path, looping) == ()
    assert list_findings(tmp_path, UNSEEN, late) == ()
    assert "journalctl" in str(list_findings(tmp_path, looping, late)[0].advice)
    assert list_findings(tmp_path, MENDED, late) == ()


def test_what_has_started_in_time_is_not_blamed_on_the_operation_later(tmp_path: Path) -> None:
    keep_result(tmp_path, starting=(replace(EXPORTER, new=STARTING),))
    assert list_findings(tmp_path, MENDED) == ()
    assert list_findings(tmp_path, Look(), timedelta(days=30)) == ()


@pytest.mark.parametrize(("now", "notified"), [(Look(), True), (MENDED, False), (UNSEEN, False)])
def test_what_is_seen_not_to_have_started_goes_to_the_webhooks(tmp_path: Path, now: Look, notified: bool) -> None:
    keep_result(tmp_path, starting=(replace(EXPORTER, new=STARTING),))
    records = RegressionRecords(tmp_path / "state" / "operations", tmp_path / "state")
    case = DiagnosisContext("demo", inventory(tmp_path).clusters["demo"], HEALTHY, datetime.now(UTC))
    left = close_mended(FakeComparison(after=now), records, case, records.list_open("demo"))
    run = RunOutcome("demo", "restore", "restored", 0.0, OPERATION)
    titles = [each.title for each in build_late_start_notification(case, run, left.values())]
    assert titles == ["demo: something is worse after restore"] * notified


def test_machine_that_has_left_the_inventory_is_no_finding(tmp_path: Path) -> None:
    keep_result(tmp_path, worse=(replace(EXPORTER, node="retired"),))
    assert list_findings(tmp_path, Look()) == ()


@pytest.mark.slow
def test_accepted_regression_is_no_finding(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    keep_result(tmp_path, worse=(EXPORTER,))
    assert cli.json("accept", OPERATION) == (0, {"operation": OPERATION, "accepted": [EXPORTER.message]})
    assert list_findings(tmp_path, Look()) == ()
    assert cli("accept", OPERATION)[0] == 2


@pytest.mark.slow
def test_regression_leads_the_result_and_changes_no_exit_code(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    keep_result(tmp_path, worse=(EXPORTER,))
    code, printed, _ = cli("watch", OPERATION, "--verbose")
    lines = [" ".join(line.split()) for line in printed.splitlines()]
    assert (code, lines[1:3]) == (0, ["WORSE a: it is stopped", "next: ssh a start it"])
    (worse,) = cli.json("watch", OPERATION)[1]["worse"]
    assert set(worse) == {"kind", "node", "name", "path", "old", "new", "message", "next"}
