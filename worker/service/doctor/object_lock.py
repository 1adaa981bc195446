"""Check that the store refuses to delete a locked object, by trying it on a test object."""

from datetime import UTC, datetime, timedelta

from quorate.advice import advise
from quorate.errors import Denied, Failed
from quorate.inventory.backup_policy import Lock
from quorate.ports import ObjectStore

LOCK_CANARY = "canary/lock"
LOCK_DURATION = timedelta(days=1)  # leaves at most one version a day, however often the check runs


def check_object_lock(store: ObjectStore, cluster: str, lock: Lock | None) -> str:
    """Describe the lock. Failed if the store deletes an object that it should hold."""
    if lock is None:
        return "backups have no lock (backup.lock): anyone with the daemon's credentials can remove them"
    key = f"{cluster}/{LOCK_CANARY}"
    if not (canaries := store.ls(key)) or not store.describe_lock(key):
        if canaries:
            store.remove(key)
        store.put(key, (b"it must not be possible to remove this\n",), lambda _: None)
        store.lock(key, datetime.now(UTC) + LOCK_DURATION, lock.mode)
    until = store.describe_lock(key)
    try:
        store.remove(key)
    except Denied:
        return f"the lock works: a test object could not be removed ({until}, {lock.mode} mode)"
    raise Failed(
        f"the store has removed {key}, which was {until or 'not locked although that was requested'}: backups "
        "are not protected",
        next=advise(
            "doctor", comment="after you enabled Object Lock on the bucket, without the right to bypass governance"
        ),
    )
