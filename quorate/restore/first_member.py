"""Decide whether a restore can start one member first, and whether its stopped data is still that of the plan."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.cluster.data_source import BARE, MemberSource, RestoreOrigin, format_log_position
from quorate.cluster.deleted_data import is_data_deleted
from quorate.cluster.state import ClusterState
from quorate.database.wal import LogPosition
from quorate.engine.plan import Plan
from quorate.engine.step_results import StepResult
from quorate.etcd.members import compute_cluster_id, compute_member_id, parse_vendor_version
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import WAL_BYTES, compute_staging_bytes
from quorate.node.facts.probe import UnitState
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.flags.etcd_servers_flag import get_etcd_servers
from quorate.node.programs.installed_version import get_image_version
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.restore.gates import get_newest_version, list_old_tools, list_tool_versions

LOG_FILES = 6  # that a copy of a member's data has at most, with the default of `--max-wals`


@dataclass(frozen=True)
class AdvancedLogs(StepResult):
    items: dict[str, str] | None = None  # by member, how far its log has gone since the plan


def is_single_member_safe(version: str) -> bool:
    """Tell whether a single member confirms a write only when it is on the disk (etcd issue 14370)."""
    _, minor, patch = parse_vendor_version(version)
    return minor >= 6 or (minor == 5 and patch >= 5) or (minor == 4 and patch >= 21)


def list_etcd_versions(settings: Cluster, seen: ClusterState) -> list[str]:
    """List the versions that run, else those of the images, of the newest backup, or of the restore tools."""
    candidates = (
        [each.version for each in seen.answering.values()],
        [get_image_version(settings, node) for node in seen.reachable.values()],
        [get_newest_version(seen)],
        list(list_tool_versions(settings, seen).values()),
    )
    return next((each for each in candidates if each and all(each)), [])


def can_start_one_member(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether the cluster and its nodes allow it, whatever the source is."""
    if seen.has_quorum or settings.distribution or list_old_tools(settings, seen):
        return False
    versions = list_etcd_versions(settings, seen)
    # The logs are read after the stop, and sudo would record them.
    is_logged = any(node.is_sudo_logged for node in seen.reachable.values())
    return bool(versions) and all(map(is_single_member_safe, versions)) and not is_logged


def can_restore_in_place(settings: Cluster, seen: ClusterState, source: MemberSource, origin: RestoreOrigin) -> bool:
    """Tell whether a member's files are enough, and have room. Otherwise its data is copied before anything stops."""
    node, log = seen.reachable[source.member], seen.log_positions.get(source.member)
    if source.operation or source.how == BARE or not (isinstance(log, LogPosition) and log.cluster_id):
        return False
    if is_data_deleted(settings, node) or not node.has_database(settings.etcd.data_dir):
        return False
    needed_bytes = compute_staging_bytes(origin.size_bytes) + LOG_FILES * WAL_BYTES  # with a copy for a replay
    return node.spaces.get(settings.etcd.data_dir, 0) >= needed_bytes


def list_api_nodes(
    settings: Cluster, seen: ClusterState, first: Member, staying: tuple[Member, ...]
) -> Iterator[str]:
    """List the nodes whose API server names the first member by an address that is not loopback."""
    process = next((each.process for each in settings.control_plane if each.role == API_SERVER_PROGRAM), "")
    addresses = {urlsplit(url).netloc for url in first.remote_client_urls}
    for member in staying:
        servers = get_etcd_servers(seen.reachable[member.name].units.get(process, UnitState(process)))
        if addresses & {urlsplit(url).netloc for url in servers}:
            yield member.name


def describe_advanced_logs(planned: Mapping[str, LogPosition], stopped: Mapping[str, LogPosition]) -> dict[str, str]:
    """Describe by member the logs that only a quorum can have advanced since the plan.

    A leader without a quorum still appends entries for a moment, and a clean stop writes a later commit index. But a
    new term needs an election, and the commit of a new entry needs a majority. A member whose log the plan has not
    seen is compared with the furthest one.
    """
    furthest = max(planned.values(), key=lambda each: each.order, default=LogPosition())
    return {
        name: f"{name} {format_log_position(now)}, and had them up to index {then.index} of term {then.term}"
        for name, now in sorted(stopped.items())
        if now.may_have_writes
        and (
            now.term > (then := planned.get(name, furthest)).term
            or now.commit > max(then.index, then.commit, furthest.index)
        )
    }


def compute_new_id(plan: Plan) -> str:
    """Compute the id of the restored cluster, which follows from its first member."""
    (first,) = plan.list_step_nodes(plan.get_step("start"))
    return compute_cluster_id([compute_member_id(first.peer_urls, plan.token)])


def mark_running_members(plan: Plan, names: Collection[str]) -> Plan:
    """Let an undo start these members too. They have come back after the plan, and the restore has stopped them."""
    node_plans = tuple(
        replace(each, etcd=replace(each.etcd, before="activating"))
        if each.member in names and each.etcd.before != FROZEN_STATE
        else each
        for each in plan.chosen.shares
    )
    return replace(plan, chosen=replace(plan.chosen, shares=node_plans))


def advise_next_source(plan: Plan) -> str:
    """Advise the restore with the least loss that does not need the damaged member; "" if the plan knows none."""
    damaged = plan.chosen.source.member if plan.chosen.source else ""
    without = (word for name in plan.chosen.without for word in ("--without", name))
    way = next((each for each in plan.ways if each.source and each.member != damaged), None)
    return str(way.advice.with_arguments(*without)) if way else ""
