"""`quorate config`: validate the inventory, show it with defaults, print its schema."""

import json
import re
from typing import Any

import typer

from worker.cli.common.context import cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning

app = typer.Typer(help="Check and show the inventory file.", no_args_is_help=True, rich_markup_mode=None)

URL_PASSWORD = re.compile(r"(?<=://)[^/@\s]+@")


@app.command()
def validate(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Check the inventory for mistakes.

    Every mistake is reported with its line. The exit code is 2 if there is a mistake. Warnings do not change the exit
    code.
    """
    settings = cli_context(ctx).read()
    clusters = sorted(settings.inventory.clusters)
    if output is OutputForm.JSON:
        print_json({"config": str(settings.path), "clusters": clusters, "warnings": settings.warnings})
    else:
        for warning in settings.warnings:
            print_warning(f"warning: {warning}")
        print_text(f"{settings.path} is valid; clusters: {', '.join(clusters)}")
    return 0


@app.command()
def schema() -> int:
    """Print the JSON schema of the inventory, for editors."""
    from quorate.inventory.models import Inventory

    print_json(Inventory.model_json_schema())
    return 0


@app.command()
def show(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Show the inventory with every default filled in.

    References to secrets are shown, but never the secrets themselves.
    """
    import yaml

    data = redact_passwords(cli_context(ctx).read().inventory.model_dump(mode="json"))
    if output is OutputForm.JSON:
        print_json(data)
    else:
        print_text(yaml.safe_dump(data, sort_keys=False, allow_unicode=True).rstrip())
    return 0


def redact_passwords(data: dict[str, Any]) -> dict[str, Any]:
    """Remove passwords from URLs, the only place in an inventory where a secret could have been written."""
    out: dict[str, Any] = json.loads(URL_PASSWORD.sub("***@", json.dumps(data)))
    return out
