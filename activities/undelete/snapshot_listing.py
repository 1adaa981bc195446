"""List the keys of a live member from its snapshot, for a plan that may not make the member scan."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from activities.continuous.fold_file import EncryptedFile, open_backup_copy
from activities.continuous.quota_guard import read_guarded_snapshot
from quorate.backup.catalogue import Manifest
from quorate.continuous.fold_index import KEY_BUCKET, TICK_STEPS
from quorate.converge import Heartbeat
from quorate.database.records import decode_key_value, decode_record_name
from quorate.database.tree_reader import TreeReader
from quorate.engine.member_scans import is_listing_unnoticed
from quorate.ports import EtcdClient


@dataclass(frozen=True)
class SnapshotListingClient:
    """An `EtcdClient` whose long listings come from one snapshot. All other calls go to the member."""

    etcd: EtcdClient
    files: ExitStack  # it closes the encrypted copy of the snapshot
    directory: Path
    tick: Heartbeat
    read_backups: Callable[[], Iterable[Manifest]] = tuple  # they show which prefixes are too small for a snapshot
    member: str = "the member"
    find_quota_bytes: Callable[[], int] = int

    def __getattr__(self, name: str) -> Any:
        return getattr(self.etcd, name)

    @cached_property
    def snapshot_copy(self) -> EncryptedFile:
        self.etcd.linearizable_revision()  # after this the member has every acknowledged write
        snapshot = read_guarded_snapshot(self.etcd, self.member, self.find_quota_bytes)
        return self.files.enter_context(open_backup_copy(snapshot, self.directory, self.tick))

    def list_keys(self, prefix: bytes, revision: int = 0) -> Iterator[bytes]:
        if is_listing_unnoticed(prefix, self.read_backups()):
            return self.etcd.list_keys(prefix, revision)
        self._require_revision(revision)  # so that no snapshot is fetched in vain
        reader, keys = TreeReader(self.snapshot_copy.read), set[bytes]()
        self._require_revision(revision)  # a compaction may have begun before the snapshot
        for count, leaf in enumerate(reader.read_leaves(reader.read_buckets()[KEY_BUCKET])):
            if not count % TICK_STEPS:
                self.tick(f"{len(keys):,} keys listed")
            for name, record, _ in leaf:
                written_at, _, is_tombstone = decode_record_name(name)
                if not record or 0 < revision < written_at:  # the record of a bump is empty
                    continue
                if (key := decode_key_value(record)[0]).startswith(prefix):
                    (keys.discard if is_tombstone else keys.add)(key)
        return iter(sorted(keys))

    def _require_revision(self, revision: int) -> None:
        """Raise Failed if the revision is compacted."""
        self.etcd.read_records([b"\0"], revision)
