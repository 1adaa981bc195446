"""Backups are proved again where they lie; what is not sound is set aside, what is sound has peace."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from temporalio import activity
from temporalio.testing import WorkflowEnvironment

from activities.backup.backup_removal import PruneActivities
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor
from activities.engine.registration import collect_activities
from quorate.backup.catalogue import LATEST, find_backup, load_backup_index
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.backup_runbooks.backup_checks import find_backup_baseline
from quorate.backup_runbooks.prune import PruneRequest, PruneResult
from quorate.backup_runbooks.verify import RUNBOOK, VerifyRequest, VerifyResult, find_due_verifications
from quorate.common.errors import BadInput
from quorate.engine.operation_records import RecordFile
from quorate.inventory.backup_policy import Retention
from tests.fakes.store import MemoryStore
from tests.support.backup.backup_steps import STORE_SETTINGS
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest
from tests.support.backup.signing import SIGNING_KEY
from tests.support.backup.two_backups import TwoBackups
from tests.support.daemon.queues import STEPS_QUEUE, STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.endings import deny_snapshots
from workflows.prune import Prune
from workflows.verify import Verify


@pytest.fixture
def backups() -> Iterator[TwoBackups]:
    return TwoBackups()


def test_verify_checks_due_backups_once(backups: TwoBackups) -> None:
    result = backups.run()
    assert (result.outcome, result.verified, result.newest) == (
        "sound",
        (backups.first, backups.second),
        backups.second,
    )
    assert all(backups.index.standing(each).verified for each in backups.index.manifests)
    assert backups.run().verified == ()


def test_verify_quarantines_damaged_backup_and_names_newest_good_one(backups: TwoBackups) -> None:
    backups.break_(backups.second)
    result = backups.run()
    assert (result.outcome, result.verified, result.quarantined) == ("unsound", (backups.first,), (backups.second,))
    assert backups.second in result.findings[0]
    assert f"the newest that counts is {backups.first}" in result.findings[0]
    stock = backups.index
    assert find_backup(stock.manifests, LATEST, "prod", (), stock.quarantined).id == backups.first
    before = find_backup_baseline(load_backup_index(backups.store, "prod"), (), backups.cluster_id)
    assert before is not None
    assert before.snapshot == backups.first


def test_latest_names_no_backup_when_all_are_quarantined(backups: TwoBackups) -> None:
    for each in (backups.first, backups.second):
        backups.break_(each)
    assert backups.run().newest == ""
    with pytest.raises(BadInput, match="no snapshot latest"):
        find_backup(backups.index.manifests, LATEST, "prod", (), backups.index.quarantined)


def test_single_bad_read_does_not_quarantine_backup(backups: TwoBackups) -> None:
    answers = iter([lambda data: data[:-1]])
    backups.store.gives_back = lambda key, data: (
        data if key.endswith(".json") else next(answers, lambda whole: whole)(data)
    )
    assert backups.run().outcome == "sound"


def test_quarantined_backup_is_released_after_successful_verify(backups: TwoBackups) -> None:
    broken = next(each for each in backups.index.manifests if each.id == backups.second)
    whole = backups.store.objects[broken.key]
    backups.break_(backups.second)
    backups.run()
    backups.store.objects[broken.key] = whole
    backups.clock.now += 60
    assert backups.run().verified == (backups.second,)
    assert backups.index.quarantined == {}


def test_verification_without_a_backup_that_counts_is_no_success(backups: TwoBackups) -> None:
    backups.store.objects.clear()
    result = backups.run()
    assert (RUNBOOK.get_ending(result.outcome).exit_code, result.notes) == (3, ())
    assert result.findings == ("the store has no backup of prod that counts",)


def test_young_backup_in_quarantine_stays_due(backups: TwoBackups) -> None:
    backups.break_(backups.second)
    backups.run()
    backups.request = replace(backups.request, verify_within_s=365 * 86400.0)
    assert backups.run().quarantined == (backups.second,)


def test_matching_hashes_do_not_end_the_quarantine_of_a_proof(backups: TwoBackups) -> None:
    directory = backups.index.manifests[-1].directory
    mark = Mark(directory, MarkKind.QUARANTINED, BACKUP_TIME, "ada", "prove-1", "a key differs")
    write_mark(backups.store, mark, SIGNING_KEY)
    result = backups.run()
    assert (result.outcome, result.newest, "a key differs" in result.findings[0]) == ("unsound", backups.first, True)


def test_unreadable_backup_is_reported_but_not_quarantined(backups: TwoBackups) -> None:
    backups.store.gives_back = deny_snapshots
    result = backups.run()
    assert (result.outcome, result.quarantined, result.verified) == ("degraded", (), ())
    assert "was not verified" in result.findings[0]
    assert backups.index.quarantined == {}


def test_verify_reports_invalid_manifest_as_finding(backups: TwoBackups) -> None:
    broken = backups.index.manifests[0]
    backups.store.objects[broken.key] += b"x"
    result = backups.run()
    assert result.outcome == "unsound"
    assert broken.key in result.findings[0]


def test_verify_starts_with_oldest_proof_and_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.backup_runbooks.verify.VERIFICATIONS_MAX", 2)
    store = MemoryStore()
    backups = tuple(prod_manifest(minutes=number) for number in range(4))
    for each in backups:
        store.objects[each.key], store.objects[each.manifest_key] = b"compressed", each.encode()
    write_mark(
        store,
        Mark(backups[0].directory, MarkKind.VERIFIED, BACKUP_TIME + timedelta(hours=1), "ada", "verify-1"),
        SIGNING_KEY,
    )
    found = find_due_verifications(
        load_backup_index(store, "prod"),
        60,
        {backups[1].id: "its manifest is not signed"},
        datetime(2027, 1, 1, tzinfo=UTC),
    )
    assert (found.snapshots, found.later) == ((backups[2].id, backups[3].id), 1)


def test_mark_file_is_readable_json_with_actor_and_reason(tmp_path: Path) -> None:
    mark = Mark(
        "prod/c1/20261121T104500Z-100", MarkKind.QUARANTINED, BACKUP_TIME, "ada", "verify-1", "its sha256 is another"
    )
    assert mark.key == "prod/c1/20261121T104500Z-100/marks/20261121T104500Z-quarantined"
    assert mark.encode() == (
        b'{"actor":"ada","at":"2026-11-21T10:45:00Z","format":"quorate/mark/v1","kind":"quarantined",'
        b'"operation":"verify-1","reason":"its sha256 is another","snapshot":"prod/c1/20261121T104500Z-100"}\n'
    )
    store = MemoryStore()
    for _ in range(2):
        write_mark(store, mark, SIGNING_KEY)
    assert len(store.objects) == 1


@pytest.mark.server
async def test_verify_and_prune_workflows_leave_records(
    temporal: WorkflowEnvironment, backups: TwoBackups, tmp_path: Path
) -> None:
    backups.break_(backups.first)
    pruning = PruneActivities(backups.verifying.services, tmp_path)
    records: list[str] = []

    @activity.defn(name="ledger.seal")
    def sealed(entry: RecordFile) -> None:
        records.append(entry.text)

    async def run(kind: str, request: VerifyRequest | PruneRequest, result: Any) -> Any:
        return await temporal.client.execute_workflow(
            kind, request, id=request.operation, task_queue=STEPS_QUEUE, result_type=result
        )

    activities = collect_activities(backups.verifying, pruning, sealed)
    with ThreadPoolExecutor(4) as pool:
        async with (
            build_worker(temporal.client, task_queue=STEPS_QUEUE, workflows=[Verify, Prune], max_cached_workflows=0),
            build_worker(
                temporal.client,
                task_queue=STREAMS_QUEUE,
                activities=activities,
                activity_executor=pool,
                interceptors=[ErrorInterceptor(), HeartbeatInterceptor()],
            ),
        ):
            verified = await run("verify", backups.request, VerifyResult)
            retention = Retention(last=1, min_verified=1)
            pruned = await run(
                "prune", PruneRequest("prune-1", "prod", STORE_SETTINGS, "ada", retention), PruneResult
            )
    assert (verified.outcome, verified.quarantined, verified.newest) == ("unsound", (backups.first,), backups.second)
    assert (pruned.outcome, pruned.removed, pruned.kept) == ("pruned", (), 2)
    assert [json.loads(text)["outcome"] for text in records] == ["unsound", "pruned"]
