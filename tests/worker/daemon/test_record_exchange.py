"""What the daemon and the commands take from the copy of a record in the store."""

import subprocess
from pathlib import Path
from typing import cast

import pytest
from temporalio.client import Client

from quorate.common.errors import Corrupt
from quorate.engine.operation_records import encode_plan
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.daemon.daemon_workers import scheduled_settings
from tests.support.demo_plans import plan
from worker.daemon.record_exchange import RecordExchange
from worker.runtime.operations_client import OperationRun, OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.diagnosis.overview import find_machine_findings
from worker.service.records.record_lookup import find_record
from worker.service.records.reports import build_sealed_report
from worker.state.recorded_nodes import has_operation_finished

RUN = OperationRun("restore-1", "demo", "restore", "ann", "", "", 0.0, "completed")
OUTCOME = b'{"outcome": "restored"}'


def build_wiring(tmp_path: Path, *, stored: dict[str, bytes], local: dict[str, bytes]) -> Wiring:
    wiring, store = Wiring(scheduled_settings(tmp_path), "test"), MemoryStore()
    vars(wiring)["joined_stores"] = MemoryStores(store)  # like S3, it accepts any name
    for name, data in stored.items():
        store.put(f"demo/operations/restore-1/{name}", iter([data]), lambda *_: None)
    for name, data in local.items():
        (wiring.settings.operations / "restore-1").mkdir(parents=True, exist_ok=True)
        (wiring.settings.operations / "restore-1" / name).write_bytes(data)
    return wiring


def complete_record(wiring: Wiring) -> Path:
    home = wiring.settings.operations / "restore-1"
    RecordExchange(wiring, OperationsClient(wiring.settings, cast("Client", None))).complete_record(RUN, home)
    return home


def test_only_files_of_a_record_are_fetched(tmp_path: Path) -> None:
    names = ("outcome.json", "audit/one.jsonl", "../other", "audit/../../other", f"{tmp_path}/other", "..")
    home = complete_record(build_wiring(tmp_path, stored=dict.fromkeys(names, b"{}"), local={}))
    assert {each for each in tmp_path.rglob("*") if each.is_file()} == {
        home / "outcome.json",
        home / "audit/one.jsonl",
    }


@pytest.mark.parametrize("left", [b"", OUTCOME[:9], bytes(len(OUTCOME))], ids=["empty", "cut", "zeros"])
def test_damaged_file_is_read_from_the_store_and_repaired_by_the_daemon(tmp_path: Path, left: bytes) -> None:
    stored = {"outcome.json": OUTCOME, "plan.json": b'{"from": "store"}'}
    wiring = build_wiring(tmp_path, stored=stored, local={"outcome.json": left, "plan.json": b"{}", "cluster": b""})
    record = find_record(wiring, "restore-1")
    assert (record.outcome, record.plan) == ({"outcome": "restored"}, {})
    assert {each.name: each.read_bytes() for each in complete_record(wiring).iterdir()} == {
        "cluster": b"demo",
        "outcome.json": OUTCOME,
        "outcome.json.damaged": left,
        "plan.json": b"{}",
    }


@pytest.mark.parametrize("left", [b"", b'{"outcome": "rest', b"\0" * 20])
def test_damaged_record_is_a_finding_until_the_advised_command_repairs_it(tmp_path: Path, left: bytes) -> None:
    stored = {"outcome.json": OUTCOME, "plan.json": encode_plan(plan("restore-1")).encode()}
    wiring = build_wiring(tmp_path, stored=stored, local={"outcome.json": left, "plan.json": left, "cluster": b""})
    (finding,) = find_machine_findings(wiring.settings)
    assert (finding.id, str(finding.advice).split("  #")[0]) == ("damaged-file", "quorate operations show restore-1")
    assert not has_operation_finished(wiring.settings.operations, "demo", "restore-1")
    find_record(wiring, "restore-1")
    assert find_machine_findings(wiring.settings) == ()
    assert has_operation_finished(wiring.settings.operations, "demo", "restore-1")


def test_damaged_note_is_a_finding_until_the_advised_command_renames_it(tmp_path: Path) -> None:
    settings = build_wiring(tmp_path, stored={}, local={"plan.json": b"{}\n"}).settings
    (settings.state / "removed-members.json").touch()
    (finding,) = find_machine_findings(settings)
    subprocess.run(["sh", "-c", str(finding.advice)], check=True)
    assert find_machine_findings(settings) == ()


@pytest.mark.parametrize(
    ("cluster", "outcome", "has_finished"),
    [
        ("demo", "restored", True),
        ("demo", "undone", True),
        ("demo", "held", False),
        ("demo", "refused", False),
        ("sandbox", "restored", False),
    ],
)
def test_claim_is_void_only_if_its_operation_has_released_that_cluster(tmp_path, cluster, outcome, has_finished):
    local = {"outcome.json": b'{"outcome": "held"}', "outcome-1000.json": b'{"outcome": "%s"}' % outcome.encode()}
    root = build_wiring(tmp_path, stored={}, local={**local, "cluster": b"demo"}).settings.operations
    assert has_operation_finished(root, cluster, "restore-1") == has_finished


def test_damaged_record_without_a_copy_gets_no_report(tmp_path: Path) -> None:
    wiring = build_wiring(tmp_path, stored={}, local={"outcome.json": b""})
    with pytest.raises(Corrupt, match=r"no store gave a whole copy: outcome\.json"):
        build_sealed_report(wiring, "restore-1", "html", "ann")
