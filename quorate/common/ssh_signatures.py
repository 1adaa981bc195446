"""Parse and format SSH public keys and signatures as `ssh-keygen -Y sign` makes them, and build the signed bytes.

The formats are those of OpenSSH's PROTOCOL.sshsig, RFC 4253, RFC 5656 and PROTOCOL.u2f. An adapter does the
cryptography.

No signature of a passkey is accepted that OpenSSH would refuse later. OpenSSH parses no JSON, so the client data has
to begin with `type`, `challenge` and `origin`, in that order. It also tests the flags against the data after them.
"""

import base64
import hashlib
from collections.abc import Iterator
from dataclasses import dataclass

from quorate.common.errors import NotApproved

SSHSIG_MAGIC, SSHSIG_VERSION = b"SSHSIG", b"\x00\x00\x00\x01"
ARMOR_LINE_LENGTH = 70
ARMOR_BEGIN, ARMOR_END = "-----BEGIN SSH SIGNATURE-----", "-----END SSH SIGNATURE-----"
TOUCH_FLAG = 1  # flag of a security key: it was touched for this signature
VERIFIED_FLAG = 0x04  # it has checked a fingerprint, a face or a PIN
ATTESTED_FLAG, EXTENSIONS_FLAG = 0x40, 0x80  # data of that kind follows the counter
FLAGS_AND_COUNTER_BYTES = 5
PASSKEY_TYPE = "sk-ecdsa-sha2-nistp256@openssh.com"
PASSKEY_ALGORITHM = f"webauthn-{PASSKEY_TYPE}"
RSA_BYTES_MIN = 256
SIGNATURE_HASHES = ("sha256", "sha512")
ALGORITHMS_BY_KEY_TYPE = {
    "ssh-ed25519": ("ssh-ed25519",),
    "ecdsa-sha2-nistp256": ("ecdsa-sha2-nistp256",),
    "ecdsa-sha2-nistp384": ("ecdsa-sha2-nistp384",),
    "ecdsa-sha2-nistp521": ("ecdsa-sha2-nistp521",),
    "ssh-rsa": ("rsa-sha2-512", "rsa-sha2-256"),  # a signature of type ssh-rsa uses SHA-1
    "sk-ssh-ed25519@openssh.com": ("sk-ssh-ed25519@openssh.com",),
    PASSKEY_TYPE: (PASSKEY_TYPE, PASSKEY_ALGORITHM),
}


@dataclass(frozen=True, slots=True)
class Signer:
    """A person who may approve, and their public key as `TYPE BASE64`."""

    name: str
    key: str

    @property
    def has_passkey(self) -> bool:
        """A security key for SSH has the same type, but is bound to `ssh:` and not to a host."""
        is_same_type = self.key.startswith(f"{PASSKEY_TYPE} ")
        return is_same_type and not unpack_strings(decode_public_key(self.key))[-1].startswith(b"ssh:")


@dataclass(frozen=True, slots=True)
class BrowserData:
    """The data that a browser adds to the signature of a passkey."""

    origin: bytes  # as the client data spells it
    client_data: bytes  # JSON that names the challenge and the origin; the passkey signs it in place of the data
    extensions: bytes

    @property
    def plain_origin(self) -> str:
        return decode_name(self.origin).replace("\\/", "/")

    def check_challenge(self, challenge: bytes) -> None:
        """Compare the beginning byte by byte, as OpenSSH does. It refuses the same JSON in another order."""
        encoded = base64.urlsafe_b64encode(challenge).rstrip(b"=")
        start = b'{"type":"webauthn.get","challenge":"%s","origin":"' % encoded
        if not self.client_data.startswith(start):
            raise NotApproved("the passkey has signed other data, or in a form that OpenSSH does not accept")
        origin, _, rest = self.client_data.removeprefix(start).partition(b'"')
        if origin != self.origin or not rest:
            raise NotApproved(f"the passkey has signed on {decode_name(origin)}, not on {decode_name(self.origin)}")
        if rest.startswith(b',"crossOrigin":true'):
            raise NotApproved("the passkey has signed inside a page of another site")


@dataclass(frozen=True, slots=True)
class SshSignature:
    """One parsed SSH signature: the key it names, its namespace, its algorithms and the raw signature."""

    key: str
    namespace: str
    hashed: str
    algorithm: str
    raw: bytes
    rest: bytes = b""  # of a security key: flags and counter
    browser: BrowserData | None = None  # of a passkey

    def covers(self, message: bytes) -> bytes:
        """Build the bytes that were signed. NotApproved if a browser has asked its passkey for another message."""
        data, extensions = build_signed_data(self.namespace, self.hashed, message), b""
        if not self.key.startswith("sk-"):
            return data
        if self.browser:
            self.browser.check_challenge(data)
            data, extensions = self.browser.client_data, self.browser.extensions
        application = unpack_strings(decode_public_key(self.key))[-1]
        return hashlib.sha256(application).digest() + self.rest + extensions + hashlib.sha256(data).digest()


def build_signed_data(namespace: str, hashed: str, message: bytes) -> bytes:
    """Build what a key is asked to sign. It contains the hash of the message, never the message itself."""
    digest = hashlib.new(hashed, message).digest()
    return SSHSIG_MAGIC + b"".join(map(pack_string, (namespace.encode(), b"", hashed.encode(), digest)))


def parse_public_key(text: str) -> str:
    """Parse a line of a `.pub` file and drop its comment; ValueError says what is wrong with it."""
    words = text.split()
    if len(words) < 2 or words[0] not in ALGORITHMS_BY_KEY_TYPE:
        raise ValueError(
            f"expected a public SSH key, `TYPE BASE64`, of one of the types {', '.join(ALGORITHMS_BY_KEY_TYPE)}"
        )
    fields = {"ssh-ed25519": 2, PASSKEY_TYPE: 4}.get(words[0], 3)
    try:
        inside = unpack_strings(decode_public_key(text))
    except NotApproved, ValueError:
        inside = []
    if len(inside) != fields or inside[0] != words[0].encode():
        raise ValueError(f"this {words[0]} key is incomplete")
    if words[0] == "ssh-rsa" and len(inside[2].lstrip(b"\0")) < RSA_BYTES_MIN:
        raise ValueError(f"this RSA key is too short: at least {8 * RSA_BYTES_MIN} bits are required")
    return f"{words[0]} {base64.b64encode(decode_public_key(text)).decode()}"


def format_fingerprint(key: str) -> str:
    """Format a key's fingerprint as `ssh-keygen -l` prints it."""
    return "SHA256:" + base64.b64encode(hashlib.sha256(decode_public_key(key)).digest()).decode().rstrip("=")


def decode_public_key(key: str) -> bytes:
    return base64.b64decode(key.split()[1], validate=True)


def parse_signature(armored: str) -> SshSignature:
    """Parse an armored signature; NotApproved if it is incomplete or of a type that is not accepted."""
    text = armored.strip()
    if not text.startswith(ARMOR_BEGIN) or not text.endswith(ARMOR_END):
        raise NotApproved(f"this is not an SSH signature, which begins with {ARMOR_BEGIN}")
    try:
        data = base64.b64decode(
            "".join(text.removeprefix(ARMOR_BEGIN).removesuffix(ARMOR_END).split()), validate=True
        )
    except ValueError as error:
        raise NotApproved(f"this SSH signature is damaged: {error}") from error
    if not data.startswith(SSHSIG_MAGIC) or data[6:10] != SSHSIG_VERSION:
        raise NotApproved("this SSH signature has an unknown version")
    parts = unpack_strings(data[10:])
    if len(parts) != 5:
        raise NotApproved("this SSH signature is incomplete or has extra bytes")
    key, namespace, _reserved, hashed, inner = parts
    return build_checked_signature(key, namespace, hashed, inner)


def format_signature(signature: SshSignature) -> str:
    """Format a signature as `ssh-keygen -Y sign` writes it."""
    inner = pack_string(signature.algorithm.encode()) + pack_string(signature.raw) + signature.rest
    if browser := signature.browser:
        inner += b"".join(map(pack_string, (browser.origin, browser.client_data, browser.extensions)))
    parts = (decode_public_key(signature.key), signature.namespace.encode(), b"", signature.hashed.encode(), inner)
    text = base64.b64encode(SSHSIG_MAGIC + SSHSIG_VERSION + b"".join(map(pack_string, parts))).decode()
    lines = (text[at : at + ARMOR_LINE_LENGTH] for at in range(0, len(text), ARMOR_LINE_LENGTH))
    return "\n".join((ARMOR_BEGIN, *lines, ARMOR_END, ""))


def build_checked_signature(key: bytes, namespace: bytes, hashed: bytes, inner: bytes) -> SshSignature:
    kind = decode_name(next(iter(iterate_strings(key)), b""))
    algorithm, raw, rest = (*take_strings(inner, 2),)
    name = decode_name(algorithm)
    if name not in ALGORITHMS_BY_KEY_TYPE.get(kind, ()):
        raise NotApproved(
            f"a signature {name} by a key {kind} is not accepted; accepted keys: {', '.join(ALGORITHMS_BY_KEY_TYPE)}"
        )
    if decode_name(hashed) not in SIGNATURE_HASHES:
        raise NotApproved(
            f"a signature over a hash {decode_name(hashed)} is not accepted; accepted: "
            f"{' or '.join(SIGNATURE_HASHES)}"
        )
    browser = None
    if name == PASSKEY_ALGORITHM:
        rest, browser = rest[:FLAGS_AND_COUNTER_BYTES], parse_browser_data(rest)
    touch = FLAGS_AND_COUNTER_BYTES if kind.startswith("sk-") else 0
    if len(rest) != touch:
        raise NotApproved("this SSH signature is incomplete or has extra bytes")
    if touch and not rest[0] & TOUCH_FLAG:
        raise NotApproved("the security key was not touched for this signature")
    encoded = f"{kind} {base64.b64encode(key).decode()}"
    return SshSignature(encoded, decode_name(namespace), decode_name(hashed), name, raw, rest, browser)


def parse_browser_data(data: bytes) -> BrowserData:
    """Parse the end of a passkey's signature, from its flags on. NotApproved if the flags are not accepted."""
    fields = unpack_strings(data[FLAGS_AND_COUNTER_BYTES:])
    if len(fields) != 3:
        raise NotApproved("this SSH signature is incomplete or has extra bytes")
    flags, browser = data[0], BrowserData(*fields)
    if flags & ATTESTED_FLAG or bool(flags & EXTENSIONS_FLAG) != bool(browser.extensions):
        raise NotApproved("the flags of the passkey do not match its data")
    if not flags & VERIFIED_FLAG:
        raise NotApproved("the passkey has not verified its owner by a fingerprint, a face or a PIN")
    return browser


def decode_name(text: bytes) -> str:
    return text.decode(errors="replace")


def pack_string(text: bytes) -> bytes:
    return len(text).to_bytes(4) + text


def unpack_strings(data: bytes) -> list[bytes]:
    """Split the data into its length-prefixed strings."""
    return list(iterate_strings(data))


def iterate_strings(data: bytes) -> Iterator[bytes]:
    while data:
        one, data = take_strings(data, 1)
        yield one


def take_strings(data: bytes, count: int) -> list[bytes]:
    """Return the first `count` strings, followed by the remaining bytes."""
    out: list[bytes] = []
    for _ in range(count):
        size = int.from_bytes(data[:4])
        if len(data) < 4 + size or len(data) < 4:
            raise NotApproved("this SSH signature or key is incomplete")
        out.append(data[4 : 4 + size])
        data = data[4 + size :]
    return [*out, data]
