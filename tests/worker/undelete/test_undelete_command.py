"""`quorate undelete` rejects bad input, and finds the state before a deletion without a sandbox."""

import hashlib
import shutil
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
import zstandard

from activities.adapters.stores.directory_store import DirectoryStore
from quorate.backup.catalogue import Manifest
from quorate.common.errors import BadInput
from quorate.continuous.changes import Change
from quorate.engine.undeletion import UndeleteChoice
from tests.fakes import database
from tests.support.backup.manifests import manifest
from tests.support.cli.in_process_cli import Capture, InProcessCli
from tests.support.continuous.change_log import build_change_log, write_log
from tests.support.continuous.folds import build_put
from tests.support.continuous.kubernetes_changes import WrittenLog
from worker.cli.common.local_progress import LocalProgress
from worker.cli.common.options import read_moment_choice
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.undelete.undelete import Source, SourceSearch

SECRET = b"/registry/secrets/shop/db"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("", "either --namespace NAME or --cluster-scoped"),
        ("--namespace shop --cluster-scoped", "either --namespace NAME or --cluster-scoped"),
        ("--namespace shop --at latest --revision 7", "either --at or --revision"),
        ("--namespace ../secrets", "is not the name of a namespace"),
        ("--namespace shop secret/a/b", "names no object"),
        ("--cluster-scoped", "needs the objects to bring back"),
        ("--namespace shop --exact --through-api", "either --exact or --through-api"),
        ("--namespace shop --deletion 7 --revision 6", "--deletion chooses the state"),
        ("--prefix /", "overlaps /registry/"),
        ("--prefix /registry/secrets/", "overlaps /registry/"),
        ("--prefix /boot", "overlaps /bootstrap/"),
        ("--prefix quorate/probe", "overlaps quorate/"),
        ("--prefix /app/ --through-api", "neither with objects nor"),
        ("--namespace shop", "names no API server"),
    ],
)
def test_bad_input_is_explained_and_starts_nothing(tmp_path: Path, capsys: Capture, words: str, message: str) -> None:
    cli = InProcessCli(tmp_path, capsys)
    code, output = cli.json("undelete", "demo", *words.split(), "--dry-run")
    assert (code, output["created"]) == (2, None)
    assert message in output["error"]["message"]
    assert not (cli.root / "state" / "operations").exists()


def test_source_is_the_revision_before_the_deletion_began_and_else_a_backup(tmp_path: Path, capsys: Capture) -> None:
    cli, backup = InProcessCli(tmp_path, capsys), manifest()
    cli.keep_snapshot(backup)
    log = WrittenLog(backup.revision, backup.created_at.timestamp())
    log.put("secrets/shop/token")
    marked = log.delete_namespace("shop")
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))

    for choice in (UndeleteChoice("shop"), UndeleteChoice("shop", ("deployment/web",))):
        source = next(search.iterate_sources(choice, None))
        assert (source.manifest.id, source.moment and source.moment.revision) == (backup.id, marked - 1)
    other = next(search.iterate_sources(UndeleteChoice("blog"), None))
    assert (other.manifest.id, other.moment) == (backup.id, None)
    assert other.origin.startswith("No change log has the deletion.")


def test_claim_that_was_deleted_twice_names_its_earlier_deletion(tmp_path: Path, capsys: Capture) -> None:
    cli, backup, claim = InProcessCli(tmp_path, capsys), manifest(), "persistentvolumeclaims/shop/data"
    cli.keep_snapshot(backup)
    log = WrittenLog(backup.revision, backup.created_at.timestamp())
    first = log.delete(claim)
    log.now += 60
    log.put(claim, version=1)
    second = log.delete(claim)
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))

    last = next(search.iterate_sources(UndeleteChoice("shop", ("pvc/data",)), None))
    assert [revision for _, revision in last.states[0].replaced_claims] == [first]
    earlier = next(search.iterate_sources(UndeleteChoice("shop", ("pvc/data",), deletion=first), None))
    assert (earlier.moment.revision, last.moment.revision) == (first - 1, second - 1)


def test_at_and_revision_choose_the_source_instead_of_the_deletion(tmp_path: Path, capsys: Capture) -> None:
    cli, backup = InProcessCli(tmp_path, capsys), manifest()
    cli.keep_snapshot(backup)
    log = WrittenLog(backup.revision, backup.created_at.timestamp())
    first = log.put("secrets/shop/token")
    after_first = datetime.fromtimestamp(log.now + 5, UTC).isoformat(timespec="seconds")
    log.now += 10
    second = log.put("secrets/shop/token", version=3)
    log.put("secrets/shop/token", version=4)
    log.delete_namespace("shop")
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))

    def find_revision(*, at: str | None = None, revision: int | None = None, snapshot: str = "") -> int | None:
        choice = UndeleteChoice("shop", snapshot=snapshot)
        (source,) = search.iterate_sources(choice, read_moment_choice(at, revision))
        return source.moment and source.moment.revision

    assert find_revision(at=after_first) == first
    assert find_revision(at="latest") == log.revision
    assert find_revision(revision=second) == find_revision(revision=second, snapshot=backup.id) == second
    with pytest.raises(BadInput, match=str(log.revision)):
        find_revision(revision=log.revision + 1)


def keep_backup(cli: InProcessCli, log: WrittenLog, key: bytes) -> Manifest:
    """Store a backup of the present revision that has one key."""
    pages = database.database([[build_put(log.revision, key)]])
    snapshot = database.snapshot(pages)
    stored = zstandard.compress(snapshot)
    update = {
        "created_at": datetime.fromtimestamp(log.now, UTC),
        "size_bytes": len(snapshot),
        "sha256": hashlib.sha256(snapshot).hexdigest(),
        "db_sha256": hashlib.sha256(pages).hexdigest(),
        "keys": {},
    }
    backup = manifest(log.revision, stored=stored).model_copy(update=update)
    cli.keep_snapshot(backup)
    (cli.root / "store" / backup.key).write_bytes(stored)
    return backup


def list_sources(cli: InProcessCli, log: WrittenLog, backup: Manifest, *, has_gap: bool) -> list[Source]:
    change_log = build_change_log(DirectoryStore(str(cli.root / "store")))
    write_log(change_log, backup, log.transactions)
    if has_gap:
        change_log.begin_chain(cluster_id="c1", revision=1000, now=log.now + 60)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    return list(search.iterate_sources(UndeleteChoice("shop", ("secret/db",)), None))


@pytest.mark.parametrize("has_gap", [True, False])
def test_deletion_does_not_count_if_the_object_was_created_again(
    tmp_path: Path, capsys: Capture, *, has_gap: bool
) -> None:
    cli, log = InProcessCli(tmp_path, capsys), WrittenLog()
    backup = keep_backup(cli, log, SECRET)
    log.delete(SECRET.decode())
    created = log.commit(Change(SECRET, b"old", log.revision + 1, 1))
    changed = log.commit(Change(SECRET, b"new", created, 2))
    sources = list_sources(cli, log, backup, has_gap=has_gap)
    if not has_gap:  # that state is only for a comparison, while the cluster has the object
        repeated = sources.pop(0)
        assert repeated.existing == {SECRET}
    assert sources[0].moment and sources[0].moment.revision == changed
    assert ("existed again" if has_gap else "does not have the last deletion") in sources[0].origin


@pytest.mark.parametrize("is_back", [True, False])
def test_backup_from_a_gap_beats_the_deletion_if_it_has_the_object(
    tmp_path: Path, capsys: Capture, *, is_back: bool
) -> None:
    cli, log = InProcessCli(tmp_path, capsys), WrittenLog()
    backup = keep_backup(cli, log, SECRET)
    log.delete(SECRET.decode())
    newer = keep_backup(cli, WrittenLog(500, log.now + 30), SECRET if is_back else b"/other")
    source = list_sources(cli, log, backup, has_gap=True)[0]
    assert source.manifest.id == (newer if is_back else backup).id
    assert ("later changes of the objects are unknown" in source.origin) is not is_back


def test_deletion_in_a_gap_takes_the_last_moment_before_the_gap(tmp_path: Path, capsys: Capture) -> None:
    cli, log = InProcessCli(tmp_path, capsys), WrittenLog()
    backup = keep_backup(cli, log, b"/other")
    created = log.commit(Change(SECRET, b"new", log.revision + 1, 1))
    source = list_sources(cli, log, backup, has_gap=True)[0]
    assert source.moment and source.moment.revision == created


@pytest.mark.parametrize(("deletion", "revision"), [(0, 500), (501, None)])
def test_revision_in_a_gap_is_refused(tmp_path: Path, capsys: Capture, deletion: int, revision: int | None) -> None:
    cli, log = InProcessCli(tmp_path, capsys), WrittenLog()
    backup = keep_backup(cli, log, SECRET)
    log.delete(SECRET.decode())
    list_sources(cli, log, backup, has_gap=True)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    with pytest.raises(BadInput, match="has a gap"):
        next(search.iterate_sources(UndeleteChoice("shop", deletion=deletion), read_moment_choice(None, revision)))


def test_older_deletion_counts_only_while_the_cluster_has_the_namespace(tmp_path: Path, capsys: Capture) -> None:
    cli, log, home = InProcessCli(tmp_path, capsys), WrittenLog(), b"/registry/namespaces/shop"
    backup = keep_backup(cli, log, home)
    log.commit(Change(SECRET, b"old", log.revision + 1, 1))
    deleted = log.delete(SECRET.decode())
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    older, newest, _ = search.iterate_sources(UndeleteChoice("shop"), None)
    assert (older.existing, newest.moment.revision, newest.states) == ({home}, deleted, ())


def test_plan_reads_the_backup_from_the_copy_of_the_search(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    backup = keep_backup(cli, WrittenLog(), SECRET)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    with closing(search):
        source = next(search.iterate_sources(UndeleteChoice("shop", ("secret/db",)), None))
        (cli.root / "store" / backup.key).unlink()
        with search.folds.open_fold(source.manifest, None, lambda _text: None) as fold:
            assert list(fold.list_keys()) == [SECRET]


def test_plan_names_what_was_deleted_shortly_before_its_namespace(tmp_path: Path, capsys: Capture) -> None:
    cli, backup = InProcessCli(tmp_path, capsys), manifest()
    cli.keep_snapshot(backup)
    log = WrittenLog(backup.revision, backup.created_at.timestamp())
    log.delete("configmaps/shop/extra")
    log.now += 5
    marked = log.delete_namespace("shop")
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    origin = next(search.iterate_sources(UndeleteChoice("shop"), None)).origin
    assert f"too: configmaps/extra. To leave that out, choose the state with --revision {marked - 1}." in origin


def test_plan_reads_the_log_from_the_segments_of_the_search(tmp_path: Path, capsys: Capture) -> None:
    cli, backup = InProcessCli(tmp_path, capsys), manifest()
    cli.keep_snapshot(backup)
    log = WrittenLog(backup.revision, backup.created_at.timestamp())
    log.put("secrets/shop/token")
    log.delete_namespace("shop")
    write_log(build_change_log(DirectoryStore(str(cli.root / "store"))), backup, log.transactions)
    search = SourceSearch(Wiring(load_settings(cli.config), "cli"), "demo", "", LocalProgress("", {}, ""))
    moment = next(search.iterate_sources(UndeleteChoice("shop"), None)).moment
    shutil.rmtree(cli.root / "store")
    read_transactions = search.folds.log.build_reader(moment, backup.revision, search.index)
    assert [each.revision for each in read_transactions()] == [backup.revision + 1]
