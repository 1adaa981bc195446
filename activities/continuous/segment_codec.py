"""Turn transactions into the bytes of a segment and back: zstd, age and the signature."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from activities.streams.compression import compress_zstd, decompress_zstd
from activities.streams.encryption import encrypt_stream
from quorate.backup.signers import TrustedSigners, read_signer, sign_line
from quorate.continuous.changes import Transaction
from quorate.continuous.log_records import check_log_signature
from quorate.continuous.segment import (
    SEGMENT_NAMESPACE,
    EncodedSegment,
    LogPosition,
    RecordEncoder,
    SegmentHeader,
    decode_records,
    split_segment,
)
from quorate.errors import Corrupt
from quorate.ports import Cipher, KeySigner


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
