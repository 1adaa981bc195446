"""Find the backup that a command names."""

import time
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput
from quorate.text.control_characters import show_on_one_line
from worker.cli.common import completion
from worker.cli.common.output import print_warning

if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.backup.catalogue import BackupIndex, Manifest
    from worker.runtime.wiring import Wiring

SnapshotId = Annotated[
    str,
    typer.Argument(
        metavar="SNAPSHOT",
        help="This is an id from `quorate snapshots ls`, or CLUSTER/latest.",
        autocompletion=completion.complete_snapshots,
    ),
]


def find_snapshot(wiring: "Wiring", snapshot: str, store: str) -> "Manifest":
    """Find a snapshot by its id or by `CLUSTER/latest`. BadInput lists the newest."""
    from quorate.backup.catalogue import LATEST, find_backup
    from quorate.backup.untrusted_backups import list_untrusted_backups

    cluster, slash, name = snapshot.partition("/")
    if not slash:
        named = cluster if cluster in wiring.settings.inventory.clusters else "CLUSTER"
        raise BadInput(
            f"{snapshot!r} is not a snapshot: write {named}/{LATEST} for the newest usable backup, "
            f"or an id of the form {named}/TIME-REVISION",
            next="quorate snapshots ls",
        )
    shelf = read_backup_index(wiring, cluster, store)
    if name != LATEST:  # an explicit id needs no check of other signatures
        return find_backup(shelf.manifests, snapshot, cluster, ())
    discounted = find_discounted_snapshots(wiring, cluster, shelf)
    latest = find_backup(shelf.manifests, LATEST, cluster, (), discounted)
    untrusted = {id_: reason for id_, reason in discounted.items() if id_ not in shelf.quarantined}
    for each in list_untrusted_backups(shelf.manifests, untrusted, (latest,)):
        newer = show_on_one_line(each.describe_with_hint(time.time()))
        print_warning(f"warning: {snapshot} is {latest.id}. The newer backup {newer}.")
    return latest


def find_discounted_snapshots(wiring: "Wiring", cluster: str, shelf: "BackupIndex") -> "Mapping[str, str]":
    """Return why backups are quarantined or untrusted, by id.

    Manifests that themselves say they do not count are left out.
    """
    from quorate.backup.manifest_signature import find_untrusted_backups

    trust = wiring.settings.cluster(cluster).trust
    return {**shelf.quarantined, **find_untrusted_backups(shelf.manifests, trust, wiring.signatures)}


def read_backup_index(wiring: "Wiring", cluster: str, store: str) -> "BackupIndex":
    settings = wiring.settings.store(cluster, store)
    return wiring.catalogued(settings, cluster).look(wiring.stores.at(settings))
