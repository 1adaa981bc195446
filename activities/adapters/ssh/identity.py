"""Log in over SSH (paramiko): read a key, choose among those of files and the agent, and offer them."""

import base64
import binascii
import io
import re
import shlex
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from threading import Event
from typing import Any

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    SSHCertificate,
    SSHCertificateType,
    load_pem_private_key,
    load_ssh_public_identity,
)
from paramiko.agent import AgentKey, AgentSSH
from paramiko.auth_handler import AuthHandler
from paramiko.common import cMSG_USERAUTH_REQUEST
from paramiko.message import Message
from paramiko.pkey import PublicBlob

from activities.adapters.ssh.host_keys import certificate_refusal, fingerprint_certificate
from quorate.common.advice import Advice
from quorate.common.errors import Denied, Unreachable
from quorate.common.input_files import find_pem_block
from quorate.ports import SecretResolver
from quorate.remote.command import Node
from quorate.remote.known_hosts import HostKey

# Choose the key for an SSH login (paramiko): from a file or an agent, with its certificate if there is one.

AGENT_S = 15.0  # for an agent that asks its owner before it signs


class SshAgent(AgentSSH):
    """A client for the agent's socket. paramiko's own client reads the environment, which only the worker may do."""

    def __init__(self, path: str) -> None:
        super().__init__()
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(AGENT_S)
        connection.connect(path)
        self._connect(connection)  # type: ignore[attr-defined]

    def close(self) -> None:
        self._close()  # type: ignore[attr-defined]


@contextmanager
def open_keys(node: Node, secrets: SecretResolver, agent: str) -> Iterator[tuple[paramiko.PKey, ...]]:
    """Yield the keys to offer, one after another. The connection to the agent stays open until it has signed."""
    identity, _, picked = node.ssh.identity.partition(":")
    if identity != "agent":
        yield (certify_key(node, read_key_file(node, secrets), secrets),)
        return
    with open_agent(node, agent) as keys:
        found = tuple(key for key in keys if picked in {"", fingerprint_key(key)})
        if picked and not found:
            there = ", ".join(map(fingerprint_key, keys)) or "no key"
            raise Denied(f"{node.name}: the SSH agent has {there}, not {picked}", next=Advice("ssh-add -l"))
        if not found:
            raise Denied(f"{node.name}: the SSH agent has no key", next=Advice("ssh-add"))
        yield tuple(certify_key(node, key, secrets) for key in select_certified_keys(node, found, secrets))


@contextmanager
def open_agent(node: Node, path: str) -> Iterator[tuple[AgentKey, ...]]:
    if not path:
        raise Denied(
            f"{node.name}: identity is {node.ssh.identity}, but SSH_AUTH_SOCK is not set in this environment",
            next=Advice(
                'eval "$(ssh-agent)" && ssh-add',
                comment="then start quorate from the same shell, or set a key with file:",
            ),
        )
    try:
        agent = SshAgent(path)
    except (OSError, paramiko.SSHException) as error:
        raise Denied(f"{node.name}: no SSH agent answers at {path}: {error}", next=Advice("ssh-add -l")) from error
    try:
        yield tuple(attach_certificate(key) for key in agent.get_keys())
    finally:
        agent.close()


def attach_certificate(key: AgentKey) -> AgentKey:
    """Return the key with a certificate that the agent holds, because that is offered instead of the bare key."""
    if "-cert-v01@" in key.get_name():
        key.public_blob = PublicBlob(key.get_name(), key.blob)  # type: ignore[assignment]
    return key


def select_certified_keys(node: Node, keys: tuple[AgentKey, ...], secrets: SecretResolver) -> tuple[AgentKey, ...]:
    """If there is a certificate, select only the key that it was signed for."""
    if node.ssh.certificate is None:
        return keys
    wanted = fingerprint_certificate(read_certificate(node, secrets))
    found = tuple(key for key in keys if fingerprint_key(key) == wanted and key.public_blob is None)
    if not found:
        raise Denied(f"{node.name}: {node.ssh.certificate} is for {wanted}, which the SSH agent does not have")
    return found


def read_key_file(node: Node, secrets: SecretResolver) -> paramiko.PKey:
    try:
        return load_private_key(secrets.resolve(node.ssh.identity), node.ssh.identity)
    except Denied as error:
        raise Denied(f"{node.name}: {error}", next=error.advice) from error


def certify_key(node: Node, key: paramiko.PKey, secrets: SecretResolver) -> paramiko.PKey:
    """Attach the certificate to the key. It is checked here, because sshd gives no reason for a refusal."""
    if node.ssh.certificate is None:
        return key
    signed, where = read_certificate(node, secrets), f"{node.name}: {node.ssh.certificate}"
    if fingerprint_certificate(signed) != fingerprint_key(key):
        raise Denied(
            f"{where} is for {fingerprint_certificate(signed)}, but {node.ssh.identity} is {fingerprint_key(key)}"
        )
    if why := certificate_refusal(signed, SSHCertificateType.USER, node.ssh.user, datetime.now(UTC)):
        raise Denied(
            f"{where} {why}",
            next=Advice(f"ssh-keygen -s CA -I quorate -n {shlex.quote(node.ssh.user)} -V +1d KEY.pub"),
        )
    key.load_certificate(secrets.resolve(node.ssh.certificate).decode())
    return key


def read_certificate(node: Node, secrets: SecretResolver) -> SSHCertificate:
    reference = node.ssh.certificate
    assert reference is not None
    found = None
    with suppress(ValueError):
        found = load_ssh_public_identity(secrets.resolve(reference).strip())
    if not isinstance(found, SSHCertificate):
        raise Denied(f"{node.name}: {reference} is not an OpenSSH certificate (KEY-cert.pub)")
    return found


def fingerprint_key(key: paramiko.PKey) -> str:
    return HostKey(key.get_name(), key.get_base64()).fingerprint


# Read an SSH private key in any form that OpenSSH reads (paramiko, cryptography), and explain unusable ones.

FIDO_KEY_TYPES = (b"sk-ssh-ed25519@openssh.com", b"sk-ecdsa-sha2-nistp256@openssh.com")
PKCS8 = "-----BEGIN PRIVATE KEY-----"
PKCS8_ENCRYPTED = "-----BEGIN ENCRYPTED PRIVATE KEY-----"


def load_private_key(data: bytes, identity: str) -> paramiko.PKey:
    """Load the key that `identity` refers to. Denied if it is unusable, with a remedy."""
    text = data.decode("utf-8-sig", errors="replace")
    text = find_pem_block(text, "PRIVATE KEY") or text.strip()
    if any(kind in decode_key_body(text) for kind in FIDO_KEY_TYPES):
        raise Denied(
            f"{identity} only refers to a key in a FIDO device, which needs an SSH agent to sign",
            next=Advice(
                f"ssh-add {format_identity_path(identity)}",
                comment="with the device plugged in, and set `identity: agent`",
            ),
        )
    try:
        for each in list_key_forms(text):
            if key := parse_private_key(each):
                return key
    except paramiko.PasswordRequiredException as error:
        raise Denied(
            f"{identity} is encrypted, and the daemon cannot enter its passphrase",
            next=Advice(
                f"ssh-add {format_identity_path(identity)}",
                comment="and set `identity: agent`; or make a copy without a passphrase",
                then=Advice("ssh-keygen -p -N '' -f COPY"),
            ),
        ) from error
    raise explain_unusable_key(text, identity)


def list_key_forms(text: str) -> Iterator[str]:
    """Yield the key as it is, and a key in OpenSSL's form converted to OpenSSH's."""
    yield text
    if PKCS8_ENCRYPTED in text:
        raise paramiko.PasswordRequiredException
    if PKCS8 not in text:
        return
    try:
        key = load_pem_private_key(text.encode(), None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        return
    if isinstance(key, RSAPrivateKey | EllipticCurvePrivateKey | Ed25519PrivateKey):
        yield key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode()


def parse_private_key(text: str) -> paramiko.PKey | None:
    for kind in (paramiko.Ed25519Key, paramiko.ECDSAKey, paramiko.RSAKey):
        try:
            return kind.from_private_key(io.StringIO(text))
        except paramiko.PasswordRequiredException:
            raise
        except paramiko.SSHException, ValueError, IndexError:
            continue
    return None


def explain_unusable_key(text: str, identity: str) -> Denied:
    """Explain what kind of key it is, if that can be found out."""
    if not text:
        return Denied(f"{identity} is not an SSH private key: it is empty")
    if text.startswith("PuTTY-User-Key-File"):
        return Denied(
            f"{identity} is a PuTTY key",
            next=Advice(
                f"puttygen {format_identity_path(identity)} -O private-openssh -o KEY", comment="and use that file"
            ),
        )
    if re.match(r"\s*(ssh-|ecdsa-|sk-)\S+ AAAA", text):
        return Denied(f"{identity} is a public key: the private key has the same name without .pub")
    if "BEGIN DSA PRIVATE KEY" in text or b"ssh-dss" in decode_key_body(text):
        return Denied(
            f"{identity} is a DSA key, which sshd no longer accepts", next=Advice("ssh-keygen -t ed25519 -f KEY")
        )
    return Denied(f"{identity} is not an SSH private key")


def decode_key_body(text: str) -> bytes:
    """Decode the text between the first and the last line."""
    try:
        return base64.b64decode("".join(line for line in text.splitlines() if "-" not in line))
    except binascii.Error, ValueError:
        return b""


def format_identity_path(identity: str) -> str:
    return shlex.quote(identity.removeprefix("file:")) if identity.startswith("file:") else "KEY"


# Log in to a machine with the first key that it accepts (paramiko).

LOGIN_TIMEOUT_ERROR = "Authentication timeout"  # paramiko raises it as a refusal


class KeyQueryHandler(AuthHandler):
    """Asks whether a key is accepted before it signs, because a key on a FIDO device waits for a touch to sign."""

    def _parse_service_accept(self, m: Message) -> None:
        if m.get_text() == "ssh-userauth":
            send_key_request(self, signed=False)

    def _parse_userauth_info_request(self, _: Message) -> None:
        """Sign after PK_OK, which has the number of INFO_REQUEST (RFC 4252, 7; RFC 4256, 3.2)."""
        send_key_request(self, signed=True)


def send_key_request(handler: Any, *, signed: bool) -> None:
    """Offer the key. The library can build such a request, but always signs it."""
    key = handler.private_key
    kind, bits = handler._get_key_type_and_bits(key)  # noqa: SLF001
    algorithm = handler._finalize_pubkey_algorithm(kind)  # noqa: SLF001
    request = Message()
    request.add_byte(cMSG_USERAUTH_REQUEST)
    for each in (handler.username, "ssh-connection", "publickey"):
        request.add_string(each)
    request.add_boolean(signed)
    request.add_string(algorithm)
    request.add_string(bits)
    if signed:
        blob = handler._get_session_blob(key, "ssh-connection", handler.username, algorithm)  # noqa: SLF001
        request.add_string(key.sign_ssh_data(blob, algorithm))
    handler.transport._send_message(request)  # noqa: SLF001


def query_key(transport: paramiko.Transport, user: str, key: paramiko.PKey) -> list[str]:
    """Query a key. `auth_publickey` of the transport would sign at once."""
    answered = Event()
    transport.auth_timeout = max(transport.auth_timeout, AGENT_S)  # a person may have to touch the device
    transport.auth_handler = handler = KeyQueryHandler(transport)
    handler.auth_publickey(user, key, answered)
    wanted: list[str] = handler.wait_for_response(answered)
    return wanted


def log_in(transport: paramiko.Transport, node: Node, keys: tuple[paramiko.PKey, ...]) -> None:
    """Log in with the first accepted key; sshd disconnects after a few refused ones."""
    said: Exception | None = None
    for key in keys:
        try:
            if isinstance(key, paramiko.AgentKey):
                wanted = query_key(transport, node.ssh.user, key)
            else:
                wanted = transport.auth_publickey(node.ssh.user, key)
        except paramiko.BadAuthenticationType:
            raise
        except paramiko.AuthenticationException as error:
            if str(error).startswith(LOGIN_TIMEOUT_ERROR):
                raise Unreachable(f"{node.name} answers, but the login did not end in time", late=True) from error
            said = error
            if transport.is_active():
                continue
            break
        if wanted:
            raise Denied(f"{node.name} requires more than the key of {node.ssh.user}: {', '.join(wanted)}")
        return
    offered = ", ".join(map(fingerprint_key, keys))
    many = "; select one with `identity: agent:SHA256:…`" if len(keys) > 1 else ""
    raise Denied(f"{node.name} refuses {node.ssh.user} with {node.ssh.identity} ({offered}): {said}{many}")
