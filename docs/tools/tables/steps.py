"""The list of steps on the page of each runbook, from its procedure."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from docs.tools.tables.markdown import ROOT
from quorate.common.released_strings import reword_step_title
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import load_procedure
from quorate.runbooks.row import Runbook
from quorate.runbooks.table import RUNBOOKS


def find_page(runbook: Runbook) -> Path:
    """The steps are a section of the runbook's page, unless they have a file of their own."""
    own = ROOT / f"runbooks/steps/{runbook.name}.md"
    return own if own.exists() else ROOT / f"runbooks/{runbook.name}.md"


def build_step_tables(runbook: Runbook) -> dict[str, str]:
    steps = load_procedure(runbook).steps
    titles = "\n".join(f"{number}. {reword_step_title(step.title)}" for number, step in enumerate(steps, 1))
    return {"steps": f"{titles}\n\n{' '.join(describe_failures(runbook, steps))}".rstrip()}


def describe_failures(runbook: Runbook, steps: Sequence[Step]) -> Iterator[str]:
    """Say what a failure leads to."""

    def list_numbers(is_wanted: Callable[[Step], object]) -> list[int]:
        return [number for number, step in enumerate(steps, 1) if is_wanted(step)]

    admission = min(list_numbers(lambda step: step.admits), default=len(steps) + 1)  # no rollback follows it
    undone = [number for number in list_numbers(lambda step: step.undo) if number < admission]
    committing = list_numbers(lambda step: step.commits)
    if runbook.is_rolling:  # its planner repeats steps for each member, and moves that point
        yield f"The plan marks its point of no return. Before it, Quorate can undo {format_steps(undone, 'and')}."
    else:
        if undone:
            yield f"Quorate can undo {format_steps(undone, 'and')}."
        if committing:
            condition = ", whichever comes first in the plan" if committing[1:] else ""
            yield f"The point of no return is {format_steps(committing, 'or')}{condition}."
    if skippable := list_numbers(lambda step: step.may_skip):
        yield f"If the operation is held at {format_steps(skippable, 'or')}, you may skip that step."


def format_steps(numbers: Sequence[int], conjunction: str) -> str:
    *first, last = map(str, numbers)
    if not first:
        return f"step {last}"
    return f"{'the steps' if conjunction == 'and' else 'step'} {', '.join(first)} {conjunction} {last}"


TABLES_BY_PAGE: dict[Path, Callable[[], dict[str, str]]] = {
    find_page(each): partial(build_step_tables, each) for each in RUNBOOKS
}
