"""The answers that list backups, and those of the operations that take, verify and prune them."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from worker.service.answer import Answer
from worker.service.json.results import ResultAnswer

if TYPE_CHECKING:
    from worker.service.backup.listing import BackupList
    from worker.service.backup.retention import PrunePreview


class BackupAnswer(ResultAnswer, heading="quorate backup"):
    operation: str
    outcome: str
    """`verified` if all is well. A `degraded` backup counts but has findings. A `suspect` backup shows that the
    cluster has shrunk or fallen back, and does not count."""
    snapshot: str
    member: str
    """The member that sent the snapshot."""
    revision: int
    size_bytes: int
    sha256: str
    key: str
    """The name of the object in the store."""
    stored_bytes: int
    stored_sha256: str
    """The SHA-256 of that object."""
    duration_s: float
    findings: Sequence[str]
    """Sentences that say why the backup is degraded or suspect."""
    notes: Sequence[str]


class ListedBackup(Answer):
    snapshot: str
    created_at: datetime
    outcome: str
    """How the backup ended, as in `quorate backup`."""
    revision: int
    cluster_id: str
    """The id of the cluster from which it was taken."""
    etcd_version: str
    """The version of the member that sent it."""
    size_bytes: int
    sha256: str
    stored_bytes: int
    verified_at: datetime | None
    """The last time at which it was fetched and verified again."""
    restored_at: datetime | None
    """The last time at which a restore proved it."""
    quarantined_at: datetime | None
    """The time at which it was found to be damaged."""
    bundle_damaged: bool
    """True if its bundle is missing, or was found to be damaged."""
    protected: bool
    """True if the retention may not remove it."""
    doubted: str | None
    """Why Quorate does not trust this backup: no trusted key has signed it, or it is quarantined. It is null if there
    is no such reason."""
    missing_in: Sequence[str]
    """The stores to which the daemon has not delivered it completely yet."""


class UndeliveredAnswer(Answer):
    cluster: str
    """The name of the cluster."""
    store: str
    """The name of the store."""
    snapshots: Sequence[str]
    """The ids of the backups that it lacks in whole or in part."""
    log_after_revision: int | None
    """The revision after which its change log is incomplete."""
    error: str
    """Why the last delivery has failed."""


class BackupListAnswer(Answer, heading="quorate snapshots ls"):
    snapshots: Sequence[ListedBackup]
    """One object for each backup, with the newest first."""
    damaged: Mapping[str, str]
    """Manifests and marks that are invalid. Each key is the name of an object in the store, and its value is the
    reason."""
    archived: Mapping[str, str]
    """Objects that the store has moved to an archive and that cannot be read now, in the same form."""
    compared_at: Mapping[str, datetime]
    """For each cluster, the time at which the list was last compared with the store."""
    undelivered: Sequence[UndeliveredAnswer]
    """What the daemon of this machine has not delivered yet, for each store that lacks something."""
    unread_stores: Mapping[str, str]
    """For each store that cannot be read while another one can, the reason."""


def build_backup_list_answer(backup_list: BackupList) -> BackupListAnswer:
    reasons, lacking_stores, clusters = backup_list.discount_reasons, backup_list.lacking_stores, backup_list.clusters
    return BackupListAnswer(
        snapshots=[
            ListedBackup.build_from(
                manifest,
                snapshot=manifest.id,
                etcd_version=manifest.source.version,
                verified_at=marks.verified,
                restored_at=marks.restored,
                quarantined_at=marks.quarantined,
                bundle_damaged=marks.bundle_damaged,
                protected=marks.protected,
                doubted=reasons.get(manifest.id),
                missing_in=lacking_stores.get(manifest.id, []),
            )
            for manifest, marks in backup_list.backups
        ],
        damaged=backup_list.damaged_objects,
        archived=backup_list.archived_objects,
        compared_at={name: each.compared_at for name, each in clusters.items()},
        undelivered=[
            UndeliveredAnswer.build_from(gap, cluster=name, log_after_revision=gap.log_revision)
            for name, each in clusters.items()
            for gap in each.gaps
        ],
        unread_stores={store: reason for each in clusters.values() for store, reason in each.unread_stores.items()},
    )


class VerificationAnswer(ResultAnswer, heading="quorate snapshots verify"):
    """If you name one backup or a moment, the object has [the fields of `snapshots pull`](#quorate-snapshots-pull).

    If you name a cluster, it has these fields. With `--restore`, it has [the fields of a proof](#a-proof) instead of
    the three about verified backups.
    """

    operation: str
    outcome: str
    """`sound`, `unsound` if something is damaged, or `degraded` if something could not be checked."""
    verified: Sequence[str]
    """The ids of the backups that were verified in this run."""
    verified_bytes: int
    """The total size of those backups."""
    log_proved: Sequence[str]
    """The ids of the backups that have proved the change log before them in this run."""
    quarantined: Sequence[str]
    """The ids of the backups that were found damaged."""
    damage: Sequence[str]
    """One text for each damage that nobody has accepted. It is the same in every run that finds that damage."""
    newest: str
    """The newest backup that counts after this run."""
    findings: Sequence[str]
    notes: Sequence[str]


class ProofAnswer(ResultAnswer, heading="A proof"):
    outcome: str
    """`proved`, `degraded` if the proof has findings, or `unsound`."""
    snapshot: str
    """The backup that was restored. It is empty if no proof was due."""
    restored_bytes: int
    """The size of the data that was restored in the sandbox."""
    duration_s: float
    facts: Mapping[str, Any]
    """What the proof has observed, as texts by name. `namespaces` and `secrets` count the objects of the backup, and
    `moment_namespaces` and `moment_secrets` those of the moment."""
    times: Mapping[str, Any]
    """For each step, when it was done."""
    unserved: str | None
    """Why no API server in the sandbox could serve the restored data. It is empty if one did, and null if none was
    asked for."""


class RetentionAnswer(Answer):
    snapshot: str
    created_at: datetime
    stored_bytes: int
    remove: bool
    """True if the retention removes it."""
    reasons: Sequence[str]
    """The reasons why it stays."""


class StrayAnswer(Answer):
    directory: str
    """The name of the directory."""
    size_bytes: int
    """The size of its contents."""
    remove: bool
    """True if it can be removed."""
    reason: str
    """The reason why it stays."""


class PruneAnswer(ResultAnswer, heading="quorate snapshots prune"):
    backups: Sequence[RetentionAnswer] = ()
    """What the retention decides about each backup. The field is there without `--confirm`."""
    found: Sequence[StrayAnswer] = ()
    """Directories in the store that hold no complete backup, such as the remains of a failed upload. The field is
    there without `--confirm`."""
    operation: str | None
    """The id of the operation. Without `--confirm`, this field and the following ones are null."""
    outcome: str | None
    """`pruned`, or `incomplete` if there are findings."""
    removed: Sequence[str] | None
    """The ids of the backups that were removed."""
    strays: Sequence[str] | None
    """The directories without a complete backup that were removed."""
    freed_bytes: int | None
    """The space that was freed in the store."""
    kept: int | None
    """The number of backups that stay."""

    def add_preview(self, preview: PrunePreview) -> None:
        self.backups = [
            RetentionAnswer.build_from(
                each.manifest, snapshot=each.manifest.id, remove=not each.stays, reasons=each.stays
            )
            for each in preview.decisions
        ]
        self.found = [
            StrayAnswer.build_from(each, remove=not each.stays, reason=each.stays) for each in preview.strays
        ]
