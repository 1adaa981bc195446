"""The keys whose signatures count for what is in a store."""

from dataclasses import dataclass, replace

from quorate.common.errors import NotApproved
from quorate.common.ssh_signatures import format_fingerprint, parse_signature
from quorate.ports import KeySigner, SignatureVerifier


@dataclass(frozen=True, slots=True)
class TrustedSigners:
    """The keys of `trust` in the inventory, and the key of this machine if it has one."""

    verifier: SignatureVerifier
    trust: tuple[str, ...] = ()
    own: str = ""

    @property
    def backup_keys(self) -> tuple[str, ...]:
        """The keys that make a backup usable: those of `trust`, or else that of this machine."""
        return self.trust or tuple(filter(None, (self.own,)))

    @property
    def known_keys(self) -> tuple[str, ...]:
        """The keys of `trust` and that of this machine, which always believes its own log and its own marks."""
        return (*self.trust, self.own)

    def add_signer(self, signature: str) -> TrustedSigners:
        """Add the signer of a backup that a person has named, which also covers its change log and its tool."""
        key = read_signer(signature)
        return replace(self, trust=(*self.backup_keys, key)) if key and key not in self.backup_keys else self

    def find_problem(self, subject: str, signature: str, namespace: str, message: bytes) -> str:
        """Say why the signature of `subject` does not count; "" if it does."""
        if not signature:
            return f"{subject} is not signed"
        try:
            parsed = parse_signature(signature)
            self.verifier.prove(parsed, message)
        except NotApproved as error:
            return f"{subject}: {error}"
        if parsed.namespace != namespace:
            return f"{subject} has a signature for {parsed.namespace!r}, not for {namespace!r}"
        if parsed.key not in self.known_keys:
            return f"{subject} {describe_unlisted_signer(parsed.key)}"
        return ""

    def find_document_problem(self, subject: str, document: bytes, namespace: str) -> str:
        """Check a document that `sign_line` has written."""
        line, newline, signature = document.partition(b"\n")
        return self.find_problem(subject, signature.decode(errors="replace"), namespace, line + newline)


def read_signer(signature: str) -> str:
    """Return the public key that a signature names, without checking it; "" if it names none."""
    try:
        return parse_signature(signature).key
    except NotApproved:
        return ""


def describe_unlisted_signer(key: str) -> str:
    return f"is signed by {format_fingerprint(key)}, which is not listed in `trust`"


def sign_line(line: bytes, namespace: str, signing: KeySigner) -> bytes:
    """Append an SSH signature to one line of JSON."""
    return line + signing.sign(namespace, line).encode()
