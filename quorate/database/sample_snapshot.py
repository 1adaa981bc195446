"""A snapshot with one key, on which `doctor` rehearses."""

from quorate.database.records import encode_key_value, encode_record_name
from quorate.database.tree_writer import SnapshotWriter, build_bucket_content

SAMPLE_KEY, SAMPLE_REVISION = b"sample", 2
PAGE_BYTES = 4096
OTHER_BUCKETS = b"alarm auth authRoles authUsers cluster lease members members_removed meta".split()


def build_sample_snapshot(value: bytes = b"") -> bytes:
    record = encode_key_value(SAMPLE_KEY, SAMPLE_REVISION, SAMPLE_REVISION, 1, 0, value)
    buckets = {name: build_bucket_content({}) for name in OTHER_BUCKETS}
    buckets[b"key"] = build_bucket_content({encode_record_name(SAMPLE_REVISION): record})
    return b"".join(SnapshotWriter(PAGE_BYTES, buckets).write_chunks())
