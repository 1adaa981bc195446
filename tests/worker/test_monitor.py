"""What the daemon tells of the operations that it sees."""

from worker.daemon.monitor import measure_failing_steps
from worker.runtime.operation_status import ActivityStatus
from worker.runtime.operations_client import OperationRun, OperationStatus


def test_retried_steps_are_exported_with_attempt_and_next_try() -> None:
    found = OperationRun("restore-1", "demo", "restore", "ann", "quorate/demo/op", "run", 1.0, "running")
    heard = (
        ActivityStatus("a", "", 1, None),
        ActivityStatus("b", "", 3, None, "b does not answer", "unreachable", 1795879809),
    )
    told = {
        (each.name, each.labels): each.value
        for each in measure_failing_steps([OperationStatus(found, activities=heard)])
    }
    assert told == {
        ("quorate_step_attempt", ("demo", "restore", "b", "unreachable")): 3,
        ("quorate_step_next_attempt_timestamp_seconds", ("demo", "restore", "b")): 1795879809,
    }
