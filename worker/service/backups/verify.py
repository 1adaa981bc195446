"""Verify one backup in this process, and mark it as verified or as quarantined."""

from collections.abc import Callable
from pathlib import Path

from activities.continuous.moment_snapshot import FoldedSnapshot
from activities.streams.checksums import drain_stream
from quorate.advice import advise
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import Corrupt, Refusal
from quorate.remote.command import Ticket
from quorate.restore.by_hand import RestoreByHand
from quorate.text.control_characters import show_on_one_line
from worker.runtime.wiring import Wiring
from worker.service.answer import ABSENT, Answer
from worker.service.backups.lookup import find_distrust, list_holding_stores, read_marks
from worker.service.backups.moment_lookup import find_snapshot_at, open_snapshot_at
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome
from worker.service.shared_answers import MomentAnswer, build_moment_answer


class CheckedSnapshot(Answer, heading="quorate snapshots pull"):
    snapshot: str
    ok: bool
    """True if the backup is undamaged."""
    revision: int
    size_bytes: int
    sha256: str
    moment: MomentAnswer = ABSENT
    """The [moment](#a-moment), only with `--at` or `--revision`. `revision`, `size_bytes` and `sha256` then describe
    its snapshot."""
    encrypted: bool
    """True if the backup is encrypted in the store."""
    file: Path | None
    """The file into which the snapshot was written."""
    bundle: Path | None = ABSENT
    """The file into which the bundle was written."""
    by_hand: RestoreByHand = ABSENT
    """The restore of the file, only for a cluster without SSH. `restore_by_member` has the command of each member,
    and `swap` the one that follows it. It also has `served_revision` and `notes`."""
    operation: str = ABSENT
    """The id under which the check is recorded. Only `verify` has this field."""
    cluster: str = ABSENT
    """The name of the cluster. Only `verify` has this field."""

    def mark_sound(self, manifest: Manifest) -> None:
        """Add the fields of a snapshot that was verified completely."""
        self.ok, self.revision = True, manifest.revision
        self.size_bytes, self.sha256 = manifest.size_bytes, manifest.sha256


def verify_snapshot(
    wiring: Wiring, snapshot: str, actor: str, *, store: str, answer: CheckedSnapshot, warn: Callable[[str], None]
) -> Manifest:
    """Verify a snapshot and its bundle. Corrupt if one is damaged; only a damaged snapshot is quarantined."""
    manifest, _ = find_trusted_snapshot(wiring, snapshot, None, store, answer=answer, warn=warn)
    cluster, ticket = manifest.cluster, Ticket(make_operation_id("verify"), 1, 1, "verify", actor)
    identities = wiring.settings.get_cluster(cluster).backup.identities
    answer.update(operation=ticket.operation, cluster=cluster)
    with record_outcome(wiring, ticket.operation, "sound", answer):
        names, _ = list_holding_stores(wiring, manifest, store)
        audited_store = wiring.open_audited_store(cluster, names[0], ticket)
        marks = read_marks(wiring, manifest, names[0])
        try:
            defect = wiring.verify_activities.verify_backup(audited_store, manifest, marks, identities, ticket)
        except Corrupt as error:
            raise Corrupt(f"{manifest.id} is quarantined: {error}", next=advise("snapshots ls", cluster)) from error
        if defect:
            raise Corrupt(f"{manifest.id} is sound, but its bundle is not: {defect}", next=advise("backup", cluster))
    answer.mark_sound(manifest)
    return manifest


def verify_moment(
    wiring: Wiring,
    snapshot: str,
    choice: MomentChoice,
    *,
    store: str,
    answer: CheckedSnapshot,
    warn: Callable[[str], None],
) -> tuple[Manifest, Moment | None]:
    """Fold a moment and check the result. Success gets no mark, because that would be about the backup."""
    backup, moment = find_trusted_snapshot(wiring, snapshot, choice, store, answer=answer, warn=warn)
    with open_snapshot_at(wiring, backup, moment, store) as opened:
        drain_stream(opened.read_chunks())
        if isinstance(opened, FoldedSnapshot):
            opened.check_pages()
        answer.mark_sound(opened.manifest)
        answer.update(cluster=backup.cluster, moment=build_moment_answer(moment))
        return opened.manifest, moment


def find_trusted_snapshot(
    wiring: Wiring,
    snapshot: str,
    choice: MomentChoice | None,
    store: str,
    *,
    answer: CheckedSnapshot,
    warn: Callable[[str], None],
    is_recovery: bool = False,
) -> tuple[Manifest, Moment | None]:
    """Find a backup, and the moment if one is chosen. Refusal if its signer is not trusted.

    A recovery only warns if the inventory has no `trust`, because it may run on a new machine.
    """
    manifest, moment = find_snapshot_at(wiring, snapshot, choice, store, warn=warn)
    answer.update(snapshot=manifest.id, ok=False, encrypted=manifest.encryption is not None)
    if untrusted := find_distrust(wiring, manifest):
        if not is_recovery or wiring.settings.get_cluster(manifest.cluster).trust:
            advice = advise("snapshots ls", manifest.cluster)
            if untrusted.signer_key:
                advice = advise("snapshots show", manifest.id, comment="shows how to trust its signer")
            raise Refusal(f"{manifest.id}: {untrusted.reason}", next=advice)
        warn(f"warning: {show_on_one_line(untrusted.describe_with_hint(0))}.")
    return manifest, moment
