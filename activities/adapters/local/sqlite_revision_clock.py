"""The revision clock in an SQLite file, which the daemon writes and commands read."""

import math
import sqlite3
import threading
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from activities.path_checks import path_exists
from quorate.common.errors import Failed
from quorate.etcd.revision_clock import (
    DENSE_SPAN_S,
    FORGET_AFTER_S,
    SPARSE_EVERY_S,
    RevisionSample,
    select_expired_samples,
)

WAIT_S = 2.0  # for another process that is writing
CREATE_TABLE = """
CREATE TABLE IF NOT EXISTS ticks (
    cluster TEXT NOT NULL, heard REAL NOT NULL, asked REAL NOT NULL,
    cluster_id TEXT NOT NULL, revision INTEGER NOT NULL, led INTEGER NOT NULL
);
CREATE INDEX IF NOT EXISTS by_time ON ticks (cluster, heard);
"""
COLUMNS = "asked, heard, cluster_id, revision, led"


@dataclass(frozen=True, slots=True)
class SqliteRevisionSamples:
    """Samples in a file. A missing file is empty; only a writer creates it."""

    path: Path
    writing: threading.Lock = field(default_factory=threading.Lock)
    thinned_at: dict[str, float] = field(default_factory=dict)  # by cluster

    def add(self, cluster: str, ticks: tuple[RevisionSample, ...]) -> None:
        self.add_many([(cluster, tick) for tick in ticks])

    def add_many(self, ticks: Iterable[tuple[str, RevisionSample]]) -> None:
        """Add samples, each with its cluster, in one write. They are on disk when this returns."""
        with self.writing, self._open_transaction() as database:
            database.executescript(CREATE_TABLE)
            database.executemany(
                f"INSERT INTO ticks (cluster, {COLUMNS}) VALUES (?, ?, ?, ?, ?, ?)",  # noqa: S608 - our words
                [(name, each.asked, each.heard, each.cluster_id, each.revision, each.led) for name, each in ticks],
            )

    def since(self, cluster: str, at: float) -> tuple[RevisionSample, ...]:
        """Return samples, the oldest first."""
        if not path_exists(self.path):
            return ()
        with self._open_transaction() as database:
            return read_samples(database, "cluster = ? AND heard >= ?", (cluster, at))

    def read_highest_revisions(self, cluster: str, since: float = 0.0) -> dict[str, int]:
        """Return the highest revision of each cluster id that the cluster has had since a time."""
        if not path_exists(self.path):
            return {}
        with self._open_transaction() as database:
            query = "SELECT cluster_id, max(revision) FROM ticks WHERE cluster = ? AND heard >= ? GROUP BY 1"
            return {str(id_): int(revision) for id_, revision in database.execute(query, (cluster, since)) if id_}

    def last(self, cluster: str) -> RevisionSample | None:
        if not path_exists(self.path):
            return None
        with self._open_transaction() as database:
            found = read_samples(
                database, "cluster = ? AND heard = (SELECT max(heard) FROM ticks WHERE cluster = ?)", (cluster,) * 2
            )
            return max(found, key=lambda tick: tick.revision, default=None)

    def thin(self, cluster: str, now: float) -> None:
        """Delete expired samples. After the first time, read only those that have aged since, and the oldest."""
        if not path_exists(self.path):
            return
        aged = (
            self.thinned_at.get(cluster, -math.inf) - DENSE_SPAN_S - SPARSE_EVERY_S,
            now - DENSE_SPAN_S + SPARSE_EVERY_S,
        )
        with self.writing, self._open_transaction() as database:
            old = read_samples(
                database,
                "cluster = ? AND (heard BETWEEN ? AND ? OR heard < ?)",
                (cluster, *aged, now - FORGET_AFTER_S),
            )
        gone = [(cluster, tick.heard, tick.cluster_id) for tick in select_expired_samples(old, now)]
        with self.writing, self._open_transaction() as database:
            database.executemany("DELETE FROM ticks WHERE cluster = ? AND heard = ? AND cluster_id = ?", gone)
        self.thinned_at[cluster] = now

    @contextmanager
    def _open_transaction(self) -> Iterator[sqlite3.Connection]:
        """Open a connection for one transaction; every thread has its own."""
        try:
            with closing(sqlite3.connect(self.path, timeout=WAIT_S)) as database, database:
                yield database
        except sqlite3.Error as error:
            raise Failed(f"the revision clock, {self.path}: {error}") from error


def read_samples(database: sqlite3.Connection, where: str, values: tuple[object, ...]) -> tuple[RevisionSample, ...]:
    rows = database.execute(f"SELECT {COLUMNS} FROM ticks WHERE {where} ORDER BY heard", values)  # noqa: S608 - our words
    return tuple(RevisionSample(asked, heard, id_, revision, bool(led)) for asked, heard, id_, revision, led in rows)
