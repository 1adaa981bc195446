"""A distant link: a TCP proxy on loopback that delays, limits the rate, and counts.

The delay does not limit the rate. A new connection costs one round trip. No packet is lost.
"""

import asyncio
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from urllib.parse import urlsplit

CHUNK_BYTES = 16 << 10
BACKLOG_S = 0.05  # of data that waits in front of a link with a limited rate


class FarLink:
    """All routes share the link, which has its rate in each direction. `up` is from the client to the target."""

    def __init__(self, loop: asyncio.AbstractEventLoop, round_trip_s: float, mbit_s: float) -> None:
        self.loop, self.round_trip_s, self.mbit_s = loop, round_trip_s, mbit_s
        self.carried_bytes = Counter[str]()
        self.free_at = {"up": 0.0, "down": 0.0}

    def add_route(self, host: str, port: int) -> int:
        """Return a port on loopback that leads to the target."""
        listener = socket.create_server(("127.0.0.1", 0))
        # With loopback's own sizes, the kernel would take megabytes from a sender at once.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
        asyncio.run_coroutine_threadsafe(self._listen(listener, host, port), self.loop)
        return listener.getsockname()[1]

    def route_url(self, url: str) -> str:
        target = urlsplit(url)
        return f"{target.scheme}://127.0.0.1:{self.add_route(target.hostname, target.port)}"

    async def _listen(self, listener, host, port):
        server = await asyncio.start_server(partial(self._connect, host, port), sock=listener)
        await server.serve_forever()

    async def _connect(self, host, port, reader, writer):
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.sleep(self.round_trip_s)
            far_reader, far_writer = await asyncio.open_connection(host, port)
            with closing(far_writer):
                up, down = asyncio.Queue(), asyncio.Queue()
                await asyncio.gather(
                    self._take("up", reader, up),
                    self._deliver(up, far_writer),
                    self._take("down", far_reader, down),
                    self._deliver(down, writer),
                )

    async def _take(self, direction, reader, queue):
        while True:
            data = await reader.read(CHUNK_BYTES)
            self.carried_bytes[direction] += len(data)
            sent_at = max(time.monotonic(), self.free_at[direction]) + len(data) * 8 / (self.mbit_s * 1e6)
            self.free_at[direction] = sent_at
            queue.put_nowait((sent_at + self.round_trip_s / 2, data))
            if not data:
                return
            await asyncio.sleep(sent_at - BACKLOG_S - time.monotonic())

    async def _deliver(self, queue, writer):
        while True:
            due_at, data = await queue.get()
            await asyncio.sleep(due_at - time.monotonic())
            if not data:
                writer.write_eof()
                return
            writer.write(data)
            await writer.drain()


@contextmanager
def run_far_link(*, round_trip_s: float = 0, mbit_s: float = float("inf")) -> Iterator[FarLink]:
    loop, stop = asyncio.new_event_loop(), asyncio.Event()

    def run_loop():
        with asyncio.Runner(loop_factory=lambda: loop) as runner:  # at its end, it cancels all connections
            runner.run(stop.wait())

    thread = threading.Thread(target=run_loop)
    thread.start()
    try:
        yield FarLink(loop, round_trip_s, mbit_s)
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
