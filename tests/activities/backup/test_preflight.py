"""Whether a scheduled run may begin beside another operation."""

import pytest

from activities.backup.scheduled_run import RunningOperation, find_start_refusal

MAINTENANCE = RunningOperation("maintain-01M7ZK75000000000000000000", held=True)
REPLACEMENT = RunningOperation("replace-member-01M7ZK75000000000000000000", held=True)
RESTORE = RunningOperation("restore-01M7ZK75000000000000000000", held=True)


@pytest.mark.parametrize("holder", [None, MAINTENANCE, REPLACEMENT, RunningOperation("tidy-1")])
def test_backup_begins_beside_a_held_operation_while_the_cluster_serves(holder: RunningOperation | None) -> None:
    assert find_start_refusal(holder, None, beside_held=True) == ""


@pytest.mark.parametrize("holder", [RESTORE, RunningOperation(MAINTENANCE.name), RunningOperation("an operation")])
def test_backup_is_skipped_beside_steps_and_beside_a_held_restore(holder: RunningOperation) -> None:
    assert find_start_refusal(holder, None, beside_held=True) == f"{holder.name} has claimed the cluster"


def test_drill_is_skipped_beside_any_held_operation() -> None:
    assert "has claimed the cluster" in find_start_refusal(MAINTENANCE, None, beside_held=False)


def test_second_backup_is_skipped() -> None:
    assert (
        find_start_refusal(MAINTENANCE, RunningOperation("backup-1"), beside_held=True)
        == "backup-1 is already running"
    )
