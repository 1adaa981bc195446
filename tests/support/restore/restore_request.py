"""A request for a restore of the cluster `demo`."""

from pathlib import Path

from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from tests.support.cluster.demo_cluster import inventory
from tests.support.daemon.request_changes import change_request


def restore_request(tmp_path: Path, **changes: object) -> OperationRequest:
    whole = inventory(tmp_path)
    asked = OperationRequest(
        "restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "ann", RestoreOptions()
    )
    return change_request(asked, **changes)
