"""`quorate` in the process of the test."""

import json
from pathlib import Path
from typing import Any

import pytest

from quorate.backup.catalogue import MANIFEST_FILE, Manifest
from quorate.common.audit import GENESIS_HASH, canonical_json, chain_record
from tests.support.backup.manifests import manifest
from tests.support.backup.signing import sign_on_machine
from tests.support.cluster.demo_cluster import INVENTORY, SNAPSHOT_BYTES
from worker.__main__ import run_command_line

Capture = pytest.CaptureFixture[str]


class InProcessCli:
    """`quorate --config FILE …` in this process."""

    def __init__(self, root: Path, capture: Capture) -> None:
        self.root, self.capture = root, capture
        self.config = root / "quorate.yaml"
        self.config.write_text(INVENTORY.format(state=root / "state", store=root / "store"))
        (root / "store").mkdir()
        (root / "state").mkdir()

    def __call__(self, *words: str) -> tuple[int, str, str]:
        code = run_command_line(["--config", str(self.config), *words])
        output = self.capture.readouterr()
        assert "Traceback" not in output.out + output.err
        assert "internal error" not in output.out + output.err
        return code, output.out, output.err

    def json(self, *words: str) -> tuple[int, dict[str, Any]]:
        code, out, _ = self(*words, "-o", "json")
        data = json.loads(out)
        assert isinstance(data, dict)
        return code, data

    def keep_snapshot(self, kept: Manifest | None = None) -> str:
        kept = sign_on_machine(kept or manifest(), self.root / "state")
        home = self.root / "store" / kept.directory
        home.mkdir(parents=True)
        (home / MANIFEST_FILE).write_bytes(kept.encode())
        (self.root / "store" / kept.key).write_bytes(SNAPSHOT_BYTES)
        return kept.id

    def with_sandbox(self) -> InProcessCli:
        more = "    sandbox: {host: 127.0.0.9}\n    objectives: {rto: 15m, rpo: 1h, restore_proof: 2d}\n"
        self.config.write_text(self.config.read_text() + more)
        return self

    def keep_trail(self, operation: str, *records: dict[str, Any]) -> Path:
        path = self.root / "state" / "operations" / operation / "audit" / "one.jsonl"
        path.parent.mkdir(parents=True)
        last, lines = GENESIS_HASH, []
        for seq, record in enumerate(records):
            linked = chain_record({"time": f"2026-11-21T10:45:0{seq}.000+00:00", "seq": seq, **record}, last)
            lines.append(canonical_json(linked))
            last = linked["hash"]
        path.write_text("\n".join(lines) + "\n")
        return path


AUDIT_RECORDS = (
    {"event": "begin", "chain": "one", "follows": {}},
    {"event": "intent", "place": "a", "step": "fence", "argv": ["systemctl", "stop", "etcd"], "actor": "kim"},
    {"event": "outcome", "of": 1, "exit": 0, "duration_s": 1.25, "tail": ""},
)
