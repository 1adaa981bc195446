"""What a Temporal server refuses is told as such, whoever has asked."""

import json
from pathlib import Path

import pytest
from temporalio.service import RPCError, RPCStatusCode

from worker.__main__ import run_command_line


@pytest.mark.parametrize(
    ("message", "told"),
    [("no poller seen for task queue recently", "no poller seen"), ("", "RESOURCE_EXHAUSTED")],
)
def test_unhandled_temporal_error_is_no_internal_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], message: str, told: str
) -> None:
    def refuse(*_: object) -> None:
        raise RPCError(message, RPCStatusCode.RESOURCE_EXHAUSTED, b"")

    monkeypatch.setattr("worker.inventory_file.load_settings", refuse)
    assert run_command_line(["--config", str(tmp_path / "quorate.yaml"), "doctor", "-o", "json"]) == 6
    error = json.loads(capsys.readouterr().out)["error"]
    assert (error["kind"], error["message"].startswith(f"Temporal server: {told}")) == ("unreachable", True)
