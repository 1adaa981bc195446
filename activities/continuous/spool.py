"""Sealed segments on the state disk, while the store is away."""

import os
from dataclasses import dataclass
from pathlib import Path

from activities.private_directory import make_private_directory


@dataclass(frozen=True, slots=True)
class Spool:
    """The waiting segments of one cluster, named so that they sort by chain and revision."""

    directory: Path
    limit_bytes: int

    def list_files(self) -> list[Path]:
        """List the segments in their order, and remove what a killed daemon has left half written."""
        for partial in self.directory.glob("*.part"):
            partial.unlink(missing_ok=True)
        return sorted(self.directory.glob("*.seg"))

    def write_segment(self, *, chain: str, revision: int, data: bytes) -> Path:
        make_private_directory(self.directory)
        path = self.directory / f"{chain}-{revision:019d}.seg"
        partial = path.with_suffix(".part")
        try:
            with partial.open("wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            return partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)
