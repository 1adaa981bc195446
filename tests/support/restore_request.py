"""A request for a restore of the cluster `demo`."""

from dataclasses import replace
from pathlib import Path

from quorate.engine.operation import OperationRequest
from tests.support.demo_cluster import inventory


def restore_request(tmp_path: Path, **changes: object) -> OperationRequest:
    whole = inventory(tmp_path)
    asked = OperationRequest("restore-1", "demo", whole.clusters["demo"], whole.stores["here"], "latest", "ann")
    return replace(asked, **changes)  # type: ignore[arg-type]
