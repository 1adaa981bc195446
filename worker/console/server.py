"""Serve the console with uvicorn, in a thread with its own event loop, so that no page delays a workflow."""

import asyncio
import logging
import socket
import ssl
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol

from activities.adapters.tls import build_tls_context, open_memory_file
from quorate.common.errors import Denied, QuorateError, Unreachable
from quorate.inventory.console_settings import Console, ConsoleTls, is_loopback
from quorate.ports import SecretResolver
from worker.console import request_checks
from worker.console.app import ConsoleApp
from worker.console.request import ConsoleBackend

SOCKET_MODE = 0o660  # the proxy's account has to be in the socket's group
STOP_S = 2


@dataclass(frozen=True, slots=True)
class Listener:
    socket: socket.socket
    tls: ssl.SSLContext | None = None


class LimitedSocket(socket.socket):
    """A listening socket that limits its connections. uvicorn would count one only after its TLS handshake."""

    connections: tuple[socket.socket, ...] = ()

    def accept(self) -> tuple[socket.socket, Any]:
        connection, address = super().accept()
        self.connections = (*(each for each in self.connections if each.fileno() >= 0), connection)
        if len(self.connections) > request_checks.CONNECTIONS:
            connection.close()
            raise ConnectionAbortedError
        return connection, address


class LimitedLoop(asyncio.SelectorEventLoop):
    """An event loop with time limits for the beginning and the end of TLS, for which uvicorn has no setting."""

    async def create_server(self, *args: Any, **options: Any) -> asyncio.Server:
        if options.get("ssl"):
            options |= {"ssl_handshake_timeout": request_checks.RECEIVE_S, "ssl_shutdown_timeout": STOP_S}
        return await super().create_server(*args, **options)


class LimitedConnection(H11Protocol):
    """An HTTP connection with a time limit for the headers, for which uvicorn would wait for ever."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._deadline = self.loop.call_later(request_checks.RECEIVE_S, self._close_if_idle)

    def on_response_complete(self) -> None:
        self._deadline.cancel()
        self._deadline = self.loop.call_later(request_checks.RECEIVE_S, self._close_if_idle)
        super().on_response_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        super().connection_lost(exc)

    def shutdown(self) -> None:
        """End a stream of events at once. An action gets the time to send its answer."""
        if self.cycle and self.cycle.scope["method"] == "POST":
            super().shutdown()
        else:
            self.transport.abort()

    def _close_if_idle(self) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self.transport.close()


class RenewedCertificate:
    """The console's certificate. Its files are read again for each connection, so a renewal needs no restart."""

    def __init__(self, tls: ConsoleTls, secrets: SecretResolver) -> None:
        self.tls, self.secrets, self.pem = tls, secrets, b""
        self.load_context()
        self.context.sni_callback = self.choose_context

    def load_context(self) -> None:
        pem = b"\n".join((self.secrets.resolve(self.tls.cert), self.secrets.resolve(self.tls.key), b""))
        if pem == self.pem:
            return
        context = build_tls_context(is_server=True)
        try:
            with open_memory_file(pem) as path:
                context.load_cert_chain(path, password="")
        except ssl.SSLError as error:
            raise Denied(
                f"console.tls: {self.tls.cert} and {self.tls.key} are not a certificate and its key, "
                f"as PEM and without a password: {error.reason or error}"
            ) from error
        self.pem, self.context = pem, context

    def choose_context(self, connection: ssl.SSLObject | ssl.SSLSocket, *_: object) -> None:
        with suppress(QuorateError, OSError):  # while only one of the two files is new, the old pair serves
            self.load_context()
        connection.context = self.context


@contextmanager
def serve_console(backend: ConsoleBackend, console: Console) -> Iterator[str]:
    """Serve the console, and return its address on loopback. Unreachable says why it cannot be served."""
    logging.getLogger("uvicorn.error").setLevel(logging.ERROR)  # otherwise any stranger could fill the log
    with ExitStack() as stack:
        listeners = open_listeners(console, backend.wiring.secrets, stack)
        host, port, *_ = listeners[-1].socket.getsockname()
        app = ConsoleApp(backend)
        servers = [build_server(app, each.tls) for each in listeners]
        thread = threading.Thread(target=run_servers, args=(servers, listeners), name="console", daemon=True)
        thread.start()
        try:
            yield f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        finally:
            for server in servers:
                server.should_exit = True
            thread.join(STOP_S + 1)
            backend.cache.clear()


def open_listeners(console: Console, secrets: SecretResolver, stack: ExitStack) -> list[Listener]:
    """Open the inventory's address. The last listener is plain HTTP on loopback, for `quorate console`."""
    tls = RenewedCertificate(console.tls, secrets).context if console.tls else None
    try:
        opened = (
            open_unix_socket(Path(console.socket_path))
            if console.socket_path
            else open_port(console.host, console.port)
        )
        listeners = [Listener(stack.enter_context(opened), tls)]
        if tls or not is_loopback(console.host):
            listeners.append(Listener(stack.enter_context(open_port("127.0.0.1", 0))))
    except OSError as error:
        reason = str(error.strerror or error).partition(" (while")[0]
        raise Unreachable(f"console.listen is {console.listen}, which cannot be opened: {reason}") from error
    return listeners


def open_port(host: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server((host, port), family=family, dualstack_ipv6=host == "::")
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # otherwise a body waits behind its headers
    return LimitedSocket(fileno=listener.detach())


@contextmanager
def open_unix_socket(path: Path) -> Iterator[socket.socket]:
    """Open the socket. One that a killed daemon has left is replaced, and one in use is not."""
    with socket.socket(socket.AF_UNIX) as trial:
        if path.is_socket() and trial.connect_ex(str(path)):
            path.unlink()
    with LimitedSocket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        try:
            path.chmod(SOCKET_MODE)
            listener.listen()
            yield listener
        finally:
            path.unlink(missing_ok=True)


def build_server(app: ConsoleApp, tls: ssl.SSLContext | None) -> uvicorn.Server:
    config = uvicorn.Config(
        app,
        http=LimitedConnection,
        ws="none",
        lifespan="off",
        log_config=None,
        access_log=False,  # the address of a login has its token
        proxy_headers=False,  # the guards decide which proxy is believed
        server_header=False,
        h11_max_incomplete_event_size=request_checks.ADDRESS_BYTES + request_checks.HEADERS_BYTES,
        timeout_graceful_shutdown=STOP_S,
    )
    config.load()
    config.ssl = tls
    return uvicorn.Server(config)


def run_servers(servers: Sequence[uvicorn.Server], listeners: Sequence[Listener]) -> None:
    async def serve_all() -> None:
        await asyncio.gather(*(server.serve([each.socket]) for server, each in zip(servers, listeners, strict=True)))

    with asyncio.Runner(loop_factory=LimitedLoop) as runner:
        runner.run(serve_all())
