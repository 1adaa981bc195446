"""The data of K3s in etcd, and a server of K3s made of files on this machine."""

import base64
import hashlib
import json
import os
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from quorate.etcd.database.records import encode_key_value, encode_record_name
from quorate.etcd.database.tree_writer import SnapshotWriter, build_bucket_content
from quorate.node.distributions.server_state import ServerState, read_server_state
from quorate.remote.command import Command

RECORDING = Path(__file__).with_name("k3s_recording.json")  # written by record_k3s.py
# Answers `show -p NAME …` and `is-active …` from the files beside it.
SYSTEMCTL = '#!/bin/sh\n[ "$1" = show ] && n=$3 || n=$1\ncat "${0%/*}/$n" 2>/dev/null\n'


def seal_bootstrap(password: str, files: Mapping[str, bytes]) -> tuple[bytes, bytes]:
    """Return key and value of the bootstrap data. `files` has the names of K3s, such as `ServerCA`."""
    entries = {
        name: {"Timestamp": "2026-01-01T00:00:00Z", "Content": base64.b64encode(content).decode()}
        for name, content in files.items()
    }
    salt, nonce = os.urandom(8).hex().encode(), os.urandom(12)
    cipher = AESGCM(hashlib.pbkdf2_hmac("sha1", password.encode(), salt, 4096, 32))
    sealed = nonce + cipher.encrypt(nonce, json.dumps(entries).encode(), None)
    key = f"/bootstrap/{hashlib.sha256(password.encode()).hexdigest()[:12]}"
    return key.encode(), salt + b":" + base64.b64encode(sealed)


def build_snapshot(writes: Iterable[tuple[bytes, bytes | None]], *, is_bumped: bool = False) -> bytes:
    """Build a snapshot with one revision for each write. The value None deletes the key."""
    records = {
        encode_record_name(revision) + (b"t" if value is None else b""): encode_key_value(
            key, revision, revision, int(value is not None), 0, value or b""
        )
        for revision, (key, value) in enumerate(writes, 2)
    }
    if is_bumped:
        records[encode_record_name(10**9)] = b""
    return b"".join(SnapshotWriter(4096, {b"key": build_bucket_content(records)}).write_chunks())


@dataclass(frozen=True)
class LocalServer:
    """A server below `root`. Quorate's scripts really run, with a `systemctl` that prints what the test has set."""

    root: Path
    program: str = "k3s"

    @property
    def server_dir(self) -> Path:
        return self.root / "data/server"

    @property
    def search_path(self) -> str:
        return f"{self.root}/bin:{os.defpath}"

    def write_file(self, path: str, content: str | bytes) -> Path:
        target = self.root / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content.encode() if isinstance(content, str) else content)
        return target

    def write_unit(self, arguments: str = "", *, environment: str = "", program: str = "") -> None:
        """Write a unit that reads `unit.env`, and has its configuration and its data below `root`."""
        self.write_file("bin/systemctl", SYSTEMCTL).chmod(0o755)
        path, prefix = program or f"/usr/local/bin/{self.program}", self.program.upper()
        self.write_file("bin/ExecStart", f"{{ path={path} ; argv[]={path} server {arguments} ; ignore_errors=no }}\n")
        places = f"{prefix}_CONFIG_FILE={self.root}/config.yaml {prefix}_DATA_DIR={self.root}/data"
        self.write_file("bin/Environment", f"{places} {environment}\n")
        self.write_file("bin/EnvironmentFiles", f"{self.root}/unit.env (ignore_errors=yes)\n")

    def run_command(self, command: Command) -> bytes:
        return subprocess.run(command.argv, capture_output=True, check=True, env={"PATH": self.search_path}).stdout

    def read_state(self) -> ServerState:
        return read_server_state(self.run_command, f"{self.program}.service", self.program)
