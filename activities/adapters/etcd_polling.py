"""Poll the status of members on an event loop, over connections that are kept. A silent member takes no thread."""

import asyncio
import math
import os
import ssl
import time
from dataclasses import dataclass, field, replace
from hashlib import sha256
from urllib.parse import urlsplit
from weakref import WeakValueDictionary

from google.protobuf.message import DecodeError

from activities.adapters import etcd_rpc_pb2 as rpc
from activities.adapters.etcd_client import LOOK_S, build_status
from activities.adapters.etcd_tls import build_etcd_context
from activities.adapters.memory_file import open_memory_file
from activities.adapters.unary_connection import UnaryConnection, UnexplainedError
from activities.cluster.queries import try_asking
from quorate.errors import LoginRefused, NoAnswer, QuorateError, Unreachable
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.ports import EtcdClients, SecretResolver

STATUS_REQUESTS = {"/etcdserverpb.Maintenance/Status": b"", "/etcdserverpb.Cluster/MemberList": b""}
LOGIN_PATH = "/etcdserverpb.Auth/Authenticate"
# The timeout is counted in steps. An overloaded event loop makes them longer, and so takes no member for silent.
WAIT_STEPS = 12
RECONNECT_STEP = 4  # a firewall may have dropped the kept connection without a word
NEXT_ADDRESS_S = 0.25  # of a name with several addresses
EXPLANATIONS_AT_ONCE = 4
EXPLAIN_EVERY_S = 60.0  # for a member that keeps failing in the same way


@dataclass(frozen=True, slots=True)
class PollingClients:
    """What the polls of all members share. `etcds` passes tunnels, and explains failures."""

    secrets: SecretResolver
    etcds: EtcdClients
    timeout_s: float = LOOK_S
    contexts: WeakValueDictionary[bytes, ssl.SSLContext] = field(default_factory=WeakValueDictionary)
    just_loaded: dict[tuple[str, str, str], ssl.SSLContext] = field(default_factory=dict)
    explanation_slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(EXPLANATIONS_AT_ONCE))

    def load_context(self, target: EtcdTarget) -> ssl.SSLContext:
        """Read the present certificates, once for the members that connect in the same turn of the event loop."""
        references = target.ca, target.cert, target.key
        if references not in self.just_loaded:
            self.just_loaded[references] = self._read_context(target)
            asyncio.get_running_loop().call_soon(self.just_loaded.clear)
        return self.just_loaded[references]

    def _read_context(self, target: EtcdTarget) -> ssl.SSLContext:
        """Return the context that all members with the same certificates share."""
        ca, cert, key = (self.secrets.resolve(each) if each else b"" for each in (target.ca, target.cert, target.key))
        if target.ca and not ca:  # `ssl` would trust the authorities of the system
            raise UnexplainedError(f"{target.ca} is empty")
        digest = sha256(b"\0".join((ca, cert, key))).digest()
        if (context := self.contexts.get(digest)) is None:
            context = build_etcd_context(ca.decode() if target.ca else None)
            context.set_alpn_protocols(["h2"])
            if cert and key:
                with open_memory_file(cert + b"\n" + key) as path:
                    context.load_cert_chain(path, password="")  # OpenSSL must not ask on the terminal
            self.contexts[digest] = context
        return context

    def read_status(self, target: EtcdTarget) -> EtcdStatus:
        """Ask with the gRPC library, without a login if possible: every login is a proposal to the whole cluster."""
        try:
            with self.etcds.at(replace(target, user="", password="")) as etcd:
                return etcd.look()
        except LoginRefused:
            if not target.user:
                raise
        with self.etcds.at(target) as etcd:
            return etcd.look()


@dataclass(eq=False, slots=True)
class PolledMember:
    """One member, and the connection on which it last answered."""

    clients: PollingClients
    target: EtcdTarget
    connection: UnaryConnection | None = None
    context: ssl.SSLContext | None = None  # stays loaded while the member is down
    token: str = field(default="", repr=False)
    explanation: tuple[str, NoAnswer] | None = None  # the last unexplained failure, and its reason
    explained_at: float = -math.inf  # by `time.monotonic()`

    async def poll_status(self) -> EtcdStatus | NoAnswer:
        if self.target.through:
            return await self._ask_in_thread()
        try:
            return await self._ask_in_time()
        except (UnexplainedError, DecodeError, QuorateError, ssl.SSLError, ValueError) as error:
            return await self._explain_failure(str(error))
        except OSError as error:
            message = f"Status of {self.target.name} ({self.target.url}): {describe_socket_error(error)}"
            return NoAnswer(message, Unreachable.kind, late=isinstance(error, TimeoutError))

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    async def _ask_in_time(self) -> EtcdStatus:
        """Ask on the kept connection. If that fails or is slow, also ask on a new one, within the same timeout."""
        kept, self.connection = self.connection, None
        attempts = {asyncio.create_task(self._ask(kept))}
        try:
            for step in range(1, WAIT_STEPS + 1):
                ended, attempts = await asyncio.wait(
                    attempts, timeout=self.clients.timeout_s / WAIT_STEPS, return_when=asyncio.FIRST_COMPLETED
                )
                if answered := [each for each in ended if not each.exception()]:
                    return answered[0].result()
                if kept and (ended or step == RECONNECT_STEP):
                    kept = None
                    attempts.add(asyncio.create_task(self._ask(None)))
                if not attempts:
                    return ended.pop().result()  # raises its error
        finally:
            for attempt in attempts:
                attempt.cancel()
        raise TimeoutError("it did not answer in time")

    async def _ask(self, connection: UnaryConnection | None) -> EtcdStatus:
        """Read the status, and keep the connection if that succeeds."""
        connection = connection or await self._connect()
        try:
            status, members = await self._call_with_login(connection)
            answers = rpc.StatusResponse.FromString(status), rpc.MemberListResponse.FromString(members)
        except BaseException:
            connection.close()
            raise
        self.close()  # the other attempt may have succeeded too
        self.connection, self.explanation = connection, None
        return build_status(*answers, self.target)

    async def _connect(self) -> UnaryConnection:
        url = urlsplit(self.target.url)
        assert url.hostname, "the inventory has checked it"
        assert url.port
        self.context = None if url.scheme == "http" else self.clients.load_context(self.target)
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
        password = self.clients.secrets.resolve(self.target.password).decode().rstrip("\n")
        request = rpc.AuthenticateRequest(name=self.target.user, password=password)
        (answer,) = await connection.call({LOGIN_PATH: request.SerializeToString()})
        self.token = rpc.AuthenticateResponse.FromString(answer).token
        return await connection.call(STATUS_REQUESTS, self.token)

    async def _explain_failure(self, failure: str) -> EtcdStatus | NoAnswer:
        """Ask again with the client that operations use. Its answer counts."""
        is_recent = time.monotonic() - self.explained_at < EXPLAIN_EVERY_S
        if self.explanation and self.explanation[0] == failure and is_recent:
            return self.explanation[1]
        async with self.clients.explanation_slots:
            answer = await self._ask_in_thread()
        self.explanation = (failure, answer) if isinstance(answer, NoAnswer) else None
        self.explained_at = time.monotonic()
        return answer

    async def _ask_in_thread(self) -> EtcdStatus | NoAnswer:
        return await asyncio.to_thread(lambda: try_asking(self.clients.read_status, self.target))


def describe_socket_error(error: OSError) -> str:
    """Return the system's words. The resolver's errors have negative numbers, and a text of their own."""
    return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
