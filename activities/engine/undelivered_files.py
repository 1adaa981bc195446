"""The records of what the stores lack, as files in the state directory. Each has a file of its own."""

import json
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass
from hashlib import sha256
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from activities.durable_files import make_private_directory, replace_file
from quorate.backup.undelivered import StoreGap, UndeliveredBackup, UndeliveredLog, list_store_gaps
from quorate.errors import Failed

UNDELIVERED_FOLDER = "undelivered"  # in the state directory, with a folder for each cluster


@dataclass(frozen=True, slots=True)
class UndeliveredFiles:
    state: Path

    def write_record(self, record: UndeliveredBackup | UndeliveredLog) -> None:
        """Write a record so that it survives a loss of power. Failed if the disk does not take it."""
        path = self._get_path(record)
        try:
            make_private_directory(path.parent)
            replace_file(path, json.dumps(asdict(record)).encode())
        except OSError as error:
            raise Failed(f"{path} cannot be written: {error}") from error

    def remove_record(self, record: UndeliveredBackup | UndeliveredLog) -> None:
        with suppress(OSError):  # a record that stays only leads to one more look
            self._get_path(record).unlink()

    def list_clusters(self) -> list[str]:
        return sorted(path.name for path in (self.state / UNDELIVERED_FOLDER).glob("*"))

    def list_backups(self, cluster: str) -> list[UndeliveredBackup]:
        return list(self._read_records(cluster, "backup", UndeliveredBackup))

    def list_logs(self, cluster: str) -> list[UndeliveredLog]:
        return list(self._read_records(cluster, "log", UndeliveredLog))

    def list_gaps(self, cluster: str, stores: Iterable[str], *, has_log: bool) -> tuple[StoreGap, ...]:
        logs = self.list_logs(cluster) if has_log else ()
        return list_store_gaps(stores, self.list_backups(cluster), logs, time.time())

    def _read_records[Record: (UndeliveredBackup, UndeliveredLog)](
        self, cluster: str, kind: str, record_type: type[Record]
    ) -> Iterator[Record]:
        """Read the records. One that is not understood is left out, and stops no other."""
        paths: list[Path] = []
        with suppress(OSError):
            paths = sorted((self.state / UNDELIVERED_FOLDER / cluster).glob(f"{kind}-*.json"))
        adapter = TypeAdapter(record_type) if paths else None
        for path in paths:
            assert adapter
            with suppress(OSError, ValidationError):
                yield adapter.validate_json(path.read_bytes())

    def _get_path(self, record: UndeliveredBackup | UndeliveredLog) -> Path:
        kind, subject = ("backup", record.directory) if isinstance(record, UndeliveredBackup) else ("log", "")
        name = sha256(f"{record.store} {subject}".encode()).hexdigest()[:32]
        return self.state / UNDELIVERED_FOLDER / record.cluster / f"{kind}-{name}.json"
