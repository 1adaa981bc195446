"""The service layer is enough for a front end: it needs nothing of the command line."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.repository import ROOT


@pytest.mark.server
def test_operation_is_planned_started_held_and_resolved_without_the_command_line(
    temporal_binary: Path, tmp_path: Path
) -> None:
    """The front end has a process of its own, because other tests import the command line into this one."""
    command = (sys.executable, "-m", "tests.support.restore.restore_through_service", temporal_binary, tmp_path)
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=240, check=False)
    assert process.returncode == 0, process.stderr
    report = json.loads(process.stdout.splitlines()[-1])
    operation = report["operation"]

    assert (report["plan"]["cluster"], report["plan"]["refusals"]) == ("demo", [])
    assert "the members elect no leader" in report["held"]["message"]
    assert report["held"]["next"].startswith(f"quorate retry {operation}")
    assert report["busy"] == f"{operation} runs on demo"
    assert report["resolution"] == "retry at step verify by kim"
    assert (report["outcome"], report["restored_nodes"]) == ("restored", ["a", "b", "c"])
    assert "worker.service.operations.plan_and_run" in report["modules"]
    assert [name for name in report["modules"] if name.startswith(("worker.cli", "worker.daemon", "typer"))] == []
