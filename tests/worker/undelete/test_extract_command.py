"""What `quorate snapshots extract` says to type next."""

from functools import partial
from typing import cast

import pytest
import typer

from quorate.backup.catalogue import BackupIndex
from quorate.kubernetes.skipped_objects import ObjectRemark
from tests.support.backup.manifests import manifest
from worker.cli.common.context import CliContext
from worker.cli.snapshots_contents import advise_same_command, extract
from worker.service.backup.extract import advise_older_backup, format_remarks

OLD, NEW = manifest(800), manifest(900)
SHELF = BackupIndex((OLD, NEW), {})


def typed(*words: str) -> CliContext:
    app = typer.Typer()
    app.command()(extract)
    context = typer.main.get_command(app).make_context("extract", list(words))
    return CliContext(context=cast("typer.Context", context))


def format_older_backup_command(here: CliContext, index: BackupIndex, snapshot: str) -> str:
    return str(advise_older_backup(index, snapshot, partial(advise_same_command, here)))


@pytest.mark.parametrize("output", [(), ("-o", "json")])
def test_extract_advises_same_command_for_older_backup(output: tuple[str, ...]) -> None:
    here = typed("demo/latest", "secret/db", "-n", "shop", "--to", "/tmp/my shop", "--as", "ann", *output)
    assert format_older_backup_command(here, SHELF, NEW.id) == (
        f"quorate snapshots extract {OLD.id} secret/db --namespace shop --to '/tmp/my shop' --as ann"
    )


def test_name_of_an_object_cannot_add_a_line_to_the_output() -> None:
    (line,) = format_remarks([ObjectRemark("Role", "a\nnext: other", "it has changed")])
    assert len(line.splitlines()) == 1


def test_extract_advises_no_backup_older_than_the_first() -> None:
    assert format_older_backup_command(typed("demo/latest", "-n", "shop"), SHELF, OLD.id) == ""
