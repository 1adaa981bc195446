"""What a moment of the change log adds to the plan of a restore."""

import hashlib
from collections.abc import Iterator
from dataclasses import replace

from quorate.backup.catalogue import FOLD_FOLDER, Manifest
from quorate.cluster.data_source import MemberSource
from quorate.cluster.state import ClusterState, get_answer
from quorate.common.advice import advise
from quorate.common.quantities import format_count
from quorate.continuous.changes import Moment
from quorate.continuous.log_moments import describe_moment_in_utc
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.continuous.moment_survey import MomentSurvey
from quorate.engine.approved_plan import NO_SNAPSHOT, MomentSource, SnapshotRef, Step
from quorate.engine.recovery_option import RecoveryOption, build_restore_option
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.inventory.models import Cluster

MOMENT_OPTION, BEFORE_SHRINK_OPTION = "moment", "before-shrink"
FOLD_STEP = Step(
    "fold",
    "Make a snapshot of the moment from the change log",
    "moment.fold",
    "cluster",
    undo="moment.discard",
    patience_s=3600,
    expected_s=5,
)
DISCARD_FOLD_STEP = Step(
    "discard-fold", "Remove the folded snapshot from the store", "moment.discard", "cluster", patience_s=120
)


def get_fold_prefix(cluster: str) -> str:
    """Return where folded snapshots lie in a store. They have no manifest, so nothing takes them for a backup."""
    return f"{cluster}/{FOLD_FOLDER}"


def build_moment_source(survey: MomentSurvey) -> MomentSource:
    """Build what is approved. A moment at the revision of its backup needs no chain, however it was found."""
    is_backup = survey.moment.revision == survey.backup.revision
    moment = replace(survey.moment, chain="", chain_hash="") if is_backup else survey.moment
    return MomentSource(moment, survey.backup.manifest_key, hash_manifest(survey.backup))


def hash_manifest(manifest: Manifest) -> str:
    return hashlib.sha256(manifest.encode()).hexdigest()


def build_moment_snapshot_ref(survey: MomentSurvey, settings: Cluster) -> SnapshotRef:
    """Build a placeholder for the snapshot that the step `fold` makes. It has no key, so it cannot be staged."""
    backup = survey.backup
    recipients = settings.backup.recipients or backup.recipients
    return replace(
        NO_SNAPSHOT,
        id=backup.id,
        revision=survey.moment.revision,
        cluster_id=survey.origin.cluster_id,
        created_at=backup.created_at.isoformat(),
        etcd_version=backup.version,
        recipients=recipients,
        identities=settings.backup.identities,
    )


def describe_lost_writes(survey: MomentSurvey, seen: ClusterState) -> Iterator[str]:
    yield from survey.notes
    yield from (f"warning: {each}" for each in survey.warnings)
    if (newest := find_newer_moment(seen, survey.moment.revision)) and newest.chain == survey.moment.chain:
        yield f"the change log continues to {describe_moment_in_utc(newest)}; it stays in the store"
    if survey.lost_writes:
        yield "the first writes that are lost, without heartbeats and events:"
        yield from (f"  {each}" for each in survey.lost_writes)


def find_newer_moment(seen: ClusterState, revision: int) -> Moment | None:
    """Return the newest moment of the change log if it is after this revision.

    Its time comes from the name of a segment. If the plan has read the same revision, the time is taken from there.
    """
    latest = get_answer(seen.writes.latest_moment, None)
    if latest is None or latest.revision <= revision:
        return None
    read = seen.restore.moment_survey.moment if seen.restore.moment_survey else latest
    return read if (read.chain, read.revision) == (latest.chain, latest.revision) else latest


def describe_saved_writes(backup: Manifest, seen: ClusterState) -> Iterator[str]:
    """Say what `--at latest` would save, compared with the backup that its moment is folded from."""
    moment = find_newer_moment(seen, backup.revision)
    if moment and moment.backup == backup.id and get_chain_cluster_id(moment.chain) == backup.cluster_id:
        count = moment.revision - backup.revision
        yield (
            f"`--at latest` would save {format_count(count, 'revision')} of these: the change log reaches "
            f"{describe_moment_in_utc(moment)}"
        )


def offer_moment_before_shrink(
    cluster: str, survey: MomentSurvey | None, ways: tuple[RecoveryOption, ...]
) -> tuple[RecoveryOption, ...]:
    """If the moment is suspect, offer the revision before the deletions in place of the newest moment."""
    if survey is None or not survey.suspicion:
        return ways
    revision = survey.revision_before_shrink
    before = build_restore_option(
        BEFORE_SHRINK_OPTION,
        f"restore revision {revision}, the last one before the keys were deleted",
        RestoreSource("before the deletion", WriteLoss(f"after revision {revision}"), revision=revision),
        advise("restore", cluster, "--snapshot", survey.backup.id, "--revision", str(revision)),
    )
    others = [way for way in ways if way.id not in {MOMENT_OPTION, BEFORE_SHRINK_OPTION}]
    place = next((number for number, way in enumerate(others) if way.id == "backup"), len(others))
    return (*others[:place], before, *others[place:])


def warn_of_deletions(cluster: str, source: MemberSource | None, seen: ClusterState) -> Iterator[str]:
    """Warn that the present data of a member may lack the same keys as the newest moment."""
    if source and not source.operation and (survey := get_answer(seen.writes.suspect_moment, None)):
        yield (
            f"the data of {source.member} may contain a large deletion, as the newest moment does "
            f"({survey.suspicion}); `{advise('changes', cluster)}` shows how to take it back"
        )
