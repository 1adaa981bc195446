"""Choose the key for an SSH login (paramiko): from a file or an agent, with its certificate if there is one."""

import shlex
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime

import paramiko
from cryptography.hazmat.primitives.serialization import SSHCertificate, SSHCertificateType, load_ssh_public_identity
from paramiko.agent import AgentKey, AgentSSH
from paramiko.pkey import PublicBlob

from activities.adapters.ssh.certificates import certificate_refusal, fingerprint_certificate
from activities.adapters.ssh.private_key import load_private_key
from quorate.advice import Advice
from quorate.errors import Denied
from quorate.ports import SecretResolver
from quorate.remote.command import Node
from quorate.remote.known_hosts import HostKey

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
