"""The records of etcd's buckets `key` and `lease`.

In the bucket `key`, the name of a record is 8 bytes of revision, `_`, 8 bytes of position in the transaction, and `t`
on a tombstone. Its value is a `mvccpb.KeyValue`. Sources in etcd: server/storage/mvcc/revision.go,
api/mvccpb/kv.proto and server/lease/leasepb/lease.proto.

A snapshot has up to ten million records. With the same checks, the library `protobuf` takes 1.6 times as long to
decode one of 2 kB, and 7 times as long for one of 100 kB, because it copies the value.
"""

import re
import struct

from quorate.common.errors import Corrupt
from quorate.common.protobuf import decode_varint, encode_varint

RECORD_NAME = struct.Struct(">QcQ")
NAME_SEPARATOR, TOMBSTONE_MARK = b"_", b"t"
UINT64_MASK = (1 << 64) - 1  # a lease id may be negative; protobuf and the bucket `lease` store it without a sign
KEY_TAG, CREATE_TAG, MOD_TAG, VERSION_TAG, VALUE_TAG, LEASE_TAG = 0x0A, 0x10, 0x18, 0x20, 0x2A, 0x30
VARINT = rb"[\x80-\xff]{0,9}+[\x00-\x7f]"
# What follows the key: both revisions, the version, and the length of a value that is not empty.
NUMBERS_AFTER_KEY = re.compile(rb"\x10%b\x18%b\x20(%b)(?:\x2a(%b))?" % ((VARINT,) * 4))

# key, create revision, mod revision, version, lease, and where the value starts and stops in the record
KeyValueFields = tuple[bytes, int, int, int, int, int, int]


class RecordNames:
    """The names of millions of records, packed."""

    def __init__(self) -> None:
        self._names = bytearray()
        self._tombstones = set[int]()

    def __len__(self) -> int:
        return len(self._names) // RECORD_NAME.size

    def __getitem__(self, number: int) -> bytes:
        name = bytes(self._names[number * RECORD_NAME.size : (number + 1) * RECORD_NAME.size])
        return name + TOMBSTONE_MARK if number in self._tombstones else name

    def add_name(self, revision: int, position: int, *, is_tombstone: bool) -> None:
        if is_tombstone:
            self._tombstones.add(len(self))
        self._names += RECORD_NAME.pack(revision, NAME_SEPARATOR, position)


def encode_record_name(revision: int, position: int = 0) -> bytes:
    return RECORD_NAME.pack(revision, NAME_SEPARATOR, position)


def decode_record_name(name: bytes) -> tuple[int, int, bool]:
    """Return the revision, the position in the transaction, and whether the record is a tombstone."""
    mark = name[RECORD_NAME.size :]
    if len(name) < RECORD_NAME.size or name[8:9] != NAME_SEPARATOR or (mark and mark != TOMBSTONE_MARK):
        raise Corrupt("the name of a record of the database is not a revision")
    revision, _, position = RECORD_NAME.unpack_from(name)
    return revision, position, bool(mark)


def encode_key_value(
    key: bytes, create_revision: int, revision: int, version: int, lease: int, value: bytes
) -> bytes:
    """Encode a record as etcd does. A tombstone, whose version is 0, has only its key."""
    if not version:
        return b"\x0a%b%b" % (encode_varint(len(key)), key)
    return b"\x0a%b%b\x10%b\x18%b\x20%b%b%b%b" % (
        encode_varint(len(key)),
        key,
        encode_varint(create_revision),
        encode_varint(revision),
        encode_varint(version),
        b"\x2a" + encode_varint(len(value)) if value else b"",
        value,
        b"\x30" + encode_varint(lease & UINT64_MASK) if lease else b"",
    )


def measure_key_value(
    key_bytes: int, create_revision: int, revision: int, version: int, lease: int, value_bytes: int
) -> int:
    """Return the length of what `encode_key_value` returns. A field has a tag, and is left out if it is 0."""
    numbers = (key_bytes, create_revision, revision, version, value_bytes, lease) if version else (key_bytes,)
    size = key_bytes + value_bytes
    for number in numbers:
        if number:
            size += (number.bit_length() + 13) // 7
    return size


def decode_key_value(record: bytes) -> KeyValueFields:
    """Decode a record without copying its value. Raise Corrupt unless it has exactly the fields that etcd writes."""
    try:
        if record[0] == KEY_TAG:
            key_bytes, at = decode_varint(record, 1)
            key = record[at : at + key_bytes]
            at += key_bytes
            if at == len(record):
                return key, 0, 0, 0, 0, at, at
            create_revision, mod_at = decode_varint(record, at + 1)
            revision, version_at = decode_varint(record, mod_at + 1)
            version, start = decode_varint(record, version_at + 1)
            has_tags = record[at] == CREATE_TAG and record[mod_at] == MOD_TAG and record[version_at] == VERSION_TAG
            value_bytes = lease = 0
            if start < len(record) and record[start] == VALUE_TAG:
                value_bytes, start = decode_varint(record, start + 1)
            end = stop = start + value_bytes
            if stop < len(record) and record[stop] == LEASE_TAG:
                lease, end = decode_varint(record, stop + 1)
            if has_tags and end == len(record):
                return key, create_revision, revision, version, lease, start, stop
    except IndexError:
        pass
    raise Corrupt("a record of the database is not a key with a value")


def read_key_traits(record: bytes) -> tuple[bytes, bool, bool]:
    """Return the key, whether this record has created it, and whether it has a lease; Corrupt for other bytes.

    It skips the long numbers, which take most of the time of `decode_key_value`.
    """
    try:
        key_bytes, start = decode_varint(record, 1)
        stop = start + key_bytes
        if record[0] == KEY_TAG:
            if stop == len(record):
                return record[start:], False, False
            if found := NUMBERS_AFTER_KEY.match(record, stop):
                version, value_bytes = found.groups()
                end = found.end() + (decode_varint(value_bytes, 0)[0] if value_bytes else 0)
                if end == len(record) or record[end] == LEASE_TAG:
                    return record[start:stop], version == b"\x01", end < len(record)
    except IndexError:
        pass
    raise Corrupt("a record of the database is not a key with a value")


def read_leading_key(record: bytes) -> bytes:
    """Return the key of a record whose other fields are not understood; empty if it does not begin with one."""
    try:
        key_bytes, start = decode_varint(record, 1)
    except IndexError:
        return b""
    return record[start : start + key_bytes] if record[0] == KEY_TAG else b""


def encode_lease_name(lease: int) -> bytes:
    return (lease & UINT64_MASK).to_bytes(8, "big")


def encode_lease(lease: int, granted_s: int) -> bytes:
    return b"\x08%b\x10%b" % (encode_varint(lease & UINT64_MASK), encode_varint(granted_s))
