"""Find the backup that a person names, and tell whether it counts."""

import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import replace

from activities.continuous.moment_search import read_moment_survey
from activities.continuous.moment_snapshot import FoldedSnapshot, StoredSnapshot, open_snapshot
from activities.engine.store_group import ask_stores
from quorate.backup.catalogue import LATEST, BackupIndex, Manifest, find_backup
from quorate.backup.marks import MarkState
from quorate.backup.signatures import UntrustedBackup, find_untrusted_backups, list_untrusted_backups
from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, QuorateError
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from worker.runtime.wiring import Wiring


def find_snapshot(wiring: Wiring, snapshot: str, store: str, *, warn: Callable[[str], None]) -> Manifest:
    """Find a snapshot by its id or by `CLUSTER/latest`. BadInput lists the newest.

    `warn` receives a line for each newer backup that `latest` skips because it is not trusted, and for each
    store that cannot be read. Without `store`, all stores are asked.
    """
    cluster, slash, name = snapshot.partition("/")
    if not slash:
        example = cluster if cluster in wiring.settings.inventory.clusters else "CLUSTER"
        raise BadInput(
            f"{snapshot!r} is not a snapshot: write {example}/{LATEST} for the newest usable backup, "
            f"or an id of the form {example}/TIME-REVISION",
            next=advise("snapshots ls"),
        )
    index = read_backup_index(wiring, cluster, store, warn)
    if name != LATEST:  # an explicit id needs no check of other signatures
        return find_backup(index.manifests, snapshot, cluster, ())
    discount_reasons = find_discount_reasons(wiring, cluster, index)
    latest = find_backup(index.manifests, LATEST, cluster, (), discount_reasons)
    distrust_reasons = {id_: reason for id_, reason in discount_reasons.items() if id_ not in index.quarantined}
    for each in list_untrusted_backups(index.manifests, distrust_reasons, (latest,)):
        description = show_on_one_line(each.describe_with_hint(time.time()))
        warn(f"warning: {snapshot} is {latest.id}. The newer backup {description}.")
    return latest


def find_discount_reasons(wiring: Wiring, cluster: str, index: BackupIndex) -> Mapping[str, str]:
    """Return why backups are quarantined or untrusted, by id.

    Manifests that themselves say they do not count are left out.
    """
    return {**index.quarantined, **find_untrusted_backups(index.manifests, wiring.find_signers(cluster))}


def find_distrust(wiring: Wiring, manifest: Manifest) -> UntrustedBackup | None:
    """Return why the signature of a backup does not count; None if it counts."""
    reason = find_untrusted_backups((manifest,), wiring.find_signers(manifest.cluster)).get(manifest.id)
    return UntrustedBackup(manifest, reason) if reason else None


def list_counting_backups(wiring: Wiring, cluster: str) -> list[Manifest]:
    """List the backups in all stores that count, the oldest first."""
    index = read_backup_index(wiring, cluster, "")
    discount_reasons = find_discount_reasons(wiring, cluster, index)
    return [each for each in index.manifests if each.counts and each.id not in discount_reasons]


def read_marks(wiring: Wiring, manifest: Manifest, store: str) -> MarkState:
    return read_backup_index(wiring, manifest.cluster, store).standing(manifest)


def read_backup_index(
    wiring: Wiring, cluster: str, store: str, warn: Callable[[str], None] = lambda _: None
) -> BackupIndex:
    """List the backups in the store of this name, or else in all that answer."""
    store_settings = wiring.settings.get_store(cluster, store)
    if not store:
        return wiring.read_joined_index(store_settings, cluster, warn)
    return wiring.read_backup_index(wiring.named_stores.at(store_settings), store_settings, cluster)


def list_holding_stores(wiring: Wiring, manifest: Manifest, store: str) -> tuple[list[str], dict[str, QuorateError]]:
    """Name the store that a person has named, or else all that have the backup. Add the errors of the others."""
    stores = wiring.list_stores(manifest.cluster)
    if store or len(stores) == 1:
        return [store], {}
    listings, errors = ask_stores(stores, lambda each: wiring.stores.at(each).ls(manifest.manifest_key))
    return [name for name, listing in listings.items() if listing] or [""], errors


# Find the backup and the moment that a person names with `--at` or `--revision`, and open its snapshot.


def find_snapshot_at(
    wiring: Wiring, snapshot: str, choice: MomentChoice | None, store: str, *, warn: Callable[[str], None]
) -> tuple[Manifest, Moment | None]:
    """Find a moment and the backup that it is folded from; without a choice, find only the backup.

    With a choice, `snapshot` is a cluster, `CLUSTER/latest`, or the id of the backup to fold. `warn` receives a line
    if the moment is not simply the one that was asked for, or if most keys are gone.
    """
    if choice is None:
        return find_snapshot(wiring, snapshot, store, warn=warn), None
    cluster, slash, name = snapshot.partition("/")
    log = wiring.open_change_log(cluster, store)
    log = replace(log, read_backup_index=lambda _objects, _cluster: read_backup_index(wiring, cluster, store, warn))
    backups = (find_snapshot(wiring, snapshot, store, warn=warn),) if slash and name != LATEST else log.read_backups()
    if slash and name != LATEST:
        log = replace(log, signers=log.signers.add_signer(backups[0].signature))
    found = log.resolve_moment(choice, backups)
    survey = read_moment_survey(log, found, wiring.settings.get_cluster(cluster).backup.shrink_percent)
    for line in filter(None, (*survey.notes, survey.suspicion)):
        warn(f"warning: {show_on_one_line(line)}")
    return found.manifest, found.moment


def open_snapshot_at(
    wiring: Wiring, backup: Manifest, moment: Moment | None, store: str, tick: Heartbeat = lambda _: None
) -> AbstractContextManager[StoredSnapshot | FoldedSnapshot]:
    """Open the snapshot of a moment or of a backup in this process."""
    cluster = backup.cluster
    return open_snapshot(
        wiring.choose_stores(store).at(wiring.settings.get_store(cluster, store)),
        wiring.cipher,
        backup,
        wiring.settings.get_cluster(cluster).backup.identities,
        moment,
        signers=wiring.find_signers(cluster),
        directory=wiring.fold_directory,
        tick=tick,
    )
