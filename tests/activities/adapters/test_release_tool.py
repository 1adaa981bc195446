"""A backup stores the restore tool of `etcd.programs` if no node has one."""

import tarfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import zstandard

from activities.adapters.local.release_files import LocalReleases
from quorate.backup.programs import find_stored_tool
from quorate.backup.request import BackupRequest
from quorate.common.errors import BadInput
from quorate.node.programs.restore_tool import RestoreTool
from tests.support.backup.backup_with_tool import BackupWithTool, find_tool_manifest


@dataclass
class BackupWithRelease(BackupWithTool):
    """No node has a tool. An in-memory machine reports the content of a program as its version."""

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


@pytest.mark.parametrize(("version", "architecture"), [("3.5.21", "x86_64"), ("3.6.7", "aarch64")])
def test_restore_takes_no_tool_for_another_version_or_machine(tmp_path, version, architecture):
    (tmp_path / "etcdutl").write_bytes(b"\x7fELF".ljust(18) + b"\x3e\0\ndep\tgo.etcd.io/etcd/api/v3\tv3.6.4\n")
    assert LocalReleases().describe_program(str(tmp_path), "etcdutl", "3.6.7", "x86_64").version == "3.6.4"
    with pytest.raises(BadInput, match=r"has etcdutl 3\.6\.4 for x86_64"):
        LocalReleases().describe_program(str(tmp_path), RestoreTool("", version).program, version, architecture)
