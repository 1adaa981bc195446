"""Find the backup and the moment that a person names with `--at` or `--revision`, and open its snapshot."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace

from activities.continuous.moment_search import read_moment_survey
from activities.continuous.moment_snapshot import FoldedSnapshot, StoredSnapshot, open_snapshot
from quorate.backup.catalogue import LATEST, Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.converge import Heartbeat
from quorate.text.control_characters import show_on_one_line
from worker.runtime.wiring import Wiring
from worker.service.backups.lookup import find_snapshot, read_backup_index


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
