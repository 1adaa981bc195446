"""Compare a planned restore with the other ways to recover, for the person who approves it."""

from dataclasses import dataclass
from typing import NamedTuple

from quorate.common.released_strings import parse_option_source
from quorate.diagnosis.recovery_sources import SUSPECT_OPTION
from quorate.engine.plan import Plan
from quorate.engine.recovery_option import RecoveryOption
from quorate.restore.longer_timeout import LONGER_LOOK_OPTION
from quorate.restore.moments import BEFORE_SHRINK_OPTION, MOMENT_OPTION

# These options prepare a recovery or examine the cluster. They lose nothing, but they replace no restore.
PREPARING_OPTIONS = frozenset({"lay", "reach", "look", LONGER_LOOK_OPTION})
RESTORE_OPTIONS = frozenset({"from-member", "freeze", "backup", MOMENT_OPTION, BEFORE_SHRINK_OPTION})


@dataclass(frozen=True, slots=True)
class OptionComparison:
    better: tuple[RecoveryOption, ...]  # they are ranked before the plan, or lose nothing
    others: tuple[RecoveryOption, ...]
    is_best: bool  # False also if the diagnosis has not ranked the plan
    newer: tuple[RecoveryOption, ...] = ()  # if the plan is not ranked: the restores of data that is surely newer


class RestoredData(NamedTuple):
    backup: str  # "" unless a backup is restored as it is
    revision: int  # 0 if it is unknown


class OtherWayVerdict(NamedTuple):
    word: str  # Yes, No, Perhaps or Unknown
    sentence: str


def summarize_losses(plan: Plan) -> str:
    """Return the main loss of any plan, and point to the others."""
    if not plan.losses:
        return "the plan names no loss"
    main, *others = plan.losses
    return f"{main} (the plan lists more)" if others else main


def judge_other_ways(plan: Plan) -> OtherWayVerdict | None:
    """Say in short whether another way loses less; None unless the plan is a restore."""
    if not plan.chosen.abilities.restores_cluster:
        return None
    comparison = compare_recovery_options(plan)
    if way := next(iter(comparison.better), None):
        return judge_better_way(plan, way)
    if comparison.newer:
        return OtherWayVerdict("Yes", f"Another way has newer data: {comparison.newer[0].what}")
    if suspect := next((way for way in comparison.others if way.id == SUSPECT_OPTION), None):
        return OtherWayVerdict("Perhaps", f"Another way keeps the writes since the data went back: {suspect.what}")
    if comparison.is_best:
        return OtherWayVerdict("No", "Quorate has found no way that loses less")
    return judge_unranked_plan(plan)


def judge_unranked_plan(plan: Plan) -> OtherWayVerdict:
    if file := find_later_file(plan):
        return OtherWayVerdict("Perhaps", f"A file that Quorate has not read may have newer data: {file.what}")
    if plan.has_unread_store:
        return OtherWayVerdict("Unknown", "Quorate has not read every store, so another source may lose less")
    if plan.had_quorum:
        return OtherWayVerdict("Perhaps", "The cluster had a quorum, and keeps its present data without a restore")
    return OtherWayVerdict("Unknown", "Quorate could not rank this plan among the ways to recover")


def judge_better_way(plan: Plan, way: RecoveryOption) -> OtherWayVerdict:
    if not (way.is_lossless or plan.chosen.source) and get_restored_data(way).revision == get_planned_revision(plan):
        return OtherWayVerdict("Perhaps", f"Quorate recommends another way to the same revision: {way.what}")
    return OtherWayVerdict(
        "Yes", f"Another way loses {'nothing' if way.is_lossless else 'less or the same'}: {way.what}"
    )


def compare_recovery_options(plan: Plan) -> OptionComparison:
    """Find the plan among the ranked options. One that is not ranked, such as an old backup, is never the best.

    While the quorum holds, an option only repairs a member. It brings no data back, so it replaces no restore.
    """
    rank = next((rank for rank, way in enumerate(plan.ways) if is_planned_option(plan, way)), None)
    lossless = [way for way in plan.ways if way.is_lossless]
    better = tuple(way for way in (lossless if rank is None else plan.ways[:rank]) if is_alternative(plan, way))
    newer = list_newer_restores(plan) if rank is None else ()
    others = tuple(way for place, way in enumerate(plan.ways) if place != rank and way not in (*better, *newer))
    is_undisputed = not (better or plan.has_unread_store) and all(way.id != SUSPECT_OPTION for way in others)
    is_best = is_undisputed and not find_later_file(plan) and (rank is not None or is_newest_file(plan))
    return OptionComparison(better, others, is_best=is_best, newer=newer)


def find_later_file(plan: Plan) -> RecoveryOption | None:
    """Find a file on a node that was modified after the plan's backup or moment, or whose order is unknown."""
    if plan.chosen.source:
        return None
    complete_at = plan.loss.began_after if plan.loss else 0.0
    return next((way for way in plan.ways if way.source and way.source.modified_at > complete_at), None)


def is_newest_file(plan: Plan) -> bool:
    """Tell whether the plan restores a file, and every other source surely has no more.

    Of a member only the lowest revision is known. Behind a closed gate, the diagnosis may have listed no source.
    """
    is_all_seen = not (plan.refusals or plan.overridden or any(way.id == LONGER_LOOK_OPTION for way in plan.ways))
    rivals = (way for way in plan.ways if way.id in RESTORE_OPTIONS)
    return (plan.chosen.file is not None and is_all_seen) and all(
        not way.member and 0 < get_restored_data(way).revision <= plan.chosen.snapshot.revision for way in rivals
    )


def is_alternative(plan: Plan, way: RecoveryOption) -> bool:
    return way.id in RESTORE_OPTIONS if plan.had_quorum else way.id not in PREPARING_OPTIONS


def list_newer_restores(plan: Plan) -> tuple[RecoveryOption, ...]:
    """List the restores of a higher revision than the plan's backup or moment, and those ranked before them."""
    if plan.chosen.source:
        return ()
    revision = get_planned_revision(plan)
    restores = [way for way in plan.ways if way.id in RESTORE_OPTIONS]
    newer = (number for number, way in enumerate(restores, 1) if get_restored_data(way).revision > revision)
    return tuple(restores[: max(newer, default=0)])


def get_planned_revision(plan: Plan) -> int:
    return plan.chosen.moment.moment.revision if plan.chosen.moment else plan.chosen.snapshot.revision


def get_restored_data(way: RecoveryOption) -> RestoredData:
    if way.source:
        return RestoredData(way.source.backup, way.source.revision)
    return RestoredData(*parse_option_source(way.what))


def is_planned_option(plan: Plan, way: RecoveryOption) -> bool:
    chosen, data = plan.chosen, get_restored_data(way)
    if chosen.source:
        is_same_member = way.id in {"from-member", SUSPECT_OPTION} and way.member == chosen.source.member
        return is_same_member and not chosen.source.operation
    if chosen.moment:
        return way.id in {MOMENT_OPTION, BEFORE_SHRINK_OPTION} and data.revision == chosen.moment.moment.revision
    return way.id in {"backup", SUSPECT_OPTION} and data.backup == chosen.snapshot.id
