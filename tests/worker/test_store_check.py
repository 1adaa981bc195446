"""What `quorate doctor` finds out about a store by an object of its own."""

from datetime import timedelta

import pytest

from quorate.errors import Denied
from tests.fakes.store import MemoryStore
from tests.support.manifests import BACKUP_TIME
from worker.service.doctor.store import check_store


def test_store_check_removes_its_object() -> None:
    store = MemoryStore()
    assert check_store(store, "prod", BACKUP_TIME) == "objects can be stored, read, listed and removed"
    assert store.objects == {}


class TestKeysWithoutDeleteRight:
    @pytest.fixture
    def store(self) -> MemoryStore:
        store = MemoryStore()

        def refuse(key: str) -> None:
            raise Denied(f"remove {key}: AccessDenied")

        store.remove = refuse  # type: ignore[method-assign]
        return store

    def test_store_check_leaves_one_object_per_day_without_delete_right(self, store: MemoryStore) -> None:
        for hours in (0, 1, 2):
            assert "not removed: retention cannot remove backups" in check_store(
                store, "prod", BACKUP_TIME + timedelta(hours=hours)
            )
        assert len(store.objects) == 1
        check_store(store, "prod", BACKUP_TIME + timedelta(days=1))
        assert len(store.objects) == 2

    def test_store_check_notices_full_store_next_day(self, store: MemoryStore) -> None:
        check_store(store, "prod", BACKUP_TIME)
        store.refuses = lambda key, _: Denied(f"put {key}: QuotaExceeded")
        with pytest.raises(Denied, match="objects cannot be written: .*QuotaExceeded"):
            check_store(store, "prod", BACKUP_TIME + timedelta(days=1))
