"""Checks of a store: the rehearsal of its jobs, and the end of a SAS."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from activities.adapters.stores.environment import describe_store_variables
from activities.backup.store_rehearsal import open_rehearsal
from quorate.common.advice import advise
from quorate.common.errors import QuorateError
from quorate.common.times import format_utc_minute
from quorate.inventory.backup_policy import Backup
from quorate.inventory.fields import LockMode
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, ObjectStores
from worker.runtime.credential_expiry import read_sas_end
from worker.runtime.partial_wiring import build_rehearsal_services
from worker.service.doctor.check import (
    DoctorCheck,
    WarningText,
    build_failure,
    build_warning,
)

RIGHTS_PAGE = advise("page", "stores", comment="the settings and permissions that Quorate needs in a store")
NO_LOCK = "backups have no lock (backup.lock): anyone with the daemon's credentials can remove them"
SAS_WARNING_PERIOD = timedelta(days=14)


@dataclass(slots=True)
class StoreResult:
    """What a rehearsal has shown, apart from the jobs without which there is no backup."""

    has_pruned: bool = False
    prune_error: QuorateError | None = None
    lock_error: QuorateError | None = None
    remarks: tuple[str, ...] = ()


def rehearse_store(
    store: ObjectStore, settings: Store, cluster: str, *, has_log: bool, lock: LockMode | None = None
) -> StoreResult:
    """Do every job on a sample. The error of a backup, the change log, a listing or a fetch is raised."""
    result = StoreResult()
    with open_rehearsal(build_rehearsal_services, settings, store, cluster) as rehearsal:
        with name_job("a backup fails"):
            backup = rehearsal.back_up()
        if has_log:
            with name_job("the change log cannot be stored"):
                rehearsal.write_log()
        with name_job("a restore cannot find or read its data"):
            rehearsal.wait_for_listing()
            rehearsal.fetch(backup)
        try:
            with name_job("retention cannot remove backups"):
                result.has_pruned = rehearsal.prune()
        except QuorateError as error:
            result.prune_error = error
        if not (result.has_pruned or result.prune_error):
            result.remarks += ("it is unknown whether a prune works, because the bucket locks every new object",)
        elif has_log and not rehearsal.shorten_log():
            result.remarks += ("old segments cannot be removed, so the change log grows",)
        try:
            if lock:
                rehearsal.try_lock(backup, lock)
        except QuorateError as error:
            result.lock_error = error
    try:
        store.list_unfinished_uploads(f"{cluster}/")
    except QuorateError:
        result.remarks += ("incomplete uploads are not cleaned up: set a lifecycle rule on the bucket",)
    return result


@contextmanager
def name_job(consequence: str) -> Iterator[None]:
    try:
        yield
    except QuorateError as error:
        raise type(error)(f"{consequence}: {error}", next=error.advice) from error


def check_store(stores: ObjectStores, settings: Store, cluster: str, policy: Backup) -> Iterator[DoctorCheck]:
    """Check a store for the work that the inventory gives it."""
    subject, lock = f"{cluster} {settings.url}", policy.lock.mode if policy.lock and settings.can_lock else None

    def fail(check_id: str, about: str, error: QuorateError) -> DoctorCheck:
        check = build_failure(check_id, about, error, RIGHTS_PAGE)
        return replace(check, evidence=check.evidence + describe_store_variables(settings, os.environ))

    try:
        result = rehearse_store(stores.at(settings), settings, cluster, has_log=bool(policy.continuous), lock=lock)
    except QuorateError as error:
        yield fail("store", subject, error)
        yield from [build_warning("lock", cluster, "it is unknown whether the lock works")] if lock else ()
        return
    jobs = f"a backup, {'the change log, ' if policy.continuous else ''}a listing"
    if result.prune_error and policy.retention:
        yield replace(fail("store", subject, result.prune_error), is_unreachable=False)
    else:
        ending = ", a fetch and a prune work" if result.has_pruned else " and a fetch work"
        ending += ", but no backup can be removed" if result.prune_error else ""
        evidence = "; ".join((jobs + ending, *result.remarks))
        yield (
            build_warning("store", subject, evidence)
            if result.remarks
            else DoctorCheck("store", subject, ok=True, evidence=evidence, is_note=bool(result.prune_error))
        )
    if result.lock_error:
        yield fail("lock", cluster, result.lock_error)
    elif lock:
        evidence = f"the lock works: a sample could not be removed from {settings.url} ({lock} mode)"
        yield DoctorCheck("lock", cluster, ok=True, evidence=evidence)


def check_sas_end(sas: str, now: datetime) -> str:
    """Describe the end. It is a warning if the SAS ends within two weeks."""
    if (end := read_sas_end(sas)) is None:
        return "the SAS names no end; a stored access policy may set one"
    description = f"the SAS {'ends' if end > now else 'has ended'} at {format_utc_minute(end)}"
    return (
        description if end - now > SAS_WARNING_PERIOD else WarningText(f"{description}: replace it, or backups fail")
    )
