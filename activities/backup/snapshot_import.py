"""Import a snapshot that another program has saved: verify it, and store it with a manifest."""

import gzip
import lzma
import re
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import IO, cast

import zstandard

from activities.backup.snapshot_upload import SnapshotActivities, SnapshotToImport
from activities.engine.step_tracker import StepTracker, track_nothing
from activities.streams.compression import decompress_zstd
from quorate.advice import Advice
from quorate.backup.catalogue import Manifest
from quorate.converge import Heartbeat
from quorate.database.snapshot_check import PIECE_BYTES, SnapshotCheck, join_blobs
from quorate.errors import BadInput, Corrupt
from quorate.remote.command import Ticket
from quorate.runbooks.backup import BackupStepInput

GZIP, ZIP = b"\x1f\x8b", b"PK\x03\x04"
# zipfile raises the last two for a changed header: an unknown method, a password, a name that is not UTF-8.
DAMAGE_ERRORS = (EOFError, gzip.BadGzipFile, zipfile.BadZipFile, zlib.error, lzma.LZMAError, RuntimeError, ValueError)
OTHER_FORMS = {  # by the pattern of their first bytes
    rb"age-encryption\.org/|-----BEGIN AGE ": "is encrypted with age: decrypt it first",
    rb"-----BEGIN PGP |\x8c.\x04|\x84.\x03|\x85..\x03": "is encrypted with OpenPGP: decrypt it first",
    rb"Salted__|U2FsdGVkX1": "is encrypted with OpenSSL: decrypt it first",
    rb"\xfd7zXZ": "is compressed with xz: decompress it first",
    rb"BZh[1-9]": "is compressed with bzip2: decompress it first",
    rb"\x04\x22\x4d\x18": "is compressed with lz4: decompress it first",
    rb"\x1f\x8b|PK\x03\x04|\x28\xb5\x2f\xfd": "is compressed twice: decompress it first",
    rb"7z\xbc\xaf|.{257}ustar": "is an archive: extract the snapshot first",
    rb"SQLite format 3": "is a database of SQLite, and not of etcd",
}
IMPORT_TITLES = {
    "check": "Check the file",
    "stream": "Stream the snapshot into the store",
    "read-back": "Read the snapshot back and compare it",
    "publish": "Publish the manifest",
}


@dataclass(frozen=True)
class SnapshotImport:
    snapshots: SnapshotActivities

    def store(
        self,
        task: BackupStepInput,
        path: Path,
        taken: int,
        ticket: Ticket,
        tick: Heartbeat,
        *,
        track_step: StepTracker = track_nothing,
        live_revision: int = 0,
    ) -> Manifest:
        """Read the file once to check it before anything is stored. Corrupt names the defect."""

        def chunks() -> Iterator[bytes]:
            return refuse_other_forms(read_saved_snapshot(path), path)

        examination, size_bytes = SnapshotCheck(), 0
        try:
            with track_step("check"):
                for piece in join_blobs(chunks()):
                    examination.feed(piece)
                    size_bytes += len(piece)
                    tick(f"{size_bytes} bytes read")
                revision = examination.facts().revision
        except Corrupt as error:
            raise Corrupt(f"{path}: {error}; nothing was stored", next=CHECKSUM_ADVICE) from error
        if 0 < live_revision < revision:
            raise BadInput(
                f"{path} has revision {revision}, and {task.request.cluster} is only at revision {live_revision}: "
                "name the cluster that the file is from with --cluster-id; nothing was stored"
            )
        return self.snapshots.imported(task, SnapshotToImport(chunks, taken, revision), ticket, tick, track_step)


CHECKSUM_ADVICE = Advice(
    "etcdutl snapshot status FILE", comment="a copy of member/snap/db has no checksum and cannot be imported"
)


def refuse_other_forms(pieces: Iterator[bytes], path: Path) -> Iterator[bytes]:
    """Raise BadInput for a file that may be whole, in a form that Quorate does not read."""
    first = next(pieces, b"")
    for pattern, description in OTHER_FORMS.items():
        if re.match(pattern, first, re.DOTALL):
            raise BadInput(f"{path} {description}; nothing was stored")
    yield first
    yield from pieces


def read_saved_snapshot(path: Path) -> Iterator[bytes]:
    """Read a file of `etcdctl snapshot save`: plain, or compressed with zstd, gzip, or zip as by k3s."""
    try:
        with path.open("rb") as file:
            start = file.read(4)
        if start == zstandard.FRAME_HEADER:
            yield from decompress_zstd(read_pieces(path.open("rb")), str(path))
        elif start.startswith(GZIP):
            yield from read_pieces(cast("IO[bytes]", gzip.GzipFile(path, "rb")))
        elif start == ZIP:
            yield from read_zipped_snapshot(path)
        else:
            yield from read_pieces(path.open("rb"))
    except DAMAGE_ERRORS as error:
        raise Corrupt(f"it cannot be decompressed: {error}") from error
    except OSError as error:
        raise BadInput(f"{path} cannot be read: {error.strerror or error}") from error


def read_zipped_snapshot(path: Path) -> Iterator[bytes]:
    """Read the only file in the archive, as k3s and rke2 write it."""
    with zipfile.ZipFile(path) as whole:
        names = whole.namelist()
        if len(names) != 1:
            raise BadInput(f"{path} contains {len(names)} files, expected one snapshot")
        yield from read_pieces(whole.open(names[0]))


def read_pieces(opened: AbstractContextManager[IO[bytes]]) -> Iterator[bytes]:
    with opened as file:
        while piece := file.read(PIECE_BYTES):
            yield piece
