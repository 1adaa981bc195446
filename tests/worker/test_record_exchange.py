"""A name in the store never leads out of the folder of its record."""

from pathlib import Path
from typing import cast

from temporalio.client import Client

from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.daemon_workers import scheduled_settings
from worker.daemon.record_exchange import RecordExchange
from worker.runtime.operations_client import OperationRun, OperationsClient
from worker.runtime.wiring import Wiring


def test_only_files_of_a_record_are_fetched(tmp_path: Path) -> None:
    settings, store = scheduled_settings(tmp_path), MemoryStore()
    for name in ("outcome.json", "audit/one.jsonl", "../other", "audit/../../other", f"{tmp_path}/other", ".."):
        store.put(f"demo/operations/restore-1/{name}", iter([b"{}"]), lambda *_: None)
    wiring = Wiring(settings, "test")
    vars(wiring)["joined_stores"] = MemoryStores(store)  # like S3, it accepts any name
    exchange = RecordExchange(wiring, OperationsClient(settings, cast("Client", None)))
    home = settings.operations / "restore-1"
    exchange.complete_record(OperationRun("restore-1", "demo", "restore", "ann", "", "", 0.0, "completed"), home)
    assert {each for each in tmp_path.rglob("*") if each.is_file()} == {
        home / "outcome.json",
        home / "audit/one.jsonl",
    }
