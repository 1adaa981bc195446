"""`--dry-run`: every command that shows a plan can end after it, without a change and without a question."""

from collections.abc import Collection
from typing import Annotated, Any

import typer

from worker.cli.common.context import CliContext
from worker.cli.common.output import OutputForm, print_json, print_text

PLANNED = "planned"

DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the plan and stop. Nothing is changed, and no question is asked.")
]


def format_real_command(here: CliContext, *add: str, without: Collection[str] = ()) -> str:
    """Return the typed command without `--dry-run`."""
    return here.format_advice(here.typed(*add, without=("dry_run", "output", *without)))


def end_dry_run(
    here: CliContext, output: OutputForm, fields: dict[str, Any], plan: dict[str, Any], *, following: str = ""
) -> int:
    """End a dry run whose plan no gate refuses. For people, the command has printed the plan already."""
    following = following or format_real_command(here)
    if output is OutputForm.JSON:
        print_json({**fields, "outcome": PLANNED, "plan": plan, "next": following, "error": None})
    else:
        print_text(f"\nThis was a dry run: nothing was changed.\nnext: {following}")
    return 0
