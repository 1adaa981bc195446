"""`quorate kit`: export one file with everything that an empty machine needs, except for the keys."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from worker.cli.common.context import cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import parse_duration_option

app = typer.Typer(help="Make a kit for recovery from an empty machine.", no_args_is_help=True, rich_markup_mode=None)

KitFileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="This is the zip file of the kit.")]
OlderThanOption = Annotated[
    str,
    typer.Option(
        "--older-than", metavar="DURATION", help="Report the kit as outdated if it is older than this, such as 14d."
    ),
]


@app.command()
def export(ctx: typer.Context, file: KitFileArgument, output: OutputOption = OutputForm.TABLE) -> int:
    """Write a recovery kit into a zip file.

    The kit has the inventory, the host keys, the restore tools, the runbooks, and Quorate with its libraries. It has
    no private key and no password.
    """
    from quorate.text.quantities import format_size
    from worker.service.kit_archive import export_kit as exported
    from worker.service.kit_archive import sum_sizes

    wiring = cli_context(ctx).wiring()
    made = exported(wiring, file, datetime.now(UTC))
    kit = made.kit
    if output is OutputForm.JSON:
        said = {"file": str(file), "version": kit.version, "python": kit.python, "bring": dict(kit.bring)}
        print_json({**said, "contents": sorted(kit.contents), "findings": made.findings})
    else:
        print_text(f"{file}: {len(kit.contents)} files, {format_size(sum_sizes(kit.contents))}, for {kit.python}")
        print_text("not in the kit, but also needed:")
        for where, what in kit.bring.items():
            print_text(f"  {what}  ({where})")
        if not wiring.settings.inventory.temporal.address:
            print_text("  the program `temporal` in PATH  (for the daemon, which a restore needs)")
        for each in made.findings:
            print_text(f"finding: {each}")
    return FINDINGS if made.findings else 0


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
    from quorate.backup.recovery_kit import compare_kit
    from worker.service.kit_archive import open_kit, read_current_contents

    old_s = parse_duration_option(older_than)
    kit = open_kit(file)
    findings = list(compare_kit(kit, read_current_contents(cli_context(ctx).wiring(), datetime.now(UTC)), old_s))
    if output is OutputForm.JSON:
        print_json(
            {"file": str(file), "made_at": kit.made_at.isoformat(), "version": kit.version, "findings": findings}
        )
    else:
        print_text(f"{file} is complete: {len(kit.contents)} files, made {kit.made_at:%Y-%m-%d %H:%M}Z")
        for each in findings:
            print_text(f"finding: {each}")
    return FINDINGS if findings else 0
