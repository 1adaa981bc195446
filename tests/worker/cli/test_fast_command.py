"""A command that is forked is told and says what one of its own interpreter does."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.support.cli.fast_command import QUORATE, run_quorate

pytestmark = pytest.mark.slow


@pytest.mark.long
@pytest.mark.parametrize(
    "words",
    [
        ("--config", "nowhere.yaml", "operations", "ls", "-o", "json"),
        ("--help",),
        ("inspect", "--nosuch"),
        ("config",),
    ],
)
def test_forked_command_ends_like_a_new_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    monkeypatch.chdir(tmp_path)
    own = subprocess.run([QUORATE, *words], capture_output=True, text=True, check=False)
    forked = run_quorate(*words, timeout_s=60)
    assert (forked.returncode, forked.stdout, forked.stderr) == (own.returncode, own.stdout, own.stderr)


def test_forked_command_gets_current_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_CONFIG", str(tmp_path / "of-the-moment.yaml"))
    assert "of-the-moment.yaml" in run_quorate("operations", "ls", timeout_s=60).stderr


def test_forked_command_is_killed_at_timeout(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "quorate.yaml")
    with pytest.raises(subprocess.TimeoutExpired):
        run_quorate("--config", str(tmp_path / "quorate.yaml"), "operations", "ls", timeout_s=2)


def test_command_server_imports_start_no_thread() -> None:
    """A fork would not have it."""
    program = "from tests.support.command_server import *; import_all(); print(len(os.listdir('/proc/self/task')))"
    argv = [QUORATE.with_name("python"), "-c", program]
    assert subprocess.run(argv, capture_output=True, text=True, check=True).stdout == "1\n"
