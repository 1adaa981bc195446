"""What the copy of programs for the sandbox leaves in the store."""

import math
import time

import pytest

from activities.backup.program_upload import ImageProgramUpload
from quorate.remote.command import Ticket
from tests.fakes.store import MemoryStore
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

OWN_UPLOAD, SNAPSHOT_UPLOAD = (
    "prod/programs/3.6.6-x86_64/etcd.backup-1-1-1.zst",
    "prod/ab/20261121T104500Z-1/snapshot",
)


@pytest.mark.parametrize(("age_hours", "left"), [(25, {SNAPSHOT_UPLOAD}), (1, {OWN_UPLOAD, SNAPSHOT_UPLOAD})])
def test_upload_of_a_killed_backup_is_removed_after_a_day(age_hours: int, left: set[str]) -> None:
    store = MemoryStore(half_done={OWN_UPLOAD: b"", SNAPSHOT_UPLOAD: b""}, began=time.time() - age_hours * 3600)
    ticket = Ticket("backup-2", 1, 1, "publish", "kim")
    services = memory_services(lambda _: MemoryJournal())
    ImageProgramUpload(services, store, "prod", (), ticket).store_missing(math.inf)
    assert set(store.half_done) == left
