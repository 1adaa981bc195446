"""Read from a member's write-ahead log how far it goes, without etcd, to rank the data of members that do not run.

A frame is a little-endian length and a record {type, crc, data}; zeros end a file that was allocated in advance.
Sources in etcd: server/storage/wal/decoder.go and encoder.go (frames), walpb/record.proto, raftpb/raft.proto,
etcdserverpb/etcdserver.proto (Metadata). Checksums are not checked here: etcd itself does that when it replays a copy
before a restore. A torn end counts as the end.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.protobuf import read_protobuf_integers, read_protobuf_message
from quorate.remote.command import Command

METADATA_RECORD, ENTRY_RECORD, STATE_RECORD = 1, 2, 3
FRAME_BYTES = 8
RECORD_BYTES_MAX = 1 << 28


@dataclass(frozen=True, slots=True)
class LogPosition:
    """How far a log goes. Entries above `commit` were stored here and may have been acknowledged by other members."""

    cluster_id: str = ""
    member_id: str = ""
    term: int = 0  # of the last entry; raft compares it first
    index: int = 0
    commit: int = 0
    revision: int = 0  # highest revision that database and log can reach; 0 if it could not be read

    @property
    def order(self) -> tuple[int, int]:
        """The order in which raft compares logs: isUpToDate in its log.go."""
        return self.term, self.index

    @property
    def uncommitted(self) -> int:
        return max(0, self.index - self.commit)


def build_last_segment_command(directory: str) -> Command:
    """Print the newest file of a log, compressed: most of its 64 MB are zeros.

    Gzip is used on a node without zstd.
    """
    newest = (
        'f=$(ls "$0" | grep "[.]wal$" | sort | tail -n 1); [ -n "$f" ] || exit 1; '
        'if command -v zstd >/dev/null; then zstd -1 -q -c "$0/$f"; else gzip -1 -c "$0/$f"; fi'
    )
    return Command(("sh", "-c", newest, directory))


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
