"""`--dry-run`: every command that shows a plan can end after it, without a change and without a question."""

from collections.abc import Collection
from typing import Annotated, Any

import typer

from quorate.advice import NO_ADVICE, Advice
from worker.cli.common.context import CliContext
from worker.cli.views.terminal import format_next
from worker.service.answer import Answer

DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the plan and stop. Nothing is changed, and no question is asked.")
]


def advise_real_command(cli: CliContext, *add: str, without: Collection[str] = ()) -> Advice:
    """Return the typed command without `--dry-run`."""
    return cli.rebuild_command(*add, without=("dry_run", "output", *without))


def end_dry_run(cli: CliContext, answer: Answer, plan: Answer | dict[str, Any], *, advice: Advice = NO_ADVICE) -> int:
    """End a dry run whose plan no gate refuses. For people, the command has printed the plan already."""
    next_line = cli.format_advice(advice or advise_real_command(cli))
    answer.update(outcome="planned", plan=plan, next=next_line, error=None)
    cli.print_answer(answer, lambda: f"\nThis was a dry run: nothing was changed.\n{format_next(next_line)}")
    return 0
