"""Turn transactions into segments and back, and fetch segments ahead of their reader."""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field

from activities.attempt import AttemptThreads
from activities.streams.codecs import compress_zstd, decompress_zstd, encrypt_stream
from quorate.backup.signers import TrustedSigners, read_signer, sign_line
from quorate.common.errors import Corrupt, QuorateError
from quorate.continuous.changes import Transaction
from quorate.continuous.log_records import check_log_signature
from quorate.continuous.segment import (
    SEGMENT_NAMESPACE,
    EncodedSegment,
    LogPosition,
    RecordEncoder,
    SegmentHeader,
    SegmentName,
    decode_records,
    split_segment,
)
from quorate.ports import Cipher, KeySigner

# Turn transactions into the bytes of a segment and back: zstd, age and the signature.


@dataclass(frozen=True, slots=True)
class CheckedSegment:
    """A segment whose signature and sha256 are right. Its body is still compressed and encrypted."""

    header: SegmentHeader
    body: bytes = field(repr=False)


def encode_segment(
    cluster: str,
    start: LogPosition,
    transactions: Iterable[Transaction],
    *,
    cipher: Cipher,
    recipients: tuple[str, ...],
    signing: KeySigner,
) -> EncodedSegment:
    encoder = RecordEncoder(start)
    compressed = b"".join(compress_zstd(encoder.encode_records(transactions)))
    body = b"".join(encrypt_stream(cipher, (compressed,), recipients))
    header = encoder.build_header(cluster, body, encrypted=bool(recipients))
    data = sign_line(header.encode(), SEGMENT_NAMESPACE, signing) + body
    return EncodedSegment(header.name.key, data, header.position)


def check_segment(data: bytes, key: str, signers: TrustedSigners) -> CheckedSegment:
    """Check a segment without decrypting it. If `key` is not empty, the segment has to be the one of that name."""
    what = key or "the segment"
    header, signed, body = split_segment(data, what)
    check_log_signature(signed, SEGMENT_NAMESPACE, signers, what)
    if key and header.name.key != key:
        raise Corrupt(f"{key} is a misplaced copy of {header.name.key}")
    return CheckedSegment(header, body)


def find_other_signer(data: bytes, key: str, signers: TrustedSigners) -> str:
    """Return the key that has signed a segment, if it is not trusted. Corrupt if the signature is false."""
    signature = split_segment(data, key)[1].partition(b"\n")[2].decode(errors="replace")
    check_segment(data, key, signers.add_signer(signature))
    signer = read_signer(signature)
    return "" if signer in signers.known_keys else signer


def decrypt_body(segment: CheckedSegment, cipher: Cipher, identities: tuple[str, ...]) -> bytes:
    """Return the compressed records."""
    if not segment.header.encrypted:
        return segment.body
    return b"".join(cipher.decrypted((segment.body,), identities, segment.header.name.key))


def decode_body(header: SegmentHeader, compressed: bytes) -> Iterator[tuple[Transaction, bytes]]:
    """Yield each transaction with the hash of the chain after it."""
    return decode_records(decompress_zstd(iter((compressed,)), header.name.key), header)


# Fetch segments ahead of their reader, in batches and within a limit of memory.
#
# Threads only fetch. The reader's own thread checks and decrypts a whole batch, and then decodes it. All that needs
# the interpreter, so it takes longer if threads do it side by side.

READERS = 16  # the S3 adapter has a connection for each
BATCH_SEGMENTS = 32
AHEAD_BYTES = 32 << 20  # of the batch that is read and the one that is fetched

OpenedSegment = tuple[SegmentHeader, bytes]  # with the compressed records
SegmentOpener = Callable[[SegmentName, bytes], OpenedSegment]
Fetches = deque[tuple[SegmentName, Future[bytes]]]
Opening = tuple[SegmentName, Future[OpenedSegment]]  # an error counts only if the reader gets that far


@dataclass
class KeptSegments:
    """The segments that a command has opened, as far as there is room. It fetches and checks each only once."""

    room_bytes: int = 0
    by_key: dict[str, OpenedSegment] = field(default_factory=dict, repr=False)

    def keep_segment(self, name: SegmentName, opened: OpenedSegment) -> OpenedSegment:
        if name.size_bytes < self.room_bytes:
            self.room_bytes -= name.size_bytes
            self.by_key[name.key] = opened
        return opened


def open_segments_ahead(
    names: Iterable[SegmentName], fetch: Callable[[str], bytes], open_fetched: SegmentOpener
) -> Generator[Opening]:
    """Yield the segments in their order. `fetch` takes a key, and runs in other threads."""
    pool = AttemptThreads(READERS, "segments")
    fetches: Fetches = deque()
    try:
        for batch in _divide_into_batches(names):
            if sum(each.size_bytes for each in batch) + sum(each.size_bytes for each, _ in fetches) > AHEAD_BYTES:
                yield from _open_batch(fetches, open_fetched)
            earlier, fetches = fetches, deque((name, pool.submit(fetch, name.key)) for name in batch)
            yield from _open_batch(earlier, open_fetched)
        yield from _open_batch(fetches, open_fetched)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _divide_into_batches(names: Iterable[SegmentName]) -> Iterator[list[SegmentName]]:
    """Begin with small batches, so that a reader that stops early has fetched little."""
    batch, size_bytes = list[SegmentName](), 0
    for count, name in enumerate(names):
        if batch and (
            len(batch) >= min(BATCH_SEGMENTS, count // 4) or size_bytes + name.size_bytes > AHEAD_BYTES // 2
        ):
            yield batch
            batch, size_bytes = [], 0
            if count == 1:
                yield []  # many readers need only the first segment
        batch.append(name)
        size_bytes += name.size_bytes
    yield batch


def _open_batch(fetches: Fetches, open_fetched: SegmentOpener) -> Iterator[Opening]:
    """Open the fetched segments, and empty `fetches`. The reader learns of an error without a further wait."""
    openings = deque[Opening]()
    while fetches:
        name, opening = fetches[0][0], Future[OpenedSegment]()
        try:
            opening.set_result(open_fetched(name, fetches.popleft()[1].result()))
        except QuorateError as error:
            opening.set_exception(error)
        openings.append((name, opening))
        while openings and (opening.exception() or not fetches):
            yield openings.popleft()
