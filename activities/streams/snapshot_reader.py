"""Read a snapshot from the store in the form in which etcd sent it."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from activities.streams.codecs import decompress_zstd, decrypt_stream
from activities.streams.pipeline import check_before_last, drain_stream, verify_sha256
from quorate.backup.catalogue import Manifest, ManifestContent
from quorate.common.errors import CommandFailed, Corrupt, Denied, QuorateError
from quorate.etcd.database.bbolt import OTHER_PREFIXES, DatabaseContent
from quorate.etcd.database.page_check import PageCheck, PageCheckResult
from quorate.etcd.database.snapshot_check import SnapshotCheck, SnapshotProperties, join_blobs
from quorate.ports import Cipher, ObjectStore
from quorate.remote.command import Ticket


def read_snapshot(
    store: ObjectStore,
    cipher: Cipher,
    manifest: Manifest,
    identities: tuple[str, ...],
    examination: SnapshotCheck | None = None,
) -> Iterator[bytes]:
    """Yield the snapshot.

    Corrupt is raised before the last chunk if it differs from the manifest, or is no snapshot.
    """
    examination = examination or SnapshotCheck(manifest.revision)
    key = manifest.key
    stored = verify_sha256(store.get(key), manifest.stored_sha256, key)
    pieces = join_blobs(decompress_zstd(decrypt_stream(cipher, stored, manifest.recipients, identities, key), key))
    checked = check_before_last(
        feed_examination(pieces, examination), lambda: check_facts(examination.facts(), manifest)
    )
    return DamageCheck(store, cipher, key, manifest.recipients, identities).watch_chunks(checked)


def feed_examination(pieces: Iterator[bytes], examination: SnapshotCheck) -> Iterator[bytes]:
    for piece in pieces:
        examination.feed(piece)
        yield piece


def check_pages(pieces: Iterator[bytes]) -> PageCheck:
    """Feed all pieces. The result is known once the examination of the same pieces says which pages are in use."""
    pages = PageCheck()
    for piece in pieces:
        pages.feed(piece)
    return pages


def verify_snapshot(store: ObjectStore, cipher: Cipher, manifest: Manifest, identities: tuple[str, ...]) -> None:
    """Verify the snapshot. Corrupt if it differs from the manifest, or if a used page or the content is damaged."""
    examination = SnapshotCheck(manifest.revision)
    pieces = read_snapshot(store, cipher, manifest, identities, examination)
    if not manifest.content:
        drain_stream(pieces)
        return
    walked = check_pages(pieces).end(examination.usage)
    if difference := find_content_difference(walked.content, manifest.content, manifest.id):
        raise Corrupt(difference)
    check_page_counts(walked, manifest)


def find_content_difference(found: DatabaseContent, wanted: ManifestContent, subject: str) -> str:
    """Say how the content differs from the manifest; "" if it does not.

    Which of very many prefixes are listed can depend on the release that counted them.
    """
    is_listed_alike = found.prefixes == wanted.prefixes or OTHER_PREFIXES in wanted.prefixes
    if (found.digest, found.records) == (wanted.digest, wanted.records) and is_listed_alike:
        return ""
    return (
        f"{subject} has {found.records} records with the content digest {found.digest[:12]}…, but its "
        f"manifest says {wanted.records} with {wanted.digest[:12]}…"
    )


def check_page_counts(found: PageCheckResult, manifest: Manifest) -> None:
    seen = (found.used, found.free, found.torn)
    if manifest.pages and seen != (wanted := (manifest.pages.used, manifest.pages.free, manifest.pages.torn)):
        raise Corrupt(f"{manifest.id} has {seen} pages in use, free and damaged, but its manifest says {wanted}")


def check_facts(facts: SnapshotProperties, manifest: Manifest) -> None:
    """Compare the snapshot's properties with those in the manifest."""
    wanted = SnapshotProperties(manifest.size_bytes, manifest.sha256, manifest.db_sha256, manifest.revision)
    if facts != wanted:
        raise Corrupt(
            f"{manifest.id} has {facts.size_bytes} bytes at revision {facts.revision} with sha256 "
            f"{facts.sha256[:12]}…, but its manifest says {wanted.size_bytes} at {wanted.revision} with "
            f"{wanted.sha256[:12]}…"
        )


# Let the store examine an object of a backup that a reader could not use, so that proved damage is recorded.


@runtime_checkable
class DamageRecorder(Protocol):
    """A store that can examine and mark the copies of a backup."""

    def record_damage(self, key: str, ticket: Ticket | None = None) -> str:
        """Describe the damage of a snapshot or a bundle, and mark it if possible; "" if none is proved."""


@dataclass(frozen=True, slots=True)
class DamageCheck:
    """Watches one reading of a snapshot or a bundle."""

    store: ObjectStore
    cipher: Cipher
    key: str
    recipients: tuple[str, ...]
    identities: tuple[str, ...]

    @contextmanager
    def watch_errors(self) -> Iterator[None]:
        """Raise Corrupt if damage explains an error. It can look like a wrong key, or like a failed `zstd`."""
        try:
            yield
        except (Corrupt, Denied, CommandFailed) as error:
            if not isinstance(self.store, DamageRecorder) or (isinstance(error, Denied) and not self._has_key()):
                raise
            if not (damage := self.store.record_damage(self.key)):
                raise
            raise Corrupt(f"{error}; {damage}", next=error.advice) from error

    def watch_chunks(self, chunks: Iterator[bytes]) -> Iterator[bytes]:
        with self.watch_errors():
            yield from chunks

    def _has_key(self) -> bool:
        """Tell whether an identity belongs to a recipient. A wrong key thus costs no further download."""
        try:
            sample = b"".join(self.cipher.encrypted((b"sample",), self.recipients))
            drain_stream(self.cipher.decrypted((sample,), self.identities, "a test text"))
        except QuorateError:
            return False
        return True
