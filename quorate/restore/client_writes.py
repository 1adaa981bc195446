"""Count the writes of clients in restored data, because a rollback would discard them.

The restore tool begins a new write-ahead log, so that log has every request since the start. It can be read while
etcd is stopped. Unlike the revision, it tells a client's write from Quorate's own and from the end of a lease.
Source in etcd: InternalRaftRequest in etcdserverpb/raft_internal.proto.
"""

from collections.abc import Iterable
from itertools import islice

from quorate.database.wal import ENTRY_RECORD, LOG_FILE_BYTES_MAX, LOG_SILENCE_S, read_log_records
from quorate.etcd.own_keys import OWN_PREFIX
from quorate.kubernetes.admission_fence import BINDING_KEY
from quorate.protobuf import read_protobuf_fields, read_protobuf_integers, read_protobuf_message
from quorate.remote.command import Command

COUNTED_WRITES_MAX = 10_000
V2_METHOD, V2_PATH, PUT, DELETE, TRANSACTION = 2, 3, 4, 5, 6  # fields of a request
AUTH_CHANGES = frozenset({1000, 1011, 1100, 1102, 1103, 1104, 1105, 1200, 1201, 1203, 1204})  # of users and roles
V2_KEYS = b"/1"  # below /0, etcd records its members
# The pipe would hide a failure of `cat`, so descriptor 4 reports it.
_PRINT_LOG = """set -- "$0"/*.wal; [ -e "$1" ] || set -- /dev/null; p=gzip; ! command -v zstd >/dev/null || p=zstd
exec 3>&1; failed=$({ { cat "$@" || echo cat >&4; } | $p -1 -c >&3; } 4>&1) && [ -z "$failed" ]"""


def build_whole_log_command(directory: str) -> Command:
    """Print all files of a log as one, compressed. Only the last file ends with zeros."""
    return Command(("sh", "-c", _PRINT_LOG, directory), limit_bytes=LOG_FILE_BYTES_MAX, silence_s=LOG_SILENCE_S)


def count_client_writes(log: Iterable[bytes]) -> int:
    """Count up to COUNTED_WRITES_MAX. An entry counts even if this member has not seen its commit."""
    entries = (read_protobuf_message(record, 3) for kind, record in read_log_records(log) if kind == ENTRY_RECORD)
    return sum(islice(filter(None, map(is_client_write, entries)), COUNTED_WRITES_MAX))


def is_client_write(entry: bytes) -> bool:
    if read_protobuf_integers(entry).get(1):  # a change of the members
        return False
    request = read_protobuf_message(entry, 4)
    fields = {number for number, _ in read_protobuf_fields(request)}
    if V2_METHOD in fields:
        return read_protobuf_message(request, V2_PATH).startswith(V2_KEYS)
    if fields & {PUT, DELETE}:
        key = read_protobuf_message(read_protobuf_message(request, PUT if PUT in fields else DELETE), 1)
        return not key.startswith(OWN_PREFIX.encode()) and key != BINDING_KEY
    return bool(fields & {TRANSACTION, *AUTH_CHANGES})
