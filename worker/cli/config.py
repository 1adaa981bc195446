"""`quorate config`: validate the inventory, show it with defaults, print its schema."""

from functools import partial
from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning

app = typer.Typer(help="Check and show the inventory file.", no_args_is_help=True, rich_markup_mode=None)


@app.command()
def validate(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Check the inventory for mistakes.

    Every mistake is reported with its line. The exit code is 2 if there is a mistake, or if a schedule cannot run.
    Warnings do not change the exit code.
    """
    from quorate.inventory.fields import join_some
    from worker.inventory_file import find_inventory_path
    from worker.service.json.config import validation_json
    from worker.service.schedules.drill_schedules import find_schedule_mistakes
    from worker.service.settings import read_settings

    cli = get_cli_context(ctx)
    folder = find_inventory_path(cli.config).resolve().parent
    settings = cli.settings = read_settings(cli.config, partial(find_schedule_mistakes, folder))
    if output is OutputForm.JSON:
        print_json(validation_json(settings))
    else:
        for warning in settings.warnings:
            print_warning(f"warning: {warning}")
        print_text(f"{settings.path} is valid; clusters: {join_some(sorted(settings.inventory.clusters))}")
    return 0


@app.command()
def schema(
    *,
    included: Annotated[
        bool, typer.Option("--included", help="Print the schema of a file that `include` names.")
    ] = False,
) -> int:
    """Print the JSON schema of the inventory, for editors."""
    from worker.service.json.config import schema_json

    print_json(schema_json(included=included))
    return 0


@app.command()
def show(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the inventory with every default filled in.

    References to secrets are shown, but never the secrets themselves.
    """
    import yaml

    from worker.service.json.config import inventory_json

    data = inventory_json(get_cli_context(ctx).read_settings().inventory)
    if output is OutputForm.JSON:
        print_json(data)
    else:
        print_text(yaml.safe_dump(data, sort_keys=False, allow_unicode=True).rstrip())
    return 0
