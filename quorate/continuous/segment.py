"""The format of a segment of the change log: its name, its header, its records and the hash of its chain.

`docs/reference/formats.md` describes the same bytes. Compression, encryption and signature are added by the caller.

Names are not signed, so a moment is built only from a fetched segment whose signed header gives the same name. A
reader checks the header and the hash of the body before it decrypts, so it never passes on a forged change.

New leases are stored with their transaction. So a reader that begins in the middle of a segment, or mixes the
segments of two writers, needs no special case.

The hashes and the totals of keys are not encrypted, because a daemon without `identities` has to continue them.
"""

import hashlib
import math
import re
import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import astuple, dataclass, field
from typing import Annotated, Literal

from pydantic import Field, ValidationError

from quorate.backup.catalogue import HexId, NonNegativeCount, Sha256Hex, StoredModel
from quorate.common.errors import Corrupt
from quorate.common.ssh_signatures import ARMOR_END
from quorate.continuous.changes import Change, KeyTotals, Transaction

LOG_FOLDER = "_log/"  # no cluster can have this name, so no listing of backups sees the log
SEGMENT_NAMESPACE = "quorate-segment"
CHAIN_PATTERN = r"[0-9]{6,12}-[0-9]{8}T[0-9]{6}Z-[0-9a-f]{1,16}"
SEGMENT_KEY = re.compile(
    rf"{LOG_FOLDER}([^/]+)/({CHAIN_PATTERN})/([0-9]{{12,19}})-([0-9]{{12,19}})-([0-9]{{1,14}})-([0-9]{{1,14}})\.seg"
)
SIGNATURE_END = f"{ARMOR_END}\n".encode()
SEGMENT_BYTES_MAX = 256 << 20
HEAD_BYTES_MAX = 1 << 14  # header and signature

RECORD_HEAD = struct.Struct(">ddII")  # not_before, not_after, number of leases, bytes of the changes
LEASE = struct.Struct(">qq")  # id, granted seconds
CHANGES_HEAD = struct.Struct(">qI")  # revision, number of changes
CHANGE_HEAD = struct.Struct(">IIqqq")  # bytes of the key and of the value, create_revision, version, lease
FIRST_HEADS = struct.Struct(CHANGES_HEAD.format + CHANGE_HEAD.format[1:])  # the two, read at once
FIRST_HEADS_BYTES = FIRST_HEADS.size

ChainId = Annotated[str, Field(pattern=f"^{CHAIN_PATTERN}$")]
StoredTotals = tuple[NonNegativeCount, NonNegativeCount, NonNegativeCount]  # the fields of KeyTotals


@dataclass(frozen=True, slots=True)
class SegmentName:
    """The fields in the key of a segment. Its revisions were written between the two times."""

    cluster: str
    chain: str
    first: int
    last: int
    not_before_ms: int
    not_after_ms: int
    size_bytes: int = field(default=0, compare=False)

    @property
    def key(self) -> str:
        name = f"{self.first:012d}-{self.last:012d}-{self.not_before_ms}-{self.not_after_ms}.seg"
        return f"{format_log_prefix(self.cluster)}{self.chain}/{name}"

    @property
    def not_before(self) -> float:
        return self.not_before_ms / 1000

    @property
    def not_after(self) -> float:
        return self.not_after_ms / 1000


@dataclass(frozen=True, slots=True)
class LogPosition:
    """The end of a chain: all that a writer needs to continue it."""

    chain: str
    cluster_id: str
    revision: int
    chain_hash: str
    last_digest: str = ""  # of the changes of `revision`; "" while the chain has none
    not_after: float = 0.0
    totals: KeyTotals | None = None  # None if they are unknown; all later segments then lack them

    def matches(self, changes: Sequence[Change]) -> bool | None:
        """Tell whether these are the stored changes of `revision`; None if the chain has no changes yet."""
        if not self.last_digest:
            return None
        return hashlib.sha256(encode_changes(self.revision, changes)).hexdigest() == self.last_digest


class SegmentHeader(StoredModel):
    """The signed first line of a segment. `body_*` describe the stored bytes after the signature."""

    format: Literal["quorate/segment/v1"] = "quorate/segment/v1"
    cluster: str
    cluster_id: HexId
    chain: ChainId
    first: NonNegativeCount
    last: NonNegativeCount
    not_before_ms: NonNegativeCount
    not_after_ms: NonNegativeCount
    hash_before: Sha256Hex
    hash: Sha256Hex
    last_digest: Sha256Hex
    encrypted: bool
    body_bytes: NonNegativeCount
    body_sha256: Sha256Hex
    totals_before: StoredTotals | None = None
    totals: StoredTotals | None = None

    @property
    def name(self) -> SegmentName:
        return SegmentName(self.cluster, self.chain, self.first, self.last, self.not_before_ms, self.not_after_ms)

    @property
    def position(self) -> LogPosition:
        """The end of the chain after this segment."""
        totals = KeyTotals(*self.totals) if self.totals else None
        return LogPosition(
            self.chain, self.cluster_id, self.last, self.hash, self.last_digest, self.name.not_after, totals
        )

    @property
    def start(self) -> LogPosition:
        """The end of the chain before this segment, without its digest and its time."""
        totals = KeyTotals(*self.totals_before) if self.totals_before else None
        return LogPosition(self.chain, self.cluster_id, self.first - 1, self.hash_before, totals=totals)


@dataclass(frozen=True, slots=True)
class EncodedSegment:
    """A finished segment, and the end of its chain once it is stored."""

    key: str
    data: bytes = field(repr=False)
    position: LogPosition


def format_log_prefix(cluster: str) -> str:
    return f"{LOG_FOLDER}{cluster}/"


def parse_segment_key(key: str, size_bytes: int = 0) -> SegmentName | None:
    """Parse the key of a segment; None if Quorate would not have written it."""
    if not (found := SEGMENT_KEY.fullmatch(key)):
        return None
    name = SegmentName(found[1], found[2], int(found[3]), int(found[4]), int(found[5]), int(found[6]), size_bytes)
    return name if 0 < name.first <= name.last and name.key == key else None


def compute_first_hash(chain: str) -> str:
    return hashlib.sha256(chain.encode()).hexdigest()


def build_first_position(chain: str, cluster_id: str, revision: int, now: float) -> LogPosition:
    """Build the end of a chain that has no changes yet."""
    return LogPosition(chain, cluster_id, revision, compute_first_hash(chain), not_after=now, totals=KeyTotals())


def encode_changes(revision: int, changes: Sequence[Change]) -> bytes:
    """Encode the part of a record that the hash of the chain covers."""
    parts = [CHANGES_HEAD.pack(revision, len(changes))]
    for each in changes:
        head = CHANGE_HEAD.pack(len(each.key), len(each.value), each.create_revision, each.version, each.lease)
        parts += (head, each.key, each.value)
    return b"".join(parts)


class RecordEncoder:
    """Encodes the transactions that follow a position, and then builds their header."""

    def __init__(self, start: LogPosition) -> None:
        self._start, self._revision, self._totals = start, start.revision, start.totals
        self._hash, self._digest = bytes.fromhex(start.chain_hash), b""
        self._earliest, self._latest = math.inf, 0.0

    def encode_records(self, transactions: Iterable[Transaction]) -> Iterator[bytes]:
        for each in transactions:
            if each.revision != self._revision + 1:
                raise Corrupt(f"revision {each.revision} cannot follow revision {self._revision} in the change log")
            changes = encode_changes(each.revision, each.changes)
            self._revision, self._digest = each.revision, hashlib.sha256(changes).digest()
            self._hash = hashlib.sha256(self._hash + self._digest).digest()
            self._totals = self._totals and self._totals.add_changes(each.changes)
            self._earliest = min(self._earliest, each.not_before, each.not_after)
            self._latest = max(self._latest, each.not_after)
            head = RECORD_HEAD.pack(each.not_before, each.not_after, len(each.leases), len(changes))
            yield b"".join((head, *(LEASE.pack(*lease) for lease in each.leases), changes))

    def build_header(self, cluster: str, body: bytes, *, encrypted: bool) -> SegmentHeader:
        assert self._digest, "a segment has at least one revision"
        return SegmentHeader(
            cluster=cluster,
            cluster_id=self._start.cluster_id,
            chain=self._start.chain,
            first=self._start.revision + 1,
            last=self._revision,
            not_before_ms=max(0, math.floor(self._earliest * 1000)),
            not_after_ms=math.ceil(self._latest * 1000),
            hash_before=self._start.chain_hash,
            hash=self._hash.hex(),
            last_digest=self._digest.hex(),
            encrypted=encrypted,
            body_bytes=len(body),
            body_sha256=hashlib.sha256(body).hexdigest(),
            totals_before=astuple(self._start.totals) if self._start.totals else None,
            totals=astuple(self._totals) if self._totals else None,
        )


def split_segment(data: bytes, what: str) -> tuple[SegmentHeader, bytes, bytes]:
    """Split a segment into its header, the header with its signature, and the body that the header describes."""
    end = data.find(SIGNATURE_END, 0, HEAD_BYTES_MAX)
    if end < 0:
        raise Corrupt(f"{what} is not a segment: it does not begin with a signed header")
    signed, body = data[: end + len(SIGNATURE_END)], data[end + len(SIGNATURE_END) :]
    try:
        header = SegmentHeader.model_validate_json(signed.partition(b"\n")[0])
    except ValidationError as error:
        raise Corrupt(f"{what} has a damaged header, or a newer version of Quorate wrote it") from error
    if len(body) != header.body_bytes:
        raise Corrupt(f"{what} should have {header.body_bytes} bytes after its header, but has {len(body)}")
    if hashlib.sha256(body).hexdigest() != header.body_sha256:
        raise Corrupt(f"{what} was changed after it was written: its sha256 differs from that in its header")
    return header, signed, body


def decode_records(chunks: Iterable[bytes], header: SegmentHeader) -> Iterator[tuple[Transaction, bytes]]:
    """Yield each transaction with the hash of the chain after it. Corrupt if they do not fit the header."""
    what, revision, chain_hash = header.name.key, header.first - 1, bytes.fromhex(header.hash_before)
    sha256, unpack_head, head_bytes, last = hashlib.sha256, RECORD_HEAD.unpack_from, RECORD_HEAD.size, header.last
    data, offset, unpack_first_heads = b"", 0, FIRST_HEADS.unpack_from
    for chunk in chunks:
        data, offset = data[offset:] + chunk, 0
        data_bytes = len(data)
        while (start := offset + head_bytes) <= data_bytes:
            not_before, not_after, lease_count, size_bytes = unpack_head(data, offset)
            if lease_count:
                start += lease_count * LEASE.size
            if start + size_bytes > data_bytes:
                break
            leases = tuple(LEASE.iter_unpack(data[offset + head_bytes : start])) if lease_count else ()
            offset, revision = start + size_bytes, revision + 1
            encoded = data[start:offset]
            chain_hash = sha256(chain_hash + sha256(encoded).digest()).digest()
            if revision >= last and (revision > last or chain_hash.hex() != header.hash):
                raise Corrupt(f"{what} has other changes than its header says")
            changes: tuple[Change, ...] = ()
            if size_bytes >= FIRST_HEADS_BYTES:  # nearly every revision has one change, and that needs no loop
                found, count, key_bytes, value_bytes, created, version, lease = unpack_first_heads(encoded)
                value_at = FIRST_HEADS_BYTES + key_bytes
                if count == 1 and found == revision and value_at + value_bytes == size_bytes:
                    changes = (
                        Change(encoded[FIRST_HEADS_BYTES:value_at], encoded[value_at:], created, version, lease),
                    )
            changes = changes or decode_changes(encoded, revision, what)
            yield Transaction(revision, changes, not_before, not_after, leases), chain_hash
    if offset != len(data) or revision != header.last:
        raise Corrupt(f"{what} should end with revision {header.last}, but is damaged after revision {revision}")


def decode_changes(data: bytes, revision: int, what: str) -> tuple[Change, ...]:
    changes, offset = [], CHANGES_HEAD.size
    try:
        found, count = CHANGES_HEAD.unpack_from(data)
        for _ in range(count):
            key_bytes, value_bytes, create_revision, version, lease = CHANGE_HEAD.unpack_from(data, offset)
            key_at = offset + CHANGE_HEAD.size
            value_at = key_at + key_bytes
            offset = value_at + value_bytes
            changes.append(Change(data[key_at:value_at], data[value_at:offset], create_revision, version, lease))
    except struct.error as error:
        raise Corrupt(f"{what} has a damaged record of revision {revision}") from error
    if found != revision or offset != len(data):
        raise Corrupt(f"{what} has a damaged record of revision {revision}")
    return tuple(changes)
