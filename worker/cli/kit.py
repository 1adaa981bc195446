"""`quorate kit`: export one file with everything that an empty machine needs, except for the keys."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.views.keys import render_kit_check, render_kit_export
from worker.service.answer import Answer
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import parse_duration_option
lazy from worker.service.kit import check_kit, export_kit, open_kit

app = typer.Typer(help="Make a kit for recovery from an empty machine.", no_args_is_help=True, rich_markup_mode=None)

KitFileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="This is the zip file of the kit.")]
OlderThanOption = Annotated[
    str,
    typer.Option(
        "--older-than", metavar="DURATION", help="Report the kit as outdated if it is older than this, such as 14d."
    ),
]


class KitExport(Answer, heading="quorate kit export"):
    file: Path
    """The kit that was written."""
    version: str
    """The version of Quorate in it."""
    python: str
    """The version of Python and the platform that the kit needs."""
    bring: Mapping[str, str]
    """The secrets that are not in the kit and that you have to bring. Each key is a field of the inventory, and its
    value is the reference."""
    contents: Sequence[str]
    """The names of the files in the kit."""
    findings: Sequence[str]
    """Sentences that say what the kit lacks."""


class KitCheck(Answer, heading="quorate kit check"):
    file: Path
    """The kit that was checked."""
    made_at: datetime
    """The time at which it was written."""
    version: str
    """The version of Quorate in it."""
    findings: Sequence[str]
    """Sentences that say why the kit is outdated."""


@app.command()
def export(ctx: typer.Context, file: KitFileArgument, output: OutputOption = OutputForm.TABLE) -> int:
    """Write a recovery kit into a zip file.

    The kit has the inventory, the host keys, the restore tools, the runbooks, and Quorate with its libraries. It has
    no private key and no password.
    """
    cli = get_cli_context(ctx, output)
    wiring = cli.build_wiring()
    result = export_kit(wiring, file, datetime.now(UTC))
    answer = KitExport.build_from(
        result.kit, file=file, contents=sorted(result.kit.contents), findings=result.findings
    )
    needs_temporal = not wiring.settings.inventory.temporal.address
    cli.print_answer(answer, lambda: render_kit_export(file, result, needs_temporal=needs_temporal))
    return FINDINGS if result.findings else 0


@app.command()
def check(
    ctx: typer.Context,
    file: KitFileArgument,
    older_than: OlderThanOption = "30d",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Check that a kit is complete and up to date.

    A kit is up to date if a new one would have the same contents. The exit code is 3 if it is outdated, and 7 if it
    is damaged.
    """
    cli, older_than_s, kit = get_cli_context(ctx, output), parse_duration_option(older_than), open_kit(file)
    findings = check_kit(cli.build_wiring(), kit, datetime.now(UTC), older_than_s)
    cli.print_answer(
        KitCheck.build_from(kit, file=file, findings=findings), lambda: render_kit_check(file, kit, findings)
    )
    return FINDINGS if findings else 0
