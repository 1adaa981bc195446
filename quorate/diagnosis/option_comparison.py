"""Compare a planned restore with the other ways to recover, for the person who approves it."""

from dataclasses import dataclass

from quorate.engine.plan import Plan
from quorate.engine.recovery_option import RecoveryOption
from quorate.restore.moments import BEFORE_SHRINK_OPTION, MOMENT_OPTION
from quorate.runbooks.longer_look import LONGER_LOOK_OPTION

# These options prepare a recovery or examine the cluster. They lose nothing, but they replace no restore.
PREPARING_OPTIONS = frozenset({"lay", "reach", "look", LONGER_LOOK_OPTION})


@dataclass(frozen=True, slots=True)
class OptionComparison:
    better: tuple[RecoveryOption, ...]  # they are ranked before the plan, or lose nothing
    others: tuple[RecoveryOption, ...]
    is_best: bool  # False also if the diagnosis has not ranked the plan


def compare_recovery_options(plan: Plan) -> OptionComparison:
    """Find the plan among the ranked options. One that is not ranked, such as an old backup, is never the best."""
    rank = next((rank for rank, way in enumerate(plan.ways) if is_planned_option(plan, way)), None)
    candidates = [way for way in plan.ways if way.is_lossless] if rank is None else plan.ways[:rank]
    better = tuple(way for way in candidates if way.id not in PREPARING_OPTIONS)
    others = tuple(way for place, way in enumerate(plan.ways) if place != rank and way not in better)
    return OptionComparison(better, others, is_best=rank is not None and not better)


def is_planned_option(plan: Plan, way: RecoveryOption) -> bool:
    """An option names its backup or revision only in its text, because its command asks for the newest."""
    chosen, words = plan.chosen, way.what.replace(",", " ").split()
    if chosen.source:
        return (way.id, way.member) == ("from-member", chosen.source.member) and not chosen.source.operation
    if chosen.moment:
        return way.id in {MOMENT_OPTION, BEFORE_SHRINK_OPTION} and str(chosen.moment.moment.revision) in words
    return way.id == "backup" and chosen.snapshot.id in words
