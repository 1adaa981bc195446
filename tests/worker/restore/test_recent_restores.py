"""The records say which restores have just failed on the data of a member."""

from pathlib import Path

import pytest

from quorate.common.operation_ids import format_operation_id
from quorate.diagnosis.context import FailedRestore
from quorate.engine.operation import OperationError, OperationResult, StepRecord
from quorate.engine.operation_records import encode_plan, encode_result
from quorate.engine.record_layout import CLUSTER_FILE
from tests.support.demo_plans import plan_from_member
from worker.state.recorded_facts import RECENT_S, read_failed_restores

NOW = 1_800_000_000.0


def record_restore(root: Path, *, age_s=60.0, kind="corrupt", step="replay", cluster="demo") -> str:
    """Record a restore from member a. Without a kind of error, it has succeeded."""
    operation = format_operation_id("restore", int((NOW - age_s) * 1000), 1)
    result = OperationResult(operation, "restored", "", 41, served_revision=50)
    if kind:
        steps, error = (StepRecord(step, "a", "failed"),), OperationError(kind, "it failed")
        result = OperationResult(operation, "undone", "", 0, steps=steps, error=error)
    (root / operation).mkdir()
    files = {
        CLUSTER_FILE: cluster,
        "plan.json": encode_plan(plan_from_member()),
        "outcome.json": encode_result(result),
    }
    for name, text in files.items():
        (root / operation / name).write_text(text)
    return operation


def test_failures_since_the_last_success_are_read_with_the_newest_first(tmp_path):
    record_restore(tmp_path, age_s=400)
    record_restore(tmp_path, age_s=300, kind="")
    older, newer = record_restore(tmp_path, age_s=200, kind="failed"), record_restore(tmp_path, age_s=100)
    assert list(read_failed_restores(tmp_path, "demo", NOW)) == [
        FailedRestore(newer, "a", is_damage=True),
        FailedRestore(older, "a", is_damage=False),
    ]


@pytest.mark.parametrize(
    "other", [{"age_s": RECENT_S + 1}, {"kind": "unreachable"}, {"step": "stage"}, {"cluster": "other"}], ids=str
)
def test_failure_that_says_nothing_about_the_data_is_left_out(tmp_path, other):
    record_restore(tmp_path, **other)
    assert list(read_failed_restores(tmp_path, "demo", NOW)) == []


@pytest.mark.parametrize("name", ["plan.json", "outcome.json"])
def test_damaged_record_is_skipped(tmp_path, name):
    (tmp_path / record_restore(tmp_path) / name).write_bytes(b"\xff{")
    assert list(read_failed_restores(tmp_path, "demo", NOW)) == []
