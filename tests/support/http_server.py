"""An HTTP server on loopback, for the stand-ins of other services."""

import ssl
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

POLL_S = 0.01  # the end of a test waits this long for the server


@contextmanager
def serve_http(
    handler: Callable[..., BaseHTTPRequestHandler],
    *,
    tls: ssl.SSLContext | None = None,
    socket_options: Iterable[tuple[int, int, int]] = (),
) -> Iterator[str]:
    """Answer requests in threads, and yield the URL."""
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        for option in socket_options:
            server.socket.setsockopt(*option)
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(POLL_S,), daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
