"""The state directory is for one account and root."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from activities.adapters.local.audit_files import FileJournals
from quorate.common.errors import Denied
from worker.state.state_directory import enter_state_directory, get_account_name

OTHER = 65534
CONFIG = Path("/etc/quorate/quorate.yaml")
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="gives a directory to another account")


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o777


def test_record_directories_are_private(tmp_path: Path) -> None:
    journal = FileJournals(tmp_path / "state" / "operations", "chain", lambda: 0.0).at("backup-1")
    journal.seal()
    made = [tmp_path / "state", *(each for each in (tmp_path / "state").rglob("*") if each.is_dir())]
    assert {mode(each) for each in made} == {0o700}


def test_readable_state_directory_is_made_private(tmp_path: Path) -> None:
    for name in ("operations", "daemon.log", "temporal-1.5.1.db"):
        (tmp_path / name).touch()
    tmp_path.chmod(0o755)
    enter_state_directory(tmp_path, CONFIG)
    assert mode(tmp_path) == 0o700


def test_state_directory_with_files_of_others_keeps_its_mode_and_gets_private_files(tmp_path: Path) -> None:
    (tmp_path / "somebody-elses.txt").touch()
    tmp_path.chmod(0o1777)
    enter_state_directory(tmp_path, CONFIG)
    assert mode(tmp_path) == 0o777
    (tmp_path / "daemon.log").write_text("")
    assert mode(tmp_path / "daemon.log") == 0o600


def test_missing_state_directory_is_not_created(tmp_path: Path) -> None:
    enter_state_directory(tmp_path / "state", CONFIG)
    assert not (tmp_path / "state").exists()


@as_root
def test_state_directory_of_other_account_is_refused_with_command(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused() -> str:
        os.setresuid(-1, OTHER, -1)
        try:
            with pytest.raises(Denied) as denied:
                enter_state_directory(Path("/root"), CONFIG)
        finally:
            os.setresuid(-1, 0, -1)
        return f"{denied.value}; {denied.value.next}"

    monkeypatch.setattr(sys, "argv", ["/opt/quorate/bin/quorate", "backup", "prod"])
    assert refused() == (
        "/root belongs to the account root: only root can use it; "
        "sudo -u root /opt/quorate/bin/quorate --config /etc/quorate/quorate.yaml backup prod"
    )


@as_root
def test_root_writes_state_files_as_their_owner(tmp_path: Path) -> None:
    state, secret = tmp_path / "state", tmp_path / "secret"
    state.mkdir(0o700)
    os.chown(state, OTHER, OTHER)
    secret.write_text("for root alone")
    secret.chmod(0o600)

    def used() -> str:
        enter_state_directory(state, CONFIG)
        (state / "daemon.json").touch()
        return secret.read_text()

    with ThreadPoolExecutor(1) as thread:  # the kernel keeps it a thread
        assert thread.submit(used).result() == "for root alone"
    assert (state / "daemon.json").stat().st_uid == OTHER
    assert get_account_name(OTHER) == "nobody"
