"""A directory store whose disk is not mounted is unreachable, not new."""

import errno
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from activities.adapters.stores.directory_store import MARKER_FILE, DirectoryStore
from quorate.common.errors import AlreadyThere, Unreachable

USES: dict[str, Callable[[DirectoryStore], object]] = {
    "ls": lambda store: store.ls("prod/"),
    "get": lambda store: store.get("prod/a"),
    "put": lambda store: store.put("prod/b", (b"x",), print),
    "remove": lambda store: store.remove("prod/a"),
    "check": lambda store: store.check(),
}


@pytest.fixture
def store(tmp_path: Path) -> DirectoryStore:
    (tmp_path / "state").mkdir()
    return DirectoryStore(str(tmp_path / "mount" / "store"), tmp_path / "state")


def unmount(store: DirectoryStore) -> Path:
    disk = store.root.parent.rename(store.root.parent.with_name("disk"))
    store.root.parent.mkdir()
    return disk


def list_keys(store: DirectoryStore) -> list[str]:
    return [each.key for each in store.ls("")]


@pytest.mark.parametrize("use", USES)
def test_unmounted_store_is_unreachable_until_it_is_mounted_again(store: DirectoryStore, use: str) -> None:
    assert list_keys(store) == []
    store.put("prod/a", (b"x",), print)
    disk = unmount(store)
    with pytest.raises(Unreachable, match="is empty or missing; its disk may not be mounted"):
        USES[use](store)
    assert not store.root.exists()
    disk.replace(store.root.parent)
    assert list_keys(store) == ["prod/a"]


def test_old_backups_below_mount_point_do_not_pass_for_the_store(store: DirectoryStore) -> None:
    store.put("prod/a", (b"x",), print)
    unmount(store)
    DirectoryStore(store.directory).put("prod/hidden", (b"x",), print)
    with pytest.raises(Unreachable, match=f"has lost its file {MARKER_FILE}"):
        store.ls("prod/")


def test_store_of_older_version_is_read_without_change_and_is_known_from_then_on(store: DirectoryStore) -> None:
    DirectoryStore(store.directory).put("prod/a", (b"x",), print)
    assert list_keys(store) == list_keys(store) == ["prod/a"]
    assert not (store.root / MARKER_FILE).exists()
    disk = unmount(store)
    with pytest.raises(Unreachable):
        store.ls("prod/")
    disk.replace(store.root.parent)
    store.put("prod/b", (b"x",), print)
    assert (store.root / MARKER_FILE).exists()


def test_command_in_the_error_begins_the_store_anew(store: DirectoryStore) -> None:
    store.put("prod/a", (b"x",), print)
    unmount(store)
    with pytest.raises(Unreachable) as error:
        store.check()
    subprocess.run(["sh", "-c", error.value.next.partition("as it is: ")[2]], check=True)
    store.put("prod/b", (b"x",), print)
    assert list_keys(store) == ["prod/b"]


@pytest.mark.parametrize("broken", ["prod", "marks"])
def test_folder_that_cannot_be_listed_is_not_taken_for_empty(
    store: DirectoryStore, broken: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    store.put("prod/a/marks/protected", (b"x",), print)
    scandir = os.scandir

    def list_folder(path: str) -> object:
        if Path(path).name == broken:
            raise OSError(errno.ESTALE, "Stale file handle", path)
        return scandir(path)

    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", list_folder)
        with pytest.raises(Unreachable, match="Stale file handle"):
            store.ls("prod/")


def test_store_on_a_failing_disk_is_not_called_missing(store, monkeypatch):
    def read_status(path, *others, **options):
        if str(path).startswith(store.directory):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return stat(path, *others, **options)

    stat = os.stat
    store.put("prod/a", (b"first",), print)
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", read_status)
        with pytest.raises(Unreachable, match="Input/output error"):
            store.ls("prod/")


def test_share_without_hard_links_takes_objects_and_overwrites_none(store, monkeypatch):
    def refuse_link(*_):
        raise PermissionError(errno.EPERM, "Operation not permitted")

    monkeypatch.setattr(os, "link", refuse_link)
    assert store.put("prod/a", (b"first",), print).unchecked == ("create-only",)
    with pytest.raises(AlreadyThere):
        store.put("prod/a", (b"second",), print)
    assert b"".join(store.get("prod/a")) == b"first"
