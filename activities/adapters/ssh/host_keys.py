"""Verify a machine's host key against the pinned keys and authorities, and check SSH certificates (paramiko).

The advice for a changed key has a placeholder in place of the new fingerprint. Otherwise a person could pin an
attacker's key by copy and paste.
"""

import base64
from datetime import UTC, datetime

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertificateType,
    load_ssh_public_identity,
)
from cryptography.hazmat.primitives.serialization.ssh import SSHCertPublicKeyTypes
from paramiko.pkey import PublicBlob

from activities.adapters.ssh.known_hosts_files import LocalKnownHosts
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import Denied, HostKeyChanged, HostKeyUnknown
from quorate.common.times import format_utc_time
from quorate.remote.command import Node, get_node_argument
from quorate.remote.known_hosts import HostKey, PinnedKeys, find_pinned_keys, matches_pattern

CERTIFICATE_TYPES = tuple(
    f"{kind}-cert-v01@openssh.com"
    for kind in ("ssh-ed25519", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521", "rsa-sha2-512")
)


def read_pins(node: Node) -> PinnedKeys:
    """Read the pinned keys. They are read for every connection, so that a newly trusted key counts at once."""
    try:
        return find_pinned_keys(LocalKnownHosts().read(node.ssh.known_hosts), node.known_host_name)
    except Denied as error:
        raise Denied(f"{node.name}: {error}") from error


def prefer_pinned_types(transport: paramiko.Transport, known: PinnedKeys) -> None:
    """Request the pinned key types first. Otherwise a correct host could look like a changed one."""
    options = transport.get_security_options()
    certificates = CERTIFICATE_TYPES if known.authorities else ()
    types = [t for t in options.key_types if t in known.types or (t.startswith("rsa") and "ssh-rsa" in known.types)]
    options.key_types = tuple(dict.fromkeys((*certificates, *types, *options.key_types)))


def check_host_key(node: Node, known: PinnedKeys, key: paramiko.PKey) -> HostKey | None:
    """Verify the host key, and return the authority that signed it, if any.

    Unknown keys are refused, never stored.
    """
    shown = HostKey(key.get_name(), key.get_base64())
    signed = parse_shown_certificate(key)
    principal = node.ssh.host_key_alias or node.address
    why = (
        host_certificate_refusal(signed, known, principal, datetime.now(UTC)) if signed and known.authorities else ""
    )
    if signed and known.authorities and not why:
        return to_host_key(signed.signature_key())
    if known.accept(shown):
        return None
    raise build_host_key_error(node, known, shown, why)


def build_host_key_error(node: Node, known: PinnedKeys, shown: HostKey, why: str) -> Denied:
    """Build the error with all known fingerprints. A person has to read the correct one elsewhere."""
    who = node.name if node.address in node.name else f"{node.name} ({node.address})"
    where = f"{node.known_host_name} in {node.ssh.known_hosts}"
    advice = advise(
        f"hosts trust {get_node_argument(node)} --fingerprint SHA256:…",
        comment="the fingerprint from the console of the host",
        then=Advice(f"ssh-keygen -lf /etc/ssh/ssh_host_{format_key_type(shown.type)}_key.pub"),
    )
    kind: type[Denied] = HostKeyUnknown
    if why:
        problem, kind = f"with a certificate that {why}", HostKeyChanged
    elif shown in known.revoked:
        problem, kind, advice = f"which is marked @revoked for {where}", HostKeyChanged, NO_ADVICE
    elif known.keys:
        problem, kind = f"but the pinned keys for {where} are {', '.join(map(str, known.keys))}", HostKeyChanged
    elif known.authorities:
        problem = (
            f"and no certificate, but the pinned @cert-authority for {where} is "
            f"{', '.join(map(str, known.authorities))}"
        )
    else:
        problem = f"but no key is pinned for {where}"
    return kind(f"{who} has the host key {shown}, {problem}; nothing was sent to it", next=advice)


def format_key_type(kind: str) -> str:
    """Return the type in the names of sshd's key files: ed25519, ecdsa, rsa."""
    return kind.removeprefix("ssh-").partition("-")[0]


# Check SSH certificates of people and of machines (cryptography).


def host_certificate_refusal(signed: SSHCertificate, known: PinnedKeys, host: str, now: datetime) -> str:
    """Return why the certificate of a host is not trusted; "" if a pinned authority has signed it."""
    signer, shown = to_host_key(signed.signature_key()), to_host_key(signed.public_key())
    if signer in known.revoked or shown in known.revoked:
        return "belongs to a key that is marked @revoked"
    if signer not in known.authorities:
        return f"was signed by {signer}, but the pinned @cert-authority is {', '.join(map(str, known.authorities))}"
    try:
        signed.verify_cert_signature()
    except InvalidSignature, UnsupportedAlgorithm, ValueError:
        return f"has no valid signature of {signer}"
    if signed.critical_options:
        return "has critical options, which a host certificate must not have"
    return certificate_refusal(signed, SSHCertificateType.HOST, host, now)


def parse_shown_certificate(key: paramiko.PKey) -> SSHCertificate | None:
    """Return the certificate that a host has sent with its key."""
    blob: PublicBlob | None = getattr(key, "public_blob", None)
    if blob is None:
        return None
    text = f"{blob.key_type} {base64.b64encode(blob.key_blob).decode()}"
    found = load_ssh_public_identity(text.encode())
    return found if isinstance(found, SSHCertificate) else None


def to_host_key(key: SSHCertPublicKeyTypes) -> HostKey:
    kind, encoded = key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode().split()[:2]
    return HostKey(kind, encoded)


def certificate_refusal(signed: SSHCertificate, kind: SSHCertificateType, name: str, now: datetime) -> str:
    """Return why the certificate is invalid for this user or host; "" if it is valid."""
    if signed.type is not kind:
        return f"is a certificate for a {signed.type.name.lower()}, not for a {kind.name.lower()}"
    if now.timestamp() >= signed.valid_before:
        return f"expired at {format_utc_time(signed.valid_before)}"
    if now.timestamp() < signed.valid_after:
        return f"is only valid from {format_utc_time(signed.valid_after)} on"
    named, host = [each.decode(errors="replace") for each in signed.valid_principals], kind is SSHCertificateType.HOST
    fitting = any(matches_pattern(each, name.lower()) for each in named) if host else name in named
    if not fitting and (named or host):
        return f"is for {', '.join(named) or 'no name'}, not for {name}"
    return ""


def fingerprint_certificate(signed: SSHCertificate) -> str:
    return to_host_key(signed.public_key()).fingerprint
