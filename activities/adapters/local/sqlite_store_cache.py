"""The cache of store contents in an SQLite file, shared by the daemon and commands. An unusable file is recreated."""

import json
import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from activities.path_checks import path_exists
from quorate.backup.catalogue import select_manifests, select_newest_objects
from quorate.common.errors import Failed
from quorate.ports import CachedStore, RememberedManifest, StoredObject

WAIT_S = 5.0  # for another process that is writing
VERSION = 3
# Objects of the newest manifests are stored separately, so that reading them need not load the whole list.
NEWEST_MAX = 1000
PARAMETERS = 500  # of one statement
CREATE_TABLES = f"""
CREATE TABLE IF NOT EXISTS places (
    place TEXT, cluster TEXT, listing TEXT NOT NULL DEFAULT '[]',
    newest TEXT NOT NULL DEFAULT '[]', older INTEGER NOT NULL DEFAULT 0, objects INTEGER NOT NULL DEFAULT 0,
    compared REAL NOT NULL DEFAULT 0,
    writes INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (place, cluster)
);
CREATE TABLE IF NOT EXISTS manifests (
    place TEXT, cluster TEXT, key TEXT, size_bytes INTEGER NOT NULL, etag TEXT NOT NULL, text BLOB NOT NULL,
    sha256 BLOB NOT NULL, trust TEXT NOT NULL, doubt TEXT NOT NULL, PRIMARY KEY (place, cluster, key)
);
PRAGMA user_version = {VERSION};
"""
SELECT_MANIFESTS = """
SELECT key, size_bytes, etag, text, sha256, trust, doubt FROM manifests WHERE place = ? AND cluster = ?
"""
SELECT_LISTING = "SELECT listing, 0, objects, compared FROM places WHERE place = ? AND cluster = ?"
SELECT_NEWEST = "SELECT newest, older, objects, compared FROM places WHERE place = ? AND cluster = ?"
INSERT_PLACE = "INSERT OR IGNORE INTO places (place, cluster) VALUES (?, ?)"


@dataclass(frozen=True, slots=True)
class SqliteStoreCache:
    """The cache. It has no write-ahead log, so that it is readable in a read-only state directory."""

    path: Path

    def recall(self, place: str, cluster: str, last: int = 0) -> CachedStore:
        if not path_exists(self.path):
            return CachedStore()
        try:
            with self._read() as database:
                return read_remembered(database, place, cluster, last)
        except UnusableDatabase as error:
            self._remove_file()
            return CachedStore(said=f"{error}; it is rebuilt from the store")

    def writes(self, place: str, cluster: str) -> int:
        if not path_exists(self.path):
            return 0
        with self._read() as database:
            row = database.execute(
                "SELECT writes FROM places WHERE place = ? AND cluster = ?", (place, cluster)
            ).fetchone()
            return int(row[0]) if row else 0

    def keep(
        self,
        place: str,
        cluster: str,
        listing: tuple[StoredObject, ...],
        noted: Iterable[RememberedManifest],
        at: float,
        writes: int,
    ) -> None:
        text = encode_listing(listing)
        rows = [
            (
                place,
                cluster,
                *to_listing_row(each.stored),
                each.text,
                sha256(each.text).digest(),
                each.trust,
                each.doubt,
            )
            for each in noted
        ]
        with self._open_for_writing() as database:
            database.execute(INSERT_PLACE, (place, cluster))
            database.executemany("INSERT OR REPLACE INTO manifests VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", rows)
            before, now = database.execute(
                "SELECT listing, writes FROM places WHERE place = ? AND cluster = ?", (place, cluster)
            ).fetchone()
            if before != text:
                there = {each.key for each in listing}
                keys = database.execute(
                    "SELECT key FROM manifests WHERE place = ? AND cluster = ?", (place, cluster)
                ).fetchall()
                gone = [(place, cluster, key) for (key,) in keys if key not in there]
                database.executemany("DELETE FROM manifests WHERE place = ? AND cluster = ? AND key = ?", gone)
                last, older = select_newest_objects(listing, NEWEST_MAX)
                database.execute(
                    "UPDATE places SET listing = ?, newest = ?, older = ?, objects = ? "
                    "WHERE place = ? AND cluster = ?",
                    (text, encode_listing(last), older, len(listing), place, cluster),
                )
            fresh = at if now == writes else 0.0
            database.execute(
                "UPDATE places SET compared = ? WHERE place = ? AND cluster = ?", (fresh, place, cluster)
            )

    def judge(self, place: str, cluster: str, trust: str, doubts: Mapping[str, str]) -> None:
        rows = [(trust, doubt, place, cluster, key) for key, doubt in doubts.items()]
        with self._open_for_writing() as database:
            database.executemany(
                "UPDATE manifests SET trust = ?, doubt = ? WHERE place = ? AND cluster = ? AND key = ?", rows
            )

    def wrote(self, place: str, cluster: str) -> None:
        with self._open_for_writing() as database:
            database.execute(INSERT_PLACE, (place, cluster))
            database.execute(
                "UPDATE places SET compared = 0, writes = writes + 1 WHERE place = ? AND cluster = ?",
                (place, cluster),
            )

    def forget(self, place: str, cluster: str) -> None:
        if not path_exists(self.path):
            return
        with self._open_for_writing() as database:
            database.execute("DELETE FROM manifests WHERE place = ? AND cluster = ?", (place, cluster))
            database.execute(
                "UPDATE places SET listing = '[]', newest = '[]', older = 0, objects = 0, compared = 0 "
                "WHERE place = ? AND cluster = ?",
                (place, cluster),
            )

    @contextmanager
    def _read(self) -> Iterator[sqlite3.Connection]:
        with self._open_transaction("ro") as database:
            if database.execute("PRAGMA user_version").fetchone()[0] != VERSION:
                raise UnusableDatabase(f"the local catalogue, {self.path}, is from another version")
            yield database

    @contextmanager
    def _open_for_writing(self) -> Iterator[sqlite3.Connection]:
        """Open a connection for one transaction. An unusable file is recreated first."""
        try:
            with self._open_transaction("rwc") as database:
                found = database.execute("PRAGMA user_version").fetchone()[0]
                if found not in {0, VERSION}:
                    raise UnusableDatabase(f"the local catalogue, {self.path}, is from another version")
                if not found:
                    database.executescript(CREATE_TABLES)
                    database.execute("BEGIN IMMEDIATE")
                yield database
        except UnusableDatabase:
            self._remove_file()
            raise

    @contextmanager
    def _open_transaction(self, mode: str) -> Iterator[sqlite3.Connection]:
        try:
            if mode != "ro" and not path_exists(self.path):
                with suppress(FileExistsError):
                    os.close(os.open(self.path, os.O_CREAT | os.O_EXCL, 0o600))
            uri = f"{self.path.absolute().as_uri()}?mode={mode}"
            with closing(sqlite3.connect(uri, timeout=WAIT_S, uri=True)) as database, database:
                yield database
        except sqlite3.OperationalError as error:  # locked, read-only or a full disk: the file may be intact
            raise Failed(f"the local catalogue, {self.path}: {error}") from error
        except sqlite3.DatabaseError as error:
            raise UnusableDatabase(f"the local catalogue, {self.path}, is damaged ({error})") from error
        except OSError as error:
            raise Failed(f"the local catalogue, {self.path}: {error.strerror}") from error

    def _remove_file(self) -> None:
        with suppress(OSError):
            self.path.unlink()


class UnusableDatabase(Failed):
    """The file is unusable and has to be recreated."""


def to_listing_row(each: StoredObject) -> tuple[str, int, str]:
    return each.key, each.size_bytes, each.etag


def encode_listing(listing: Iterable[StoredObject]) -> str:
    """Encode a row for each object. That of an archived one has a fourth field."""
    return json.dumps(
        [(*to_listing_row(each), *[True] * each.is_archived) for each in listing], separators=(",", ":")
    )


def decode_listing(text: str) -> tuple[StoredObject, ...]:
    try:
        return tuple(
            StoredObject(key, size_bytes, etag, is_archived=bool(rest))
            for key, size_bytes, etag, *rest in json.loads(text)
        )
    except ValueError, TypeError:
        return ()


def read_remembered(database: sqlite3.Connection, place: str, cluster: str, last: int) -> CachedStore:
    """Read a cached store. Leave out entries that do not match their hash."""
    few = 0 < last <= NEWEST_MAX
    row = database.execute(SELECT_NEWEST if few else SELECT_LISTING, (place, cluster)).fetchone()
    if row is None:
        return CachedStore()
    listing, before = decode_listing(row[0]), row[1]
    listing, older = select_newest_objects(listing, last) if last else (listing, 0)
    keys = tuple(each.key for each in select_manifests(listing)) if last else ()
    noted = {
        key: RememberedManifest(StoredObject(key, size_bytes, etag), text, trust, doubt)
        for key, size_bytes, etag, text, proof, trust, doubt in read_manifest_rows(database, place, cluster, keys)
        if sha256(text).digest() == proof
    }
    return CachedStore(listing, noted, row[3] if listing else 0.0, objects=row[2], older=before + older)


def read_manifest_rows(
    database: sqlite3.Connection, place: str, cluster: str, keys: tuple[str, ...]
) -> Iterator[tuple[str, int, str, bytes, bytes, str, str]]:
    """Read the rows of these keys, or all."""
    if not keys:
        yield from database.execute(SELECT_MANIFESTS, (place, cluster))
    for at in range(0, len(keys), PARAMETERS):
        some = keys[at : at + PARAMETERS]
        yield from database.execute(
            f"{SELECT_MANIFESTS} AND key IN ({','.join('?' * len(some))})", (place, cluster, *some)
        )
