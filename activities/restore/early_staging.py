"""Send a snapshot to all nodes while it is still read from a member or folded.

Nothing relies on this. The step `stage` checks what has arrived, and sends the rest from the stored copy.
"""

import queue
from collections.abc import Iterator
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace

from activities.attempt import AttemptThreads
from activities.engine.services import Services
from activities.streams.node_upload import FileSource, send_file
from activities.streams.pipeline import POLL_S, StreamFilter
from quorate.engine.approved_plan import NodePlan
from quorate.errors import Unreachable
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.remote.command import Ticket

CHUNKS_AHEAD = 16  # of the slowest node
STALL_S = 30.0  # a node that takes no chunk for so long no longer delays the stored copy


@dataclass(eq=False, slots=True)
class NodeFeed:
    """The chunks that one node has yet to take. An empty one is the end."""

    chunks: queue.Queue[bytes] = field(default_factory=lambda: queue.Queue(CHUNKS_AHEAD))
    is_closed: bool = False

    def read_chunks(self) -> Iterator[bytes]:
        while not self.is_closed:
            with suppress(queue.Empty):
                if not (chunk := self.chunks.get(timeout=POLL_S)):
                    return
                yield chunk
        raise Unreachable("the snapshot was not read to its end")

    def add_chunk(self, chunk: bytes, stall_s: float) -> None:
        for _ in range(round(stall_s / POLL_S)):
            with suppress(queue.Full):
                if not self.is_closed:
                    self.chunks.put(chunk, timeout=POLL_S)
                return
        self.is_closed = True


@contextmanager
def send_while_read(
    services: Services, node_plans: tuple[NodePlan, ...], ticket: Ticket, size_bytes: int
) -> Iterator[StreamFilter]:
    """Yield a filter through which all compressed chunks have to pass. At the end, wait until the nodes have them."""
    feeds, stall_s = [NodeFeed() for _ in node_plans], services.links.extend_wait(STALL_S, SURVEY_ROUND_TRIPS)

    def send_to_node_plan(node_plan: NodePlan, feed: NodeFeed) -> None:
        try:
            file = node_plan.get_data_dir(ticket.operation).get_incoming(size_bytes)
            host = services.hosts.at(node_plan.node, file.look(), ticket)
            seen = host.look()
            # An earlier attempt has sent another snapshot.
            blank = replace(seen, paths={path: each for path, each in seen.paths.items() if path != file.path})
            send_file(host, blank, file, FileSource("the snapshot", feed.read_chunks, is_zstd=True), services.tick)
        finally:
            feed.is_closed = True

    def copy_to_nodes(chunks: Iterator[bytes]) -> Iterator[bytes]:
        for chunk in filter(None, chunks):
            for feed in feeds:
                feed.add_chunk(chunk, stall_s)
            yield chunk
        for feed in feeds:
            feed.add_chunk(b"", stall_s)

    pool = AttemptThreads(len(node_plans), "early-staging")
    senders: list[Future[None]] = [
        pool.submit(send_to_node_plan, *each) for each in zip(node_plans, feeds, strict=True)
    ]
    pool.shutdown(wait=False)
    try:
        yield copy_to_nodes
        wait(sender for sender, feed in zip(senders, feeds, strict=True) if not feed.is_closed)
    finally:
        for feed in feeds:
            feed.is_closed = True
        wait(senders, stall_s)
