"""Measure the link to a cluster, and check that a restore over it meets the cluster's RTO."""

from collections.abc import Iterator

from quorate.cluster.state import ClusterState
from quorate.common.advice import advise
from quorate.common.errors import QuorateError
from quorate.common.link import Link
from quorate.common.quantities import format_seconds, format_size
from quorate.inventory.models import Cluster
from quorate.node.programs.restore_tool import find_restore_tool
from quorate.remote.command import build_node
from quorate.restore.distributions import add_bootstrap_steps
from quorate.restore.durations import PLANNING_COST, RestoreVolume, estimate_restore, estimate_stored_bytes
from quorate.restore.runbook import EQUIP_STEP, UNEQUIP_STEP, select_restore_steps
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, build_warning
from worker.service.text.plan import describe_link, format_estimate


def check_link(wiring: Wiring, name: str, cluster: Cluster, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Measure with the nodes that answer. The others have failed checks of their own."""
    if not (nodes := [build_node(name, cluster, each) for each in cluster.members if each.name in survey.reachable]):
        return
    try:
        link = wiring.link_surveyor.measure_link(nodes)
    except QuorateError as error:
        yield DoctorCheck("link", name, ok=True, evidence=f"the rate is unknown: {error}", is_note=True)
    else:
        yield judge_link(name, cluster, survey, link, wiring.links.get_link(wiring.settings.get_store(name).place))


def judge_link(name: str, cluster: Cluster, survey: ClusterState, link: Link, store: Link) -> DoctorCheck:
    sizes = [
        *(each.db_bytes for each in survey.answering.values()),
        *(each.size_bytes for each in survey.counting[-1:]),
    ]
    evidence = f"the link to the nodes has {describe_link(link)}"
    if not (size_bytes := max(sizes, default=0)):
        return DoctorCheck("link", name, ok=True, evidence=evidence)
    restore_s = estimate_whole_restore_s(cluster, survey, size_bytes, link, store)
    evidence += f"; a restore of {format_size(size_bytes)} takes about {format_estimate(restore_s)}"
    if cluster.objectives and (rto_s := cluster.objectives.rto) and restore_s > rto_s:
        advice = advise("page", "link", comment="says how to shorten it")
        return build_warning("link", name, f"{evidence}, which misses the RTO of {format_seconds(rto_s)}", advice)
    return DoctorCheck("link", name, ok=True, evidence=evidence)


def estimate_whole_restore_s(
    cluster: Cluster, survey: ClusterState, size_bytes: int, link: Link, store: Link
) -> float:
    """Estimate the restore of a backup from the command on, because the planning counts against the RTO too."""
    tools = (find_restore_tool(cluster.etcd, each).stored for each in survey.reachable.values())
    program_bytes = sum(each.size_bytes for each in tools if each)
    steps = select_restore_steps(cluster) + ((EQUIP_STEP, UNEQUIP_STEP) if program_bytes else ())
    if cluster.has_server_token:
        steps = add_bootstrap_steps(steps, ())
    stored_bytes = estimate_stored_bytes(size_bytes, survey.counting)
    volume = RestoreVolume(size_bytes, stored_bytes, len(cluster.members), program_bytes)
    planning_s = PLANNING_COST.fixed_s + PLANNING_COST.round_trips * link.round_trip_s
    return planning_s + sum(estimate_restore(steps, volume, link, store).step_s.values())
