"""`quorate config`: validate the inventory, show it with defaults, print its schema."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
lazy import yaml

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_warning
from worker.service.answer import Answer
lazy from quorate.inventory.fields import join_some
lazy from quorate.inventory.file_schema import build_schema
lazy from worker.inventory_file import find_inventory_path
lazy from worker.service.json.setup import inventory_json
lazy from worker.service.schedules.wanted_schedules import find_schedule_mistakes
lazy from worker.service.settings import read_settings

app = typer.Typer(help="Check and show the inventory file.", no_args_is_help=True, rich_markup_mode=None)


class ValidatedConfig(Answer, heading="quorate config validate"):
    config: Path
    """The file that was checked."""
    clusters: Sequence[str]
    """The names of its clusters."""
    warnings: Sequence[str]
    """One sentence for each [setting that is valid but probably a mistake](docs/reference/input.md#warnings)."""


@app.command()
def validate(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Check the inventory for mistakes.

    Every mistake is reported with its line. The exit code is 2 if there is a mistake, or if a schedule cannot run.
    Warnings do not change the exit code.
    """
    cli = get_cli_context(ctx, output)
    folder = find_inventory_path(cli.config).resolve().parent
    settings = cli.settings = read_settings(cli.config, partial(find_schedule_mistakes, folder))
    if not cli.is_json:
        for warning in settings.warnings:
            print_warning(f"warning: {warning}")
    answer = ValidatedConfig(
        config=settings.path, clusters=sorted(settings.inventory.clusters), warnings=settings.warnings
    )
    cli.print_answer(answer, lambda: f"{answer.config} is valid; clusters: {join_some(answer.clusters)}")
    return 0


@app.command()
def schema(
    *,
    included: Annotated[
        bool, typer.Option("--included", help="Print the schema of a file that `include` names.")
    ] = False,
) -> int:
    """Print the JSON schema of the inventory, for editors."""
    print_json(build_schema(included=included))
    return 0


@app.command()
def show(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the inventory with every default filled in.

    References to secrets are shown, but never the secrets themselves.
    """
    cli = get_cli_context(ctx, output)
    data = inventory_json(cli.read_settings().inventory)
    cli.print_answer(lambda: data, lambda: yaml.safe_dump(data, sort_keys=False, allow_unicode=True).rstrip())
    return 0
