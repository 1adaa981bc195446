"""The health of one cluster in words. In the row of a table, None stands for an unknown value."""

from urllib.parse import urlsplit

from quorate.common.errors import NoAnswer
from quorate.common.quantities import format_count, format_short_duration, format_size
from quorate.diagnosis.change_log import describe_change_log, describe_stored_log
from quorate.diagnosis.config_advice import get_etcd_versions, get_kubernetes_versions, group_by_version
from worker.service.diagnosis.cluster_health import ClusterHealth, get_process_state

BACKUPS_SHOWN = 5
MEMBER_HEADINGS = ["Member", "Role", "Health", "Revision", "Lag", "DB", "In use", "Of quota", "Alarms", "Version"]
NODE_HEADINGS = ["Node", "SSH", "etcd unit", "Disk free", "fsync p99", "Certificate ends"]


class StateWord(str):
    """A word that a front end may colour by its meaning, such as `ok` or `silent`."""

    __slots__ = ()


class AlarmNames(str):
    """The alarms of a member; empty if it has none."""

    __slots__ = ()


def describe_log_state(health: ClusterHealth) -> str:
    """Describe the change log at the time of the survey; "" if the cluster has none."""
    if not health.context.settings.backup.continuous:
        return ""
    now, stored = health.context.now.timestamp(), None if health.follower else health.stored_log
    return describe_stored_log(stored, now) if stored else describe_change_log(health.follower, now)


def explain_missing_backups(health: ClusterHealth) -> str:
    if health.survey.store_error:
        return f"backups are unknown: {health.survey.store_error}"
    reason = f"{health.name} has none of its own" if health.context.awaits_site_restore else "the store is empty"
    return f"no backups: {reason}"


def format_versions(health: ClusterHealth) -> str:
    """`etcd 3.6.14 · Kubernetes 1.34.1, 12 nodes`; name nodes with another version, and silent API servers."""
    versions = {"etcd": get_etcd_versions(health.context), "Kubernetes": get_kubernetes_versions(health.context)}
    if not health.context.settings.control_plane and not health.context.settings.kubernetes:
        del versions["Kubernetes"]
    parts = [f"{product} {format_version_groups(each)}" for product, each in versions.items()]
    nodes, silent = health.survey.known_vitals.nodes, health.survey.known_vitals.silent_apis
    if nodes is not None:
        parts[-1] += f", {format_count(nodes, 'node')}"
    return " · ".join([*parts, *([f"no answer in time from {', '.join(silent)}"] if silent else [])])


def format_version_groups(version_by_node: dict[str, str]) -> str:
    versions = group_by_version(version_by_node)
    if len(versions) <= 1:
        return next(iter(versions), "unknown")
    return ", ".join(f"{version} ({', '.join(names)})" for version, names in versions.items())


def describe_silence(answer: NoAnswer | None) -> str:
    return "timed out" if answer and answer.late else "silent"


def get_member_health(health: ClusterHealth, name: str) -> str:
    """`ok` means that a linearizable read through this member succeeded."""
    return "ok" if name in health.survey.reads else "no reads"


def get_fsync_p99_s(health: ClusterHealth, name: str) -> float | None:
    vitals = health.survey.known_vitals.members.get(name)
    return vitals.fsync_p99_s if vitals else None


def build_health_tables(health: ClusterHealth) -> dict[str, list[list[str | None]]]:
    """Build the tables by their titles. The first row of each has the headings."""
    tables: dict[str, list[list[str | None]]] = {
        "Members": [[*MEMBER_HEADINGS], *(build_member_row(health, name) for name in health.survey.etcd)],
    }
    if health.context.settings.has_nodes:
        tables["Nodes"] = [[*NODE_HEADINGS], *(build_node_row(health, name) for name in health.survey.etcd)]
    if health.context.settings.control_plane:
        tables["Control plane"] = build_unit_rows(health)
    return tables


def build_member_row(health: ClusterHealth, name: str) -> list[str | None]:
    """Build the row of a member."""
    etcd = health.survey.etcd[name]
    if isinstance(etcd, NoAnswer):
        return [name, None, StateWord(describe_silence(etcd)), *[None] * 7]
    alarms = sorted({kind for member, kind in etcd.alarms if member == etcd.member_id})
    return [
        name,
        health.get_member_role(name),
        StateWord(get_member_health(health, name)),
        str(etcd.revision),
        str(health.get_revision_lag(name)),
        format_size(etcd.db_bytes),
        format_size(etcd.db_in_use_bytes),
        f"{100 * etcd.db_bytes / etcd.quota_bytes:.0f} % of {format_size(etcd.quota_bytes)}"
        if etcd.quota_bytes
        else None,
        AlarmNames(",".join(alarms)),
        etcd.version,
    ]


def build_node_row(health: ClusterHealth, name: str) -> list[str | None]:
    """Build the row of a node. Disk latency comes from the member, so it is known even if SSH to the node fails."""
    node, fsync_s = health.survey.nodes.get(name), get_fsync_p99_s(health, name)
    fsync = None if fsync_s is None else format_short_duration(fsync_s)
    if node is None or isinstance(node, NoAnswer):
        return [name, StateWord(describe_silence(node)), None, None, fsync, None]
    free_bytes = node.spaces.get(health.context.settings.etcd.data_dir)
    certificate = health.find_ending_certificate(name)
    return [
        name,
        StateWord("ok"),
        describe_process(health.context.unit(node).state, is_serving=name in health.survey.reads),
        None if free_bytes is None else format_size(free_bytes),
        fsync,
        f"{certificate.days_left:.0f} d  {certificate.path.rpartition('/')[2]}" if certificate else None,
    ]


def build_unit_rows(health: ClusterHealth) -> list[list[str | None]]:
    components = health.context.settings.control_plane
    rows: list[list[str | None]] = [["Node", *(each.role for each in components)]]
    for name, node in health.survey.nodes.items():
        states = (
            None
            if isinstance(node, NoAnswer)
            else describe_process(
                get_process_state(node, each.process), is_serving=can_serve(health, name, each.role)
            )
            for each in components
        )
        rows.append([name, *states])
    return rows


def describe_process(state: str, *, is_serving: bool) -> StateWord:
    """Tell a process that only runs from one that serves."""
    return StateWord("not serving" if state == "active" and not is_serving else state)


def can_serve(health: ClusterHealth, name: str, role: str) -> bool:
    """Tell whether the quorum holds, and for an API server, that its own URL was not silent."""
    hosts = {host for each in health.context.settings.members if each.name == name for host in each.hosts}
    is_silent = any(urlsplit(url).hostname in hosts for url in health.survey.known_vitals.silent_apis)
    return health.survey.has_quorum and not (role == "kube-apiserver" and is_silent)
