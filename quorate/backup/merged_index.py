"""Merge the indexes of one cluster's backups in several stores."""

from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence

from quorate.backup.catalogue import BackupIndex, Manifest, age
from quorate.backup.marks import UNMARKED, MarkState


def merge_indexes(indexes: Sequence[BackupIndex]) -> BackupIndex:
    """Return every backup once. Where the stores differ about a manifest, the earlier store counts."""
    if len(indexes) == 1:
        return indexes[0]
    manifests: dict[str, Manifest] = {}
    for each in (each for index in indexes for each in index.manifests):
        manifests.setdefault(each.directory, each)
    directories = {directory for index in indexes for directory in index.marks}
    states = [{**{each.directory: UNMARKED for each in index.manifests}, **index.marks} for index in indexes]
    readable = {each.manifest_key for each in manifests.values()}
    return BackupIndex(
        manifests=tuple(sorted(manifests.values(), key=age)),
        damaged=join_reasons(indexes, lambda index: dict(index.damaged)),
        marks={each: merge_marks([found[each] for found in states if each in found]) for each in directories},
        archived=join_reasons(indexes, lambda index: {k: v for k, v in index.archived.items() if k not in readable}),
        unsigned=join_reasons(indexes, lambda index: dict(index.unsigned)),
    )


def merge_distrust(judged: Sequence[tuple[BackupIndex, Mapping[str, str]]]) -> dict[str, str]:
    """Return by id why a backup is untrusted, as judged in the store whose manifest counts."""
    reasons = {
        each.id: untrusted.get(each.id, "") for index, untrusted in reversed(judged) for each in index.manifests
    }
    return {id_: reason for id_, reason in reasons.items() if reason}


def describe_unread_store(name: str, reason: str) -> str:
    return f"The store {name} cannot be read, and may have newer data: {reason}"


def join_reasons(indexes: Sequence[BackupIndex], read: Callable[[BackupIndex], dict[str, str]]) -> dict[str, str]:
    return dict(ChainMap(*map(read, indexes)))


def merge_marks(states: Sequence[MarkState]) -> MarkState:
    """Merge the marks of one backup.

    A quarantine in one store counts for all, because the copies have the same bytes unless a store has damaged them.
    It ends when a copy in another store is verified later.
    """
    verified = max((each.verified for each in states if each.verified and not each.quarantined), default=None)
    quarantined = max((each.quarantined for each in states if each.quarantined), default=None)
    return MarkState(
        verified=max((each.verified for each in states if each.verified), default=None),
        restored=max((each.restored for each in states if each.restored), default=None),
        quarantined=None if quarantined and verified and verified > quarantined else quarantined,
        protected=any(each.protected for each in states),
        released=all(each.released for each in states),
        pruned=all(each.pruned for each in states),
        archived=all(each.archived for each in states),
        bundle_damaged=any(each.bundle_damaged for each in states),
    )
