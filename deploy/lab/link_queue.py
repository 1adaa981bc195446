"""The process of a link: it holds each packet in a queue of the kernel until the link would have delivered it.

The kernel keeps the packets, and this process only reads their sizes. So TCP behaves as on a real link.

A packet that would wait for more than a round trip, and at least 0.1 s, is dropped.
"""

import json
import select
import signal
import socket
import struct
import sys
import time
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from deploy.lab.spec import Link

# From linux/netfilter/nfnetlink_queue.h.
NETLINK_NETFILTER, SO_RCVBUFFORCE = 12, 33
PACKET, VERDICT, CONFIG, VERDICT_BATCH = range(0x300, 0x304)
DROP, ACCEPT = 0, 1
PACKET_HEADER, VERDICT_HEADER, ORIGINAL_LENGTH = 1, 2, 13
WHOLE_SEGMENTS = struct.pack(">I", 4)  # a large segment is one packet in the queue
QUEUE_SETTINGS = {
    1: struct.pack(">BxH", 1, socket.AF_INET),  # bind
    2: struct.pack(">IB", 1, 2),  # copy one byte, for which the kernel adds the original length
    3: struct.pack(">I", 1 << 16),  # packets in the queue
    4: WHOLE_SEGMENTS,
    5: WHOLE_SEGMENTS,
}
BUFFER_S_MIN = 0.1
TICK_S, COUNTS_EVERY_S = 0.002, 0.2


@dataclass
class Direction:
    """One direction of the link. Like a router, it buffers the data of one round trip and drops the rest."""

    link: Link
    free_at: float = 0.0
    carried_bytes: int = 0
    held: deque[tuple[float, int]] = field(default_factory=deque)  # the time of the delivery, and the packet's id

    def take_packet(self, packet_id: int, size_bytes: int, now: float) -> bool:
        if self.free_at - now > max(self.link.round_trip_s, BUFFER_S_MIN):
            return False
        self.free_at = max(now, self.free_at) + size_bytes / self.link.bytes_s
        self.carried_bytes += size_bytes
        self.held.append((self.free_at + self.link.round_trip_s / 2, packet_id))
        return True

    def pop_last_due(self, now: float) -> int | None:
        packet_id = None
        while self.held and self.held[0][0] <= now:
            _, packet_id = self.held.popleft()
        return packet_id


class LinkQueues:
    """The queue `first_queue` has the packets from Quorate, and the next queue has those to it."""

    def __init__(self, link: Link, first_queue: int) -> None:
        self.link, self.silent_until = link, 0.0
        self.directions = {first_queue: Direction(link), first_queue + 1: Direction(link)}
        self.kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        self.kernel.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
        for queue in self.directions:
            self.kernel.send(encode_message(CONFIG, queue, QUEUE_SETTINGS))

    def begin_drop(self, *_: object) -> None:
        self.silent_until = time.monotonic() + self.link.drop_s

    def carry_packets(self, counts_file: Path) -> None:
        """Run until the lab's folder is gone."""
        counts_at, drop_at = 0.0, time.monotonic() + self.link.drop_every_s
        while True:
            if any(each.held for each in self.directions.values()):
                time.sleep(TICK_S)
            else:
                select.select([self.kernel], [], [], COUNTS_EVERY_S)
            now = time.monotonic()
            if self.link.drop_every_s and now >= drop_at:
                drop_at += self.link.drop_every_s
                self.begin_drop()
            self._take_packets(now)
            for queue, direction in self.directions.items():
                if (packet_id := direction.pop_last_due(now)) is not None:
                    self._send_verdict(VERDICT_BATCH, queue, ACCEPT, packet_id)
            if now >= counts_at:
                counts_at, new_file = now + COUNTS_EVERY_S, counts_file.with_suffix(".new")
                new_file.write_text(json.dumps([each.carried_bytes for each in self.directions.values()]))
                new_file.replace(counts_file)

    def _take_packets(self, now: float) -> None:
        with suppress(BlockingIOError):
            while True:
                if packet := parse_packet(self.kernel.recv(4096, socket.MSG_DONTWAIT)):
                    queue, packet_id, size_bytes = packet
                    if now < self.silent_until or not self.directions[queue].take_packet(packet_id, size_bytes, now):
                        self._send_verdict(VERDICT, queue, DROP, packet_id)

    def _send_verdict(self, kind: int, queue: int, verdict: int, packet_id: int) -> None:
        self.kernel.send(encode_message(kind, queue, {VERDICT_HEADER: struct.pack(">II", verdict, packet_id)}))


def encode_message(kind: int, queue: int, attributes: dict[int, bytes]) -> bytes:
    body = struct.pack(">xxH", queue)
    for name, value in attributes.items():
        body += struct.pack("HH", 4 + len(value), name) + value + bytes(-len(value) % 4)
    return struct.pack("IHHII", 16 + len(body), kind, 1, 0, 0) + body


def parse_packet(message: bytes) -> tuple[int, int, int] | None:
    """Return the queue, the id and the size of a packet; None for another message."""
    if struct.unpack_from("H", message, 4)[0] != PACKET:
        return None
    values, offset = {}, 20
    while offset < len(message):
        length, name = struct.unpack_from("HH", message, offset)
        values[name] = int.from_bytes(message[offset + 4 : offset + 8])
        offset += length + -length % 4
    return int.from_bytes(message[18:20]), values[PACKET_HEADER], values[ORIGINAL_LENGTH]


if __name__ == "__main__":
    queues = LinkQueues(Link(**json.loads(sys.argv[1])), int(sys.argv[2]))
    signal.signal(signal.SIGUSR1, queues.begin_drop)
    queues.carry_packets(Path(sys.argv[3]))
