"""A backup stores the restore tool of `etcd.programs` if no node has one."""

import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import zstandard

from quorate.backup.request import BackupRequest
from quorate.backup.restore_tools import find_stored_tool
from quorate.inventory.machines import EtcdSettings
from quorate.node.probe import NodeState
from quorate.node.restore_tool import describe_missing_tool
from tests.support.backup_with_tool import TOOL_PATH, BackupWithTool, find_tool_manifest


@dataclass
class BackupWithRelease(BackupWithTool):
    """No node has a tool. A machine of memory reports the content of a program as its version."""

    source: Path = Path()

    def __post_init__(self) -> None:
        for machine in self.machines.values():
            machine.tools = {}

    def request(self) -> BackupRequest:
        return replace(super().request(), programs=str(self.source))


@pytest.mark.parametrize("is_archive", [False, True])
def test_first_backup_stores_the_tool_of_the_release(tmp_path: Path, *, is_archive: bool) -> None:
    (tmp_path / "etcdutl").write_text("3.6.7")
    with tarfile.open(tmp_path / "etcd.tar.gz", "w:gz") as archive:
        archive.add(tmp_path / "etcdutl", "etcd-v3.6.7-linux-amd64/etcdutl")
    backup_run = BackupWithRelease(source=tmp_path / "etcd.tar.gz" if is_archive else tmp_path)
    assert backup_run.carry_out().notes == ()
    tool = find_tool_manifest(backup_run)
    stored = b"".join(backup_run.store.get(tool.key))
    assert (tool.version, zstandard.decompress(stored, 100)) == ("3.6.7", b"3.6.7")
    assert [each.key for each in backup_run.store.ls("tools/") if each.key.endswith(".signed")] == [tool.signed_key]


def test_release_is_not_read_once_the_store_has_the_tool(tmp_path: Path) -> None:
    (tmp_path / "etcdutl").write_text("3.6.7")
    backup_run = BackupWithRelease(source=tmp_path)
    backup_run.carry_out()
    (tmp_path / "etcdutl").unlink()
    backup_run.operation = "backup-2"
    backup_run.clock.now += 3600
    assert backup_run.carry_out().notes == ()


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (None, "has no program `etcdutl`"),
        ("", "does not run"),
        ("3.5.21", "has version 3.5.21, but the cluster runs"),
    ],
)
def test_unusable_release_is_a_note_and_stores_nothing(tmp_path: Path, content: str | None, reason: str) -> None:
    if content is not None:
        (tmp_path / "etcdutl").write_text(content)
    backup_run = BackupWithRelease(source=tmp_path)
    (note,) = backup_run.carry_out().notes
    assert reason in note
    assert find_stored_tool(backup_run.store, "3.6.7", "x86_64") is None


@pytest.mark.parametrize(
    ("programs", "advice"), [(None, "set `etcd.programs`"), ("/opt/etcd", "a backup copies it there from /opt/etcd")]
)
def test_missing_tool_of_a_distribution_says_what_to_do(programs: str | None, advice: str) -> None:
    settings = EtcdSettings(unit="k3s.service", data_dir="/data", programs=programs)
    message = describe_missing_tool(settings, NodeState())
    assert message.startswith(f"no {TOOL_PATH}")
    assert advice in message
