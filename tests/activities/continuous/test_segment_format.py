"""A reader that follows docs/reference/formats.md, and uses no code of Quorate, reads the change log."""

import hashlib
import io
import json
import shutil
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import astuple
from pathlib import Path
from typing import Any

import pyrage
import pytest
import zstandard

from activities.adapters.stores.directory_store import DirectoryStore
from quorate.continuous.changes import Change, Transaction
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest
from tests.support.backup.signing import SIGNING_KEY
from tests.support.continuous.change_log import build_change_log, write_log

START = BACKUP_TIME.timestamp()
WRITTEN = [
    Transaction(
        101, (Change(b"/a", b"one", 101, 1, -5), Change(b"\x00\xff", b"", 7, 3)), START, START + 0.25, ((-5, 60),)
    ),
    Transaction(102, (Change(b"/a"),), START + 0.25, START + 1.0005),
    Transaction(103, (Change(b"/b", b"-----END SSH SIGNATURE-----\n", 103, 1),), START + 1, START + 2),
]
END = b"-----END SSH SIGNATURE-----\n"


def read_signed(path: Path, namespace: str, folder: Path) -> tuple[dict[str, Any], bytes]:
    head, _, body = path.read_bytes().partition(END)
    line, _, signature = head.partition(b"\n")
    (folder / "signature").write_bytes(signature + END)
    (folder / "signers").write_text(f"quorate {SIGNING_KEY.public_key}\n")
    command = ["ssh-keygen", "-Y", "verify", "-f", "signers", "-I", "quorate", "-n", namespace, "-s", "signature"]
    subprocess.run(command, input=line + b"\n", cwd=folder, check=True, capture_output=True)
    return json.loads(line), body


def unpack(source: io.BytesIO, layout: str) -> tuple[Any, ...]:
    return struct.unpack(layout, source.read(struct.calcsize(layout)))


def read_chain(chain: Path, key: AgeKeyFile | None, folder: Path) -> Iterator[tuple[Any, ...]]:
    beginning, _ = read_signed(next(chain.glob("begin-*.json")), "quorate-log-record", folder)
    revision, chain_hash = beginning["first"], hashlib.sha256(chain.name.encode()).digest()
    for path in sorted(chain.glob("*.seg")):
        header, body = read_signed(path, "quorate-segment", folder)
        assert path.name == "{first:012}-{last:012}-{not_before_ms}-{not_after_ms}.seg".format(**header)
        assert (header["format"], header["chain"]) == ("quorate/segment/v1", chain.name)
        assert (header["body_bytes"], header["body_sha256"]) == (len(body), hashlib.sha256(body).hexdigest())
        assert (header["first"], header["hash_before"]) == (revision + 1, chain_hash.hex())
        assert header["encrypted"] == bool(key)
        compressed = pyrage.decrypt(body, [key.identity]) if key else body
        records = io.BytesIO(zstandard.ZstdDecompressor().decompressobj().decompress(compressed))
        while revision < header["last"]:
            not_before, not_after, lease_count, size_bytes = unpack(records, ">ddII")
            leases = tuple(unpack(records, ">qq") for _ in range(lease_count))
            part = io.BytesIO(records.read(size_bytes))
            digest = hashlib.sha256(part.getvalue()).digest()
            chain_hash = hashlib.sha256(chain_hash + digest).digest()
            revision, count = unpack(part, ">qI")
            changes = []
            for _ in range(count):
                key_bytes, value_bytes, *numbers = unpack(part, ">IIqqq")
                changes.append((part.read(key_bytes), part.read(value_bytes), *numbers))
            yield revision, tuple(changes), not_before, not_after, leases
        assert (header["hash"], header["last_digest"], records.read()) == (chain_hash.hex(), digest.hex(), b"")


@pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="it needs ssh-keygen")
@pytest.mark.parametrize("is_encrypted", [True, False])
def test_independent_reader_gets_every_change(tmp_path: Path, *, is_encrypted: bool) -> None:
    key = AgeKeyFile(tmp_path) if is_encrypted else None
    log = build_change_log(DirectoryStore(str(tmp_path / "store")), "prod", key)
    write_log(log, prod_manifest(), WRITTEN, per_segment=2)
    (chain,) = (tmp_path / "store/_log/prod").iterdir()
    assert list(read_chain(chain, key, tmp_path)) == [astuple(each)[:5] for each in WRITTEN]
