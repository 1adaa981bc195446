"""The helper that writes files on Quorate's machine. Its system calls tell what a power cut could take."""

import errno
import os
from pathlib import Path

import pytest

from activities.durable_files import (
    append_to_file,
    create_file,
    link_file,
    make_private_directory,
    open_part,
    remove_file,
    remove_parts,
    rename_file,
    replace_file,
    replace_file_like,
)


@pytest.fixture
def syncs(monkeypatch):
    """What each sync has put on the disk: the content of a file, or the names in a directory."""
    seen, fsync = [], os.fsync

    def note_sync(descriptor):
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        seen.append(sorted(each.name for each in path.iterdir()) if path.is_dir() else path.read_bytes())
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", note_sync)
    return seen


@pytest.mark.parametrize(
    ("write", "expected"),
    [
        (lambda folder: replace_file(folder / "old", (b"ne", b"w")), [b"new", ["old"]]),
        (lambda folder: replace_file_like(folder / "old", b"new", model=folder / "old"), [b"new", ["old"]]),
        (lambda folder: create_file(folder / "new", b"new"), [b"new", ["new", "old"]]),
        (lambda folder: append_to_file(folder / "new", b"new"), [b"new", ["new", "old"]]),
        (lambda folder: append_to_file(folder / "old", b"er"), [b"older"]),
        (lambda folder: rename_file(folder / "old", folder / "new"), [["new"]]),
        (lambda folder: link_file(folder / "old", folder / "new"), [["new", "old"]]),
        (lambda folder: remove_file(folder / "old"), [[]]),
        (lambda folder: make_private_directory(folder / "a/b"), [["a", "old"], ["b"]]),
    ],
)
def test_content_and_then_its_name_are_on_the_disk_when_a_write_returns(tmp_path, syncs, write, expected):
    (tmp_path / "old").write_bytes(b"old")
    write(tmp_path)
    assert syncs == expected


@pytest.mark.parametrize("write", [replace_file, create_file, append_to_file])
def test_failed_sync_is_reported_and_changes_nothing(tmp_path, monkeypatch, write):
    def fail(_descriptor):
        raise OSError(errno.ENOSPC, "No space left on device")

    (tmp_path / "file").write_bytes(b"old")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(OSError, match="No space left"):
        write(tmp_path / "file", b"new")
    assert {each.name: each.read_bytes() for each in tmp_path.iterdir()} == {"file": b"old"}


def test_replacement_keeps_the_mode_of_its_model_and_is_private_until_then(tmp_path):
    def read_modes():
        yield b" ".join(b"%o" % (each.stat().st_mode & 0o777) for each in tmp_path.glob(".*"))

    create_file(tmp_path / "file", b"", 0o640)
    replace_file_like(tmp_path / "file", read_modes(), model=tmp_path / "file")
    assert ((tmp_path / "file").read_bytes(), (tmp_path / "file").stat().st_mode & 0o777) == (b"600", 0o640)


def test_leftovers_of_a_killed_writer_are_removed_only_for_its_file(tmp_path):
    with open_part(tmp_path / "a.db") as own, open_part(tmp_path / "a.db.old") as other:
        remove_parts(tmp_path / "a.db")
        assert (own.path.exists(), other.path.exists()) == (False, True)


def test_file_in_a_closed_directory_is_not_called_removed(tmp_path, monkeypatch):
    def refuse(*_, **__):
        raise PermissionError(errno.EACCES, "Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", refuse)
        patch.setattr(os, "lstat", refuse)
        with pytest.raises(PermissionError):
            remove_file(tmp_path / "key")


def test_error_names_the_file_and_not_its_hidden_part(tmp_path):
    with pytest.raises(FileNotFoundError, match="missing/file'"):
        replace_file(tmp_path / "missing/file", b"")
