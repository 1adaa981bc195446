"""Checks of a store: a test object, the object lock, and the end of a SAS."""

import time
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qs

from quorate.advice import advise
from quorate.errors import AlreadyThere, Corrupt, Denied, Failed
from quorate.inventory.backup_policy import Lock
from quorate.ports import ObjectStore
from worker.service.doctor.check import WarningText

STORE_CANARY = "canary/store"  # followed by the date
CANARY_LINE = b"this shows that backups can be stored here\n"
CANARY_BYTES = 5 << 20  # one part of an upload to S3, which is the largest body that Quorate sends there
LISTING_S, LISTING_POLL_S = 15.0, 0.5
RIGHTS_PAGE = advise("page", "stores", comment="the permissions that Quorate needs in a store")
LOCK_CANARY = "canary/lock"
LOCK_DURATION = timedelta(days=1)  # leaves at most one version a day, however often the check runs
SAS_WARNING_PERIOD = timedelta(days=14)


def check_store(store: ObjectStore, cluster: str, now: datetime | None = None) -> str:
    """Describe the store. Denied names a missing right without which nothing works.

    Locked buckets, and keys that may remove nothing, are good practice: there one object a day stays, however often
    the check runs.
    """
    store.check()
    key = f"{cluster}/{STORE_CANARY}-{now or datetime.now(UTC):%Y-%m-%d}"
    put_canary(store, key)
    if (content := read_canary(store, key)) not in {build_canary(), CANARY_LINE}:  # 0.3.0 leaves one line
        raise Corrupt(f"the store returned {len(content)} bytes that differ from what was written to {key}")
    if not wait_for_listing(store, key):
        raise Denied(
            f"{key} was written, but the store does not list it within {LISTING_S:.0f} s, so no backup is found",
            next=RIGHTS_PAGE,
        )
    is_removed, upload_problems = remove_canary(store, key), check_upload_listing(store, cluster)
    ending = " and removed" if is_removed else ", but not removed: retention cannot remove backups"
    description = "; ".join((f"objects can be stored, read, listed{ending}", *upload_problems))
    return description if is_removed and not upload_problems else WarningText(description)


def build_canary() -> bytes:
    return CANARY_LINE.ljust(CANARY_BYTES)


def put_canary(store: ObjectStore, key: str) -> None:
    try:
        store.put(key, (build_canary(),), lambda _: None)
    except AlreadyThere:
        return  # a store says that only to clients that may write
    except Denied as error:
        raise Denied(
            f"objects cannot be written: {error}; the test object has {CANARY_BYTES >> 20} MiB",
            next=error.advice or RIGHTS_PAGE,
        ) from error


def wait_for_listing(store: ObjectStore, key: str) -> bool:
    """Tell whether the store lists the object. Some stores do so only after a while."""
    deadline = time.monotonic() + LISTING_S
    while not any(each.key == key for each in store.ls(key)):
        if time.monotonic() > deadline:
            return False
        time.sleep(LISTING_POLL_S)
    return True


def read_canary(store: ObjectStore, key: str) -> bytes:
    try:
        return b"".join(store.get(key))
    except Denied as error:
        raise Denied(f"objects cannot be read, which every backup needs: {error}", next=RIGHTS_PAGE) from error


def remove_canary(store: ObjectStore, key: str) -> bool:
    try:
        store.remove(key)
    except Denied:
        return False
    return True


def check_upload_listing(store: ObjectStore, cluster: str) -> tuple[str, ...]:
    """Return what cannot be cleaned up without the right to list uploads."""
    try:
        store.list_unfinished_uploads(f"{cluster}/")
    except Denied:
        return ("incomplete uploads are not cleaned up: set a lifecycle rule on the bucket",)
    return ()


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


def read_sas_end(sas: str) -> datetime | None:
    """Return the end of a SAS; None if it names none, as with a stored access policy."""
    try:
        end = datetime.fromisoformat(parse_qs(sas.strip().removeprefix("?"))["se"][0])
    except (KeyError, ValueError):
        return None
    return end if end.tzinfo else end.replace(tzinfo=UTC)


def check_sas_end(sas: str, now: datetime) -> str:
    """Describe the end. It is a warning if the SAS ends within two weeks."""
    if (end := read_sas_end(sas)) is None:
        return "the SAS names no end; a stored access policy may set one"
    description = f"the SAS {'ends' if end > now else 'has ended'} at {end:%Y-%m-%d %H:%M}Z"
    return (
        description if end - now > SAS_WARNING_PERIOD else WarningText(f"{description}: replace it, or backups fail")
    )
