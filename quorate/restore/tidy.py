"""The runbook `tidy`: remove data that earlier operations kept on the nodes and that is no longer needed."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.cluster.history import find_impostor_evidence
from quorate.cluster.state import ClusterState
from quorate.engine.approved_plan import Step
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.options import TidyOptions
from quorate.engine.plan import Plan
from quorate.engine.procedure import Procedure
from quorate.inventory.models import Cluster
from quorate.node.leftovers import Leftover
from quorate.restore.environment_gates import require_mounts
from quorate.restore.freeze import build_fence_node_plans, build_fence_plan, find_frozen_processes, require_unclaimed

TIDY_STEPS = (
    Step("claim", "Claim every node", "nodes.claim", undo="nodes.release", patience_s=30),
    Step(
        "tidy",
        "Remove the old data directories",
        "nodes.tidy",
        patience_s=600,
        commits=True,
        expected_s=2,
    ),
    Step("release", "Release the nodes", "nodes.release", patience_s=30),
)


@dataclass(frozen=True, slots=True)
class LeftoverDecision:
    """One kept copy, its age, and why it stays; `stays` is "" if it may be removed."""

    kept: Leftover
    age_s: float
    stays: str = ""


def decide_leftovers(
    request: OperationRequest[TidyOptions], seen: ClusterState, found: Iterable[Leftover], now: float
) -> tuple[LeftoverDecision, ...]:
    """Decide for each copy whether it stays; Busy if an operation has claimed a node, since a copy may be its own."""
    require_unclaimed(request.cluster, seen)
    require_mounts(seen, seen.reachable)
    copies = sorted(found, key=lambda each: (each.node, -each.began, each.path))
    newest = {(each.node, each.kind): each.operation for each in reversed(copies)}
    limit_s = request.options.older_than_s or request.settings.keep
    return tuple(
        LeftoverDecision(each, now - each.began, find_keep_reason(each, now, limit_s, request.settings, seen, newest))
        for each in copies
    )


def find_keep_reason(
    each: Leftover,
    now: float,
    limit_s: float,
    settings: Cluster,
    seen: ClusterState,
    newest: dict[tuple[str, str], str],
) -> str:
    """Return why a copy is kept, or ""."""
    if now - each.began <= limit_s:
        return f"it is not older than {limit_s / 86400:g} days"
    if newest[each.node, each.kind] == each.operation and (doubt := find_need_reason(each.began, settings, seen)):
        return f"it is the last one on {each.node}, and {doubt}"
    return ""


def find_need_reason(since: float, settings: Cluster, seen: ClusterState) -> str:
    """Return why the last copy on a node may still be needed, or ""."""
    if find_frozen_processes(settings, seen):
        return "the cluster is frozen"
    if find_impostor_evidence(seen) or len(seen.cluster_ids) != 1:
        return "the members are not in one cluster, or not in the original one"
    if len(seen.reads) < len(settings.members):
        return f"only {len(seen.reads)} of {len(settings.members)} members serve linearizable reads"
    if any(etcd.alarms for etcd in seen.answering.values()):
        return "an alarm is raised"
    backups = [each for each in seen.manifests if each.outcome == "verified" and each.cluster_id == seen.cluster_id]
    if not any(each.created_at.timestamp() > since for each in backups):
        return "no verified backup of this cluster is newer"
    return ""


def plan_tidy(request: OperationRequest[TidyOptions], seen: ClusterState, rows: tuple[LeftoverDecision, ...]) -> Plan:
    """Build the plan. The digest covers the paths to remove, so exactly the approved ones are removed."""
    goes: dict[str, tuple[str, ...]] = {}
    for row in rows:
        if not row.stays:
            goes[row.kept.node] = (*goes.get(row.kept.node, ()), row.kept.path)
    node_plans = tuple(
        replace(each, removes=goes[each.member])
        for each in build_fence_node_plans(request, seen, {}, lambda node_plan, _: node_plan)
        if each.member in goes
    )
    losses = tuple(f"{path} on {name}" for name, paths in sorted(goes.items()) for path in paths)
    return replace(build_fence_plan(request, seen, "tidy", TIDY_STEPS, node_plans), losses=losses)


PROCEDURE = Procedure(steps=TIDY_STEPS, result=OperationResult)
