"""Fetch a backup in this process: to write it to a file, or to verify it."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Protocol

from activities.cluster.bundle_reader import read_bundle
from activities.continuous.moment_snapshot import FoldedSnapshot
from activities.durable_files import create_file, remove_parts
from activities.path_checks import path_exists
from activities.streams.pipeline import drain_stream, report_chunks
from quorate.backup.catalogue import Manifest
from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput, Corrupt, Refusal
from quorate.common.times import format_compact_time
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.remote.command import Ticket
from quorate.restore.by_hand import RestoreByHand, plan_restore_by_hand
from worker.runtime.wiring import Wiring
from worker.service.answer import ABSENT, Answer
from worker.service.backup.lookup import (
    find_distrust,
    find_snapshot_at,
    list_holding_stores,
    open_snapshot_at,
    read_marks,
)
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome
from worker.service.shared_answers import MomentAnswer, build_moment_answer
lazy from activities.continuous.moment_search import warn_of_leased_keys
lazy from worker.service.diagnosis.cluster_health import survey_cluster

# Fetch the snapshot or the bundle of a backup, verify it, and write it into a new file.


@dataclass(frozen=True, slots=True)
class Pull:
    """A trusted backup, the name of its store, and the files to write by the key of their step."""

    manifest: Manifest
    store: str  # "" reads whichever of several stores has the backup
    files: Mapping[str, Path]
    moment: Moment | None = None  # whose snapshot is written in place of the backup's

    @property
    def step_titles(self) -> dict[str, str]:
        titles = {step: f"Fetch and verify the {step}" for step in self.files}
        is_folded = self.moment and "snapshot" in titles
        return titles | ({"snapshot": "Make a snapshot of the moment from the change log"} if is_folded else {})


def prepare_pull(
    wiring: Wiring,
    snapshot: str,
    *,
    snapshot_file: Path | None,
    bundle_file: Path | None,
    store: str,
    answer: CheckedSnapshot,
    warn: Callable[[str], None],
    choice: MomentChoice | None = None,
) -> Pull:
    """Find the backup, and the moment if one is chosen. BadInput if one of the files exists."""
    manifest, moment = find_trusted_snapshot(
        wiring, snapshot, choice, store, answer=answer, warn=warn, is_recovery=True
    )
    answer.file = snapshot_file
    files = {step: path for step, path in (("bundle", bundle_file), ("snapshot", snapshot_file)) if path}
    for path in files.values():
        require_new_file(path)
    names = wiring.settings.get_cluster(manifest.cluster).backup.stores
    return Pull(manifest, store or (names[0] if len(names) == 1 else ""), files, moment)


def pull_backup(wiring: Wiring, pull: Pull, progress: Progress, answer: CheckedSnapshot) -> Manifest:
    """Write the files, and return the manifest that describes the snapshot."""
    manifest, cluster = pull.manifest, pull.manifest.cluster
    answer.moment = build_moment_answer(pull.moment) or ABSENT
    if path := pull.files.get("bundle"):
        with progress.track_step("bundle"):
            store = wiring.choose_stores(pull.store).at(wiring.settings.get_store(cluster, pull.store))
            pieces = read_bundle(
                store, wiring.cipher, manifest, wiring.settings.get_cluster(cluster).backup.identities
            )
            write_new_file(path, report_chunks(pieces, "written", progress.report_activity))
        answer.bundle = path
    if path := pull.files.get("snapshot"):
        with progress.track_step("snapshot"), open_snapshot_at(wiring, manifest, pull.moment, pull.store) as snapshot:
            write_new_file(path, report_chunks(snapshot.read_chunks(), "written", progress.report_activity))
            manifest = snapshot.manifest
    answer.mark_sound(manifest)
    return manifest


def write_new_file(path: Path, pieces: Iterator[bytes]) -> None:
    """Write the file to disk completely before it gets its name; never overwrite another."""
    require_new_file(path)
    with map_write_errors(path):
        remove_parts(path)
        create_file(path, pieces)


def require_new_file(path: Path) -> None:
    if path_exists(path):
        raise BadInput(f"{path} already exists; nothing was written")


@contextmanager
def map_write_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BadInput(f"{path} cannot be written: {error.strerror}") from error


def plan_steps_by_hand(wiring: Wiring, manifest: Manifest, file: Path) -> RestoreByHand | None:
    """Plan the restore of the file for a cluster without SSH. The survey finds its highest revision."""
    cluster = wiring.settings.get_cluster(manifest.cluster)
    if cluster.has_nodes:
        return None
    seen, token = (
        survey_cluster(wiring, manifest.cluster, cluster),
        f"restore-{format_compact_time(datetime.now(UTC))}",
    )
    steps = plan_restore_by_hand(cluster, seen, manifest, file_name=file.name, token=token)
    warnings = warn_of_leased_keys(
        cluster, seen, manifest.revision, partial(wiring.open_change_log, manifest.cluster, "")
    )
    return replace(steps, notes=(*steps.notes, *(f"WARNING: {each}." for each in warnings)))


# Verify one backup in this process, and mark it as verified or as quarantined.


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


# How work on a backup that runs in this process reports its progress.


class Progress(Protocol):
    """Receives the progress of work. The caller knows the titles of the steps by their keys."""

    def track_step(self, key: str) -> AbstractContextManager[None]:
        """The step runs inside the returned context, and has failed if an exception leaves it."""

    def report_activity(self, text: str) -> None:
        """Receive what the running step does, such as `12 MiB read`. Any thread may call this."""

    def show_note(self, note: str) -> None:
        """Receive the reason why the running step waits."""
