"""Check SSH certificates of people and of machines (cryptography)."""

import base64
from datetime import datetime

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

from quorate.remote.known_hosts import HostKey, PinnedKeys, matches_pattern
from quorate.text.times import format_utc_time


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
