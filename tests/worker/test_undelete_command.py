"""`quorate undelete` rejects bad input, and finds the state before a deletion without a sandbox."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from activities.adapters.directory_store import DirectoryStore
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput
from tests.support.change_log import build_change_log, write_log
from tests.support.in_process_cli import Capture, InProcessCli
from tests.support.kubernetes_changes import WrittenLog
from tests.support.manifests import manifest
from worker.cli.common.local_progress import LocalProgress
from worker.cli.common.moment_options import read_moment_choice
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring
from worker.service.undelete import SourceSearch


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
