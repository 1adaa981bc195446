"""Run the checks of `quorate doctor` on one open store."""

from types import SimpleNamespace

from quorate.inventory.backup_policy import Backup
from quorate.inventory.stores import Store
from worker.service.doctor.store import check_store

WORKS = "a backup, the change log, a listing, a fetch and a prune work"


def rehearse(store, check_id="store", **fields):
    policy = Backup.model_validate({"store": "a", "continuous": True, "retention": {"last": 3}, **fields})
    settings = Store.model_validate({"s3": {"bucket": "backups"}})
    checks = check_store(SimpleNamespace(at=lambda _: store), settings, "prod", policy)
    return next(each for each in checks if each.id == check_id)
