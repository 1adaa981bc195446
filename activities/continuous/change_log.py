"""The change log of one cluster in one store: write it, list it, find a moment in it, and read it."""

import math
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice

from activities.continuous.segments import (
    READERS,
    CheckedSegment,
    KeptSegments,
    OpenedSegment,
    check_segment,
    decode_body,
    decrypt_body,
    encode_segment,
    find_other_signer,
    open_segments_ahead,
)
from activities.engine.services import Services
from quorate.backup.catalogue import BackupIndex, Manifest, load_backup_index, read_small_object
from quorate.backup.signatures import find_untrusted_backups
from quorate.backup.signers import TrustedSigners, sign_line
from quorate.common.advice import advise
from quorate.common.errors import AlreadyThere, Archived, Corrupt, Denied, Missing
from quorate.continuous.changes import KeyTotals, Moment, RestoredState, Transaction, TransactionReader
from quorate.continuous.log_index import Chain, LogIndex, build_log_index, select_cover
from quorate.continuous.log_moments import MomentFinder, ResolvedMoment, advise_revision
from quorate.continuous.log_records import (
    RECORD_KEY,
    RECORD_NAMESPACE,
    InferredBeginning,
    LogRecord,
    RecordKind,
    build_unread_quarantine,
    format_chain_id,
    get_chain_cluster_id,
    get_chain_number,
    infer_beginning,
    parse_log_record,
)
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import (
    SEGMENT_BYTES_MAX,
    EncodedSegment,
    LogPosition,
    SegmentHeader,
    SegmentName,
    build_first_position,
    compute_first_hash,
    format_log_prefix,
    parse_segment_key,
)
from quorate.inventory.backup_policy import Lock
from quorate.inventory.stores import Store
from quorate.ports import Cipher, KeySigner, ObjectStore, StoredObject
from quorate.remote.command import Ticket

RECENT_KEYS_MAX = 256
INFERRING_SEGMENTS_MAX = 10
UNUSABLE = (Corrupt, Missing, Archived)  # errors of one object, after which another object may do

KnownRecords = dict[str, tuple[object, LogRecord]]  # by key: the version that was checked, and its content


@dataclass(frozen=True)
class ChangeLog:
    """Every method blocks, and may be called from several threads."""

    store: ObjectStore
    cluster: str
    cipher: Cipher
    signers: TrustedSigners
    load_key: Callable[[], KeySigner]
    recipients: tuple[str, ...] = ()
    identities: tuple[str, ...] = ()
    lock: Lock | None = None
    read_backup_index: Callable[[ObjectStore, str], BackupIndex] = load_backup_index
    known_records: KnownRecords = field(default_factory=dict, repr=False)
    # What this object has written, and no listing has shown yet. Some stores list an object only after a while.
    recent_keys: deque[str] = field(default_factory=lambda: deque(maxlen=RECENT_KEYS_MAX), repr=False)
    kept_segments: KeptSegments = field(default_factory=KeptSegments)  # none by default

    def begin_chain(
        self, *, cluster_id: str, revision: int, now: float, reason: str = "", backup: str = ""
    ) -> LogPosition:
        """Begin a chain with the changes after `revision`. `backup` is the id of a backup of that revision."""
        number = 1 + max((get_chain_number(each.id) for each in self.read_index().chains), default=0)
        chain = format_chain_id(number, now, cluster_id)
        self._write_record("begin", chain, first=revision, last=revision, now=now, reason=reason, backup=backup)
        return build_first_position(chain, cluster_id, revision, now)

    def record_base(self, chain: str, restored: RestoredState, *, now: float) -> None:
        first, last, backup = restored.revision, restored.base_revision, restored.backup
        self._write_record(
            "base",
            chain,
            first=first,
            last=last,
            now=now,
            reason=restored.operation,
            backup=backup,
            source_chain=restored.chain,
        )

    def end_chain(self, position: LogPosition, *, now: float, reason: str) -> None:
        revision = position.revision
        self._write_record("end", position.chain, first=revision, last=revision, now=now, reason=reason)

    def quarantine(self, chain: str, *, first: int, last: int, now: float, reason: str) -> None:
        """Mark revisions as wrong, so that no moment uses them."""
        self._write_record("quarantine", chain, first=first, last=last, now=now, reason=reason)

    def record_proof(self, chain: str, *, first: int, last: int, now: float) -> None:
        """Record that a full backup has proved these revisions."""
        self._write_record("proof", chain, first=first, last=last, now=now, reason="")

    def name_backup(self, chain: str, backup: Manifest) -> None:
        """Record that a backup belongs to a chain."""
        revision, now = backup.revision, backup.created_at.timestamp()
        self._write_record("proof", chain, first=revision, last=revision, now=now, reason="", backup=backup.id)

    def encode_segment(self, position: LogPosition, transactions: Iterable[Transaction]) -> EncodedSegment:
        """Encode the transactions that follow a position. The store is not touched."""
        return encode_segment(
            self.cluster,
            position,
            transactions,
            cipher=self.cipher,
            recipients=self.recipients,
            signing=self.load_key(),
        )

    def load_segment(self, data: bytes) -> EncodedSegment:
        """Check the bytes of a segment that has waited on a disk; Corrupt if they are damaged."""
        header = check_segment(data, "", self.signers).header
        return EncodedSegment(header.name.key, data, header.position)

    def store_segment(self, segment: EncodedSegment) -> None:
        """Store and lock a segment. It may be repeated after any error."""
        try:
            self.store.put(segment.key, (segment.data,), lambda _: None)
        except AlreadyThere:
            name = parse_segment_key(segment.key)
            assert name, "an encoded segment has a valid key"
            if self.fetch_segment(name).header.hash != segment.position.chain_hash:
                raise Corrupt(f"the store already has {segment.key}, with other changes") from None
        self.recent_keys.append(segment.key)
        self.lock_object(segment.key, segment.position.not_after)

    def lock_object(self, key: str, written: float) -> str:
        """Lock an object if the policy says so. A refusal is returned, because it must not stop the log."""
        if self.lock and written + self.lock.keep > time.time():
            try:
                self.store.lock(key, datetime.fromtimestamp(written + self.lock.keep, UTC), self.lock.mode)
            except Denied as error:
                return str(error)
        return ""

    def find_position(self) -> LogPosition | None:
        """Return the end of the newest chain; None if there is none, or if it was ended. It needs no age key."""
        chains = self.read_index().chains
        if not chains or chains[-1].end:
            return None
        chain = chains[-1]
        for name in sorted(chain.segments, key=lambda each: each.last, reverse=True):
            with suppress(*UNUSABLE):
                return self.fetch_segment(name).header.position
        return build_first_position(chain.id, chain.cluster_id, chain.base_revision, chain.beginning.at)

    def read_index(self) -> LogIndex:
        """List the log, and read its small records. A segment is fetched only in place of a missing record."""
        listing = self._list_objects()
        segments = [name for each in listing if (name := parse_segment_key(each.key, each.size_bytes))]
        stored_records = {each.key: each for each in listing if RECORD_KEY.fullmatch(each.key)}
        for key in set(self.known_records).difference(stored_records):
            self.known_records.pop(key, None)
        with ThreadPoolExecutor(READERS, "log-records") as pool:
            readings = {key: pool.submit(self._read_record, each) for key, each in stored_records.items()}
        records, problems = [], {}
        for key, reading in readings.items():
            try:
                records.append(reading.result())
            except Missing:
                continue  # removed since it was listed
            except (Corrupt, Archived) as error:
                problems[key] = str(error)
                records += filter(None, [build_unread_quarantine(key, str(error))])
        begun = {each.chain for each in records if each.kind == "begin"}
        for chain in {each.chain for each in segments} - begun:
            records += islice(self._infer_beginnings(each for each in segments if each.chain == chain), 1)
        return build_log_index(self.cluster, segments, records, problems)

    def is_unlisted(self, key: str, index: LogIndex) -> bool:
        """Tell whether the store has an object that the listing of the index did not show."""
        listed = (each.key for chain in index.chains for part in (chain.records, chain.segments) for each in part)
        is_refused = key.rpartition("/")[0] in index.problems  # its chain is listed, and is not trusted
        return bool(key) and not is_refused and key not in listed and self._find_object(key) is not None

    def _list_objects(self) -> list[StoredObject]:
        recent = self.recent_keys.copy()
        listing = {each.key: each for each in self.store.ls(format_log_prefix(self.cluster))}
        for key in recent:
            if key not in listing and (found := self._find_object(key)):
                listing[key] = found
            else:
                with suppress(ValueError):
                    self.recent_keys.remove(key)
        return list(listing.values())

    def _find_object(self, key: str) -> StoredObject | None:
        try:
            return StoredObject(key, len(self.fetch_object(key)))
        except UNUSABLE:
            return None

    def _infer_beginnings(self, segments: Iterable[SegmentName]) -> Iterator[LogRecord]:
        for name in sorted(segments, key=lambda each: each.first)[:INFERRING_SEGMENTS_MAX]:
            with suppress(*UNUSABLE, ValueError):
                yield infer_beginning(self.fetch_segment(name).header.name)

    def read_backups(self) -> tuple[Manifest, ...]:
        """Read the backups that count: they are trusted, and neither quarantined nor suspect."""
        counting = [each for each in self.read_backup_index(self.store, self.cluster).sound() if each.counts]
        untrusted = find_untrusted_backups(counting, self.signers)
        return tuple(each for each in counting if each.id not in untrusted)

    def find_untrusted_segment(self, index: LogIndex, moment: Moment) -> tuple[str, str]:
        """Find a segment after a moment that only its signer keeps from counting. Return its key and that signer."""
        own = (chain.cover[-1] for chain in index.chains if chain.id == moment.chain and chain.cover)
        later = [each for each in own if each.last > moment.revision]
        later += (each for each in index.untrusted_ends if each.not_after > moment.not_after)
        for name in later:
            with suppress(*UNUSABLE):
                if signer := find_other_signer(self.fetch_object(name.key), name.key, self.signers):
                    return name.key, signer
        return "", ""

    def resolve_moment(
        self,
        choice: MomentChoice,
        backups: Collection[Manifest] | None = None,
        lineage: Collection[str] = (),
        index: LogIndex | None = None,
    ) -> ResolvedMoment:
        """Find the moment and its backup. BadInput names the gap, and the nearest moments that can be restored."""
        backups = self.read_backups() if backups is None else backups
        index = index or self.read_index()
        unusable: dict[str, str] = {}
        opened: dict[SegmentName, OpenedSegment] = {}

        def read_segment(name: SegmentName) -> Iterator[tuple[Transaction, bytes]]:
            try:
                if name not in opened:
                    opened[name] = self._open_segment(name)
                yield from decode_body(*opened[name])
            except UNUSABLE as error:
                unusable[name.key] = str(error)
                raise

        while True:
            try:
                finder = MomentFinder(index.drop_segments(unusable), backups, lineage, read_segment)
                found = finder.choose_moment(choice)
            except Missing:  # it may have been merged since it was listed
                index = self.read_index()
            except Corrupt, Archived:
                continue
            else:
                notes = (
                    *(
                        f"A part of the change log is not used: {each}."
                        for each in list(index.problems.values())[-3:]
                    ),
                    *(f"A segment does not count: {each}." for each in list(unusable.values())[:3]),
                )
                has_damage = found.has_damage or bool(notes)
                return ResolvedMoment(found.moment, found.manifest, (*found.notes, *notes), index, has_damage)

    def build_reader(self, moment: Moment, backup_revision: int, index: LogIndex | None = None) -> TransactionReader:
        """Build the reader of the changes between a backup and a moment. It checks the hash of the moment.

        At a damaged segment, Corrupt offers the last moment before it.
        """

        def read_transactions() -> Iterator[Transaction]:
            reached, last = backup_revision, moment.revision
            if last <= reached:
                return
            try:
                for transaction, chain_hash in self.read_records(moment.chain, reached, last, index):
                    reached = transaction.bumped_from or transaction.revision
                    if reached == last and chain_hash.hex() != moment.chain_hash:
                        raise Corrupt(f"the change log of {self.cluster} up to revision {last} has changed")
                    yield transaction
            except Corrupt as error:
                if reached < last:
                    error.advice = advise_revision(self.cluster, reached, "the last moment before the damage")
                raise

        return read_transactions

    def read_transactions(
        self, chain: str, *, after: int, until: int = 0, index: LogIndex | None = None
    ) -> Iterator[Transaction]:
        """Read the transactions after a revision, up to `until` or to the end. Corrupt names a gap."""
        return (transaction for transaction, _ in self.read_records(chain, after, until, index))

    def read_totals(self, name: SegmentName, revision: int) -> KeyTotals | None:
        """Read the totals of the chain at a revision of a segment, or just before it; None if it has none."""
        header, compressed = self._open_segment(name)
        if not (totals := header.start.totals):
            return None
        transactions = (each for each, _ in decode_body(header, compressed) if each.revision <= revision)
        return totals.add_changes(change for each in transactions for change in each.changes)

    def read_since(self, since: float, until: float = math.inf) -> Iterator[tuple[Chain, Transaction]]:
        """Read what may have been written between two times, in all chains. Listed gaps are passed over."""
        index = self.read_index()
        for chain in index.chains:
            wanted = [each for each in chain.cover if each.not_after >= since and each.not_before <= until]
            for run_after, run_last in chain.runs if wanted else ():
                after, last = max(run_after, wanted[0].first - 1), min(run_last, wanted[-1].last)
                for each, _ in self.read_records(chain.id, after, last, index) if after < last else ():
                    if each.not_after >= since and each.not_before <= until:
                        yield chain, each

    def read_records(
        self, chain_id: str, after: int, until: int = 0, index: LogIndex | None = None
    ) -> Iterator[tuple[Transaction, bytes]]:
        """Read transactions, each with the hash of the chain after it.

        From a revision before a restore, they lead to the restored moment, and from there into the chain.
        """
        index = index or self.read_index()
        chain = self._require_chain(index, chain_id)
        if (base := chain.base) and after <= base.first:
            if after < base.first:
                yield from self.read_records(base.source_chain, after, base.first, index)
            began_at, after = chain.beginning.at, base.last
            yield Transaction(base.last, (), began_at, began_at, bumped_from=base.first), b""
        yield from self._read_chain(chain, after, until or chain.last_revision)

    def _read_chain(self, chain: Chain, after: int, until: int) -> Iterator[tuple[Transaction, bytes]]:
        """Read within one chain. If a segment is unusable, others with the same revisions take its place."""
        self._refuse_quarantine(chain, after, until)
        is_at_start = after == chain.base_revision and not isinstance(chain.beginning, InferredBeginning)
        known_hash = bytes.fromhex(compute_first_hash(chain.id)) if is_at_start else b""
        unusable: dict[SegmentName, str] = {}
        while after < until:
            names = select_path([each for each in chain.segments if each not in unusable], after, until)
            if not names:
                raise self._explain_gap(chain, after, until, unusable)
            with closing(open_segments_ahead(names, self._fetch_unless_kept, self._open_fetched)) as segments:
                for name, opening in segments:
                    try:
                        for record in continue_chain(*opening.result(), after, known_hash):
                            after, known_hash = record[0].revision, record[1]
                            yield record
                            if after == until:
                                return
                    except UNUSABLE as error:
                        unusable[name] = str(error)
                        if isinstance(error, Missing):  # it may have been merged since it was listed
                            chain = self._require_chain(self.read_index(), chain.id)
                        break

    def fetch_segment(self, name: SegmentName) -> CheckedSegment:
        """Fetch a segment, and check its signature and its sha256."""
        return check_segment(self.fetch_object(name.key), name.key, self.signers)

    def prove_segment(self, segment: CheckedSegment) -> None:
        """Decrypt a segment, and check all its records against the header."""
        for _ in decode_body(segment.header, decrypt_body(segment, self.cipher, self.identities)):
            pass

    def fetch_object(self, key: str) -> bytes:
        chunks, size_bytes = [], 0
        for chunk in self.store.get(key):
            chunks.append(chunk)
            if (size_bytes := size_bytes + len(chunk)) > SEGMENT_BYTES_MAX:
                raise Corrupt(f"{key} is too large for a segment")
        return b"".join(chunks)

    def _open_segment(self, name: SegmentName) -> OpenedSegment:
        return self._open_fetched(name, self._fetch_unless_kept(name.key))

    def _fetch_unless_kept(self, key: str) -> bytes:
        return b"" if key in self.kept_segments.by_key else self.fetch_object(key)

    def _open_fetched(self, name: SegmentName, data: bytes) -> OpenedSegment:
        if kept := self.kept_segments.by_key.get(name.key):
            return kept
        segment = check_segment(data, name.key, self.signers)
        return self.kept_segments.keep_segment(
            name, (segment.header, decrypt_body(segment, self.cipher, self.identities))
        )

    def _read_record(self, stored: StoredObject) -> LogRecord:
        """Read a record, unless it was already checked with the same keys."""
        version = (stored.size_bytes, stored.etag, self.signers)
        known = self.known_records.get(stored.key)
        if known and known[0] == version:
            return known[1]
        document = read_small_object(self.store, stored.key)
        record = parse_log_record(document, stored.key, self.signers)
        self.known_records[stored.key] = version, record
        return record

    def _write_record(
        self,
        kind: RecordKind,
        chain: str,
        *,
        first: int,
        last: int,
        now: float,
        reason: str,
        backup: str = "",
        source_chain: str = "",
    ) -> None:
        record = LogRecord(
            kind=kind,
            cluster=self.cluster,
            cluster_id=get_chain_cluster_id(chain),
            chain=chain,
            first=first,
            last=last,
            at=now,
            reason=reason,
            backup=backup,
            source_chain=source_chain,
        )
        self.store_record(record)

    def store_record(self, record: LogRecord) -> None:
        with suppress(AlreadyThere):
            document = sign_line(record.encode(), RECORD_NAMESPACE, self.load_key())
            self.store.put(record.key, (document,), lambda _: None)
        self.recent_keys.append(record.key)
        self.lock_object(record.key, record.at)

    def _require_chain(self, index: LogIndex, chain_id: str) -> Chain:
        if chain := index.find_chain(chain_id):
            return chain
        reasons = "".join(f": {why}" for key, why in index.problems.items() if chain_id in key and "/begin-" in key)
        raise Corrupt(f"the change log of {self.cluster} has no chain {chain_id}{reasons}")

    def _refuse_quarantine(self, chain: Chain, after: int, until: int) -> None:
        for mark in chain.quarantines:
            if after < min(until, mark.last) and mark.first <= until:
                raise Corrupt(
                    f"the revisions {mark.first} to {mark.last} of {self.cluster} are quarantined: {mark.reason}",
                    next=advise("snapshots ls", self.cluster),
                )

    def _explain_gap(self, chain: Chain, after: int, until: int, unusable: dict[SegmentName, str]) -> Corrupt:
        following = (each.first - 1 for each in chain.segments if each.first > after + 1 and each not in unusable)
        reasons = [why for name, why in unusable.items() if name.first <= after + 1 <= name.last]
        return Corrupt(
            f"the change log of {self.cluster} has a gap from revision {after + 1} to {min((until, *following))}: "
            f"{'; '.join(reasons) or 'no segment has these revisions'}. The last revision before the gap is {after}",
            next=advise("snapshots ls", self.cluster),
        )


def select_path(segments: Sequence[SegmentName], after: int, until: int) -> list[SegmentName]:
    """Select the segments that lead from a revision to `until`, or to the first hole."""
    path = []
    for name in select_cover(segments, after):
        if after >= until or name.first > after + 1:
            break
        path.append(name)
        after = name.last
    return path


def continue_chain(
    header: SegmentHeader, compressed: bytes, after: int, known_hash: bytes
) -> Iterator[tuple[Transaction, bytes]]:
    """Return the records after a revision. Corrupt unless the segment has the known hash at that revision."""
    records, chain_hash = decode_body(header, compressed), bytes.fromhex(header.hash_before)
    for _ in range(after + 1 - header.first):
        _, chain_hash = next(records)
    if known_hash and chain_hash != known_hash:
        raise Corrupt(f"{header.name.key} does not continue the changes up to revision {after}")
    return records


def open_change_log(
    services: Services, settings: Store, cluster: str, identities: tuple[str, ...], ticket: Ticket
) -> ChangeLog:
    """Open the log for a step of an operation, which reads it or quarantines a part of it."""
    return ChangeLog(
        services.stores.at(settings, ticket),
        cluster,
        services.cipher,
        services.find_signers(cluster),
        services.load_key,
        identities=identities,
        read_backup_index=lambda store, name: services.read_backup_index(store, settings, name),
    )
