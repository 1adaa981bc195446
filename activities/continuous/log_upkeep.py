"""The periodic work on a stored change log: copy it to the other stores, merge small segments, remove old ones.

The right to delete is tested before a merge. Without that right, merging would only double the log.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from itertools import islice

from activities.continuous.change_log import UNUSABLE, ChangeLog
from activities.continuous.segments import check_segment
from quorate.common.errors import AlreadyThere, Corrupt, Denied, QuorateError
from quorate.continuous.log_index import Chain, LogIndex
from quorate.continuous.log_retention import (
    compute_keep_limit,
    find_superseded_segments,
    list_expired_records,
    list_expired_segments,
    plan_merges,
)
from quorate.continuous.pacing import compute_listing_pause_s
from quorate.continuous.segment import LOG_FOLDER, SegmentName, format_log_prefix
from quorate.engine.operation_records import find_used_snapshots

LogPlace = tuple[str, int]  # a chain and a revision; the ids of chains sort by their number
TIDY_EVERY_S = 3600.0
EAGER_TIDY_EVERY_S = 900.0  # after a finding, and with copies, which get quarantines only then
WORKERS = 4
REMOVAL_KEYS = 250  # in one call of the store
MERGES_MAX, OBJECTS_MAX = 4, 5000  # in one run and one store; the next run does the rest
PILE_OBJECTS = 100_000  # so many expired objects make each listing slow
DELETE_TEST_FILE = "delete-test"


@dataclass(slots=True)
class UpkeepResult:
    """The numbers of objects that a run has handled, and what is wrong."""

    merged: int = 0
    removed: int = 0
    copied: int = 0
    findings: tuple[str, ...] = ()


@dataclass(slots=True)
class LogUpkeep:
    """The upkeep of one log. The follower writes to all stores, so the copies only need what the upkeep adds."""

    find_used_elsewhere: Callable[[], Collection[str]] = tuple  # backups of open restores that a store may not know
    tidied_at: float | None = None
    tidy_findings: tuple[str, ...] = ()
    refused_pause_s: float = 0.0  # between two runs while the first store refuses to delete, and so only grows
    failed_copies: frozenset[str] = frozenset()  # the stores to which the last run could not copy
    expired: frozenset[str] = frozenset()  # keys that `keep` has released; they are not copied
    unmergeable: dict[SegmentName, str] = field(default_factory=dict)  # by first segment of a group, the finding

    def maintain_log(
        self, log: ChangeLog, copies: Mapping[str, ChangeLog], *, keep_s: float, now: float
    ) -> UpkeepResult:
        """Do what is due. A failure is a finding, and does not stop the work on the other stores."""
        result = UpkeepResult()
        every_s = EAGER_TIDY_EVERY_S if copies or self.tidy_findings else TIDY_EVERY_S
        every_s = every_s if copies else max(every_s, self.refused_pause_s)
        is_due = self.tidied_at is None or not 0 <= now - self.tidied_at < every_s
        if is_due or any(is_answering(copy) for name, copy in copies.items() if name in self.failed_copies):
            tidy = LogTidying(result, keep_s, now, self.find_used_elsewhere)
            with tidy.report_failure("the change log was not merged or shortened"):
                self._tidy_first_store(tidy, log, has_copies=bool(copies))
            copying = LogCopying(log, result, self.expired)
            for name, copy in copies.items():
                tidy.has_more_work |= not copying.copy_log(copy, name) and name not in copying.failed_copies
                if copying.index:
                    with tidy.report_failure(f"the change log in {name} was not shortened"):
                        tidy.tidy_copy(copy, spared=copying.list_wanted_keys())
            self.tidy_findings = (*copying.findings, *tidy.findings, *filter(None, self.unmergeable.values()))
            self.failed_copies = frozenset(copying.failed_copies)
            self.tidied_at = None if tidy.has_more_work else now
        result.findings = self.tidy_findings
        return result

    def _tidy_first_store(self, tidy: LogTidying, log: ChangeLog, *, has_copies: bool) -> None:
        index = log.read_index()
        segment_count = sum(len(chain.segments) for chain in index.chains)
        tidy.findings += islice(index.problems.values(), 3)
        expired = tidy.find_expired_objects(log, index)
        self.expired = frozenset(expired if has_copies else ())
        tidy.check_lock(log, index)
        if not tidy.remove_objects(log, expired) and len(expired) >= PILE_OBJECTS:
            tidy.findings.append(
                f"the store refuses to remove {len(expired)} segments that are older than `keep`, and each listing "
                f"needs time and memory for them: let a rule of the bucket remove them under {LOG_FOLDER}"
            )
        index = index.drop_segments(dict.fromkeys(expired, ""))
        if log.identities or not log.recipients:
            merged = tidy.merge_segments(log, index, self.unmergeable)
            tidy.remove_superseded(log, log.read_index() if merged else index)
        self.refused_pause_s = compute_listing_pause_s(segment_count) if tidy.is_refused else 0.0


@dataclass(slots=True)
class LogTidying:
    """One run of merging and removal."""

    result: UpkeepResult
    keep_s: float
    now: float
    find_used_elsewhere: Callable[[], Collection[str]] = tuple
    findings: list[str] = field(default_factory=list)
    has_more_work: bool = False
    is_refused: bool = False  # a store has refused to delete

    @contextmanager
    def report_failure(self, what: str) -> Iterator[None]:
        try:
            yield
        except QuorateError as error:
            self.findings.append(f"{what}: {error}")

    def tidy_copy(self, copy: ChangeLog, *, spared: Collection[str]) -> None:
        """Shorten a copy. `spared` are the keys that would only be copied again."""
        index = copy.read_index()
        expired = self.find_expired_objects(copy, index)
        self.check_lock(copy, index)
        self.remove_objects(copy, {key: written for key, written in expired.items() if key not in spared})
        if copy.identities or not copy.recipients:
            self.remove_superseded(copy, index)

    def find_expired_objects(self, log: ChangeLog, index: LogIndex) -> dict[str, float]:
        """Find what `keep` releases: by key, when it was written."""
        backups = log.read_backups()
        limit = compute_keep_limit(backups, self.keep_s, self.now)
        segments = list(list_expired_segments(index, backups, limit))
        if segments:
            used = {*find_used_snapshots(log.store, log.cluster), *self.find_used_elsewhere()}
            segments = list(list_expired_segments(index, backups, limit, used))
        return {
            **{each.key: each.not_after for each in segments},
            **{each.key: each.at for each in list_expired_records(index, limit)},
        }

    def check_lock(self, log: ChangeLog, index: LogIndex) -> None:
        """Report if the store refuses to lock the newest segment."""
        newest = index.newest
        if log.lock and newest and newest.not_after + log.lock.keep > self.now:
            try:
                is_locked = bool(log.store.describe_lock(newest.key))
                if not is_locked and (refusal := log.lock_object(newest.key, newest.not_after)):
                    self.findings.append(f"the change log is not locked: {refusal}")
            except Denied as error:
                self.findings.append(f"it is unknown whether the change log is locked: {error}")

    def merge_segments(self, log: ChangeLog, index: LogIndex, unmergeable: dict[SegmentName, str]) -> bool:
        """Merge the groups that are due, and tell whether there were any."""
        planned = {group[0]: group for chain in index.chains for group in plan_merges(chain, self.now)}
        for name in unmergeable.keys() - planned.keys():
            del unmergeable[name]
        if any(unmergeable.values()):  # damage before a full backup is reported by one run only
            newest_at = max((each.created_at.timestamp() for each in log.read_backups()), default=0.0)
            unmergeable |= {name: "" for name in unmergeable if planned[name][-1].not_after < newest_at}
        groups = [group for name, group in planned.items() if name not in unmergeable]
        if not groups:
            return False
        if not may_delete(log):
            self.is_refused = True
            return False
        for group in groups[:MERGES_MAX]:
            try:
                merge_group(log, index, group)
                self.result.merged += len(group)
            except Corrupt, Denied:
                unmergeable[group[0]] = find_damage(log, index, group)
        self.has_more_work |= len(groups) > MERGES_MAX
        return True

    def remove_superseded(self, log: ChangeLog, index: LogIndex) -> None:
        """Remove the segments whose revisions another one has, after that one was read back."""
        for chain in index.chains:
            for larger, smaller in find_superseded_segments(chain).items():
                unlocked = self._select_unlocked(log, {each.key: each.not_after for each in smaller})
                if unlocked and self._read_back(log, larger) and not self.remove_objects(log, unlocked):
                    return

    def _read_back(self, log: ChangeLog, name: SegmentName) -> bool:
        """Tell whether a segment is sound and trusted."""
        try:
            data = log.fetch_object(name.key)
            log.prove_segment(check_segment(data, name.key, log.signers))
        except Denied:
            return False
        except UNUSABLE as error:
            self.findings.append(f"a merged segment is unusable, so the small ones stay: {error}")
            return False
        return True

    def remove_objects(self, log: ChangeLog, written_at: Mapping[str, float]) -> bool:
        """Remove the objects whose lock has ended. Return False if the store refuses; that is its owner's choice."""
        keys = list(self._select_unlocked(log, written_at))
        try:
            for part in (keys[:1], keys[1:OBJECTS_MAX]):  # the first one tests the right to delete
                batches = (part[first : first + REMOVAL_KEYS] for first in range(0, len(part), REMOVAL_KEYS))
                run_side_by_side(log.store.remove_many, batches)
                self.result.removed += len(part)
        except Denied:
            self.is_refused = True
            return False
        self.has_more_work |= len(keys) > OBJECTS_MAX
        return True

    def _select_unlocked(self, log: ChangeLog, written_at: Mapping[str, float]) -> dict[str, float]:
        return {key: at for key, at in written_at.items() if not log.lock or at + log.lock.keep < self.now}


@dataclass(slots=True)
class LogCopying:
    """One run that copies what the other stores lack."""

    log: ChangeLog
    result: UpkeepResult
    expired: Collection[str]
    index: LogIndex | None = None
    findings: list[str] = field(default_factory=list)
    has_found_gap: bool = False
    failed_copies: set[str] = field(default_factory=set)

    def copy_log(self, copy: ChangeLog, name: str) -> bool:
        """Copy all that has not expired, such as merged segments and quarantines. Tell whether nothing is left."""
        try:
            return self.copy_after(copy, name, ("", 0))
        except QuorateError as error:
            self.findings.append(f"the change log was not copied to {name}: {error}")
            self.failed_copies.add(name)
            return False

    def copy_after(self, copy: ChangeLog, name: str, place: LogPlace) -> bool:
        """Copy what follows a place, the records first. Tell whether nothing is left."""
        self.index = self.index or self.log.read_index()
        present = {*self.expired, *(each.key for each in copy.store.ls(format_log_prefix(copy.cluster)))}
        for record in (each for chain in self.index.chains if chain.id >= place[0] for each in chain.records):
            if record.key not in present:
                self.has_found_gap = True
                self._copy_object(copy, record.key, self.log.fetch_object(record.key), record.at)
                self.result.copied += 1
        while True:
            missing = [
                each
                for chain in self.index.chains
                for each in chain.cover
                if (chain.id, each.last) > place and each.key not in present and not is_quarantined(chain, each)
            ]
            self.has_found_gap |= bool(missing)
            if not (unusable := self._copy_segments(copy, missing[:OBJECTS_MAX], present)):
                return len(missing) <= OBJECTS_MAX
            self.findings += (f"a segment was not copied to {name}: {why}" for why in islice(unusable.values(), 3))
            self.index = self.index.drop_segments(unusable)

    def list_wanted_keys(self) -> frozenset[str]:
        chains = self.index.chains if self.index else ()
        segments = frozenset(each.key for chain in chains for each in chain.cover)
        return segments.union(each.key for chain in chains for each in chain.records).difference(self.expired)

    def _copy_segments(self, copy: ChangeLog, names: Iterable[SegmentName], present: set[str]) -> dict[str, str]:
        """Copy segments, and add their keys to `present`. Return by key why some are unusable in their store."""
        unusable: dict[str, str] = {}

        def copy_segment(name: SegmentName) -> None:
            try:
                data = self.log.fetch_object(name.key)
                check_segment(data, name.key, self.log.signers)
            except UNUSABLE as error:
                unusable[name.key] = str(error)
                return
            self._copy_object(copy, name.key, data, name.not_after)
            present.add(name.key)

        self.result.copied += run_side_by_side(copy_segment, names) - len(unusable)
        return unusable

    def _copy_object(self, copy: ChangeLog, key: str, data: bytes, written: float) -> None:
        with suppress(AlreadyThere):
            copy.store.put(key, (data,), lambda _: None)
        if copy.fetch_object(key) != data:
            with suppress(Denied):
                copy.store.remove(key)  # so that the next run does not take it for a copy
            raise Corrupt(f"the store returned other data than was written to {key}")
        copy.lock_object(key, written)


def is_quarantined(chain: Chain, segment: SegmentName) -> bool:
    return any(each.first <= segment.first and segment.last <= each.last for each in chain.quarantines)


def merge_group(log: ChangeLog, index: LogIndex, group: Sequence[SegmentName]) -> None:
    """Store one segment with the revisions of a group.

    It gets this machine's signature, so only trusted segments go into it. If the inventory has no recipients any
    more, encrypted segments stay as they are.
    """
    log = replace(log, identities=log.identities if log.recipients else ())
    first = log.fetch_segment(group[0]).header
    start = first.start
    records = log.read_records(first.chain, start.revision, group[-1].last, index)
    merged = log.encode_segment(start, (transaction for transaction, _ in records))
    if merged.position.chain_hash != log.fetch_segment(group[-1]).header.hash:
        raise Corrupt(f"{merged.key} would have other changes than the segments that it replaces")
    log.prove_segment(check_segment(merged.data, merged.key, log.signers))
    log.store_segment(merged)


def find_damage(log: ChangeLog, index: LogIndex, group: Sequence[SegmentName]) -> str:
    """Say why a group cannot be read; "" if a restore could use it, or if another age key opens it."""
    try:
        for _ in log.read_records(group[0].chain, group[0].first - 1, group[-1].last, index):
            pass
    except Corrupt as error:
        return str(error)
    except Denied:
        return ""
    return ""


def require_answer(log: ChangeLog) -> None:
    """Raise if the store cannot be listed. That costs one request, however long the log is."""
    log.store.ls(format_log_prefix(log.cluster) + DELETE_TEST_FILE)


def is_answering(log: ChangeLog) -> bool:
    with suppress(QuorateError):
        require_answer(log)
        return True
    return False


def may_delete(log: ChangeLog) -> bool:
    """Test the right to delete. Without it, the one test object stays."""
    key = format_log_prefix(log.cluster) + DELETE_TEST_FILE
    with suppress(AlreadyThere):
        log.store.put(key, (b"Quorate tests whether it may delete segments.\n",), lambda _: None)
    try:
        log.store.remove(key)
    except Denied:
        return False
    return True


def run_side_by_side[T](work: Callable[[T], None], items: Iterable[T]) -> int:
    """Do the work for each item, and return their number. The first error cancels what has not begun."""
    with ThreadPoolExecutor(WORKERS, "log-upkeep") as pool:
        return sum(1 for _ in pool.map(work, items))
