"""The result of an operation, in a few lines for people.

Commands import this module before they start an operation, so what only one kind of result needs is imported late.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from typing import TYPE_CHECKING, Any

from quorate.advice import advise
from quorate.runbooks import get_result_runbook
from worker.cli.views.format import ViewStyle, format_table
from worker.cli.views.terminal import join_lines
from worker.service.records.results import is_restore
from worker.service.text.results import (
    Fact,
    list_differences,
    list_drill_objectives,
    list_drill_remarks,
    list_operation_figures,
    list_operation_remarks,
    list_probe_facts,
    list_result_facts,
)

if TYPE_CHECKING:
    from quorate.engine.operation import OperationResult
    from quorate.engine.runbook import RunbookResult
    from quorate.runbooks.backup import BackupResult
    from quorate.runbooks.drill import DrillResult
    from quorate.runbooks.prove import ProveResult
    from quorate.runbooks.prune import PruneResult
    from quorate.runbooks.verify import VerifyResult

SUBJECT_WIDTH_MAX = 28  # one long name of a kind does not push all other lines to the right


def render_result(result: "RunbookResult", style: ViewStyle) -> str:
    """Render any result. It is recognized by its class name: an import would load every runbook."""
    renderers: dict[str, Callable[[Any, ViewStyle], str]] = {
        "BackupResult": render_backup_result,
        "PruneResult": render_store_result,
        "VerifyResult": render_store_result,
        "ProveResult": render_prove_result,
        "DrillResult": render_drill_result,
    }
    return renderers.get(type(result).__name__, render_operation_result)(result, style)


def render_operation_result(result: "OperationResult", style: ViewStyle) -> str:
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}  snapshot {result.snapshot}"]
    if not is_restore(result.operation):
        lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}  {result.member}".rstrip()]
    lines += format_regressions(result, style)
    lines += format_facts(list_operation_figures(result), 12)
    lines += format_differences(result)
    lines += format_facts(list_operation_remarks(result), 12)
    lines.append(f"  {explain_outcome(result)}")
    lines.append(f"  audit trail  {style.format_advice(advise('audit show', result.operation))}")
    return join_lines(lines)


def format_regressions(result: "OperationResult", style: ViewStyle) -> Iterator[str]:
    """Yield what is worse than before. Lines that have the same command share it."""
    for advice, regressions in groupby(result.worse, key=lambda each: each.advice):
        yield from (f"  {style.paint('WORSE', 'red')}        {each.message}" for each in regressions)
        yield style.format_next(advice, 15)


def format_facts(facts: Iterable[Fact], label_width: int = 8) -> list[str]:
    return [f"  {label:<{label_width}} {text}" for label, text in facts]


def format_differences(result: "OperationResult") -> Iterator[str]:
    for label, text in list_differences(result, SUBJECT_WIDTH_MAX):
        yield f"  {label}  {text}"


def explain_outcome(result: "OperationResult") -> str:
    if result.outcome == "undone" and (result.findings or result.worse):
        return "Everything was undone, except for what the findings above name."
    sentence = get_result_runbook(result).get_ending(result.outcome).sentence
    return f"{sentence} But see what is WORSE, above." if result.worse and not result.error else sentence


def render_backup_result(result: "BackupResult", style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.snapshot}"
    return join_lines([heading, *format_facts(list_result_facts(result))])


def render_store_result(result: "PruneResult | VerifyResult", style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.operation}"
    return join_lines([heading, *format_facts(list_result_facts(result))])


def render_prove_result(result: "ProveResult", style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.snapshot or result.operation}"
    return join_lines([heading, *(f"  {label}: {text}" for label, text in list_result_facts(result))])


def render_drill_result(result: "DrillResult", style: ViewStyle) -> str:
    """Render the verdict, the recovery times, the results of the checks, and what is left to do."""
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.scenario} on {result.cluster}  {result.operation}"]
    lines += format_facts(list_drill_objectives(result))
    lines += format_facts(list_probe_facts(result), 10)
    marks = {True: "ok", False: "FAIL", None: "?"}
    rows = [[style.paint.colour_state(marks[each.passed]), each.id, each.observed] for each in result.checks]
    lines += ["", format_table([["", "CHECK", "OBSERVED"], *rows]), ""]
    lines += format_facts(list_drill_remarks(result))
    lines += [f"  report   {style.format_advice(advise('report', result.operation))}"]
    return "\n".join(lines)
