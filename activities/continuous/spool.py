"""Sealed segments on the state disk, while the store is away."""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from activities.durable_files import PART_SUFFIX, make_private_directory, replace_file
from activities.engine.store_wrappers import StoreWrapper, merge_listings
from quorate.common.errors import Corrupt
from quorate.continuous.segment import HEAD_BYTES_MAX, LOG_FOLDER, SegmentHeader, parse_segment_key, split_segment
from quorate.ports import StoredObject

SPOOL_FOLDER = "spool"  # in the state directory, with a folder for each cluster


def format_spool_name(chain: str, last_revision: int) -> str:
    return f"{chain}-{last_revision:019d}.seg"


@dataclass(frozen=True, slots=True)
class Spool:
    """The waiting segments of one cluster, named so that they sort by chain and revision."""

    directory: Path
    limit_bytes: int

    def list_files(self) -> list[Path]:
        """List the segments in their order, and remove what a killed daemon has left half written."""
        for partial in self.directory.glob(f"*{PART_SUFFIX}"):
            partial.unlink(missing_ok=True)
        return sorted(self.directory.glob("*.seg"))

    def write_segment(self, *, chain: str, revision: int, data: bytes) -> Path:
        make_private_directory(self.directory)
        path = self.directory / format_spool_name(chain, revision)
        replace_file(path, data)
        return path


@dataclass(frozen=True, slots=True)
class StoreWithSpool(StoreWrapper):
    """A store together with the segments that wait for it, for all who read the change log.

    The spool is asked first, because a segment leaves it only after the store has it.
    """

    spools: Path

    def get(self, key: str) -> Iterator[bytes]:
        if name := parse_segment_key(key):
            with suppress(OSError, Corrupt):
                data = (self.spools / name.cluster / format_spool_name(name.chain, name.last)).read_bytes()
                if split_segment(data, key)[0].name == name:
                    return iter((data,))
        return self.store.get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        waiting = list(self._list_spooled(prefix)) if prefix.startswith(LOG_FOLDER) else []
        return merge_listings(waiting, self.store.ls(prefix, skip=skip))

    def _list_spooled(self, prefix: str) -> Iterator[StoredObject]:
        for path in (self.spools / prefix.split("/")[1]).glob("*.seg"):
            with suppress(OSError, ValueError), path.open("rb") as file:
                key = SegmentHeader.model_validate_json(file.readline(HEAD_BYTES_MAX)).name.key
                if key.startswith(prefix):
                    yield StoredObject(key, os.fstat(file.fileno()).st_size)
