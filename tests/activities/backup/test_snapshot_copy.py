"""A backup that is in two stores is the same in both, and one store that fails costs a finding and nothing else."""

from dataclasses import replace
from pathlib import Path

import pytest

from activities.adapters.stores.directory_store import DirectoryStore
from activities.backup.snapshot_copy import CopyActivities
from quorate.backup.catalogue import load_manifests
from quorate.backup.programs import format_tools_prefix, list_object_sizes
from quorate.backup_runbooks.backup import BackupResult
from quorate.common.errors import BadInput, Denied, QuorateError, Unreachable
from quorate.inventory.parser import parse_inventory
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore as StorePort
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun, filled_cluster
from tests.support.backup.backup_with_tool import BackupWithTool
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.services import memory_services

SECOND, THIRD = Store(directory="/second"), Store(directory="/third")


class Places:
    """Stores by their settings."""

    def __init__(self, **stores: StorePort) -> None:
        self.stores = stores

    def at(self, settings: Store) -> StorePort:
        names = {STORE_SETTINGS.url: "first", SECOND.url: "second", THIRD.url: "third"}
        return self.stores[names[settings.url]]


class CopyRun:
    def __init__(self, second: StorePort, make_run=BackupRun) -> None:
        self.first, self.second, self.third = MemoryStore(), second, MemoryStore()
        self.backup_run = make_run(filled_cluster(), self.first)
        places = Places(first=self.first, second=self.second, third=self.third)
        services = memory_services(self.backup_run.journal, stores=places, clock=self.backup_run.clock)
        self.copying = CopyActivities(services, self.backup_run.uploads)
        task = self.backup_run.read_back()
        request = replace(task.request, copies={"second": SECOND, "third": THIRD})
        self.task = replace(task, request=request, turn=5, step="copy", result=self.backup_run.publish(task))

    def copy(self) -> BackupResult:
        return self.backup_run.environment.run(self.copying.copy, self.task)


def test_backup_copy_has_same_manifest_and_bytes(tmp_path: Path) -> None:
    copy_run = CopyRun(DirectoryStore(str(tmp_path)))
    result = copy_run.copy()
    assert (result.outcome, result.findings) == ("verified", ())
    assert (
        load_manifests(copy_run.second, "prod")
        == load_manifests(copy_run.third, "prod")
        == load_manifests(copy_run.first, "prod")
        != ()
    )
    key = copy_run.backup_run.manifest().key
    assert b"".join(copy_run.second.get(key)) == copy_run.first.objects[key]


def test_interrupted_copy_continues_and_repeated_copy_changes_nothing(tmp_path: Path) -> None:
    copy_run = CopyRun(DirectoryStore(str(tmp_path)))
    key = copy_run.backup_run.manifest().key
    copy_run.second.put(key, (copy_run.first.objects[key],), lambda _: None)
    assert copy_run.copy() == copy_run.copy()
    assert len(load_manifests(copy_run.second, "prod")) == 1


@pytest.mark.parametrize("error", [Unreachable("it does not answer"), Denied("not allowed")])
def test_failed_copy_is_a_finding_and_other_stores_get_theirs(error: QuorateError) -> None:
    second = MemoryStore(refuses=lambda *_: error)
    copy_run = CopyRun(second)
    result = copy_run.copy()
    assert (result.outcome, result.findings) == ("degraded", (f"it was not copied to second: {error}",))
    assert load_manifests(copy_run.second, "prod") == ()
    assert len(load_manifests(copy_run.third, "prod")) == 1


def test_copy_with_different_bytes_gets_no_manifest() -> None:
    second = MemoryStore(gives_back=lambda _, data: data[:-1] + b"?")
    copy_run = CopyRun(second)
    assert "returned other data" in copy_run.copy().findings[0]
    assert load_manifests(second, "prod") == ()


def test_different_object_under_same_key_is_not_accepted_as_copy() -> None:
    second = MemoryStore()
    copy_run = CopyRun(second)
    second.objects[copy_run.backup_run.manifest().key] = b"another object"
    assert "returned other data" in copy_run.copy().findings[0]


@pytest.mark.parametrize(
    ("policy", "message"),
    [
        ("{store: here, copies: [nowhere]}", "has 'nowhere'; stores that exist: here"),
        ("{store: here, copies: [here]}", "a store is listed twice: here"),
    ],
)
def test_invalid_copy_setting_is_refused_with_line_number(tmp_path: Path, policy: str, message: str) -> None:
    text = INVENTORY.format(state=tmp_path / "state", store=tmp_path / "store")
    with pytest.raises(BadInput, match=f"quorate.yaml:[0-9]+: clusters.demo.backup.*{message}"):
        parse_inventory(text.replace("{store: here}", policy), "quorate.yaml")


def test_copy_gets_the_restore_tool_with_its_manifest_and_signature() -> None:
    copy_run, prefix = CopyRun(MemoryStore(), BackupWithTool), format_tools_prefix("3.6.14")
    for _attempt in range(2):
        result = copy_run.copy()
        assert (result.outcome, result.notes) == ("verified", ())
    stored = list_object_sizes(copy_run.first, prefix)
    assert sorted(key.rpartition(".")[2] for key in stored) == ["json", "signed", "zst"]
    for key in stored:
        assert b"".join(copy_run.second.get(key)) == copy_run.third.objects[key] == copy_run.first.objects[key]


def test_copy_that_refuses_the_restore_tool_is_a_note() -> None:
    second = MemoryStore(refuses=lambda key, _: Denied("no right") if key.startswith("tools/") else None)
    result = CopyRun(second, BackupWithTool).copy()
    assert (result.outcome, result.notes) == ("verified", ("the restore tool was not copied to second: no right",))


def test_unreadable_restore_tool_of_the_first_store_is_a_note_for_each_copy() -> None:
    def refuse_tools(key: str, data: bytes) -> bytes:
        if key.startswith("tools/"):
            raise Denied("no right")
        return data

    copy_run = CopyRun(MemoryStore(), BackupWithTool)
    copy_run.first.gives_back = refuse_tools
    result = copy_run.copy()
    notes = tuple(f"the restore tool was not copied to {name}: no right" for name in ("second", "third"))
    assert (result.outcome, result.notes) == ("verified", notes)
