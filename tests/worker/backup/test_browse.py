"""`quorate snapshots browse` runs a command that reads a backup, and leaves the terminal to it."""

import json
import sys
from io import StringIO
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.common.errors import BadInput
from quorate.drill.sandbox.api_server import ApiAnswer
from worker.cli.common.interrupts import cleanup_on_interrupt
from worker.cli.snapshots_contents import find_shell, run_with_kubeconfig


@pytest.fixture
def backup() -> Any:
    """It answers each path with that path."""
    return SimpleNamespace(
        get=lambda path, accept: ApiAnswer(200, json.dumps({"path": path}).encode()), note_secrets=lambda answer: None
    )


def test_browse_gives_command_a_kubeconfig_for_the_backup(backup: Any, capfd: pytest.CaptureFixture[str]) -> None:
    fetch = """
import os, urllib.request, yaml
url = yaml.safe_load(open(os.environ["KUBECONFIG"]))["clusters"][0]["cluster"]["server"]
print(urllib.request.urlopen(url + "/api/v1/pods").read().decode())
"""
    assert run_with_kubeconfig([sys.executable, "-c", fetch], backup) == 0
    assert json.loads(capfd.readouterr().out) == {"path": "/api/v1/pods"}


@pytest.mark.slow
def test_ctrl_c_in_browse_shell_does_not_end_session(backup: Any) -> None:
    with cleanup_on_interrupt("cleaning up"):
        assert run_with_kubeconfig(["sh", "-c", "kill -INT $PPID; sleep 0.2; exit 7"], backup) == 7


def test_browse_command_ended_by_signal_has_shell_exit_code(backup: Any) -> None:
    assert run_with_kubeconfig(["sh", "-c", "kill -INT $$"], backup) == 130


def test_browse_without_terminal_needs_a_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", StringIO())
    with pytest.raises(BadInput, match="add a command"):
        find_shell()
