"""The temporary copy of a backup, and the functions that fold and prove with it."""

import os
import shutil
import tracemalloc
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from activities.continuous.fold_file import open_backup_copy, open_database_copy, open_value_cache
from activities.continuous.moment_snapshot import check_fold_room, open_fold, prove_log
from quorate.common.errors import Corrupt, Failed, NoSpace
from quorate.continuous.changes import Change
from quorate.continuous.fold import Fold
from tests.fakes import database
from tests.support.continuous.folds import (
    build_put,
    build_transaction,
    fold_in_memory,
    ignore_progress,
    open_bytes,
    write_snapshot,
)

SECRET = b"a secret that must not reach the disk"
BACKUP = database.snapshot(database.database([[build_put(2, b"a", SECRET * 70_000), build_put(3, b"b")]]))
LOG = [build_transaction(4, Change(b"c", b"v", 4, 1))]


def list_open_files(directory: Path) -> list[Path]:
    found = []
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            found += [link] if link.readlink().parent == directory else []
    return found


def copy_backup(chunks: list[bytes], directory: Path) -> None:
    with open_backup_copy(chunks, directory, ignore_progress):
        pass


def test_copy_is_encrypted_has_no_name_and_is_gone_afterwards(tmp_path) -> None:
    with open_backup_copy([BACKUP], tmp_path, ignore_progress):
        (link,) = list_open_files(tmp_path)
        stored = link.read_bytes()
        assert (len(stored) > len(BACKUP), SECRET in stored, list(tmp_path.iterdir())) == (True, False, [])
    assert list_open_files(tmp_path) == []


def test_copy_reads_at_any_offset(tmp_path) -> None:
    random = Random(0)
    with open_backup_copy(database.blobs(BACKUP, 1000), tmp_path / "new" / "folds", ignore_progress) as copy:
        for offset in (0, len(BACKUP) - 1, len(BACKUP), *(random.randrange(len(BACKUP)) for _ in range(50))):
            for size_bytes in (0, 1, 16_384, 50_000):
                assert copy.read(offset, size_bytes) == BACKUP[offset : offset + size_bytes]


def test_fold_can_be_read_twice_and_reports_progress(tmp_path) -> None:
    progress = []
    with open_fold([BACKUP], lambda: iter(LOG), 4, directory=tmp_path, tick=progress.append) as fold:
        assert b"".join(fold.read_chunks()) == b"".join(fold.read_chunks()) == fold_in_memory(BACKUP, LOG, 4)
    assert {"2 MiB read", "reading the change log: revision 4 of 4", "2 of 2 MiB folded"} <= {*progress}


@pytest.mark.parametrize(("limit_bytes", "readings"), [(0, 2), (1000, 2), (3 << 20, 2), (8 << 20, 1)])
def test_log_is_read_again_only_if_the_cache_has_no_room_and_the_bytes_are_the_same(
    limit_bytes, readings, tmp_path
) -> None:
    values = (b"first", b"", SECRET * 30_000, b"small", SECRET * 40_000, SECRET * 50_000, b"")
    log = [build_transaction(4 + at, Change(b"%d" % at, each, 4 + at, 1)) for at, each in enumerate(values)]
    log.append(build_transaction(11, Change(b"b")))
    unread = [log, log]
    with open_value_cache(tmp_path, limit_bytes) as cache:
        fold = Fold(open_bytes(BACKUP), lambda: iter(unread.pop()), 11, ignore_progress, cache)
        assert b"".join(fold.read_chunks()) == fold_in_memory(BACKUP, log, 11)
        assert SECRET not in list_open_files(tmp_path)[0].read_bytes()
    assert 2 - len(unread) == readings


def test_copy_that_the_disk_has_changed_fails_and_does_not_blame_the_backup(tmp_path) -> None:
    with open_fold([BACKUP], lambda: iter(LOG), 4, directory=tmp_path, tick=ignore_progress) as fold:
        copy = max(list_open_files(tmp_path), key=lambda link: link.stat().st_size)
        os.pwrite(int(copy.name), bytes(16), 1 << 20)
        with pytest.raises(Failed, match="the disk returned other bytes"):
            next(fold.read_chunks())


@pytest.mark.parametrize(
    "chunks",
    [[], [BACKUP[:100]], [BACKUP[:-32]], [BACKUP, b"\0"], [BACKUP.replace(b"secret", b"secres", 1)], [SECRET]],
    ids=["empty", "cut", "no trailer", "too long", "edited", "no database"],
)
def test_damaged_backup_is_corrupt_and_leaves_no_file(chunks, tmp_path) -> None:
    with pytest.raises(Corrupt):
        copy_backup(chunks, tmp_path)
    assert list_open_files(tmp_path) == []


def test_room_is_tested_without_creating_the_directory(tmp_path) -> None:
    check_fold_room(tmp_path / "folds", 1 << 20)
    with pytest.raises(NoSpace, match="Quorate needs") as raised:
        check_fold_room(tmp_path / "folds", shutil.disk_usage(tmp_path).total)
    assert (raised.value.advice.format_command(), list(tmp_path.iterdir())) == (f"df -h {tmp_path}", [])


@pytest.mark.parametrize("open_copy", [open_backup_copy, open_database_copy])
def test_backup_that_is_larger_than_the_disk_is_refused_at_its_first_chunk(open_copy, tmp_path) -> None:
    if shutil.disk_usage(tmp_path).free > 1 << 40:
        pytest.skip("the disk has room for the largest database")
    with pytest.raises(NoSpace), open_copy([database.meta(0, 3, 1 << 28, 1)], tmp_path, ignore_progress):
        pass


def test_directory_that_cannot_be_made_is_named(tmp_path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(Failed, match=f"cannot write a temporary file in {tmp_path}/file/folds"):
        copy_backup([BACKUP], tmp_path / "file" / "folds")


def test_later_backup_proves_the_right_log_and_names_the_key_of_a_wrong_one(tmp_path) -> None:
    later = fold_in_memory(BACKUP, LOG, 4)
    wrong = [build_transaction(4, Change(b"c", b"w", 4, 1))]
    assert prove_log([BACKUP], lambda: iter(LOG), [later], directory=tmp_path, tick=ignore_progress) == ()
    assert prove_log([BACKUP], lambda: iter(wrong), [later], directory=tmp_path, tick=ignore_progress) == (
        "c has another value in the change log than in the backup",
    )


def test_log_that_does_not_fit_is_a_difference_and_a_damaged_backup_is_an_error(tmp_path) -> None:
    later = fold_in_memory(BACKUP, LOG, 4)
    assert prove_log([BACKUP], lambda: iter(()), [later], directory=tmp_path, tick=ignore_progress) == (
        "revision 4 is missing in the change log, so revision 4 cannot be reached",
    )
    with pytest.raises(Corrupt):
        prove_log([BACKUP[:-1]], lambda: iter(LOG), [later], directory=tmp_path, tick=ignore_progress)


@pytest.mark.slow
def test_memory_of_a_fold_does_not_follow_the_size_of_the_values(tmp_path) -> None:
    value = bytes(1 << 18)
    backup = write_snapshot({b"key": dict(build_put(2 + at, b"%d" % at, value) for at in range(160)), b"meta": {}})

    def read_transactions():
        return (build_transaction(at, Change(b"new %d" % at, bytes(1 << 18), at, 1)) for at in range(162, 322))

    tracemalloc.start()
    try:
        pieces = (backup[at : at + (1 << 20)] for at in range(0, len(backup), 1 << 20))
        with open_fold(pieces, read_transactions, 321, directory=tmp_path, tick=ignore_progress) as fold:
            size_bytes, peak_bytes = sum(map(len, fold.read_chunks())), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert size_bytes > 80 << 20
    assert peak_bytes < 32 << 20
