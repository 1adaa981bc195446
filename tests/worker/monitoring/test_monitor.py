"""What the daemon watches, and what it tells of the operations that it sees."""

import pytest

from tests.support.monitoring.daemon_metrics import MonitoredCluster
from worker.daemon.monitoring.temporal_watch import measure_failing_steps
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


@pytest.mark.parametrize(("mode", "is_watched"), [("act", True), ("off", False)])
def test_daemon_looks_for_faults_only_if_it_may_mend_them(tmp_path, mode, is_watched):
    site = MonitoredCluster(tmp_path, f"    remedies: {mode}\n")
    watched = site.exporter().monitor.watches.by_name["demo"]
    surveys = [check.run for check in watched.checks if check.name == "remedies of demo"]
    assert surveys == ([watched.remedies.survey_if_due] if is_watched else [])
