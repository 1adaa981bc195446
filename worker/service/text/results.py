"""The result of an operation in words: a list of facts, each a label and a text.

Commands import this module before they start an operation, so what only one kind of result needs is imported late.
"""

from collections.abc import Callable, Iterator
from typing import Any

from quorate.common.advice import advise
from quorate.common.operation_ids import is_member_data
from quorate.common.quantities import format_seconds, format_size, round_outwards
from quorate.common.released_strings import APPROVED, mark_decision, parse_decisions
from quorate.runbooks.table import get_operation_kind
from worker.service.records.results import is_restore
lazy from quorate.backup.catalogue import UNKNOWN_CLUSTER_ID
lazy from quorate.backup_runbooks.backup import BackupResult
lazy from quorate.backup_runbooks.prune import PruneResult
lazy from quorate.backup_runbooks.verify import VerifyResult
lazy from quorate.continuous.log_moments import describe_moment
lazy from quorate.drill.outage import measure_drill_outage
lazy from quorate.drill.prove import ProveResult
lazy from quorate.drill.runbook import DrillResult
lazy from quorate.drill.sandbox.etcd_server import describe_proof_facts
lazy from quorate.engine.operation import OperationResult
lazy from quorate.engine.undeletion import UndeletedObjects, name_claim_data
lazy from quorate.etcd.key_differences import describe_changed_kinds, is_routine, summarize_routine_changes
lazy from quorate.runbooks.row import DrillVerdict, RunbookResult

Fact = tuple[str, str]  # without a label, the text belongs to the fact before it
KINDS_SHOWN = 2
NO_USABLE_BACKUP = "there is no usable backup"
NO_DIFFERENCES = "none between the restored keys and the newest former data that could be read"


def list_result_facts(result: RunbookResult) -> list[Fact]:
    """Describe any result. It is recognized by its class name: an import would load every runbook."""
    parts: dict[str, tuple[Callable[[Any], Iterator[Fact]], ...]] = {
        "BackupResult": (list_backup_facts, list_findings_and_notes),
        "PruneResult": (list_prune_facts, list_findings_and_notes),
        "VerifyResult": (list_verify_facts, list_findings_and_notes),
        "ProveResult": (list_proof_facts, list_findings_and_notes),
        "DrillResult": (list_drill_objectives, list_probe_facts, list_drill_remarks),
        "OperationResult": (list_operation_figures, list_differences, list_operation_remarks),
    }
    return [fact for list_facts in parts[type(result).__name__] for fact in list_facts(result)]


def summarize_operation(result: OperationResult) -> Iterator[Fact]:
    """Yield what a person has to know at the end: what came back, what was lost, and what is left to do."""
    yield from count_written(result)
    if result.undeleted and (volumes := list(list_reserved_volumes(result.undeleted))):
        yield volumes[0] if len(volumes) == 1 else ("volumes", f"{len(volumes)} are reserved for their claims")
    yield from describe_loss(result)
    if result.outcome == "restored" and not result.loss:
        yield "lost", f"any writes that revision {result.revision} lacks; their number and time are unknown"
    yield from summarize_differences(result)
    yield from describe_degraded_backup(result)
    if [each.verb for each in parse_decisions(result.decisions)] != [APPROVED] or result.decisions[1:]:
        yield from (("decided", mark_decision(each)) for each in result.decisions)
    yield from (("data", each) for each in result.where)
    yield from (("starting", each.message) for each in result.starting)
    # What could not be seen before is usually what the operation has repaired.
    gaps = (each for each in result.not_compared if split_comparison_gap(each)[0] != "before")
    yield from (("not compared", describe_comparison_gap(each)) for each in gaps)
    yield from (("finding", each) for each in result.findings)


def summarize_differences(result: OperationResult) -> Iterator[Fact]:
    """Count what a restore has removed, brought back and reverted, without routine records such as events."""
    if result.undiffered and result.loss:  # without a loss, that row says that the change is unknown
        yield "changed", "unknown, because the former keys could not be compared"
    elif differences := [each for each in result.differences or () if not is_routine(each)]:
        counts = {
            "removed": sum(each.gone for each in differences),
            "brought back": sum(each.back for each in differences),
            "reverted": sum(each.older for each in differences),
        }
        kinds = [each.subject for each in describe_changed_kinds(differences)]
        more = f" and {len(kinds) - KINDS_SHOWN} more kinds" if kinds[KINDS_SHOWN + 1 :] else ""
        named = ", ".join(kinds[:KINDS_SHOWN] if more else kinds) + more
        yield "changed", f"{', '.join(f'{count} {verb}' for verb, count in counts.items() if count)}: {named}"


def count_written(result: OperationResult) -> Iterator[Fact]:
    if done := result.reverted:
        yield "reverted", f"{len(done.items)} of {len(done.items) + len(done.left_alone)}"
        yield from (("kept", each.describe_with_command()) for each in done.kept)
    if result.undeleted and result.undeleted.keys:
        yield "keys", f"{len(result.undeleted.keys)} written"
    elif objects := result.undeleted:  # what did not come back is among the findings
        replaced = f", {len(objects.replaced)} replaced by others in the meantime" if objects.replaced else ""
        unchanged = len(set(objects.existing) - set(objects.replaced))
        yield "objects", f"{len(objects.created)} created{replaced}, {unchanged} left as they were"


def list_reserved_volumes(objects: UndeletedObjects) -> Iterator[Fact]:
    lost = {each.subject for each in objects.lost}
    bound = (each for each in objects.bound if name_claim_data(each.claim) not in lost)
    yield from (("volume", f"{each.volume} is reserved for {each.claim}") for each in bound)


def describe_loss(result: OperationResult) -> Iterator[Fact]:
    if loss := result.loss:
        revisions = f"; revisions: at least {loss.revisions}" if loss.revisions else ""
        yield "lost", loss.estimate(loss.ended_before).describe() + revisions


def list_operation_figures(result: OperationResult) -> Iterator[Fact]:
    yield from count_written(result)
    if result.undeleted:
        yield from list_reserved_volumes(result.undeleted)
    if result.moment:
        yield "moment", describe_moment(result.moment)
    if result.served_revision is not None:
        yield "revision", f"{result.revision} restored; the cluster continues from {result.served_revision}"
    yield from describe_loss(result)
    times = {
        "etcd outage": result.outage_s,
        "for clients": result.client_outage_s,
        "API outage": result.api_outage_s,
        "took": result.duration_s,
    }
    texts = {label: format_seconds(value) for label, value in times.items() if value is not None}
    if result.outage_s is None and result.api_outage_s is not None:
        texts["API outage"] += ", and the time without a quorum before that"
    yield from texts.items()
    if result.cluster_id:
        yield "cluster id", f"{result.cluster_id} ({describe_previous_id(result)})"


def list_differences(result: OperationResult, subject_width: int = 0) -> Iterator[Fact]:
    """Yield what the restore removed, brought back and reverted, by kind; nothing if the restore ended earlier.

    The names of the kinds are aligned, up to `subject_width`.
    """
    if result.undiffered:
        yield "differences", f"unknown: {result.undiffered}"
    elif result.differences is not None:
        kinds = describe_changed_kinds(result.differences)
        former = f"revision {result.compared_revision}, before" if result.compared_revision else "just before"
        yield "differences", f"compared with {former} the restore:" if result.differences else NO_DIFFERENCES
        width = min(subject_width, max((len(each.subject) for each in kinds), default=0))
        yield from (("", f"{each.subject:<{width}}  {change}") for each in kinds for change in each.changes)
        if routine := summarize_routine_changes(result.differences):
            yield "", routine


def list_operation_remarks(result: OperationResult) -> Iterator[Fact]:
    if result.differences is not None and result.outage_s is None:  # as after a lost quorum
        revision = result.compared_revision
        writes = f"after revision {revision}" if revision else "that only the lost members held"
        yield "", f"Writes {writes} were not compared. They may be lost."
    yield from (("finding", each) for each in result.findings)
    yield from (("starting", each.message) for each in result.starting)
    yield from (("not compared", describe_comparison_gap(each)) for each in result.not_compared)
    yield from (("decided", mark_decision(each)) for each in result.decisions)
    yield from (("data", each) for each in result.where)
    yield from describe_degraded_backup(result)


def describe_degraded_backup(result: OperationResult) -> Iterator[Fact]:
    if not is_restore(result.operation) or result.next != str(advise("backup", result.snapshot.partition("/")[0])):
        return
    if is_member_data(result.snapshot):
        yield "backup", "No backup of the restored cluster is verified yet."
    else:
        yield "backup", "Take a new one: the copy that this restore has stored counts as degraded."


def describe_previous_id(result: OperationResult) -> str:
    if result.previous_cluster_id in {"", UNKNOWN_CLUSTER_ID}:
        return "the id before the restore is unknown"
    if result.previous_id_from_snapshot:
        return f"the id before the restore is unknown; the snapshot is from cluster {result.previous_cluster_id}"
    return f"it was {result.previous_cluster_id}"


def split_comparison_gap(gap: str) -> tuple[str, str]:
    # Records and histories store a gap only as `WHEN: REASON`, also those of earlier releases.
    when, _, reason = gap.partition(": ")
    return when, reason


def describe_comparison_gap(gap: str) -> str:
    """Turn `before: REASON` and `afterwards: REASON` of the record into a sentence."""
    when, reason = split_comparison_gap(gap)
    times = {"before": "before the operation", "afterwards": "after the operation"}
    return f"{reason} ({times[when]})" if when in times else gap


def list_findings_and_notes(result: BackupResult | PruneResult | VerifyResult | ProveResult) -> Iterator[Fact]:
    yield from (("finding", each) for each in result.findings)
    yield from (("note", each) for each in result.notes)


def list_backup_facts(result: BackupResult) -> Iterator[Fact]:
    source = "a file" if get_operation_kind(result.operation) == "import" else result.member or "a member"
    sizes = f"{format_size(result.size_bytes)} from {source}, {format_size(result.stored_bytes)} stored"
    yield "revision", f"{result.revision}, {sizes}, took {format_seconds(result.duration_s)}"
    yield "sha256", result.sha256


def list_prune_facts(result: PruneResult) -> Iterator[Fact]:
    yield "backups", f"{len(result.removed)} removed, {result.kept} kept, {format_size(result.freed_bytes)} freed"
    for each in result.strays:
        yield "stray", f"{each} removed: left by a dead attempt or an interrupted removal"


def list_verify_facts(result: VerifyResult) -> Iterator[Fact]:
    sound, quarantined = len(result.verified), len(result.quarantined)
    counts = f"{sound} sound, {quarantined} quarantined, {format_size(result.verified_bytes)} read"
    if not (sound or quarantined or result.findings):
        counts = "none was due; `--all` verifies them all again"
    yield "backups", counts
    yield "newest", result.newest or NO_USABLE_BACKUP
    yield from (("log", f"proved between {each} and the backup before it") for each in result.log_proved)


def list_proof_facts(result: ProveResult) -> Iterator[Fact]:
    if not result.snapshot:
        return
    yield "restored", f"{format_size(result.restored_bytes)} in the sandbox"
    yield from describe_proof_facts(result.facts)
    yield "took", format_seconds(result.duration_s)
    if result.newest != result.snapshot:
        yield "newest backup", result.newest or NO_USABLE_BACKUP


def list_drill_objectives(result: DrillResult) -> Iterator[Fact]:
    """Compare the result with the objectives. A drill that failed, or was stopped, proves none."""
    if result.outcome not in {DrillVerdict.PASSED, DrillVerdict.FINDINGS}:
        yield "RTO, RPO", "not counted: the drill did not prove what it was meant to prove"
        return
    outage = measure_drill_outage(result.probed, result.clock)
    if outage.most_s is None:
        recovery = "not measured"
    elif outage.is_estimate:
        recovery = f"an estimate: the restore in the sandbox took {format_seconds(outage.most_s)}"
    else:
        bound = "" if outage.least_s == outage.most_s else "at most "
        recovery = f"clients were not served for {bound}{format_seconds(outage.most_s)}"
    yield "RTO", add_objective(recovery, result.rto_objective_s)
    if result.lost.most_s is not None:
        least_s, most_s = round_outwards(result.lost.least_s or 0, result.lost.most_s)
        span = f"{f'{format_seconds(least_s)} to' if least_s else 'at most'} {format_seconds(most_s)}"
        loss = f"{span} of writes were lost" if result.probed else f"the data in the sandbox lacked {span} of writes"
        yield "RPO", add_objective(loss, result.rpo_objective_s)


def add_objective(text: str, objective_s: float | None) -> str:
    return text if objective_s is None else f"{text}; the objective is {format_seconds(objective_s)}"


def list_probe_facts(result: DrillResult) -> Iterator[Fact]:
    for probe in filter(None, (result.probed, result.watched)):
        for each in probe.tries:
            gap = format_seconds(probe.compute_longest_outage_s(each.surface, each.verb))
            yield each.surface, f"{each.made} {each.verb}s, {each.failed} failed, longest gap {gap}"
    if result.probed and (unwatched_s := sum(until - since for since, until in result.probed.unwatched)):
        yield "unwatched", f"for {format_seconds(unwatched_s)}, nothing was measured"


def list_drill_remarks(result: DrillResult) -> Iterator[Fact]:
    yield from (("finding", each) for each in result.findings)
    yield from (("to do", each) for each in result.hints)
    yield from (("ran", each) for each in result.operations)
    yield "took", format_seconds(result.duration_s)


def list_outcome_fields(outcome: dict[str, Any]) -> Iterator[Fact]:
    """Describe work that a command did itself: every field that holds a text or a list of texts."""
    for name, value in outcome.items():
        text = ", ".join(map(str, value)) if isinstance(value, list) else value
        if isinstance(text, str) and text and name not in {"operation", "cluster", "outcome", "next"}:
            yield name.replace("_", " "), text
