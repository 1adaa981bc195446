"""A prune removes what retention lets go, whole or not at all, and nothing that somebody uses, protects or locks."""

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.attempt import report_progress
from activities.backup.backup_removal import PruneActivities
from quorate.backup.catalogue import Manifest, load_backup_index, load_manifests
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.backup_runbooks.prune import PruneRequest, PruneResult, PruneStepInput
from quorate.common.errors import Denied, Failed, QuorateError
from quorate.common.operation_ids import format_operation_id
from quorate.engine.operation import OperationResult
from quorate.engine.operation_records import encode_result
from quorate.engine.record_layout import get_record_directory
from quorate.inventory.backup_policy import Retention
from quorate.inventory.stores import Store
from quorate.runbooks.row import Outcome
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.signing import SIGNING_KEY
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

HOUR, DAY = 60, 1440
NOW = BACKUP_TIME + timedelta(days=30)


class Clock:
    def time(self) -> float:
        return NOW.timestamp()

    def monotonic(self) -> float:
        return 0.0

    def sleep(self, _: float) -> None:
        return


class PruneRun:
    """A store with some backups, and what prunes it."""

    def __init__(self, folder: Path, *manifests: Manifest) -> None:
        self.store = store_with(*manifests)
        self.folder = folder
        self.pages = MemoryJournal()
        services = memory_services(
            lambda _: self.pages,
            stores=MemoryStores(self.store),
            clock=Clock(),
            tick=report_progress,
        )
        self.pruning = PruneActivities(services, folder)
        self.request = PruneRequest(
            "prune-1", "prod", Store(directory="/backups"), "ada", Retention(last=1, min_verified=1)
        )

    def run(self, **changes) -> PruneResult:
        environment = ActivityEnvironment()
        task = PruneStepInput(replace(self.request, **changes), "judge", 1)
        task = replace(task, judgement=environment.run(self.pruning.judge, task), step="prune", turn=2)
        return environment.run(self.pruning.prune, task)

    @property
    def ids(self) -> list[str]:
        return [each.id for each in load_manifests(self.store, "prod")]


@pytest.fixture
def backups() -> list[Manifest]:
    return [prod_manifest(minutes=HOUR * number, revision=100 + number) for number in range(4)]


@pytest.fixture
def prune_run(tmp_path: Path, backups: list[Manifest]) -> Iterator[PruneRun]:
    return PruneRun(tmp_path, *backups)


def test_prune_removes_expired_backups_with_all_their_files(prune_run: PruneRun, backups: list[Manifest]) -> None:
    write_mark(
        prune_run.store, Mark(backups[0].directory, MarkKind.VERIFIED, BACKUP_TIME, "ada", "verify-1"), SIGNING_KEY
    )
    result = prune_run.run()
    assert result.outcome == "pruned"
    assert result.removed == tuple(each.id for each in backups[:3])
    assert (result.kept, result.freed_bytes > 0) == (1, True)
    assert sorted(prune_run.store.objects) == sorted([backups[3].key, backups[3].manifest_key])


def test_prune_records_every_removal_in_advance(prune_run: PruneRun, backups: list[Manifest]) -> None:
    prune_run.run()
    removed = [act.split()[4] for act in prune_run.pages.acts if "store remove" in act]
    assert removed[:2] == [backups[0].manifest_key, backups[0].key]
    assert len(removed) == 9


def test_prune_removes_only_backups_that_were_shown(prune_run: PruneRun, backups: list[Manifest]) -> None:
    prune_run.request = replace(prune_run.request, shown=(backups[1].id,))
    assert prune_run.run().removed == (backups[1].id,)
    assert prune_run.ids == [backups[0].id, backups[2].id, backups[3].id]


def test_prune_keeps_backup_protected_after_it_was_shown(prune_run: PruneRun, backups: list[Manifest]) -> None:
    environment = ActivityEnvironment()
    task = PruneStepInput(prune_run.request, "judge", 1)
    task = replace(task, judgement=environment.run(prune_run.pruning.judge, task), step="prune", turn=2)
    write_mark(
        prune_run.store,
        Mark(backups[0].directory, MarkKind.PROTECTED, BACKUP_TIME, "ada", "mark-1", "the last before the upgrade"),
        SIGNING_KEY,
    )
    result = environment.run(prune_run.pruning.prune, task)
    assert (result.removed, result.kept) == ((backups[1].id, backups[2].id), 2)
    assert result.notes == (f"{backups[0].directory} was not removed after all: it is needed again",)
    assert prune_run.ids == [backups[0].id, backups[3].id]


def test_second_prune_attempt_reports_earlier_removals(prune_run: PruneRun, backups: list[Manifest]) -> None:
    environment = ActivityEnvironment()
    task = PruneStepInput(prune_run.request, "judge", 1)
    task = replace(task, judgement=environment.run(prune_run.pruning.judge, task), step="prune", turn=2)
    first = environment.run(prune_run.pruning.prune, task)
    assert environment.run(prune_run.pruning.prune, task) == first
    assert first.freed_bytes == 3 * len(prune_run.store.objects[backups[3].key])


def test_prune_writes_locked_removal_mark_only_once(prune_run: PruneRun, backups: list[Manifest]) -> None:
    real = prune_run.store.put

    def locking(key: str, *rest: object) -> object:
        prune_run.store.under_lock[key] = datetime(2030, 1, 1, tzinfo=UTC)
        return real(key, *rest)  # type: ignore[arg-type]

    prune_run.store.put = locking  # type: ignore[method-assign,assignment]
    for _ in range(2):
        result = prune_run.run()
        assert all("stays until its lock ends" in note for note in result.notes)
    assert len([key for key in prune_run.store.objects if "/marks/" in key]) == 3
    prune_run.store.under_lock.clear()
    assert prune_run.run().outcome == "pruned"
    assert sorted(prune_run.store.objects) == sorted([backups[3].key, backups[3].manifest_key])


def test_prune_keeps_locked_backup_whole(prune_run: PruneRun, backups: list[Manifest]) -> None:
    prune_run.store.under_lock = {backups[0].key: datetime(2030, 1, 1, tzinfo=UTC)}
    result = prune_run.run()
    assert backups[0].id not in result.removed
    assert prune_run.ids == [backups[0].id, backups[3].id]
    assert result.notes == (f"{backups[0].key} is locked until 2030-01-01 00:00Z",)
    assert not load_backup_index(prune_run.store, "prod").marks


class TestBackupsInUse:
    def begin(self, prune_run: PruneRun, snapshot: str, outcome: Outcome | None = None) -> str:
        operation = "restore-1"
        where = get_record_directory("prod", operation)
        text = {"chosen": {"cluster": "prod", "snapshot": {"id": snapshot}}}
        prune_run.store.objects[f"{where}/plan.json"] = json.dumps(text).encode()
        if outcome:
            done = OperationResult(operation=operation, outcome=outcome, snapshot=snapshot, revision=1)
            prune_run.store.objects[f"{where}/outcome.json"] = encode_result(done).encode()
        return operation

    @pytest.mark.parametrize("outcome", [None, Outcome.HELD])
    def test_prune_keeps_backup_used_by_open_restore(
        self, prune_run: PruneRun, backups: list[Manifest], outcome: Outcome | None
    ) -> None:
        operation = self.begin(prune_run, backups[0].id, outcome)
        assert backups[0].id not in prune_run.run().removed
        rows, _, _ = prune_run.pruning.look(prune_run.store, prune_run.request)
        assert f"{operation} uses it" in rows[-1].stays

    @pytest.mark.parametrize("outcome", [Outcome.RESTORED, Outcome.REFUSED, Outcome.UNDONE])
    def test_prune_may_remove_backup_of_finished_restore(
        self, prune_run: PruneRun, backups: list[Manifest], outcome: Outcome
    ) -> None:
        self.begin(prune_run, backups[0].id, outcome)
        assert backups[0].id in prune_run.run().removed

    def test_prune_keeps_backup_used_by_restore_recorded_only_locally(
        self, prune_run: PruneRun, backups: list[Manifest]
    ) -> None:
        record = prune_run.folder / "restore-9" / "plan.json"
        record.parent.mkdir()
        record.write_text(json.dumps({"chosen": {"cluster": "prod", "snapshot": {"id": backups[0].id}}}))
        assert backups[0].id not in prune_run.run().removed
        (record.parent / "outcome.json").write_text("{}")
        assert backups[0].id in prune_run.run().removed


class TestStrayObjects:
    def stray(self, prune_run: PruneRun, days_ago: int) -> Manifest:
        left = prod_manifest(minutes=(30 - days_ago) * DAY, revision=7)
        prune_run.store.objects[left.key] = b"half a backup"
        return left

    def test_only_a_confirmed_prune_removes_a_snapshot_without_a_manifest(self, prune_run: PruneRun) -> None:
        left = self.stray(prune_run, 2)
        assert (prune_run.run().outcome, left.key in prune_run.store.objects) == ("pruned", True)
        result = prune_run.run(shown=())
        assert result.strays == (left.directory,)
        assert left.key not in prune_run.store.objects

    def test_prune_keeps_files_of_backup_that_may_still_run(self, prune_run: PruneRun) -> None:
        left = self.stray(prune_run, 0)
        assert prune_run.run().strays == ()
        assert left.key in prune_run.store.objects

    def test_scheduled_prune_reads_no_record_for_a_young_leftover(self, prune_run: PruneRun) -> None:
        self.stray(prune_run, 0)
        began = ulid((BACKUP_TIME + timedelta(days=30)).timestamp() - 5)
        prune_run.store.objects[f"{get_record_directory('prod', f'backup-{began}')}/outcome.json"] = b"unreadable"
        assert prune_run.run().outcome == "pruned"

    def test_prune_keeps_snapshot_whose_published_manifest_disappeared(self, prune_run: PruneRun) -> None:
        left = self.stray(prune_run, 2)
        began = ulid((BACKUP_TIME + timedelta(days=28)).timestamp() - 5)
        record = {"operation": f"backup-{began}", "snapshot": left.id}
        prune_run.store.objects[f"{get_record_directory('prod', f'backup-{began}')}/outcome.json"] = json.dumps(
            record
        ).encode()
        result = prune_run.run()
        assert (result.outcome, result.strays) == ("incomplete", ())
        assert "has published" in result.findings[0]
        assert left.key in prune_run.store.objects

    def test_prune_reports_marks_without_manifest(self, prune_run: PruneRun, backups: list[Manifest]) -> None:
        write_mark(
            prune_run.store,
            Mark(backups[3].directory, MarkKind.VERIFIED, BACKUP_TIME, "ada", "verify-1"),
            SIGNING_KEY,
        )
        del prune_run.store.objects[backups[3].manifest_key]
        result = prune_run.run()
        assert result.outcome == "incomplete"
        assert "not by Quorate" in result.findings[0]
        assert backups[3].key in prune_run.store.objects


def ulid(at: float) -> str:
    number = int(at * 1000) << 80
    return "".join("0123456789ABCDEFGHJKMNPQRSTVWXYZ"[number >> shift & 31] for shift in range(125, -1, -5))


@pytest.mark.parametrize("die_at", range(1, 12))
def test_next_prune_completes_interrupted_one(prune_run: PruneRun, backups: list[Manifest], die_at: int) -> None:
    """What is half removed is no backup any more, and never an alarm."""
    calls = 0
    real_remove, real_put = prune_run.store.remove, prune_run.store.put

    def count() -> None:
        nonlocal calls
        calls += 1
        if calls == die_at:
            raise KeyboardInterrupt

    def remove(key: str) -> None:
        count()
        real_remove(key)

    def put_counted(*args: object) -> object:
        count()
        return real_put(*args)  # type: ignore[arg-type]

    prune_run.store.remove, prune_run.store.put = remove, put_counted  # type: ignore[method-assign,assignment]
    with pytest.raises(KeyboardInterrupt):
        prune_run.run()
    assert backups[3].id in prune_run.ids
    for each in load_manifests(prune_run.store, "prod"):
        assert {each.key, each.manifest_key} <= prune_run.store.objects.keys()
    result = prune_run.run()
    assert (result.outcome, result.findings) == ("pruned", ())
    assert sorted(prune_run.store.objects) == sorted([backups[3].key, backups[3].manifest_key])


def test_prune_fails_when_store_keeps_removed_object(prune_run: PruneRun) -> None:
    prune_run.store.remove = lambda _key: None  # type: ignore[method-assign]
    with pytest.raises(Failed, match="still exists"):
        prune_run.run()


def test_prune_reports_manifest_hidden_by_delete_marker(prune_run: PruneRun, backups: list[Manifest]) -> None:
    prune_run.store.hide(backups[3].manifest_key)
    result = prune_run.run()
    assert result.outcome == "incomplete"
    assert any("a delete marker hides it" in each for each in result.findings)
    assert backups[3].key in prune_run.store.objects


def test_refused_removal_leaves_all_backups_whole(prune_run: PruneRun, backups: list[Manifest]) -> None:
    def refuse(key: str) -> None:
        raise Denied(f"remove {key}: not allowed")

    prune_run.store.remove = refuse  # type: ignore[method-assign]
    with pytest.raises(QuorateError, match="not allowed"):
        prune_run.run()
    assert {each.key for each in backups} <= prune_run.store.objects.keys()


def test_prune_removes_limited_number_of_backups_per_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.backup_runbooks.prune.REMOVALS_MAX", 2)
    backups = [prod_manifest(minutes=HOUR * number, revision=100 + number) for number in range(5)]
    prune_run = PruneRun(tmp_path, *backups)
    result = prune_run.run()
    assert result.removed == (backups[0].id, backups[1].id)
    assert result.notes == ("2 more can be removed by the next run",)
    assert isinstance(prune_run.store, MemoryStore)


DAMAGE = [b'{"oper', b'{"a":1}', b"{}", b"[1]", b"\xff", b"[" * 100_000, b'{"chosen":7,"outcome":[]}']


def put_record(prune_run: PruneRun, operation: str, name: str, text: bytes) -> None:
    prune_run.store.put(f"{get_record_directory('prod', operation)}/{name}", iter([text]), lambda *_: None)


@pytest.mark.parametrize("text", DAMAGE, ids=range(len(DAMAGE)))
def test_restore_with_damaged_outcome_keeps_its_backup(
    prune_run: PruneRun, backups: list[Manifest], text: bytes
) -> None:
    put_record(
        prune_run, "restore-1", "plan.json", json.dumps({"chosen": {"snapshot": {"id": backups[0].id}}}).encode()
    )
    put_record(prune_run, "restore-1", "outcome.json", text)
    prune_run.run()
    assert prune_run.ids == [backups[0].id, backups[3].id]


@pytest.mark.parametrize("text", DAMAGE, ids=range(len(DAMAGE)))
def test_unfinished_restore_with_damaged_plan_keeps_the_backups_that_it_could_use(
    tmp_path: Path, text: bytes
) -> None:
    backups = [prod_manifest(minutes=2 * DAY * number, revision=100 + number) for number in range(4)]
    prune_run = PruneRun(tmp_path, *backups)
    operation = format_operation_id("restore", int(backups[1].created_at.timestamp() * 1000), 0)
    put_record(prune_run, operation, "plan.json", text)
    assert prune_run.run().removed == (backups[2].id,)
    put_record(prune_run, operation, "outcome.json", b'{"outcome":"restored"}')
    assert prune_run.run().removed == (backups[0].id, backups[1].id)


def test_damaged_and_foreign_records_of_backups_do_not_stop_a_prune(prune_run: PruneRun) -> None:
    stray = prod_manifest(minutes=10 * HOUR, revision=200)
    prune_run.store.put(stray.key, iter([b"half"]), lambda *_: None)
    operation = format_operation_id("backup", int(stray.created_at.timestamp() * 1000), 0)
    put_record(prune_run, operation, "outcome.json", b'{"oper')
    put_record(prune_run, "backup-old_copy", "outcome.json", b"{}")
    put_record(prune_run, "restore-old_copy", "plan.json", b"")
    assert len(prune_run.run().removed) == 3
    assert prune_run.run(shown=()).strays == (stray.directory,)
