"""Fetch the snapshot or the bundle of a backup, verify it, and write it into a new file."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from activities.cluster.bundle_reader import read_bundle
from activities.durable_files import create_file, remove_parts
from activities.path_checks import path_exists
from quorate.backup.catalogue import Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.errors import BadInput
from quorate.restore.by_hand import RestoreByHand, plan_restore_by_hand
from quorate.text.times import format_compact_time
from worker.runtime.wiring import Wiring
from worker.service.answer import ABSENT
from worker.service.backups.moment_lookup import open_snapshot_at
from worker.service.backups.progress import Progress
from worker.service.backups.verify import CheckedSnapshot, find_trusted_snapshot
from worker.service.shared_answers import build_moment_answer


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
            write_new_file(path, progress.count_bytes(pieces, "written"))
        answer.bundle = path
    if path := pull.files.get("snapshot"):
        with progress.track_step("snapshot"), open_snapshot_at(wiring, manifest, pull.moment, pull.store) as snapshot:
            write_new_file(path, progress.count_bytes(snapshot.read_chunks(), "written"))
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
    from activities.continuous.lease_survey import warn_of_leased_keys
    from worker.service.health.cluster_health import survey_cluster  # other clusters need no survey

    seen, token = (
        survey_cluster(wiring, manifest.cluster, cluster),
        f"restore-{format_compact_time(datetime.now(UTC))}",
    )
    steps = plan_restore_by_hand(cluster, seen, manifest, file_name=file.name, token=token)
    warnings = warn_of_leased_keys(
        cluster, seen, manifest.revision, partial(wiring.open_change_log, manifest.cluster, "")
    )
    return replace(steps, notes=(*steps.notes, *(f"WARNING: {each}." for each in warnings)))
