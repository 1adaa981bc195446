"""Whoever can only write to the store gets no backup removed and no program run."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from temporalio.testing import ActivityEnvironment

from activities.attempt import report_progress
from activities.backup.backup_removal import PruneActivities
from activities.cluster.cached_backup_index import CachedBackupIndex
from quorate.backup.catalogue import BackupIndex, Manifest
from quorate.backup.marks import Mark, MarkKind, write_mark
from quorate.backup.programs import choose_stored_tool
from quorate.backup.signatures import MarkCheck
from quorate.backup.signers import TrustedSigners, sign_line
from quorate.backup_runbooks.prune import PruneRequest, PruneResult, PruneStepInput
from quorate.inventory.backup_policy import Retention
from quorate.inventory.stores import Store
from tests.fakes.memory import PlainMemory
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.backup_with_tool import TOOL_PATH, BackupWithTool, find_tool_manifest
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.signing import FOREIGN_KEY, OWN_SIGNERS, SIGNING_KEY, strip_signature
from tests.support.cluster.surveyed_cluster import SurveyedCluster
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services

OLD, MIDDLE, NEW = (prod_manifest(minutes=60 * n, revision=100 + n) for n in range(3))
FORGERIES = ("unsigned", "foreign", "copied", "other purpose", "empty")


def put_mark(store: MemoryStore, backup: Manifest, kind: str, form: str = "signed", *, hours: int = 5) -> str:
    mark = Mark(backup.directory, MarkKind(kind), BACKUP_TIME + timedelta(hours=hours), "ada", "mark-1")
    if form in {"signed", "foreign"}:
        write_mark(store, mark, SIGNING_KEY if form == "signed" else FOREIGN_KEY)
    else:
        store.objects[mark.key] = {
            "unsigned": mark.encode(),
            "copied": sign_line(replace(mark, directory="prod/c1/other").encode(), "quorate-mark", SIGNING_KEY),
            "other purpose": sign_line(mark.encode(), "quorate-tool", SIGNING_KEY),
            "empty": b"",
        }[form]
    return mark.key


def read_index(store: MemoryStore, signers: TrustedSigners = OWN_SIGNERS) -> BackupIndex:
    return CachedBackupIndex(PlainMemory(), "here", "prod", marks=MarkCheck(lambda: signers)).compare_with_store(
        store
    )


def prune(store: MemoryStore, last: int, shown: tuple[str, ...] | None = None) -> PruneResult:
    services = memory_services(lambda _: MemoryJournal(), stores=MemoryStores(store), tick=report_progress)
    pruning = PruneActivities(replace(services, read_backup_index=lambda *_: read_index(store)), Path("/nonexistent"))
    policy = Retention(last=last, min_verified=1)
    task = PruneStepInput(PruneRequest("prune-1", "prod", Store(directory="/b"), "ada", policy, shown=shown), "", 1)
    environment = ActivityEnvironment()
    return environment.run(pruning.prune, replace(task, judgement=environment.run(pruning.judge, task), turn=2))


@pytest.fixture
def store() -> MemoryStore:
    return store_with(OLD, MIDDLE, NEW)


@pytest.mark.parametrize("form", FORGERIES)
def test_forged_removal_mark_neither_hides_nor_removes_a_backup(store: MemoryStore, form: str) -> None:
    key = put_mark(store, NEW, "pruned", form)
    before = dict(store.objects)
    assert (read_index(store).manifests, list(read_index(store).unsigned)) == ((OLD, MIDDLE, NEW), [key])
    assert (prune(store, last=3).outcome, store.objects) == ("pruned", before)


@pytest.mark.parametrize("form", FORGERIES)
@pytest.mark.parametrize(
    ("keeping", "ending"), [("protected", "unprotected"), ("quarantined", "verified"), ("quarantined", "restored")]
)
def test_unsigned_mark_keeps_a_backup_and_only_a_signed_one_releases_it(
    store: MemoryStore, keeping: str, ending: str, form: str
) -> None:
    put_mark(store, OLD, keeping, "unsigned", hours=4)
    put_mark(store, OLD, ending, form)
    put_mark(store, NEW, "restored")
    assert prune(store, last=2).removed == ()
    put_mark(store, OLD, ending, hours=6)
    assert prune(store, last=2).removed == (OLD.id,)
    assert [key for key in store.objects if key.startswith(OLD.directory)] == []


def test_mark_of_another_machine_counts_if_its_key_is_in_trust(store: MemoryStore) -> None:
    put_mark(store, OLD, "pruned", "foreign")
    index = read_index(store, replace(OWN_SIGNERS, trust=(FOREIGN_KEY.public_key,)))
    assert index.standing(OLD).pruned
    assert OLD in index.manifests, "its removal was refused"


def test_removal_that_an_earlier_version_began_is_finished_only_by_a_person(store: MemoryStore) -> None:
    put_mark(store, OLD, "pruned", "unsigned")
    del store.objects[OLD.manifest_key]
    assert (prune(store, last=3).findings, OLD.key in store.objects) == ((), True)
    assert prune(store, last=3, shown=()).strays == (OLD.directory,)
    assert [key for key in store.objects if key.startswith(OLD.directory)] == []


def test_unsigned_proof_does_not_release_the_backup_that_was_proved(store: MemoryStore) -> None:
    put_mark(store, OLD, "restored")
    put_mark(store, MIDDLE, "restored", "unsigned", hours=3)
    assert prune(store, last=1).removed == ()


def test_unsigned_proof_does_not_count_with_or_without_trust(store: MemoryStore) -> None:
    put_mark(store, NEW, "restored", "unsigned")
    assert not read_index(store).standing(NEW).restored
    assert not read_index(store, replace(OWN_SIGNERS, trust=(SIGNING_KEY.public_key,))).standing(NEW).restored


def test_added_backups_do_not_push_signed_ones_out_of_the_retention() -> None:
    added = [strip_signature(prod_manifest(minutes=600 + number, revision=200 + number)) for number in range(3)]
    assert prune(store_with(OLD, MIDDLE, NEW, *added), last=2).removed == (OLD.id,)


@pytest.mark.parametrize("time", ["20261301T000001Z", "20260230T000000Z", "00010101T000000Z", "20260101T256100Z"])
def test_mark_or_folder_with_an_impossible_date_is_skipped_and_named(store: MemoryStore, time: str) -> None:
    mark, folder = f"{NEW.directory}/marks/{time}-pruned", f"prod/c1/{time}-7"
    store.objects |= {mark: b"", f"{folder}/snapshot.db.zst": b"x"}
    index = read_index(store)
    assert (index.manifests, index.damaged) == (
        (OLD, MIDDLE, NEW),
        {mark: f"{mark} is ignored: there is no such date"},
    )
    assert prune(store, last=3).findings == (f"{folder} was not written by Quorate: there is no such date",)


def find_tool_doubt(backup_run: BackupWithTool, signers: TrustedSigners = OWN_SIGNERS) -> str:
    tool = choose_stored_tool(backup_run.store, "3.6.1", "x86_64", signers)
    assert tool
    return tool.unsigned


@pytest.fixture
def unsigned() -> BackupWithTool:
    """A store with a tool as an earlier version has left it."""
    backup_run = BackupWithTool()
    backup_run.carry_out()
    backup_run.store.remove(find_tool_manifest(backup_run).signed_key)
    return backup_run


def test_next_backup_signs_an_unsigned_tool_that_equals_that_of_the_node(unsigned: BackupWithTool) -> None:
    assert "neither this machine nor a key in `trust` has signed" in find_tool_doubt(unsigned)
    unsigned.next(hours=1)
    assert find_tool_doubt(unsigned) == ""
    assert len([each for each in unsigned.store.ls("tools/") if each.key.endswith(".zst")]) == 1
    assert find_tool_doubt(unsigned, replace(OWN_SIGNERS, own=FOREIGN_KEY.public_key))
    assert not find_tool_doubt(unsigned, replace(OWN_SIGNERS, own="", trust=(SIGNING_KEY.public_key,)))


def test_tool_that_differs_from_that_of_the_node_is_neither_signed_nor_chosen(unsigned: BackupWithTool) -> None:
    planted = find_tool_manifest(unsigned)
    unsigned.store.put(planted.signed_key, (planted.sign(FOREIGN_KEY),), lambda _: None)
    for machine in unsigned.machines.values():
        machine.files[TOOL_PATH] = "the real program"
    unsigned.next(hours=1)
    chosen = choose_stored_tool(unsigned.store, "3.6.1", "x86_64", OWN_SIGNERS)
    assert chosen
    assert (chosen.unsigned, chosen.size_bytes) == ("", len("the real program"))


@pytest.mark.parametrize("is_signed", [True, False])
def test_unsigned_tool_reaches_a_node_only_with_an_override(tmp_path: Path, is_signed: bool) -> None:
    backup_run = BackupWithTool(name="other")
    backup_run.carry_out()
    if not is_signed:
        backup_run.store.remove(find_tool_manifest(backup_run).signed_key)
    assert isinstance(backup_run.store, MemoryStore)
    surveyed = SurveyedCluster(tmp_path, backup_run.store)
    for machine in surveyed.backup_run.machines.values():
        machine.tools.clear()
    plan = surveyed.plan()
    assert ("tool-unsigned" in [gate.id for gate in plan.refusals]) is not is_signed
    assert {bool(share.pushed) for share in plan.chosen.shares} == {is_signed}
    assert all(share.pushed for share in surveyed.plan("tool-unsigned").chosen.shares)
