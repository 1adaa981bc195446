"""Ask one member for its status over a connection that is kept. This module imports little: a process runs it."""

import asyncio
import resource
import ssl
from dataclasses import dataclass, field
from hashlib import sha256
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

from google.protobuf.message import DecodeError

from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.etcd.unary_connection import UnaryConnection, UnexplainedError
from activities.adapters.tls import build_tls_context, open_memory_file
from quorate.common.errors import QuorateError

if TYPE_CHECKING:
    from quorate.ports import SecretResolver

STATUS_REQUESTS = {"/etcdserverpb.Maintenance/Status": b"", "/etcdserverpb.Cluster/MemberList": b""}
LOGIN_PATH = "/etcdserverpb.Auth/Authenticate"
# The timeout is counted in steps. An overloaded event loop makes them longer, and so takes no member for silent.
WAIT_STEPS = 12
RECONNECT_STEP = 4  # a firewall may have dropped the kept connection without a word
NEXT_ADDRESS_S = 0.25  # of a name with several addresses
KEPT_SHARE = 0.75  # of the limit of open files; beyond it, each poll connects anew


class ProbeAddress(NamedTuple):
    """The fields of an EtcdTarget that a probe needs, and its timeout. Secrets are references."""

    url: str
    ca: str
    cert: str
    key: str
    user: str
    password: str
    timeout_s: float


@dataclass(frozen=True, slots=True)
class TlsContexts:
    """The TLS contexts of all probes, and the queue for their handshakes."""

    secrets: SecretResolver
    contexts: WeakValueDictionary[bytes, ssl.SSLContext] = field(default_factory=WeakValueDictionary)
    reads: dict[tuple[str, ...], asyncio.Task[list[bytes]]] = field(default_factory=dict)  # those under way
    handshake_turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def wait_for_turn(self) -> None:
        """Let one connection begin in a turn of the event loop. Thousands at once would all time out together."""
        async with self.handshake_turn:
            await asyncio.sleep(0)

    async def read_secrets(self, *references: str) -> list[bytes]:
        """Read in a thread, because a file system can hang. All who need the same secrets wait for that one."""
        if references not in self.reads:
            read = asyncio.to_thread(lambda: [self.secrets.resolve(each) if each else b"" for each in references])
            self.reads[references] = asyncio.create_task(read)
            self.reads[references].add_done_callback(lambda _: self.reads.pop(references))
        return await asyncio.shield(self.reads[references])

    async def load_context(self, target: ProbeAddress) -> ssl.SSLContext:
        """Read the present certificates. Members with the same ones share a context."""
        ca, cert, key = await self.read_secrets(target.ca, target.cert, target.key)
        if target.ca and not ca:  # `ssl` would trust the authorities of the system
            raise UnexplainedError(f"{target.ca} is empty")
        digest = sha256(b"\0".join((ca, cert, key))).digest()
        if (context := self.contexts.get(digest)) is None:
            context = build_tls_context(ca.decode() if target.ca else None)
            context.set_alpn_protocols(["h2"])
            if cert and key:
                with open_memory_file(cert + b"\n" + key) as path:
                    context.load_cert_chain(path, password="")  # OpenSSL must not ask on the terminal
            self.contexts[digest] = context
        return context


@dataclass(eq=False, slots=True)
class StatusProbe:
    """One member, and the connection on which it last answered."""

    contexts: TlsContexts
    target: ProbeAddress
    connection: UnaryConnection | None = None
    context: ssl.SSLContext | None = None  # stays loaded while the member is down
    token: str = field(default="", repr=False)

    async def read_answers(self) -> list[bytes]:
        """Return the encoded answers to STATUS_REQUESTS. OSError if the member is silent, else UnexplainedError."""
        try:
            return await self._ask_in_time()
        except (DecodeError, QuorateError, ssl.SSLError, ValueError) as error:
            raise UnexplainedError(str(error)) from error

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    async def _ask_in_time(self) -> list[bytes]:
        """Ask on the kept connection. If that fails or is slow, also ask on a new one, within the same timeout."""
        kept, self.connection = self.connection, None
        if kept is None:
            await self.contexts.wait_for_turn()
        attempts = {asyncio.create_task(self._ask(kept))}
        try:
            for step in range(1, WAIT_STEPS + 1):
                ended, attempts = await asyncio.wait(
                    attempts, timeout=self.target.timeout_s / WAIT_STEPS, return_when=asyncio.FIRST_COMPLETED
                )
                if answered := [each for each in ended if not each.exception()]:
                    return answered[0].result()
                if kept and (ended or step == RECONNECT_STEP):
                    kept = None
                    await self.contexts.wait_for_turn()
                    if not any(each.done() and not each.exception() for each in attempts):
                        attempts.add(asyncio.create_task(self._ask(None)))
                if not attempts:
                    return ended.pop().result()  # raises its error
        finally:
            for attempt in attempts:
                attempt.cancel()
        raise TimeoutError("it did not answer in time")

    async def _ask(self, connection: UnaryConnection | None) -> list[bytes]:
        """Read the status, and keep the connection if that succeeds."""
        connection = connection or await self._connect()
        try:
            answers = await self._call_with_login(connection)
        except BaseException:
            connection.close()
            raise
        self.close()  # the other attempt may have succeeded too
        self.connection = connection
        if connection.descriptor > KEPT_SHARE * resource.getrlimit(resource.RLIMIT_NOFILE)[0]:
            self.close()
        return answers

    async def _connect(self) -> UnaryConnection:
        url = urlsplit(self.target.url)
        assert url.hostname, "the inventory has checked it"
        assert url.port
        self.context = None if url.scheme == "http" else await self.contexts.load_context(self.target)
        connection = UnaryConnection(authority=url.netloc, hostname=url.hostname, context=self.context)
        await asyncio.get_running_loop().create_connection(
            lambda: connection, url.hostname, url.port, happy_eyeballs_delay=NEXT_ADDRESS_S
        )
        return connection

    async def _call_with_login(self, connection: UnaryConnection) -> list[bytes]:
        """Log in only after a call has failed."""
        try:
            return await connection.call(STATUS_REQUESTS, self.token)
        except UnexplainedError:
            self.token = ""
            if not self.target.user:
                raise
        (password,) = await self.contexts.read_secrets(self.target.password)
        request = rpc.AuthenticateRequest(name=self.target.user, password=password.decode().rstrip("\n"))
        (answer,) = await connection.call({LOGIN_PATH: request.SerializeToString()})
        self.token = rpc.AuthenticateResponse.FromString(answer).token
        return await connection.call(STATUS_REQUESTS, self.token)
