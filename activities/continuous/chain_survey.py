"""Compare the store with the chain that a follower writes. Every function blocks."""

from contextlib import suppress
from dataclasses import dataclass, field

from activities.continuous.change_log import ChangeLog, select_path
from quorate.backup.catalogue import Manifest
from quorate.continuous.backup_triggers import ChainBase, find_chain_base, find_suspect_backup
from quorate.continuous.lost_segments import LostSegments, find_lost_segments
from quorate.continuous.segment import format_log_prefix, parse_segment_key
from quorate.errors import QuorateError
from quorate.etcd.key_ranges import find_common_prefix


@dataclass(frozen=True, slots=True)
class ChainSurvey:
    """The result of a listing of the whole log."""

    is_current: bool = True  # false once the store has another chain, or has lost a part of this one
    loss: LostSegments | None = None
    base: ChainBase = field(default_factory=ChainBase)
    suspect: Manifest | None = None  # the newest backup, if it is suspect
    backup_ids: frozenset[str] = frozenset()  # of the backups whose revision the log had reached
    segment_count: int = 0
    newest_first: int = 1  # the first revision of the newest segment, or of the next one if there is none


def survey_chain(log: ChangeLog, chain_id: str, stored_revision: int) -> ChainSurvey:
    """List the whole log. A listing can miss segments that are being merged, so a loss has to show twice."""
    survey = _survey_once(log, chain_id, stored_revision)
    return _survey_once(log, chain_id, stored_revision) if survey.loss else survey


def _survey_once(log: ChangeLog, chain_id: str, stored_revision: int) -> ChainSurvey:
    index = log.read_index()
    sound, counting = _read_sound_backups(log), log.read_backups()  # in this order, no new backup is overlooked
    loss = find_lost_segments(index, counting, chain_id=chain_id, stored_revision=stored_revision)
    chain = index.chains[-1] if index.chains else None
    if loss or not chain or chain.id != chain_id or chain.end:
        return ChainSurvey(is_current=False, loss=loss)
    base = find_chain_base(index, chain, counting)
    if base.backup and chain.named_backups.isdisjoint(each.id for each in counting):
        with suppress(QuorateError):  # the next survey tries again
            log.store.remove_many(
                [each.key for each in chain.proofs if each.backup and each.last == base.backup.revision]
            )
            log.name_backup(chain_id, base.backup)
    return ChainSurvey(
        base=base,
        suspect=find_suspect_backup(chain, sound),
        backup_ids=frozenset(each.id for each in sound if each.revision <= stored_revision),
        segment_count=sum(len(each.segments) for each in index.chains),
        newest_first=chain.cover[-1].first if chain.cover else chain.base_revision + 1,
    )


def list_reached_backups(log: ChangeLog, revision: int) -> frozenset[str]:
    """List the ids of the backups up to a revision, suspect ones included."""
    return frozenset(each.id for each in _read_sound_backups(log) if each.revision <= revision)


def _read_sound_backups(log: ChangeLog) -> tuple[Manifest, ...]:
    return log.read_backup_index(log.store, log.cluster).sound()


def find_newest_first(log: ChangeLog, chain_id: str, *, first: int, last: int) -> int:
    """Return the first revision of the segment that has `last`; 0 unless segments lead there from `first`.

    It lists only the names that begin with the digits which both revisions share.
    """
    if last < first:
        return first
    digits = find_common_prefix((f"{first:012d}", f"{last:012d}"), "")
    listing = log.store.ls(f"{format_log_prefix(log.cluster)}{chain_id}/{digits}")
    names = [name for each in listing if (name := parse_segment_key(each.key))]
    path = select_path(sorted(names, key=lambda each: (each.first, each.last)), first - 1, last)
    return path[-1].first if path and path[-1].last >= last else 0
