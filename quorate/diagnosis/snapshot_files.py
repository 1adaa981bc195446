"""Offer the snapshot files that were found on the nodes, or a file of the user, as ways to recover."""

from quorate.advice import Advice, advise
from quorate.backup.snapshot_file import FoundSnapshot
from quorate.cluster.state import ClusterState
from quorate.engine.recovery_option import RecoveryOption, build_restore_option
from quorate.errors import NoAnswer
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.text.quantities import format_size
from quorate.text.times import format_utc_minute

FOUND_FILE_OPTION, OWN_FILE_OPTION = "found-file", "own-file"
OFFERED_FILES_MAX = 3
UNKNOWN_LOSS = WriteLoss("after the file was saved, at an unknown time")


def list_found_snapshots(seen: ClusterState) -> tuple[FoundSnapshot, ...]:
    """List the files of all nodes, the last modified first."""
    answers = (seen.outage.snapshot_files or {}).values()
    found = (file for each in answers if not isinstance(each, NoAnswer) for file in each)
    return tuple(sorted(found, key=lambda each: (-each.modified_at, str(each.location))))


def offer_snapshot_files(cluster: str, seen: ClusterState, *, has_other_source: bool) -> tuple[RecoveryOption, ...]:
    """Offer the last modified files. They come after other sources, because only a plan reads their revision."""
    found = list_found_snapshots(seen)
    if found or has_other_source:
        return tuple(offer_found_file(cluster, each) for each in found[:OFFERED_FILES_MAX])
    what = "restore a snapshot file of your own, such as one of `etcdctl snapshot save`"
    source = RestoreSource("your own snapshot file", UNKNOWN_LOSS)
    return (build_restore_option(OWN_FILE_OPTION, what, source, advise_own_file(cluster)),)


def offer_found_file(cluster: str, file: FoundSnapshot) -> RecoveryOption:
    modified = format_utc_minute(file.modified_at)
    what = f"restore the file {file.location}, which has {format_size(file.size_bytes)} and was modified {modified}"
    source = RestoreSource(f"a file dated {modified}", UNKNOWN_LOSS, modified_at=file.modified_at)
    advice = advise("restore", cluster, "--snapshot", str(file.location))
    return build_restore_option(FOUND_FILE_OPTION, what, source, advice, file.location.member)


def advise_own_file(cluster: str) -> Advice:
    return advise("restore", cluster, "--snapshot", "FILE", comment="a snapshot file here, or MEMBER:/PATH")


def omit_planned_file(ways: tuple[RecoveryOption, ...], location: str) -> tuple[RecoveryOption, ...]:
    """Leave out what is no other way for a person who has named this file."""
    return tuple(way for way in ways if way.id != OWN_FILE_OPTION and location not in way.advice.arguments)
