"""The result of an operation, in a few lines for people.

Commands import this module before they start an operation, so what only one kind of result needs is imported late.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import groupby
from typing import TYPE_CHECKING, Any

from quorate.common.advice import NO_ADVICE, Advice, advise, decode_advice
from quorate.common.quantities import format_seconds
from quorate.runbooks.table import get_result_runbook
from worker.cli.views.terminal import ViewStyle, format_fact, format_table, join_lines, measure_labels, wrap_beside
from worker.service.records.results import is_operation_result, is_restore
from worker.service.text.results import (
    Fact,
    list_differences,
    list_drill_objectives,
    list_drill_remarks,
    list_operation_figures,
    list_operation_remarks,
    list_probe_facts,
    list_result_facts,
    summarize_operation,
)

if TYPE_CHECKING:
    from quorate.backup_runbooks.backup import BackupResult
    from quorate.backup_runbooks.prune import PruneResult
    from quorate.backup_runbooks.verify import VerifyResult
    from quorate.drill.prove import ProveResult
    from quorate.drill.runbook import DrillResult
    from quorate.engine.operation import OperationResult
    from quorate.runbooks.row import RunbookResult

DETAIL_LABELS = frozenset({"sha256", "content", "key files"})  # of a backup and a proof
SUBJECT_WIDTH_MAX = 28  # one long name of a kind does not push all other lines to the right


def render_result(result: RunbookResult, style: ViewStyle) -> str:
    """Render any result. It is recognized by its class name: an import would load every runbook."""
    renderers: dict[str, Callable[[Any, ViewStyle], str]] = {
        "BackupResult": render_backup_result,
        "PruneResult": render_store_result,
        "VerifyResult": render_store_result,
        "ProveResult": render_prove_result,
        "DrillResult": render_drill_result,
    }
    return renderers.get(type(result).__name__, render_operation_result)(result, style)


def render_operation_result(result: OperationResult, style: ViewStyle) -> str:
    """Say how it has ended, and what a person has to know or do. The record has all details."""
    if style.is_verbose:
        return render_result_details(result, style)
    following = get_next_repair(result, style)
    facts = list(summarize_operation(result))
    for advice, regressions in groupby(result.worse, key=lambda each: each.advice):
        facts += (("WORSE", each.message) for each in regressions)
        facts += [("repair", style.format_advice(advice))] * (advice != following)
    facts += [("afterwards", style.format_advice(decode_advice(result.next)))] if following and result.next else []
    commands = [text for label, text in facts if label in {"repair", "afterwards"}]
    commands += [each.next for each in (result.undeleted.lost if result.undeleted else ())]
    width, lines = measure_labels(label for label, _ in facts), format_outcome(result, style)
    for label, text in facts:
        painted = style.paint(label, "red") if label == "WORSE" else label
        lines += format_fact(painted, [text], label_width=width, columns=style.columns, commands=commands)
    return "\n".join((*lines, f"record: {style.format_advice(advise('operations show', result.operation))}"))


def get_next_repair(result: RunbookResult, style: ViewStyle) -> Advice:
    """Return the command for the first thing that is worse. It is the one `next:`, unless there is an error."""
    if style.is_verbose or not is_operation_result(result) or result.error or not result.worse:
        return NO_ADVICE
    return result.worse[0].advice


def format_outcome(result: OperationResult, style: ViewStyle) -> list[str]:
    word = style.paint.colour_state(result.outcome)
    if result.outcome != "restored":
        sentence = get_result_runbook(result).get_ending(result.outcome).sentence
        if result.outcome == "undone" and (result.findings or result.worse):
            sentence = "Everything was undone, except for what the next lines name."
        return wrap_beside(f"{word}  ", sentence, style.columns, "  ")
    took = "" if result.duration_s is None else f" in {format_seconds(result.duration_s)}"
    data = f"to the data of revision {result.revision}"  # etcd itself continues from a higher revision
    sentence = f"The cluster is {word}{took}, {data}. All members agree, and take writes."
    return wrap_beside("", sentence, style.columns, "  ")


def render_result_details(result: OperationResult, style: ViewStyle) -> str:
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


def format_regressions(result: OperationResult, style: ViewStyle) -> Iterator[str]:
    """Yield what is worse than before. Lines that have the same command share it."""
    for advice, regressions in groupby(result.worse, key=lambda each: each.advice):
        yield from (f"  {style.paint('WORSE', 'red')}        {each.message}" for each in regressions)
        yield style.format_next(advice, 15)


def format_facts(facts: Iterable[Fact], label_width: int = 8) -> list[str]:
    return [f"  {label:<{label_width}} {text}" for label, text in facts]


def format_differences(result: OperationResult) -> Iterator[str]:
    for label, text in list_differences(result, SUBJECT_WIDTH_MAX):
        yield f"  {label}  {text}"


def explain_outcome(result: OperationResult) -> str:
    if result.outcome == "undone" and (result.findings or result.worse):
        return "Everything was undone, except for what the findings above name."
    sentence = get_result_runbook(result).get_ending(result.outcome).sentence
    return f"{sentence} But see what is WORSE, above." if result.worse and not result.error else sentence


def render_backup_result(result: BackupResult, style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.snapshot}"
    return join_lines([heading, *format_facts(list_shown_facts(result, style))])


def list_shown_facts(result: BackupResult | ProveResult, style: ViewStyle) -> list[Fact]:
    return [fact for fact in list_result_facts(result) if style.is_verbose or fact[0] not in DETAIL_LABELS]


def render_store_result(result: PruneResult | VerifyResult, style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.operation}"
    return join_lines([heading, *format_facts(list_result_facts(result))])


def render_prove_result(result: ProveResult, style: ViewStyle) -> str:
    heading = f"{style.paint.colour_state(result.outcome)}  {result.snapshot or result.operation}"
    return join_lines([heading, *(f"  {label}: {text}" for label, text in list_shown_facts(result, style))])


def render_drill_result(result: DrillResult, style: ViewStyle) -> str:
    """Render the verdict, the recovery times, the results of the checks, and what is left to do."""
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.scenario} on {result.cluster}  {result.operation}"]
    lines += format_facts(list_drill_objectives(result))
    lines += format_facts(list_probe_facts(result), 10)
    marks = {True: "ok", False: "FAIL", None: "?"}
    shown = [each for each in result.checks if style.is_verbose or not each.passed]
    if not style.is_verbose:
        lines += format_facts([("checks", f"{len(result.checks) - len(shown)} of {len(result.checks)} passed")])
    if rows := [[style.paint.colour_state(marks[each.passed]), each.id, each.observed] for each in shown]:
        lines += ["", format_table([["", "CHECK", "OBSERVED"], *rows]), ""]
    lines += format_facts(list_drill_remarks(result))
    lines += [f"  report   {style.format_advice(advise('report', result.operation))}"]
    return "\n".join(lines)
