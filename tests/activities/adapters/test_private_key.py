"""A file that is no usable private key is named for what it is, with the way that there is."""

import base64
import struct
import subprocess
from pathlib import Path

import pytest

from activities.adapters.ssh.identity import load_private_key
from quorate.common.errors import Denied


def string(*parts: bytes) -> bytes:
    return b"".join(struct.pack(">I", len(each)) + each for each in parts)


def fido(kind: bytes) -> bytes:
    """As OpenSSH's PROTOCOL.key and PROTOCOL.u2f describe it: the file has a handle, the device the key."""
    point = (string(b"nistp256"), b"\x04" + bytes(64)) if b"ecdsa" in kind else (b"", bytes(32))
    public = string(kind) + point[0] + string(point[1], b"ssh:")
    private = struct.pack(">II", 7, 7) + public + b"\x01" + string(b"handle", b"", b"")
    private += bytes(range(1, 1 + -len(private) % 8))
    whole = b"openssh-key-v1\0" + string(b"none", b"none", b"") + struct.pack(">I", 1) + string(public, private)
    lines = base64.encodebytes(whole).decode()
    return f"-----BEGIN OPENSSH PRIVATE KEY-----\n{lines}-----END OPENSSH PRIVATE KEY-----\n".encode()


ED25519, ECDSA = b"sk-ssh-ed25519@openssh.com", b"sk-ecdsa-sha2-nistp256@openssh.com"


@pytest.mark.parametrize("kind", [ED25519, ECDSA])
def test_fido_key_file_is_refused_with_hint_to_ssh_agent(kind: bytes, tmp_path: Path) -> None:
    path = tmp_path / "id"
    path.write_bytes(fido(kind))
    path.chmod(0o600)
    if kind == ED25519:  # the other one needs a point of the curve
        output = subprocess.run(["ssh-keygen", "-yf", path], check=True, capture_output=True).stdout
        assert output.startswith(kind)
    with pytest.raises(Denied, match="only refers to a key in a FIDO device") as error:
        load_private_key(path.read_bytes(), f"file:{path}")
    assert error.value.next.startswith(f"ssh-add {path}  #")
    assert "identity: agent" in error.value.next


@pytest.mark.parametrize(
    ("text", "message", "way"),
    [
        ("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI ann@laptop", "is a public key", ""),
        ("PuTTY-User-Key-File-3: ssh-ed25519\nEncryption: none", "is a PuTTY key", "puttygen /id -O private-"),
        ("-----BEGIN DSA PRIVATE KEY-----\nAAAA\n-----END DSA PRIVATE KEY-----", "is a DSA key", "ssh-keygen -t ed"),
        ("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n", "is encrypted", "ssh-add /id"),
        ("something else", "is not an SSH private key", ""),
    ],
)
def test_unusable_private_key_file_is_named_by_its_kind(text: str, message: str, way: str) -> None:
    with pytest.raises(Denied, match=f"file:/id {message}") as error:
        load_private_key(text.encode(), "file:/id")
    assert error.value.next.startswith(way)


def test_private_key_with_windows_line_ends_is_read(tmp_path: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "id"], check=True)
    text = (tmp_path / "id").read_bytes()
    saved = b"\xef\xbb\xbf" + text.replace(b"\n", b"\r\n").strip()
    assert load_private_key(saved, "file:/id") == load_private_key(text, "file:/id")
