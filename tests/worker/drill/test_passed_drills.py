"""Only a drill that has restored its cluster, and passed, opens the gate `untried-distribution`."""

import json
from pathlib import Path

from worker.state.operation_record import CLUSTER_FILE
from worker.state.recorded_facts import list_drilled_clusters


def test_failed_damaged_and_sandbox_drills_do_not_count(tmp_path: Path) -> None:
    outcomes = {
        "good": json.dumps({"outcome": "passed", "operations": ["backup-1", "restore-2"]}),
        "failed": json.dumps({"outcome": "failed", "operations": ["restore-3"]}),
        "sandbox": json.dumps({"outcome": "passed", "operations": ["prove-4"]}),
        "damaged": "{",
    }
    for cluster, outcome in outcomes.items():
        (record := tmp_path / f"drill-{cluster}").mkdir()
        (record / CLUSTER_FILE).write_text(cluster)
        (record / "outcome.json").write_text(outcome)
    assert list(list_drilled_clusters(tmp_path)) == ["good"]
