"""The short screen of `quorate doctor`, and its next command."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.advice import Advice, advise
from quorate.diagnosis.finding import Finding
from tests.support.cluster.demo_cluster import inventory
from tests.support.monitoring.sample_fleet import build_health
from worker.cli.views.doctor import render_doctor_checks
from worker.cli.views.terminal import ViewStyle
from worker.inventory_file import Settings
from worker.service.diagnosis.cluster_health import summarize_health
from worker.service.diagnosis.overview import Overview, ServerState
from worker.service.doctor.check import DoctorCheck, InventoryLine, build_warning
from worker.service.doctor.diagnosis import check_usable, choose_next_command
from worker.service.doctor.run import get_doctor_exit_code

RAW_ERROR = "the connection was refused " * 20
PASSED = [DoctorCheck("clock", f"node-{number}", ok=True, evidence="the clock is right") for number in range(40)]
WARNINGS = [
    build_warning(each, "demo", RAW_ERROR, additions=[InventoryLine("stores", "line: to add")])
    for each in ("offsite", "proof", "site-loss")
]
LOGIN = Advice("ssh a", comment="is the machine switched on?")
DEAD_NODE = [DoctorCheck(each, "a", ok=False, evidence=RAW_ERROR, advice=LOGIN) for each in ("ssh", "etcd")]
NO_TOOL = [DoctorCheck("restore-tool", each, False, RAW_ERROR, advise("fetch-etcd", "demo")) for each in "abc"]


def render(tmp_path: Path, checks: list[DoctorCheck], style: ViewStyle) -> str:
    return render_doctor_checks(checks, LOGIN, Settings(tmp_path / "q.yaml", inventory(tmp_path)), style)


def build_overview(finding_id: str, advice: Advice) -> Overview:
    finding = Finding(finding_id, "FAIL", "it is broken", "", advice)
    return Overview((replace(summarize_health(build_health()), findings=(finding,)),), ServerState({}))


@pytest.mark.parametrize("columns", [80, 100])
@pytest.mark.parametrize("failed", [DEAD_NODE, NO_TOOL, []], ids=["dead-node", "no-tool", "only-warnings"])
def test_one_fault_fits_ten_rows(tmp_path: Path, failed: list[DoctorCheck], columns: int) -> None:
    rows = render(tmp_path, [*PASSED, *WARNINGS, *failed], ViewStyle(columns=columns)).splitlines()
    assert len(rows) <= 10
    assert max(map(len, rows)) <= columns
    assert [row for row in rows if "next:" in row] == ["next: ssh a"]
    assert [each.id for each in (*WARNINGS, *failed) if each.id not in "".join(rows)] == []


def test_verbose_has_every_check_in_full_and_the_lines_to_add(tmp_path: Path) -> None:
    screen = render(tmp_path, [*PASSED, *WARNINGS, *DEAD_NODE], ViewStyle(is_verbose=True))
    assert (screen.count(RAW_ERROR.strip()), screen.count("the clock is right")) == (5, 40)
    assert "line: to add" in screen


def test_cluster_that_cannot_be_used_fails_and_gets_the_advice_of_the_diagnosis() -> None:
    overview = build_overview("webhook-blocks", Advice("kubectl delete webhook"))
    assert get_doctor_exit_code([*PASSED, *check_usable(overview)]) == 3
    assert str(choose_next_command(overview, NO_TOOL)) == "kubectl delete webhook"


@pytest.mark.parametrize(
    ("finding_id", "advice", "failed", "expected"),
    [
        ("no-backup", advise("backup", "demo"), [], advise("backup", "demo")),
        ("no-backup", advise("backup", "demo"), NO_TOOL, advise("fetch-etcd", "demo")),
        ("majority-unreachable", advise("doctor", "demo"), DEAD_NODE, LOGIN),
        ("log-stuck", advise("doctor", "demo"), [], Advice()),
        (
            "api-unreachable",
            advise("doctor", "demo"),
            [],
            advise("page", "api-unreachable", comment="says what to do"),
        ),
    ],
)
def test_remedy_of_a_check_is_taken_where_the_diagnosis_sees_less(
    finding_id: str, advice: Advice, failed: list[DoctorCheck], expected: Advice
) -> None:
    overview = build_overview(finding_id, advice)
    assert choose_next_command(overview, [*check_usable(overview), *failed]) == expected


def test_doctor_advises_itself_only_after_a_repair() -> None:
    failed = [DoctorCheck("daemon", "backups", ok=False, evidence=RAW_ERROR, advice=advise("doctor", "demo"))]
    advice = choose_next_command(build_overview("store-unreachable", advise("doctor", "demo")), failed)
    assert advice.comment == "after you mended what these checks name"
