"""Plans name their scans, and a backup shows which listings nobody notices."""

import pytest

from quorate.backup.catalogue import LiveKeyCounts
from quorate.engine.gates import describe_scans, is_listing_unnoticed
from quorate.engine.procedure import load_procedure
from quorate.runbooks.table import get_runbook
from tests.support.backup.backup_steps import BackupRun


@pytest.mark.parametrize("name", ["restore", "replace-member", "maintain", "scale", "upgrade", "undelete", "revert"])
def test_operation_that_scans_says_so_in_one_line(name: str) -> None:
    assert len(describe_scans(load_procedure(get_runbook(name)).steps)) == 1


@pytest.mark.parametrize("name", ["freeze", "thaw", "tidy", "lay", "start-member", "rotate-certificates"])
def test_operation_without_a_scan_names_none(name: str) -> None:
    assert describe_scans(load_procedure(get_runbook(name)).steps) == ()


def test_automatic_operation_names_only_the_scans_that_it_makes() -> None:
    steps = load_procedure(get_runbook("maintain")).steps
    assert "to list keys near the quota and to compare their data" in describe_scans(steps)[0]
    assert describe_scans(steps, is_automatic=True) == (
        "members scan to compact and to defragment; requests may wait meanwhile",
    )
    assert describe_scans(load_procedure(get_runbook("replace-member")).steps, is_automatic=True) == ()


def test_only_a_prefix_with_few_keys_in_the_newest_backup_is_listed_on_a_member() -> None:
    run = BackupRun()
    run.carry_out()
    live = {"/registry/pods": LiveKeyCounts(keys=5000, leased=0), "/app": LiveKeyCounts(keys=10, leased=0)}
    backups = [run.manifest().model_copy(update={"live": live})]
    prefixes = (b"/app/", b"/registry/secrets/", b"/registry/pods/a/", b"/registry/", b"/")
    assert [is_listing_unnoticed(each, backups) for each in prefixes] == [True, True, False, False, False]
    assert not is_listing_unnoticed(b"/app/", [])
