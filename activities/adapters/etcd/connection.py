"""One connection to an etcd member (grpc): options, login, calls, streams, and what each error means."""

import re
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

import grpc
from google.protobuf.message import Message

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.etcd import etcd_rpc_pb2 as rpc
from activities.adapters.tls import build_tls_context, open_memory_file
from activities.links import MeasuredLinks
from quorate.common.errors import (
    AlreadyThere,
    Corrupt,
    Denied,
    Failed,
    LoginRefused,
    Missing,
    QuorateError,
    TlsRefused,
    Unreachable,
)
from quorate.common.input_files import describe_excess
from quorate.common.link import SURVEY_ROUND_TRIPS, Link
from quorate.common.times import format_utc_minute
from quorate.etcd.members import EtcdTarget

CALL_S = 5.0
KEEPALIVE_ANSWER_S = 10.0
WINDOW_BYTES_MIN = 1 << 20
# A page of 64 values of 10 MiB fits, and so does the deletion of 2,500,000 keys in one answer of a watch.
ANSWER_BYTES_MAX = 1 << 30
AUTH_OFF_MESSAGE = "authentication is not enabled"
TOO_LARGE_MESSAGE = "Received message larger than max"  # etcd writes it in lower case, about a request
CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", ANSWER_BYTES_MAX),
    ("grpc.enable_http_proxy", 0),  # members are never behind the proxy of the environment
    ("grpc.enable_retries", 0),  # the caller decides about retries
    ("grpc.use_local_subchannel_pool", 1),  # closing the channel closes its connection
    ("grpc.http2.bdp_probe", 0),  # otherwise a fast member fills our memory with data that was not requested yet
    ("grpc.http2.max_frame_size", 1 << 20),  # a snapshot message has 32 KiB, and would arrive in three frames
    ("grpc.keepalive_time_ms", 15_000),  # etcd answers GOAWAY to less than 5 s
    ("SingleThreadedUnaryStream", 1),  # saves a third of the time for each message of a snapshot
)
ERROR_KINDS: dict[grpc.StatusCode, type[QuorateError]] = {
    grpc.StatusCode.OK: Unreachable,  # an error with the code OK: the stream ended too early
    grpc.StatusCode.CANCELLED: Unreachable,
    grpc.StatusCode.UNKNOWN: Unreachable,
    grpc.StatusCode.INVALID_ARGUMENT: Denied,
    grpc.StatusCode.DEADLINE_EXCEEDED: Unreachable,
    grpc.StatusCode.NOT_FOUND: Missing,
    grpc.StatusCode.ALREADY_EXISTS: AlreadyThere,
    grpc.StatusCode.PERMISSION_DENIED: Denied,
    grpc.StatusCode.UNAUTHENTICATED: Denied,
    grpc.StatusCode.RESOURCE_EXHAUSTED: Failed,  # NOSPACE, or too many requests
    grpc.StatusCode.FAILED_PRECONDITION: Failed,
    grpc.StatusCode.ABORTED: Unreachable,
    grpc.StatusCode.UNIMPLEMENTED: Denied,
    grpc.StatusCode.OUT_OF_RANGE: Failed,  # the revision is compacted, or in the future
    grpc.StatusCode.INTERNAL: Unreachable,
    grpc.StatusCode.UNAVAILABLE: Unreachable,
    grpc.StatusCode.DATA_LOSS: Corrupt,
}
# etcd's messages to an unknown user. The code may be UNKNOWN, as for any other error (3.5).
REFUSED_MESSAGES = (
    "auth:",
    "user name",
    "authentication failed",
    "invalid auth token",
    "etcdserver: permission denied",
)
# grpc's messages if TLS may be the reason. A connection that ends early looks the same.
TLS_ERROR = re.compile(r"handshake|TSI_|SSL|Secure (read|write) failed", re.IGNORECASE)
# etcd's own time limit of a request, and grpc's for a connection and for its keepalive.
TIMEOUT_ERROR = re.compile(r"timed out|timeout|deadline exceeded", re.IGNORECASE)


def find_member_link(links: MeasuredLinks, target: EtcdTarget) -> Link:
    return links.find_farthest((target.through.host if target.through else urlsplit(target.url).hostname or "",))


def list_channel_options(link: Link) -> list[tuple[str, int]]:
    return [
        *CHANNEL_OPTIONS,
        ("grpc.http2.lookahead_bytes", link.compute_window_bytes(WINDOW_BYTES_MIN)),
        ("grpc.keepalive_timeout_ms", int(1000 * link.extend_wait(KEEPALIVE_ANSWER_S, SURVEY_ROUND_TRIPS))),
    ]


def map_grpc_error(error: Exception, what: str) -> QuorateError:
    """Map any exception of grpc to an error of Quorate."""
    code = getattr(error, "code", lambda: grpc.StatusCode.UNKNOWN)()
    said = getattr(error, "details", lambda: None)() or str(error) or type(error).__name__
    if is_too_large(error):
        return Failed(describe_excess("the answer", ANSWER_BYTES_MAX), subject=what)
    if any(each in said for each in REFUSED_MESSAGES):
        return LoginRefused(said, subject=what)
    if "too many operations in txn" in said:
        said += "; raise etcd's flag max-txn-ops to 128, for example with `quorate set-flags`"
    if said.startswith("failed to connect to all addresses"):
        said = said.rpartition(": ")[2]  # "Connection refused (111)", after the list of all attempts
    if code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return Unreachable("it did not answer in time", subject=what, late=True)
    if ERROR_KINDS.get(code) is Unreachable and TIMEOUT_ERROR.search(said):
        return Unreachable(said, subject=what, late=True)
    if ERROR_KINDS.get(code) is Failed:
        return Failed(said, subject=what, compacted="has been compacted" in said)
    return ERROR_KINDS.get(code, Unreachable)(said, subject=what)


@contextmanager
def map_grpc_errors(what: str) -> Iterator[None]:
    """Map errors. A closed channel raises ValueError; all others are an RpcError or a future's error."""
    try:
        yield
    except (grpc.RpcError, grpc.FutureTimeoutError, grpc.FutureCancelledError, ValueError) as error:
        raise map_grpc_error(error, what) from error


@dataclass(slots=True)
class EtcdLogin:
    """A token for one connection, requested by the first call that needs it."""

    target: EtcdTarget
    channel: grpc.Channel
    password: str = field(repr=False)
    call_s: float = CALL_S
    asked: bool = False
    token: str = field(default="", repr=False)  # "" = etcd requires none

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        if not self.asked:
            self.token, self.asked = self._authenticate(), True
        return (("token", self.token),) if self.token else ()

    def forget(self) -> None:
        self.asked = False

    def _authenticate(self) -> str:
        """Log in and return the token; empty if restored data is from before authentication was enabled."""
        what = f"Authenticate as {self.target.user} of {self.target.name} ({self.target.url})"
        request = rpc.AuthenticateRequest(name=self.target.user, password=self.password)
        try:
            with map_grpc_errors(what):
                return call_etcd(
                    self.channel, "Auth/Authenticate", request, rpc.AuthenticateResponse, self.call_s
                ).token
        except LoginRefused as error:
            if self.password == self.password.strip():
                raise
            message = f"{error.problem}; the password begins or ends with white space, which counts as a part of it"
            raise LoginRefused(message, subject=error.subject, next=error.advice) from error
        except Failed as error:
            if AUTH_OFF_MESSAGE in str(error):
                return ""
            raise


def is_too_large(error: BaseException | None) -> bool:
    """Whether grpc has refused an answer by its announced size."""
    return TOO_LARGE_MESSAGE in (getattr(error, "details", lambda: "")() or "")


def is_tls_error(error: QuorateError) -> bool:
    """Whether TLS may be the cause of the error."""
    details = getattr(error.__cause__, "details", lambda: "")()
    return bool(TLS_ERROR.search(details or ""))


def call_etcd[R: Message](
    channel: grpc.Channel,
    method: str,
    request: Message,
    answer: type[R],
    deadline_s: float,
    metadata: tuple[tuple[str, str], ...] = (),
) -> R:
    """Make one call, and map its errors."""
    call: Callable[..., R] = channel.unary_unary(
        f"/etcdserverpb.{method}",
        request_serializer=type(request).SerializeToString,
        response_deserializer=answer.FromString,
    )
    return call(request, timeout=deadline_s, metadata=metadata)


@dataclass(slots=True)
class IdleState:
    """The number of received bytes, and whether the time limit has passed."""

    moved: int = 0
    passed: bool = False
    is_paused: bool = False  # the reader is busy, which is not the member's fault
    over: threading.Event = field(default_factory=threading.Event)


@contextmanager
def limit_idle_time(stream: Any, idle_s: float) -> Iterator[IdleState]:
    """Cancel a stream that delivers no *bytes*: after an error of its own etcd continues with empty messages."""
    limit = IdleState()

    def watch() -> None:
        before = -1
        while limit.moved != before or limit.is_paused:
            before = limit.moved
            if limit.over.wait(idle_s):
                return
        limit.passed = True
        stream.cancel()

    watcher = threading.Thread(target=watch, name="snapshot-idle", daemon=True)
    watcher.start()
    try:
        yield limit
    except grpc.RpcError as error:
        if limit.passed:
            raise Unreachable(f"no data of the snapshot arrived for {idle_s:.0f} s") from error
        raise
    finally:
        limit.over.set()
        stream.cancel()
        watcher.join()


def check_remaining(left: int | None, blob_bytes: int, remaining_bytes: int, what: str) -> None:
    """Check that a message continues the one before it, which announced `left` bytes; None before the first."""
    if left and remaining_bytes != left - blob_bytes:
        raise Unreachable(
            f"{what}: {left} bytes were expected, then {blob_bytes} arrived and {remaining_bytes} are expected"
        )


# Find out why TLS with a server fails, with a handshake of our own (ssl): gRPC gives no reason.

TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """A client's certificate and key; `named` is the path of the certificate."""

    named: str
    cert: bytes
    key: bytes


def explain_tls_refusal(
    host: str, port: int, *, name: str, ca: bytes | None, identity: ClientIdentity | None
) -> TlsRefused | None:
    """Return which side rejects the other, and why; None if TLS works, or if the server does not answer."""
    try:
        context = build_tls_context(ca.decode() if ca else None)
    except (ssl.SSLError, ValueError) as error:
        return TlsRefused(f"the certificate of the authority cannot be used: {format_tls_error(error)}")
    context.set_alpn_protocols(["h2"])
    if identity:
        try:
            with open_memory_file(identity.cert + b"\n" + identity.key) as path:
                context.load_cert_chain(path)
        except ssl.SSLError, ValueError, OSError:
            return TlsRefused(
                f"{identity.named} and its key are not PEM, or do not belong together: no request was sent to etcd"
            )
    try:
        with (
            socket.create_connection((host, port), TIMEOUT_S) as plain,
            context.wrap_socket(plain, server_hostname=name) as wrapped,
            suppress(TimeoutError),
        ):
            wrapped.recv(1)  # the server refuses a client only after the handshake
    except ssl.SSLCertVerificationError as error:
        return TlsRefused(f"its certificate is not accepted here: {error.verify_message}")
    except ssl.SSLError as error:
        return build_client_refusal(identity, format_tls_error(error)) if "ALERT" in (error.reason or "") else None
    except OSError:
        return None
    return None


def detect_scheme(host: str, port: int) -> str:
    """Return `https` or `http` by the answer to a TLS handshake; "" if the server does not answer it."""
    context = build_tls_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # no request follows
    try:
        plain = socket.create_connection((host, port), TIMEOUT_S)
    except OSError:
        return ""
    try:
        with plain, context.wrap_socket(plain, server_hostname=host):
            return "https"
    except ssl.SSLError as error:
        return "https" if "ALERT" in (error.reason or "") else "http"
    except ConnectionError:  # etcd closes a connection that begins with no request
        return "http"
    except OSError:
        return ""


def build_client_refusal(identity: ClientIdentity | None, alert: str) -> TlsRefused:
    """Name the client certificate that a server refuses, and when it expired."""
    if identity is None:
        return TlsRefused(f"it refuses a client without a certificate ({alert})")
    found, now = X509Reader().read(identity.cert.decode(errors="replace")), datetime.now(UTC).timestamp()
    refusal = f"it refuses the client certificate {identity.named}"
    if found and found.expired(now):
        expiry = format_utc_minute(found.not_after)
        return TlsRefused(f"{refusal}, which expired on {expiry} ({alert})", has_expired=True)
    if found and found.early(now):
        return TlsRefused(f"{refusal}, which is not valid before {format_utc_minute(found.not_before)} ({alert})")
    return TlsRefused(f"{refusal} ({alert})")


def format_tls_error(error: Exception) -> str:
    """Format the error, such as `sslv3 alert certificate expired`."""
    said = getattr(error, "reason", None) or str(error)
    return said.replace("_", " ").lower()
