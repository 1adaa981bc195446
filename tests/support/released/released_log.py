"""The journal of the client that wrote to the cluster `logged`, and readers of folded snapshots."""

from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from activities.adapters.etcd.client import GrpcEtcd
from tests.support.etcd.etcd_processes import run_restored_etcd
from tests.support.etcd.journaled_writer import Gateway, Record
from tests.support.released.sample_files import sample


@dataclass(frozen=True)
class Journal:
    """What the client has written. It has worked this out by itself, and never read the change log."""

    revisions: dict[str, int]  # by name, such as `before_gap`
    states: dict[int, dict[bytes, Record]]  # all keys, by revision
    granted_s: dict[int, int]  # by lease


def encode_records(records: dict[bytes, Record]) -> dict[str, list[Any]]:
    return {b64encode(key).decode(): [b64encode(value).decode(), *rest] for key, (value, *rest) in records.items()}


def read_journal(version: str) -> Journal:
    journal = sample(version, "journal-logged")
    states = {
        int(revision): {b64decode(key): (b64decode(value), *rest) for key, (value, *rest) in records.items()}
        for revision, records in journal["states"].items()
    }
    return Journal(journal["revisions"], states, {int(lease): each for lease, each in journal["granted_s"].items()})


@contextmanager
def serve_snapshot(snapshot: Path, folder: Path) -> Iterator[Gateway]:
    """Restore a snapshot with etcd's own tool, and read it through a real member."""
    with run_restored_etcd("3.6", snapshot, folder) as member:
        assert isinstance(member, GrpcEtcd)
        yield Gateway(member.target.url)
