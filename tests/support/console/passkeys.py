"""A passkey in software, which can also make the mistakes that a real one does not make."""

import base64
import hashlib
import json
import re
import subprocess
from dataclasses import astuple, dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.common.ssh_signatures import PASSKEY_TYPE, pack_string
from quorate.engine.passkeys import PasskeyAssertion
from tests.support.repository import ROOT

ORIGIN = "https://quorate.example.org"


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


@dataclass
class SoftwarePasskey:
    origin: str = ORIGIN
    private: ec.EllipticCurvePrivateKey = field(default_factory=lambda: ec.generate_private_key(ec.SECP256R1()))

    @property
    def host(self) -> bytes:
        return urlsplit(self.origin).hostname.encode()

    @property
    def key(self) -> str:
        point = self.private.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
        fields = (PASSKEY_TYPE.encode(), b"nistp256", point, self.host)
        return f"{PASSKEY_TYPE} {encode(b''.join(map(pack_string, fields)))}"

    def sign(
        self, challenge: str, /, *, flags=0x05, extensions=b"", sort_keys=False, slash=b"/", **changes
    ) -> PasskeyAssertion:
        """Sign as a browser does. `changes` replace fields of the client data."""
        challenge = base64.urlsafe_b64encode(base64.b64decode(challenge)).decode().rstrip("=")
        fields = {"type": "webauthn.get", "challenge": challenge, "origin": self.origin, "crossOrigin": False}
        client_data = json.dumps(fields | changes, separators=(",", ":"), sort_keys=sort_keys).encode()
        client_data = client_data.replace(b"/", slash)
        data = hashlib.sha256(self.host).digest() + bytes([flags, 0, 0, 0, 7]) + extensions
        signature = self.private.sign(data + hashlib.sha256(client_data).digest(), ec.ECDSA(hashes.SHA256()))
        return PasskeyAssertion(encode(data), encode(client_data), encode(signature))


def build_form_fields(assertion: PasskeyAssertion) -> dict[str, str]:
    return dict(zip(("authenticatorData", "clientDataJSON", "signature"), astuple(assertion), strict=True))


def run_shell(script: str, directory: Path) -> subprocess.CompletedProcess:
    """Run commands with the programs of the system, so without Quorate."""
    return subprocess.run(
        ["sh", "-ec", script],
        cwd=directory,
        env={"PATH": "/usr/bin:/bin"},
        capture_output=True,
        text=True,
        check=False,
    )


def read_auditor_commands() -> str:
    """Return the commands that the manual gives to an auditor."""
    section = (ROOT / "docs/reference/formats.md").read_text().partition("## Check the signature later")[2]
    return re.search(r"```sh\n(.*?)```", section, re.DOTALL)[1]
