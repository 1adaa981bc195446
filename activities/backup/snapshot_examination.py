"""Learn all that a manifest says about the data from the snapshot, while it is uploaded."""

from collections.abc import Iterable, Iterator

from quorate.database.page_check import PageCheck, PageCheckResult
from quorate.database.snapshot_check import SnapshotCheck
from quorate.errors import Corrupt
from quorate.etcd.key_differences import LiveKeys
from quorate.etcd.members import HashKV
from quorate.runbooks.backup import SnapshotMeasurements


class SnapshotExamination:
    """Two stages of a stream, which may run in two threads. It does not end unless the snapshot is sound."""

    walked: PageCheckResult

    def __init__(self, floor: int) -> None:
        self._floor, self._pages = floor, PageCheck()
        self.check = SnapshotCheck(floor)

    def check_bytes(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            self.check.feed(piece)
            yield piece
        if self.check.facts().revision < self._floor:
            raise Corrupt(
                f"the snapshot is older than revision {self._floor}, which the member had before it started to send"
            )

    def check_pages(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Check the pieces that have passed `check_bytes`."""
        for piece in pieces:
            self._pages.feed(piece)
            yield piece
        self.walked = self._pages.end(self.check.usage)

    def count_keys(self) -> SnapshotMeasurements:
        usage = self.check.usage
        if isinstance(counts := self._pages.records.count_keys(usage), str):
            return SnapshotMeasurements(findings=(f"the keys were not counted: {counts}",))
        return SnapshotMeasurements(
            keys=counts.keys,
            hash_kv=HashKV(counts.hash, usage.revision, usage.compaction.begun or -1),
            live={prefix: LiveKeys(*each) for prefix, each in counts.by_prefix.items()},
        )
