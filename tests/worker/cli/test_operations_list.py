"""`quorate operations ls`: when it began, who asked for it, how long it took, and what it waits for."""

import json
import re
import time
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.audit import canonical_json, find_requester
from quorate.common.operation_ids import format_operation_id
from quorate.common.ssh_signatures import Signer
from quorate.engine.operation import AwaitedApproval, Hold, OperationProgress, StepRecord
from quorate.engine.plan import HoldChoice
from tests.support.console.console_server import make_public_passkey
from tests.support.monitoring.sample_fleet import build_open_operation
from worker.cli.common.follow import TreeDisplay
from worker.cli.views.open_operation import format_waiting
from worker.cli.views.operations_list import format_operation_cells
from worker.cli.views.terminal import ViewStyle
from worker.runtime.operation_status import ActivityStatus
from worker.runtime.operations_client import OperationRun, OperationStatus
from worker.service.json.operations import build_operation_rows
from worker.service.operations.open_operation import advise_while_unapproved
from worker.service.operations.operations_list import choose_main_operation, choose_operations
from worker.service.records.record_lookup import find_last_ended
from worker.state.operation_record import OperationRecord

BEGAN = 1_795_879_800
DIGEST = "5" * 64


@pytest.fixture(autouse=True)
def utc(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()


def operation(kind: str, after_s: float = 0) -> str:
    return format_operation_id(kind, int((BEGAN + after_s) * 1000), 1)


def record(name: str, *, took_s: float = 75, **outcome: object) -> OperationRecord:
    at = [time.strftime("%Y-%m-%dT%H:%M:%S+00:00", time.gmtime(BEGAN + after)) for after in (0, took_s)]
    begin, intent, seal = {"event": "begin"}, {"event": "intent", "actor": "ann"}, {"event": "seal"}
    trail = [{**begin, "time": at[0]}, {**intent, "time": at[0]}, {**seal, "time": at[1]}]
    files = {"audit/1.jsonl": "\n".join(map(canonical_json, trail)), "outcome.json": json.dumps(outcome)}
    return OperationRecord(name, "/state", files)


def running(name: str, **more: object) -> OperationStatus:
    found = OperationRun(name, "demo", name.partition("-")[0], "ann", "quorate/demo/op", "run", BEGAN, "running")
    return replace(OperationStatus(found), **more)  # type: ignore[arg-type]


def test_operations_ls_shows_time_person_and_duration() -> None:
    name = operation("backup")
    (listed,) = build_operation_rows([record(name, outcome="verified", snapshot="demo/1")], (), ())
    assert format_operation_cells(listed) == [
        name,
        "demo",
        "verified",
        "11-28 15:30",
        "ann (name not verified)",
        "1 min 15 s",
    ]


@pytest.mark.parametrize(
    ("kind", "limit", "shown", "older"), [("", 2, [0, 4, 5], 3), ("restore", 2, [1], 0), ("", 0, range(6), 0)]
)
def test_operations_ls_shows_the_newest_and_all_that_run(kind: str, limit: int, shown: list[int], older: int) -> None:
    names = [operation(each, at_s) for at_s, each in enumerate(("scale", "restore", *["backup"] * 4))]
    chosen = choose_operations(names, [running(names[0]).run], kind, limit)
    assert chosen == ({names[number] for number in shown}, older)


def test_operations_ls_prefers_recorded_duration() -> None:
    (listed,) = build_operation_rows([record(operation("restore"), outcome="restored", duration_s=8.04)], (), ())
    row = listed.to_json()
    assert (row["duration_s"], format_operation_cells(listed)[-1]) == (8.04, "8.0 s")


def test_operations_ls_shows_operation_waiting_for_approval() -> None:
    name = operation("restore")
    awaiting = AwaitedApproval(DIGEST, 2, ("ann",), BEGAN + 1800, ("ann", "bob"), reason="both disks are gone")
    status = running(name, awaiting=awaiting)
    (listed,) = build_operation_rows((), [status.run], [status])
    row = listed.to_json()
    assert (row["state"], row["waits_for"], format_operation_cells(listed)[2]) == (
        "running",
        "approval",
        "waits for approval",
    )
    assert row["approval"]["reason"] == "both disks are gone"
    (line,) = format_waiting(status, str)
    assert "can approve: bob" in line
    assert f"quorate approve {name} --digest {DIGEST}" in line


def test_operations_ls_shows_held_operation() -> None:
    hold = Hold(1, "start", "b: no such unit", (HoldChoice.RETRY,))
    status = running(operation("restore"), hold=hold)
    (listed,) = build_operation_rows((), [status.run], [status])
    row = listed.to_json()
    assert (row["state"], row["waits_for"], format_operation_cells(listed)[2]) == ("running", "choice", "held")
    assert "is held at step start: b: no such unit" in next(format_waiting(status, str))


@pytest.mark.parametrize(
    ("since_s", "text", "message"),
    [(5, "", False), (11, "", True), (11, "0 MiB read", True), (11, "3 MiB read", False)],
)
def test_stalled_step_is_named_after_ten_seconds(since_s: float, text: str, message: bool) -> None:
    step = StepRecord("stream", "cluster", "running")
    progress = OperationProgress("backup-1", "running", "Stream it", (step,), {"stream": "Stream it into the store"})
    heard = ActivityStatus("cluster", text, 1, None, started_at=time.time() - since_s)
    lines = list(format_waiting(running(operation("backup"), progress=progress, activities=(heard,)), str))
    assert len(lines) == message
    assert all("Stream it into the store: not" in line and "quorate doctor demo" in line for line in lines)


@pytest.mark.parametrize(
    ("planned_s", "since_s", "limits"),
    [(20, 35, []), (20, 41, ["40 s"]), (1, 5, []), (1, 11, ["10 s"]), (None, 25, []), (None, 31, ["30 s"])],
)
def test_step_is_not_called_slow_within_twice_its_usual_duration(planned_s, since_s, limits) -> None:
    """Without the plan at hand, the duration is that of the runbook, which is 15 s for this step."""
    step = StepRecord("verify-api", "cluster", "running")
    progress = OperationProgress("restore-1", "running", "Verify", (step,), {step.id: "Verify Kubernetes"})
    heard = ActivityStatus("cluster", "", 1, None, started_at=time.time() - since_s)
    expected_s = planned_s and {step.id: planned_s}
    status = running(operation("restore"), progress=progress, activities=(heard,), expected_s=expected_s)
    assert re.findall(r"not finished after (\d+ s)", "".join(format_waiting(status, str))) == limits


def test_failing_step_shows_attempt_last_error_and_next_try() -> None:
    step = StepRecord("stop", "b", "running", BEGAN)
    progress = OperationProgress("restore-1", "running", "Stop etcd", (step,), {"stop": "Stop etcd"})
    heard = ActivityStatus("b", "", 4, None, "IndexError: list index out of range", next_attempt_at=BEGAN + 9)
    status = running(operation("restore"), progress=progress, activities=(heard,))
    (listed,) = build_operation_rows((), [status.run], [status])
    row = listed.to_json()
    assert row["attempts"] == [
        {
            "step": "stop",
            "host": "b",
            "attempt": 4,
            "last_error": "IndexError: list index out of range",
            "next_attempt": "2026-11-28T15:30:09Z",
        }
    ]
    assert list(format_waiting(status, str)) == ["retries  Stop etcd (b): IndexError: list index out of range"]
    with_log = replace(status, activities=(replace(heard, failure="exited 1\nits journal ends: killed"),))
    assert list(format_waiting(with_log, str)) == ["retries  Stop etcd (b): exited 1 …"]


def test_drill_shows_approval_awaited_by_its_restore() -> None:
    restore, drill = operation("restore", 60), operation("drill")
    hold = Hold(1, "verify-api", "cluster: not ready\nits output", (HoldChoice.RETRY, HoldChoice.ABORT))
    status = running(drill, child=running(restore, hold=hold))
    (listed,) = build_operation_rows((), [status.run], [status])
    row = listed.to_json()
    assert (row["waits_for"], format_operation_cells(listed)[2]) == ("choice", "held")
    (line,) = format_waiting(status, str)
    assert line.splitlines() == [
        f"{restore} is held at step verify-api: cluster: not ready",
        f"  quorate retry {restore}  # or: quorate abort {restore}",
    ]
    awaiting = AwaitedApproval(DIGEST, 1, (), BEGAN + 60, ("bob",), (Signer("bob", "ssh-ed25519 AAAA"),))
    (line,) = format_waiting(running(drill, child=running(restore, awaiting=awaiting)), str)
    assert line.startswith(f"{restore} waits for approval until ")
    assert line.endswith(f"quorate approve {restore} --digest {DIGEST} --key FILE")


def test_latest_operation_is_newest_finished_one(tmp_path: Path) -> None:
    names = [operation("restore"), operation("backup", 60), operation("restore", 120)]
    for name in names:
        (tmp_path / name).mkdir()
    assert find_last_ended(tmp_path) == names[2]
    (tmp_path / names[1] / "outcome.json").touch()
    assert find_last_ended(tmp_path) == names[1]


@pytest.mark.parametrize(
    ("later", "latest"),
    [([("backup", 20)], "drill"), ([("backup", 61)], "backup"), ([("thaw", 10), ("backup", 20)], "thaw")],
)
def test_drill_hides_from_latest_only_its_own_operations_and_routine_runs(tmp_path, later, latest) -> None:
    own = operation("restore", 30)
    for name in (operation("drill"), own, *(operation(*each) for each in later)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "outcome.json").write_text(json.dumps({"duration_s": 60, "operations": [own]}))
    assert find_last_ended(tmp_path).startswith(latest)


@pytest.mark.parametrize(
    ("kinds", "watched"),
    [
        (("backup",), "backup"),
        (("restore", "backup", "prune"), "restore"),
        (("drill", "restore"), "drill"),
    ],
)
def test_watch_without_name_follows_most_important_operation(kinds: tuple[str, ...], watched: str) -> None:
    open_now = [running(operation(kind, after_s)).run for after_s, kind in enumerate(kinds)]
    assert choose_main_operation(open_now).partition("-")[0] == watched


@pytest.mark.parametrize(
    "acts",
    [
        [("approval", "ann"), ("approval", "kim"), ("decision", "lee")],
        [("approval", "kim"), ("stage", "ann")],
    ],
)
def test_requester_is_named_whoever_has_approved_or_cancelled(acts) -> None:
    assert find_requester(acts) == "ann"


def test_display_on_a_terminal_names_the_operation_and_how_to_stop_it() -> None:
    status = build_open_operation("demo", progress=OperationProgress("", "running", "Stop etcd"))
    text = TreeDisplay(ViewStyle()).render_status(status)
    assert "RESTORE demo" in text and f"quorate cancel {status.run.operation}" in text


def test_approver_with_only_a_passkey_is_sent_to_the_console() -> None:
    signers = Signer("ann", "ssh-ed25519 AAAA"), Signer("kim", make_public_passkey())
    restore, awaiting = operation("restore"), AwaitedApproval(DIGEST, 2, ("ann",), BEGAN, ("ann", "kim"), signers)
    (text,) = format_waiting(running(restore, awaiting=awaiting), str, "https://localhost")
    assert text.endswith(f"kim, with a passkey\n  in the console: https://localhost/operations/{restore}")
    assert advise_while_unapproved(awaiting, restore).format_command() == f"quorate watch {restore}"
    (text,) = format_waiting(running(restore, awaiting=replace(awaiting, approved_by=())), str)
    assert "with a passkey or an SSH key" in text
    assert text.endswith("--key FILE")
