"""Read from a member's write-ahead log how far it goes, without etcd, to rank the data of members that do not run.

A frame is a little-endian length and a record {type, crc, data}; zeros end a file that was allocated in advance.
Sources in etcd: server/storage/wal/decoder.go and encoder.go (frames), walpb/record.proto, raftpb/raft.proto,
etcdserverpb/etcdserver.proto (Metadata). Checksums are not checked here: etcd itself does that when it replays a copy
before a restore. A torn end counts as the end.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from quorate.common.protobuf import read_protobuf_integers, read_protobuf_message
from quorate.remote.command import OUTPUT_BYTES_MAX, Command

METADATA_RECORD, ENTRY_RECORD, STATE_RECORD = 1, 2, 3
FRAME_BYTES = 8
RECORD_BYTES_MAX = 1 << 28
LOG_FILE_BYTES_MAX = 1 << 30  # etcd begins a new file after 64 MB
LOG_SILENCE_S = 120.0  # a script prints nothing while it reads the zeros of a file, which a slow node does slowly
HEAD_BYTES = 512  # of a file, with the ids
OWNER_BYTES = 64  # the frames of the checksum and of the ids have at most 56
RECORD_START = re.compile(rb"\0\0\0[\0\x81-\x87]\x08[\x01-\x05]\x10")  # half of the length, and the type
FIND_LAST_FILE = 'f=$(ls "$0" | grep "[.]wal$" | sort | tail -n 1); [ -n "$f" ] || exit 1; f="$0/$f"; '
# A bisection finds the last block with data. Three blocks before it are printed too, and four for a log that grows.
PRINT_ENDS = f"""
blocks() {{ dd if="$f" bs=65536 skip="$1" count="$2" 2>/dev/null; }}
low=0 high=$(($(stat -c %s "$f") / 65536 + 1))
while middle=$(((low + high) / 2)); [ $middle -gt $low ]; do
  if [ "$(blocks $middle $((high - middle)) | tr -d '\\000' | head -c 1 | wc -c)" = 0 ]
  then high=$middle; else low=$middle; fi
done
head -c {HEAD_BYTES} "$f" && blocks $((low > 3 ? low - 3 : 0)) 8
"""


@dataclass(frozen=True, slots=True)
class LogPosition:
    """How far a log goes. Entries above `commit` were stored here and may have been acknowledged by other members."""

    cluster_id: str = ""
    member_id: str = ""
    term: int = 0  # of the last entry; raft compares it first
    index: int = 0
    commit: int = 0
    revision: int = 0  # highest revision that database and log can reach; 0 if it could not be read
    applied_revision: int = 0  # of the database alone, so the member has at least this one

    @property
    def order(self) -> tuple[int, int]:
        """The order in which raft compares logs: isUpToDate in its log.go."""
        return self.term, self.index

    @property
    def may_have_writes(self) -> bool:
        """False if the log has only the entries that etcd writes in term 1, before any election."""
        return not self.cluster_id or self.term > 1

    @property
    def uncommitted(self) -> int:
        return max(0, self.index - self.commit)


def build_log_listing(directory: str) -> Command:
    """Print the names in the directory of a log; nothing if it is missing. Any other trouble fails the command."""
    return Command(("sh", "-c", '[ ! -e "$0" ] || ls "$0"', directory))


def lists_log_file(listing: bytes) -> bool:
    return any(name.endswith(b".wal") for name in listing.split())


def build_last_segment_command(directory: str) -> Command:
    """Print the newest file of a log, compressed: most of its 64 MB are zeros.

    Gzip is used on a node without zstd.
    """
    pack = 'if command -v zstd >/dev/null; then zstd -1 -q -c "$f"; else gzip -1 -c "$f"; fi'
    argv = ("sh", "-c", FIND_LAST_FILE + pack, directory)
    return Command(argv, limit_bytes=LOG_FILE_BYTES_MAX, silence_s=LOG_SILENCE_S, is_secret=True)


def build_log_owner_command(directory: str) -> Command:
    """Print the ids at the beginning of the newest file, compressed, and no entry."""
    return Command(("sh", "-c", f'{FIND_LAST_FILE}head -c {OWNER_BYTES} "$f" | gzip -1 -c', directory))


def build_log_ends_command(directory: str) -> Command:
    """Print only the beginning and the last records of the newest file."""
    return Command(
        ("sh", "-c", FIND_LAST_FILE + PRINT_ENDS, directory),
        prints_much=True,
        limit_bytes=OUTPUT_BYTES_MAX,
        silence_s=LOG_SILENCE_S,
        is_secret=True,
    )


def read_log_ends(output: bytes) -> LogPosition | None:
    """Read the position from the ends of a file; None if only the whole file can tell it.

    The last records begin at an unknown offset, and a value may look like a record. So all that looks like one has
    to form one row, which only zeros follow.
    """
    owner, tail = read_log_position([output[:HEAD_BYTES]]), output[HEAD_BYTES:]
    starts = [at for each in RECORD_START.finditer(tail) if not (at := each.start() - FRAME_BYTES // 2) % FRAME_BYTES]
    ends = [at + FRAME_BYTES + sum(parse_frame(tail[at : at + FRAME_BYTES])) for at in starts]
    kinds = {tail[at + FRAME_BYTES + 1] for at in starts}
    if not kinds >= {ENTRY_RECORD, STATE_RECORD} or starts[1:] != ends[:-1] or set(tail[ends[-1] :]) != {0}:
        return None
    position = replace(read_log_position([tail[starts[0] :]]), cluster_id=owner.cluster_id, member_id=owner.member_id)
    return position if owner.cluster_id else None


def read_log_position(chunks: Iterable[bytes]) -> LogPosition:
    """Read the position from the last file of a log, which begins with ids and state; unknown values are zero."""
    last = dict(
        read_log_records(chunks)
    )  # of each kind the last one; a later entry with a lower index replaces those above it
    metadata, entry, state = (
        read_protobuf_integers(read_protobuf_message(last.get(kind, b""), 3))
        for kind in (METADATA_RECORD, ENTRY_RECORD, STATE_RECORD)
    )
    return LogPosition(
        cluster_id=f"{metadata[2]:x}" if 2 in metadata else "",
        member_id=f"{metadata[1]:x}" if 1 in metadata else "",
        term=entry.get(2, state.get(1, 0)),
        index=entry.get(3, state.get(3, 0)),
        commit=state.get(3, 0),
    )


def read_log_records(chunks: Iterable[bytes]) -> Iterator[tuple[int, bytes]]:
    """Read type and bytes of every complete record; a killed member may have left an incomplete one."""
    held = bytearray()
    for chunk in chunks:
        held += chunk
        at = 0
        while len(held) - at >= FRAME_BYTES:
            length, padding = parse_frame(held[at : at + FRAME_BYTES])
            begin, end = at + FRAME_BYTES, at + FRAME_BYTES + length + padding
            if not 2 <= length <= RECORD_BYTES_MAX:
                return
            if end > len(held):
                break
            yield held[begin + 1], bytes(held[begin : begin + length])  # its type is the first field, one byte long
            at = end
        del held[:at]


def parse_frame(head: bytes | bytearray) -> tuple[int, int]:
    """Return the record's length and the number of padding bytes that keep frames aligned."""
    field = int.from_bytes(head, "little")
    padding = (field >> 56) & 0x7 if field >> 63 else 0
    return field & ~(0xFF << 56), padding
