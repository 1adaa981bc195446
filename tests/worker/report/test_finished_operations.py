"""What commands say of operations that are over, without a daemon."""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from quorate.common.errors import Refusal
from quorate.drill.runbook import DrillResult
from quorate.engine.recovery_times import Check
from quorate.runbooks.row import DrillVerdict
from tests.support.cluster.demo_cluster import INVENTORY
from worker.__main__ import run_command_line
from worker.cli.common.context import CliContext
from worker.service.records.record_lookup import record_outcome

pytestmark = pytest.mark.slow
DRILL, BACKUP = "drill-01M8K0T0000000000000000001", "backup-01M8K0T0000000000000000002"
ENDED = DrillResult(
    DRILL,
    DrillVerdict.FAILED,
    "demo",
    "quorum-loss",
    checks=(Check("stage 1: restore", "restored", "refused", passed=False),),
    findings=("stage 1: restore: refused, expected restored",),
)


class Quorate:
    def __init__(self, root: Path, capture: pytest.CaptureFixture[str]) -> None:
        self.root, self.capture, self.config = root, capture, root / "quorate.yaml"
        self.config.write_text(INVENTORY.format(state=root / "state", store=root / "store"))

    def __call__(self, *words: str) -> tuple[int, str]:
        code = run_command_line(["--config", str(self.config), *words])
        output = self.capture.readouterr()
        return code, output.out + output.err

    def record(self, operation: str, outcome: dict[str, Any]) -> None:
        home = self.root / "state" / "operations" / operation
        home.mkdir(parents=True)
        (home / "outcome.json").write_text(json.dumps(outcome))


@pytest.fixture
def quorate(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Quorate:
    return Quorate(tmp_path, capsys)


@pytest.mark.parametrize("words", [("watch", DRILL), ("watch",), ("watch", "latest")])
def test_watch_of_finished_drill_prints_its_verdict(quorate: Quorate, words: tuple[str, ...]) -> None:
    quorate.record(DRILL, asdict(ENDED))
    code, output = quorate(*words)
    assert code == 10
    assert "quorum-loss on demo" in output
    assert "stage 1: restore: refused, expected restored" in output


def test_watch_of_failed_operation_prints_its_error(quorate: Quorate) -> None:
    trouble = {"kind": "unreachable", "message": "the store does not answer"}
    quorate.record(BACKUP, {"operation": BACKUP, "outcome": "failed", "error": trouble})
    code, output = quorate("watch", BACKUP)
    assert code == 6
    assert f"{BACKUP} failed: the store does not answer" in output
    assert "the store does not answer" in quorate("operations", "show", "latest")[1]


class TestOperationsOfCommands:
    """Without a workflow, such as `snapshots extract` or `snapshots protect`."""

    EXTRACT = "extract-01M8K0T0000000000000000009"

    @pytest.fixture
    def extracted(self, quorate: Quorate) -> Quorate:
        quorate.record(DRILL, asdict(ENDED))
        fields = {"operation": self.EXTRACT, "cluster": "demo", "namespace": "shop", "secrets": ["db", "tls"]}
        quorate.record(self.EXTRACT, {**fields, "outcome": "extracted", "next": "kubectl apply -f shop"})
        return quorate

    def test_operations_show_prints_record_of_extract(self, extracted: Quorate) -> None:
        code, output = extracted("operations", "show", self.EXTRACT)
        assert code == 0
        assert "extracted  demo" in output
        assert "namespace  shop" in output
        assert "secrets    db, tls" in output

    def test_watch_skips_commands_without_workflow(self, extracted: Quorate) -> None:
        assert "has already ended" in extracted("watch", self.EXTRACT)[1]
        assert "quorum-loss on demo" in extracted("watch")[1]

    def test_extract_can_be_reported(self, extracted: Quorate) -> None:
        code, output = extracted("report", self.EXTRACT, "-f", "md")
        assert (code, output.splitlines()[0]) == (0, "# Reading of a backup of demo: PASSED")

    def test_failed_extract_shows_its_error(self, quorate: Quorate) -> None:
        (quorate.root / "state" / "operations" / self.EXTRACT).mkdir(parents=True)
        wiring = CliContext(quorate.config).build_wiring()
        with pytest.raises(Refusal), record_outcome(wiring, self.EXTRACT, "extracted", {"cluster": "demo"}):
            raise Refusal("the sandbox has no etcd")
        assert "the sandbox has no etcd" in quorate("operations", "show", self.EXTRACT)[1]


def test_watch_without_records_exits_2(quorate: Quorate) -> None:
    code, output = quorate("watch")
    assert code == 2
    assert "no operation is on record here" in output
