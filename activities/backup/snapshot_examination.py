"""What a backup learns beside its stream: what the data holds, what the nodes say, and what the store has kept."""

import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, wait
from dataclasses import dataclass, field

from activities.attempt import AttemptThreads
from activities.cluster.queries import try_asking
from activities.engine.services import Services
from activities.streams.codecs import decompress_zstd, decrypt_stream
from activities.streams.pipeline import StreamChecksum, drain_stream, prefetch_chunks
from quorate.backup.programs import list_node_tools
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import (
    NodeInformation,
    ReadBackResult,
    SnapshotMeasurements,
    StreamedSnapshot,
    collect_etcd_flags,
    find_backup_clock_skew,
    measure_clock_error_s,
)
from quorate.common.converge import Heartbeat
from quorate.common.errors import Corrupt, NoAnswer
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.etcd.database.page_check import PageCheck, PageCheckResult
from quorate.etcd.database.snapshot_check import SnapshotCheck
from quorate.etcd.key_differences import LiveKeys
from quorate.etcd.members import HashKV
from quorate.node.facts.probe import NodeState
from quorate.ports import Cipher
from quorate.remote.command import Node

# Learn all that a manifest says about the data from the snapshot, while it is uploaded.


class SnapshotExamination:
    """Two stages of a stream, which may run in two threads. It does not end unless the snapshot is sound."""

    walked: PageCheckResult

    def __init__(self, floor: int) -> None:
        self._floor, self._pages = floor, PageCheck()
        self.check = SnapshotCheck(floor)

    def check_bytes(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            self.check.feed(piece)
            yield piece
        if self.check.facts().revision < self._floor:
            raise Corrupt(
                f"the snapshot is older than revision {self._floor}, which the member had before it started to send"
            )

    def check_pages(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Check the pieces that have passed `check_bytes`."""
        for piece in pieces:
            self._pages.feed(piece)
            yield piece
        self.walked = self._pages.end(self.check.usage)

    def count_keys(self) -> SnapshotMeasurements:
        usage = self.check.usage
        if isinstance(counts := self._pages.records.count_keys(usage), str):
            return SnapshotMeasurements(findings=(f"the keys were not counted: {counts}",))
        return SnapshotMeasurements(
            keys=counts.keys,
            hash_kv=HashKV(counts.hash, usage.revision, usage.compaction.begun or -1),
            live={prefix: LiveKeys(*each) for prefix, each in counts.by_prefix.items()},
        )


# Read a stored snapshot back, and compare it with the bytes that etcd sent.
# To read back means to decrypt and to decompress. Only that finds a typing error in a recipient, or a store that
# returns other bytes.

CHUNKS_AHEAD = 1  # buffered chunk between the threads that read, check and compress; a second one gains nothing


def read_back_snapshot(
    download: Iterator[bytes], wanted: StreamedSnapshot, request: BackupRequest, cipher: Cipher, tick: Heartbeat
) -> ReadBackResult:
    """Fetch, decompress and hash in threads of their own. Without an identity, only the stored bytes are compared."""
    stored, sent = StreamChecksum(), StreamChecksum()
    with prefetch_chunks(download, CHUNKS_AHEAD, tick) as chunks:
        if request.recipients and not request.identities:
            drain_stream(stored.of(chunks))
            found = ReadBackResult(wanted.size_bytes, wanted.sha256, stored.sha256, decrypted=False)
        else:
            clear = decrypt_stream(cipher, stored.of(chunks), request.recipients, request.identities, wanted.key)
            with prefetch_chunks(decompress_zstd(clear, wanted.key), CHUNKS_AHEAD, tick) as pieces:
                drain_stream(sent.of(pieces))
            found = ReadBackResult(sent.size_bytes, sent.sha256, stored.sha256)
    return require_same_bytes(found, wanted)


def require_same_bytes(found: ReadBackResult, wanted: StreamedSnapshot) -> ReadBackResult:
    if (found.size_bytes, found.sha256, found.stored_sha256) != (
        wanted.size_bytes,
        wanted.sha256,
        wanted.stored_sha256,
    ):
        raise Corrupt(
            f"the store returned other data than was written to {wanted.key}: {found.size_bytes} bytes with "
            f"sha256 {found.sha256[:12]}…, etcd sent {wanted.size_bytes} with {wanted.sha256[:12]}…; no "
            "manifest was written"
        )
    return found


# Query the nodes of a cluster while a member sends its snapshot, and wait only briefly for a dead node.

NODES_S = 1.0  # additional time for a node after the snapshot is complete
# A small snapshot is complete long before a node has logged Quorate in and asked its container runtime.
ANSWER_S_MAX = 10.0  # from the start of the queries
ANSWER_MARGIN_S = 2.0
NodeAnswer = tuple[NodeState, float]  # with the time of the answer


@dataclass(frozen=True, slots=True)
class NodeFactsReader:
    services: Services

    def begun(self, request: BackupRequest) -> PendingNodeFacts:
        """Start the queries in daemon threads, so that the backup can go on without a node that hangs."""

        def heard(node: Node) -> NodeAnswer:
            return self.services.hosts.survey(node, request.look), self.services.clock.time()

        at, pool = self.services.clock.time(), AttemptThreads(len(request.nodes) or 1, "nodes")
        asked = {node.name: pool.submit(heard, node) for node in request.nodes}
        pool.shutdown(wait=False)
        return PendingNodeFacts(request, at, asked, self.services.links.extend_wait(ANSWER_S_MAX, SURVEY_ROUND_TRIPS))


@dataclass(frozen=True, slots=True)
class PendingNodeFacts:
    request: BackupRequest
    at: float
    answers: Mapping[str, Future[NodeAnswer]]
    longest_s: float = ANSWER_S_MAX
    began: float = field(default_factory=time.monotonic)

    def wait_for_answers(self) -> None:
        """Wait for the nodes. Those that have answered show how long a node that works may need.

        The others get twice that time and a margin. So slow nodes are heard, and a dead one among fast ones is not
        waited for long.
        """
        earliest, limit_s = time.monotonic() + NODES_S, self.longest_s
        pending = set(self.answers.values())
        while pending and (left_s := max(earliest, self.began + limit_s) - time.monotonic()) > 0:
            done, pending = wait(pending, left_s, FIRST_COMPLETED)
            if any(each.exception() is None for each in done):
                limit_s = min(self.longest_s, 2 * (time.monotonic() - self.began) + ANSWER_MARGIN_S)

    def collect_answers(self) -> NodeInformation:
        """Return the answers. A node that has not answered after a short wait counts as silent."""
        self.wait_for_answers()
        heard = {name: get_node_answer(future) for name, future in self.answers.items()}
        nodes = {name: each if isinstance(each, NoAnswer) else each[0] for name, each in heard.items()}
        last = max((each[1] for each in heard.values() if not isinstance(each, NoAnswer)), default=self.at)
        flags, notes = collect_etcd_flags(nodes)
        skew = find_backup_clock_skew(nodes, self.at, last)
        return NodeInformation(
            flags, list_node_tools(self.request.tool, nodes), skew, notes, measure_clock_error_s(nodes, self.at, last)
        )


def get_node_answer(asked: Future[NodeAnswer]) -> NodeAnswer | NoAnswer:
    try:
        return try_asking(asked.result, 0)
    except TimeoutError:
        return NoAnswer("its node did not answer in time")
