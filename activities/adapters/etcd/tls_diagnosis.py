"""Find out why TLS with a server fails, with a handshake of our own (ssl): gRPC gives no reason."""

import socket
import ssl
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime

from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.tls import build_tls_context, open_memory_file
from quorate.node.facts.certificates import CLIENT_EXPIRED
from quorate.text.times import format_utc_minute

TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class ClientIdentity:
    """A client's certificate and key; `named` is the path of the certificate."""

    named: str
    cert: bytes
    key: bytes


def explain_tls_refusal(host: str, port: int, *, name: str, ca: bytes | None, identity: ClientIdentity | None) -> str:
    """Return which side rejects the other, and why; empty if TLS works, or if the server does not answer."""
    try:
        context = build_tls_context(ca.decode() if ca else None)
    except (ssl.SSLError, ValueError) as error:
        return f"the certificate of the authority cannot be used: {format_tls_error(error)}"
    context.set_alpn_protocols(["h2"])
    if identity:
        try:
            with open_memory_file(identity.cert + b"\n" + identity.key) as path:
                context.load_cert_chain(path)
        except ssl.SSLError, ValueError, OSError:
            return f"{identity.named} and its key are not PEM, or do not belong together: no request was sent to etcd"
    try:
        with (
            socket.create_connection((host, port), TIMEOUT_S) as plain,
            context.wrap_socket(plain, server_hostname=name) as wrapped,
            suppress(TimeoutError),
        ):
            wrapped.recv(1)  # the server refuses a client only after the handshake
    except ssl.SSLCertVerificationError as error:
        return f"its certificate is not accepted here: {error.verify_message}"
    except ssl.SSLError as error:
        return (
            f"it refuses {describe_identity(identity)} ({format_tls_error(error)})"
            if "ALERT" in (error.reason or "")
            else ""
        )
    except OSError:
        return ""
    return ""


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


def describe_identity(identity: ClientIdentity | None) -> str:
    """Describe the client certificate, and when it expired."""
    if identity is None:
        return "a client without a certificate"
    found, now = X509Reader().read(identity.cert.decode(errors="replace")), datetime.now(UTC).timestamp()
    if found and found.expired(now):
        return f"the client certificate {identity.named}{CLIENT_EXPIRED}{format_utc_minute(found.not_after)}"
    if found and found.early(now):
        return (
            f"the client certificate {identity.named}, which is "
            f"not valid before {format_utc_minute(found.not_before)}"
        )
    return f"the client certificate {identity.named}"


def format_tls_error(error: Exception) -> str:
    """Format the error, such as `sslv3 alert certificate expired`."""
    said = getattr(error, "reason", None) or str(error)
    return said.replace("_", " ").lower()
