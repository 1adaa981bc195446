"""The gate for distributions on whose real program Quorate was never run. A drill of the user's own opens it."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace

from quorate.engine.gates import GateRule, Override
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Gate, Plan, split_gates
from quorate.inventory.distributions import Distribution
from quorate.inventory.models import Cluster, Inventory

UNTRIED_GATE = "untried-distribution"
UNTRIED_DISTRIBUTIONS = frozenset({"rke2", "k0s"})  # the lab has only stand-ins for them


def list_tried_distributions(inventory: Inventory, drilled_clusters: Iterable[str]) -> frozenset[str]:
    """List the distributions of the clusters on which a drill has passed, if the inventory still has them."""
    entries = filter(None, map(inventory.clusters.get, drilled_clusters))
    return frozenset(each.distribution for each in entries if each.distribution)


def list_drill_overrides(settings: Cluster) -> tuple[str, ...]:
    """List the gates that the operations of a drill override: the drill is the trial that the gate asks for."""
    return (UNTRIED_GATE,) if settings.distribution in UNTRIED_DISTRIBUTIONS else ()


@dataclass(frozen=True, slots=True)
class UntriedCase:
    """A distribution that is tested only on a stand-in, and the ids of those on which a drill has passed."""

    distribution: Distribution
    tried_ids: Collection[str]

    @property
    def warning(self) -> str:
        return f"{self.distribution.title} is not tested on real installations: Quorate's tests run on a stand-in"


def check_tried(case: UntriedCase) -> str:
    if case.distribution.id in case.tried_ids:
        return ""
    return (
        f"{case.warning}. No drill with a restore has passed on a cluster of {case.distribution.title} in this "
        "inventory. Run one on a cluster for tests: `quorate drill start data-loss CLUSTER`"
    )


UNTRIED_RULE = GateRule(UNTRIED_GATE, check_tried, Override.ALLOWED)


def list_untried_gates(cluster: Cluster, list_tried: Callable[[], Collection[str]]) -> tuple[Gate, ...]:
    own = cluster.own_distribution
    is_untried = own is not None and own.id in UNTRIED_DISTRIBUTIONS
    return tuple(UNTRIED_RULE.judge_case(UntriedCase(own, list_tried()))) if own and is_untried else ()


def add_untried_gate(plan: Plan, request: OperationRequest, list_tried: Callable[[], Collection[str]]) -> Plan:
    """Add the warning to the plan of such a cluster, and the gate unless its distribution has been tried."""
    distribution = request.settings.own_distribution
    if distribution is None or distribution.id not in UNTRIED_DISTRIBUTIONS:
        return plan
    case = UntriedCase(distribution, list_tried())
    gates = UNTRIED_RULE.judge_case(case)
    return add_gates(replace(plan, losses=(*plan.losses, case.warning)), gates, request.overrides)


def add_gates(plan: Plan, gates: Iterable[Gate], overrides: Collection[str]) -> Plan:
    refusals, overridden = split_gates(gates, overrides)
    return replace(plan, refusals=(*plan.refusals, *refusals), overridden=(*plan.overridden, *overridden))
