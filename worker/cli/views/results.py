"""The result of an operation, in a few lines for people.

Commands import this module before they start an operation, so what only one kind of result needs is imported late.
"""

from collections.abc import Callable, Iterator
from itertools import groupby
from typing import TYPE_CHECKING, Any

from quorate.advice import advise
from quorate.runbooks import get_result_runbook
from quorate.text.quantities import format_seconds, format_size
from worker.cli.views.format import ViewStyle, format_table
from worker.cli.views.terminal import join_lines
from worker.service.results import get_operation_kind, is_restore

if TYPE_CHECKING:
    from quorate.engine.operation import OperationResult
    from quorate.engine.runbook import RunbookResult
    from quorate.runbooks.backup import BackupResult
    from quorate.runbooks.drill import DrillResult
    from quorate.runbooks.prove import ProveResult
    from quorate.runbooks.prune import PruneResult
    from quorate.runbooks.verify import VerifyResult

NO_USABLE_BACKUP = "there is no usable backup"
NO_DIFFERENCES = "none between the restored keys and those of the newest member that answered before"
SUBJECT_WIDTH_MAX = 28  # one long name of a kind does not push all other lines to the right


def render_result(result: "RunbookResult", style: ViewStyle) -> str:
    """Render any result. It is recognized by its class name: an import would load every runbook."""
    renderers: dict[str, Callable[[Any, ViewStyle], str]] = {
        "BackupResult": render_backup_result,
        "PruneResult": render_prune_result,
        "VerifyResult": render_verify_result,
        "ProveResult": render_prove_result,
        "DrillResult": render_drill_result,
    }
    return renderers.get(type(result).__name__, render_operation_result)(result, style)


def render_operation_result(result: "OperationResult", style: ViewStyle) -> str:
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}  snapshot {result.snapshot}"]
    if not is_restore(result.operation):
        lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}  {result.member}".rstrip()]
    lines += format_regressions(result, style)
    if result.undeleted:
        from worker.cli.views.undelete import format_undeleted_objects

        lines += format_undeleted_objects(result.undeleted)
    if result.moment:
        from quorate.continuous.moment_text import describe_moment

        lines.append(f"  moment       {describe_moment(result.moment)}")
    if result.served_revision is not None:
        lines.append(
            f"  revision     {result.revision} restored; the cluster continues from {result.served_revision}"
        )
    for label, value in (
        ("etcd outage", result.outage_s),
        ("API outage", result.api_outage_s),
        ("took", result.duration_s),
    ):
        if value is not None:
            lines.append(f"  {label:<12} {format_seconds(value)}")
    if result.cluster_id:
        lines.append(f"  cluster id   {result.cluster_id} ({describe_previous_id(result)})")
    lines += format_differences(result)
    if result.differences is not None and result.outage_s is None:  # as after a lost quorum
        lines.append("               Writes that only the lost members held were not compared. They may be lost.")
    lines += [f"  finding      {each}" for each in result.findings]
    lines += [f"  starting     {each.message}" for each in result.starting]
    lines += [f"  not compared {describe_comparison_gap(each)}" for each in result.not_compared]
    lines += [f"  decided      {each}" for each in result.decisions]
    lines += [f"  data         {each}" for each in result.where]
    if is_restore(result.operation) and result.next == str(advise("backup", result.snapshot.partition("/")[0])):
        lines.append(
            "  backup       The newest backup is degraded, because one member alone gave it. Take a new one."
        )
    lines.append(f"  {explain_outcome(result)}")
    lines.append(f"  audit trail  {style.format_advice(advise('audit show', result.operation))}")
    return join_lines(lines)


def describe_previous_id(result: "OperationResult") -> str:
    if not result.previous_cluster_id:
        return "the id before the restore is unknown"
    if result.previous_id_from_snapshot:
        return f"the id before the restore is unknown; the snapshot is from cluster {result.previous_cluster_id}"
    return f"it was {result.previous_cluster_id}"


def describe_comparison_gap(gap: str) -> str:
    """Turn `before: REASON` and `afterwards: REASON` of the record into a sentence."""
    when, _, reason = gap.partition(": ")
    times = {"before": "before the operation", "afterwards": "after the operation"}
    return f"{reason} ({times[when]})" if when in times else gap


def format_regressions(result: "OperationResult", style: ViewStyle) -> Iterator[str]:
    """Yield what is worse than before. Lines that have the same command share it."""
    for advice, regressions in groupby(result.worse, key=lambda each: each.advice):
        yield from (f"  {style.paint('WORSE', 'red')}        {each.message}" for each in regressions)
        yield f"               next: {style.paint(style.format_advice(advice), 'bold')}"


def format_differences(result: "OperationResult") -> Iterator[str]:
    """Yield what the restore removed, brought back and reverted, by kind; nothing if the restore ended earlier."""
    from quorate.etcd.difference_text import describe_changed_kinds, summarize_routine_changes

    if result.undiffered:
        yield f"  differences  unknown: {result.undiffered}"
    elif result.differences is not None:
        kinds = describe_changed_kinds(result.differences)
        yield f"  differences  {'compared with just before the restore:' if result.differences else NO_DIFFERENCES}"
        width = min(SUBJECT_WIDTH_MAX, max((len(each.subject) for each in kinds), default=0))
        yield from (f"    {each.subject:<{width}}  {change}" for each in kinds for change in each.changes)
        if routine := summarize_routine_changes(result.differences):
            yield f"    {routine}"


def explain_outcome(result: "OperationResult") -> str:
    if result.outcome == "undone" and (result.findings or result.worse):
        return "Everything was undone, except for what the findings above name."
    sentence = get_result_runbook(result).get_ending(result.outcome).sentence
    return f"{sentence} But see what is WORSE, above." if result.worse and not result.error else sentence


def render_backup_result(result: "BackupResult", style: ViewStyle) -> str:
    source = "a file" if get_operation_kind(result.operation) == "import" else result.member or "a member"
    sizes = f"{format_size(result.size_bytes)} from {source}, {format_size(result.stored_bytes)} stored"
    lines = [
        f"{style.paint.colour_state(result.outcome)}  {result.snapshot}",
        f"  revision {result.revision}, {sizes}, took {format_seconds(result.duration_s)}",
        f"  sha256   {result.sha256}",
    ]
    lines += [f"  finding  {each}" for each in result.findings]
    return join_lines([*lines, *(f"  note     {each}" for each in result.notes)])


def render_prune_result(result: "PruneResult", style: ViewStyle) -> str:
    counts = f"{len(result.removed)} removed, {result.kept} kept, {format_size(result.freed_bytes)} freed"
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}", f"  backups  {counts}"]
    lines += [
        f"  stray    {each} removed: left by a dead attempt or an interrupted removal" for each in result.strays
    ]
    lines += [f"  finding  {each}" for each in result.findings]
    return join_lines([*lines, *(f"  note     {each}" for each in result.notes)])


def render_verify_result(result: "VerifyResult", style: ViewStyle) -> str:
    sound, quarantined = len(result.verified), len(result.quarantined)
    counts = f"{sound} sound, {quarantined} quarantined, {format_size(result.verified_bytes)} read"
    if not (sound or quarantined or result.findings):
        counts = "none was due; `--all` verifies them all again"
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.operation}", f"  backups  {counts}"]
    lines += [f"  newest   {result.newest or NO_USABLE_BACKUP}"]
    lines += [f"  log      proved between {each} and the backup before it" for each in result.log_proved]
    lines += [f"  finding  {each}" for each in result.findings]
    return join_lines([*lines, *(f"  note     {each}" for each in result.notes)])


def render_prove_result(result: "ProveResult", style: ViewStyle) -> str:
    from quorate.sandbox.wording import describe_proof_facts

    heading = f"{style.paint.colour_state(result.outcome)}  {result.snapshot or result.operation}"
    rows: list[tuple[str, str]] = []
    if result.snapshot:
        rows += [
            ("restored", f"{format_size(result.restored_bytes)} in the sandbox"),
            *describe_proof_facts(result.facts),
            ("took", format_seconds(result.duration_s)),
        ]
        if result.newest != result.snapshot:
            rows.append(("newest backup", result.newest or NO_USABLE_BACKUP))
    rows += [*(("finding", each) for each in result.findings), *(("note", each) for each in result.notes)]
    return join_lines([heading, *(f"  {label}: {text}" for label, text in rows)])


def render_drill_result(result: "DrillResult", style: ViewStyle) -> str:
    """Render the verdict, the recovery times, the results of the checks, and what is left to do."""
    lines = [f"{style.paint.colour_state(result.outcome)}  {result.scenario} on {result.cluster}  {result.operation}"]
    lines += list(format_objectives(result))
    if result.probed:
        lines += [
            f"  {each.surface:<10} {each.made} {each.verb}s, {each.failed} failed, "
            f"longest gap {format_seconds(result.probed.compute_longest_outage_s(each.surface, each.verb))}"
            for each in result.probed.tries
        ]
    marks = {True: "ok", False: "FAIL", None: "?"}
    rows = [[style.paint.colour_state(marks[each.passed]), each.id, each.observed] for each in result.checks]
    lines += ["", format_table([["", "CHECK", "OBSERVED"], *rows]), ""]
    lines += [f"  finding  {each}" for each in result.findings]
    lines += [f"  ran      {each}" for each in result.operations]
    lines += [f"  took     {format_seconds(result.duration_s)}"]
    lines += [f"  report   {style.format_advice(advise('report', result.operation))}"]
    return "\n".join(lines)


def format_objectives(result: "DrillResult") -> Iterator[str]:
    """Compare the result with the objectives. A drill that failed, or was stopped, proves none."""
    from quorate.engine.recovery_times import DrillVerdict

    if result.outcome not in {DrillVerdict.PASSED, DrillVerdict.FINDINGS}:
        yield "  RTO, RPO not counted: the drill did not prove what it was meant to prove"
        return
    yield (
        f"  RTO      {format_optional_duration(result.clock.rto_s)} "
        f"of {format_optional_duration(result.rto_objective_s)}"
    )
    if result.lost.most_s is not None:
        data_loss = (
            f"{format_optional_duration(result.lost.least_s)} to {format_optional_duration(result.lost.most_s)}"
        )
        yield f"  RPO      {data_loss} of {format_optional_duration(result.rpo_objective_s)}"


def format_optional_duration(seconds: float | None) -> str:
    return "-" if seconds is None else format_seconds(seconds)
