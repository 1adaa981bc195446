"""The restore tool that a backup keeps in the store."""

import threading
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace

import pytest
import zstandard

from activities.backup import program_upload
from quorate.backup.programs import (
    NodeTool,
    find_stored_tool,
    find_tool_key,
    list_node_tools,
    select_missing_tools,
)
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, Denied, NoAnswer, QuorateError
from quorate.common.incomplete_uploads import IncompleteUpload
from quorate.node.facts.probe import NodeState
from quorate.ports import StoredObject
from quorate.remote.command import Command, Node
from tests.fakes.machine import FakeHosts
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.backup_with_tool import TOOL_PATH, TOOL_PROGRAM, BackupWithTool, find_tool_manifest
from tests.support.clock import ManualClock

RUNNING = NodeState(tools={TOOL_PATH: "3.6.14"}, architecture="x86_64")
FOLDER = "tools/3.6.14-x86_64"


def in_memory(backup_run: BackupRun) -> MemoryStore:
    assert isinstance(backup_run.store, MemoryStore)
    return backup_run.store


def test_backup_stores_restore_tool_with_checksum_and_origin() -> None:
    backup_run = BackupWithTool()
    assert backup_run.carry_out().notes == ()
    found = find_tool_manifest(backup_run)
    assert (found.program, found.version, found.path) == ("etcdutl", "3.6.14", TOOL_PATH)
    assert (found.size_bytes, found.stored_bytes) == (
        len(TOOL_PROGRAM),
        len(in_memory(backup_run).objects[found.key]),
    )
    assert sorted(key for key in in_memory(backup_run).objects if key.startswith("tools/")) == [
        f"{FOLDER}/etcdutl.backup-1-1.zst",
        f"{FOLDER}/etcdutl.backup-1.signed",
        f"{FOLDER}/etcdutl.json",
    ]


def test_stored_restore_tool_is_not_replaced() -> None:
    backup_run = BackupWithTool()
    task = backup_run.read_back()
    backup_run.publish(task)
    for machine in backup_run.machines.values():
        machine.files[TOOL_PATH] = "another"
    before = dict(in_memory(backup_run).objects)
    backup_run.publish(task)
    assert in_memory(backup_run).objects == before


def refused(key: str, _size_bytes: int) -> QuorateError | None:
    return Denied("no right to tools") if key.startswith("tools/") else None


def test_unstorable_restore_tool_is_a_note_of_verified_backup() -> None:
    backup_run = BackupWithTool(store=MemoryStore(refuses=refused))
    result = backup_run.carry_out()
    assert (result.outcome, find_stored_tool(backup_run.store, "3.6.14", "x86_64")) == ("verified", None)
    assert result.notes == ("the restore tool was not copied to the store: no right to tools",)


class Passing(ManualClock):
    """20 seconds pass between one look at it and the next."""

    def monotonic(self) -> float:
        self.now += 20
        return self.now


def test_hanging_node_prevents_tool_upload_but_not_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    backup_run, over = BackupWithTool(), threading.Event()
    task = backup_run.read_back()

    def hanging(_hosts: FakeHosts, _node: Node, _command: Command) -> Iterator[bytes]:
        over.wait(60)
        yield b""

    monkeypatch.setattr(FakeHosts, "read", hanging)
    monkeypatch.setattr(program_upload, "POLL_S", 0.01)
    backup_run.clock = Passing()
    result = backup_run.publish(task)
    over.set()
    assert (result.outcome, result.notes) == (
        "verified",
        ("the restore tool was not copied to the store: it made no progress for 30 s",),
    )


def test_restore_tool_changed_by_store_is_not_offered() -> None:
    backup_run = BackupWithTool()
    task = backup_run.read_back()
    another = zstandard.compress(b"sound, and not what was read")
    in_memory(backup_run).gives_back = lambda key, data: another if key.endswith(".zst") else data
    assert "the store returned other data than was written to tools/" in backup_run.publish(task).notes[0]
    assert find_stored_tool(backup_run.store, "3.6.14", "x86_64") is None


def test_truncated_restore_tool_is_not_offered() -> None:
    backup_run = BackupWithTool()
    backup_run.carry_out()
    in_memory(backup_run).objects[find_tool_manifest(backup_run).key] = b""
    with pytest.raises(Corrupt, match="found nothing"):
        find_stored_tool(backup_run.store, "3.6.14", "x86_64")


def test_restore_tool_with_changed_manifest_is_not_offered() -> None:
    backup_run = BackupWithTool()
    backup_run.carry_out()
    key = f"{FOLDER}/etcdutl.json"
    in_memory(backup_run).objects[key] = in_memory(backup_run).objects[key].replace(b'"node":"', b'"node":"x')
    in_memory(backup_run).objects[key] += b" "
    with pytest.raises(Corrupt, match="was changed after it was written"):
        find_stored_tool(backup_run.store, "3.6.14", "x86_64")


class Killed(BaseException):
    """A worker ends without another word."""


@dataclass
class Mortal(MemoryStore):
    """Its worker is killed at the nth call about tools: in the middle of a put, before anything else."""

    clock: ManualClock = field(default_factory=ManualClock)
    calls_left: int = 0

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        try:
            self._live(key)
        except Killed:
            self.half_done[key], self.began = b"half", self.clock.time()
            raise
        return super().put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        self._live(key)
        return super().get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        self._live(prefix)
        return super().ls(prefix, skip=skip)

    def list_unfinished_uploads(self, prefix: str) -> tuple[IncompleteUpload, ...]:
        self._live(prefix)
        return super().list_unfinished_uploads(prefix)

    def _live(self, key: str) -> None:
        if key.startswith("tools/"):
            self.calls_left -= 1
            if not self.calls_left:
                raise Killed


KILLED_AT = {"unfinished": 1, "ls": 2, "put": 3, "get": 4, "put of the manifest": 5}


@pytest.mark.parametrize("call", KILLED_AT)
@pytest.mark.slow
def test_killed_backups_leave_exactly_one_restore_tool(call: str) -> None:
    store = Mortal(calls_left=KILLED_AT[call])
    backup_run = BackupWithTool(store=store, clock=store.clock)
    with pytest.raises(Killed):
        backup_run.carry_out()
    backup_run.next(hours=1)
    kept = "backup-1" if call in {"get", "put of the manifest"} else "backup-2"
    assert sorted(key for key in store.objects if key.startswith("tools/")) == [
        f"{FOLDER}/etcdutl.{kept}-1.zst",
        f"{FOLDER}/etcdutl.backup-2.signed",
        f"{FOLDER}/etcdutl.json",
    ]
    assert find_tool_manifest(backup_run).operation == "backup-2"
    backup_run.next(hours=25)
    assert store.half_done == {}


def test_recent_tool_upload_of_other_backup_is_not_removed() -> None:
    backup_run = BackupWithTool()
    in_memory(backup_run).half_done["tools/3.5.21-x86_64/etcdutl.backup-0-1.zst"] = b"half"
    in_memory(backup_run).began = backup_run.clock.now
    backup_run.carry_out()
    backup_run.next(hours=23)
    assert in_memory(backup_run).half_done
    backup_run.next(hours=2)
    assert not in_memory(backup_run).half_done


@pytest.mark.parametrize("left", [zstandard.compress(b"another program"), b"damaged"], ids=["another", "damaged"])
def test_leftover_tool_upload_is_not_adopted_when_different(left: bytes) -> None:
    backup_run = BackupWithTool()
    in_memory(backup_run).objects[f"{FOLDER}/etcdutl.backup-0-1.zst"] = left
    assert backup_run.carry_out().notes == ()
    assert find_tool_manifest(backup_run).key == f"{FOLDER}/etcdutl.backup-1-1.zst"


def test_tool_version_and_architecture_are_validated_before_use_in_key() -> None:
    nodes = {
        "a": RUNNING,
        "b": replace(RUNNING, architecture="../x"),
        "c": replace(RUNNING, tools={TOOL_PATH: "3.6.14/.."}),
        "d": NoAnswer("it does not answer"),
    }
    assert list_node_tools(TOOL_PATH, nodes) == (NodeTool("a", TOOL_PATH, "3.6.14", "x86_64"),)


def test_restore_tool_is_stored_per_minor_version_and_architecture() -> None:
    offered = tuple(
        NodeTool(node, TOOL_PATH, version, architecture)
        for node, version, architecture in [
            ("b", "3.6.9", "x86_64"), ("c", "3.6.9", "aarch64"), ("a", "3.5.21", "x86_64"),
        ]
    )  # fmt: skip
    assert [each.node for each in select_missing_tools(offered, "3.6.14", ())] == ["b", "c"]
    assert [each.node for each in select_missing_tools(offered, "3.6.14", (f"{FOLDER}/etcdutl.json",))] == ["c"]
    assert NodeTool("a", TOOL_PATH, "3.4.27", "x86_64").name == "tools/3.4.27-x86_64/etcdctl"


@pytest.mark.parametrize(
    "key", ["tools/3.5.14-x86_64/etcdutl.json", "tools/3.6.1-aarch64/etcdutl.json", f"{FOLDER}/etcdutl.x.zst"]
)
def test_restore_tool_lookup_needs_matching_version_and_manifest(key: str) -> None:
    assert find_tool_key((key,), "3.6.14", "x86_64") == ""
