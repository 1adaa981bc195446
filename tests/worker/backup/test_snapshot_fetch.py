"""What lies in the store is looked at again by whoever wants to be sure, and taken out by whoever needs it."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from activities.streams.snapshot_reader import read_snapshot, verify_snapshot
from quorate.backup.catalogue import PageCounts
from quorate.common.errors import BadInput, Corrupt, Denied, QuorateError
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.backup_steps import AGE_CIPHER, BackupRun, dump_snapshot, filled_cluster
from worker.service.backup.pull import write_new_file


@pytest.fixture
def key(tmp_path: Path) -> AgeKeyFile:
    return AgeKeyFile(tmp_path)


@pytest.fixture(params=["plain", "encrypted"])
def backup_run(request: pytest.FixtureRequest, key: AgeKeyFile) -> BackupRun:
    made = BackupRun(filled_cluster(), MemoryStore())
    if request.param == "encrypted":
        made = replace(made, recipients=(key.recipient,), identities=(key.reference,))
    made.carry_out()
    return made


def taken(backup_run: BackupRun) -> bytes:
    return b"".join(read_snapshot(backup_run.store, AGE_CIPHER, backup_run.manifest(), backup_run.identities))


def test_fetched_snapshot_equals_bytes_sent_by_etcd(backup_run: BackupRun) -> None:
    assert taken(backup_run) == dump_snapshot(backup_run.cluster)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "change", [lambda is_: is_[:-5] + bytes([is_[-5] ^ 1]) + is_[-4:], lambda is_: is_[:99] + is_[100:]]
)
def test_changed_byte_fails_fetch_before_last_piece(backup_run: BackupRun, change: Callable[[bytes], bytes]) -> None:
    assert isinstance(backup_run.store, MemoryStore)
    manifest, objects, got = backup_run.manifest(), backup_run.store.objects, list[bytes]()
    objects[manifest.key] = change(objects[manifest.key])
    with pytest.raises(QuorateError):
        got.extend(read_snapshot(backup_run.store, AGE_CIPHER, manifest, backup_run.identities))
    assert sum(map(len, got)) < manifest.size_bytes


def test_fetched_snapshot_must_match_its_manifest(backup_run: BackupRun) -> None:
    lies = backup_run.manifest().model_copy(update={"revision": 1})
    with pytest.raises(Corrupt, match="its manifest says .* at 1 with"):
        b"".join(read_snapshot(backup_run.store, AGE_CIPHER, lies, backup_run.identities))


def looked(backup_run: BackupRun, **differently: object) -> None:
    manifest = backup_run.manifest()
    assert manifest.content
    content = manifest.content.model_copy(update=differently)
    verify_snapshot(
        backup_run.store, AGE_CIPHER, manifest.model_copy(update={"content": content}), backup_run.identities
    )


def test_fetched_content_digest_must_match_manifest(backup_run: BackupRun) -> None:
    looked(backup_run)
    for lie in ({"digest": "0" * 64}, {"records": 1}, {"prefixes": {}}):
        with pytest.raises(Corrupt, match=f"{backup_run.manifest().id} has 501 records with the content digest"):
            looked(backup_run, **lie)


def test_fetched_page_counts_must_match_manifest(backup_run: BackupRun) -> None:
    lies = backup_run.manifest().model_copy(update={"pages": PageCounts(used=1, free=0, torn=0)})
    with pytest.raises(Corrupt, match=r"pages in use, free and damaged, but its manifest says \(1, 0, 0\)"):
        verify_snapshot(backup_run.store, AGE_CIPHER, lies, backup_run.identities)


def test_older_manifest_without_content_is_verified_by_hashes(backup_run: BackupRun) -> None:
    before = backup_run.manifest().model_copy(update={"content": None})
    verify_snapshot(backup_run.store, AGE_CIPHER, before, backup_run.identities)
    with pytest.raises(Corrupt, match="its manifest says"):
        verify_snapshot(
            backup_run.store, AGE_CIPHER, before.model_copy(update={"revision": 1}), backup_run.identities
        )


def test_encrypted_snapshot_cannot_be_fetched_without_key(key: AgeKeyFile) -> None:
    made = BackupRun(filled_cluster(), MemoryStore(), recipients=(key.recipient,))
    made.carry_out()
    with pytest.raises(Denied):
        taken(made)


class TestFetchedFile:
    def test_pulled_file_is_complete_and_private(self, tmp_path: Path) -> None:
        write_new_file(tmp_path / "db", iter((b"one ", b"two")))
        assert (tmp_path / "db").read_bytes() == b"one two"
        assert (tmp_path / "db").stat().st_mode & 0o777 == 0o600
        assert [path.name for path in tmp_path.iterdir()] == ["db"]

    def test_failed_pull_leaves_no_file(self, tmp_path: Path) -> None:
        def broken() -> Iterator[bytes]:
            yield b"one"
            raise Corrupt("not what it was")

        with pytest.raises(Corrupt):
            write_new_file(tmp_path / "db", broken())
        assert list(tmp_path.iterdir()) == []

    def test_pull_does_not_overwrite_existing_file(self, tmp_path: Path) -> None:
        (tmp_path / "db").write_bytes(b"mine")
        with pytest.raises(BadInput, match="already exists"):
            write_new_file(tmp_path / "db", iter((b"one",)))
        with pytest.raises(BadInput, match="cannot be written: No such file"):
            write_new_file(tmp_path / "nowhere" / "db", iter((b"one",)))
        assert (tmp_path / "db").read_bytes() == b"mine"
