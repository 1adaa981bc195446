"""Render the health of a cluster as a page for people and as an object for scripts. Values in, text out."""

from typing import TYPE_CHECKING, Any

from quorate.diagnosis.certificate_expiry import find_first_expiry
from quorate.diagnosis.versions import get_etcd_versions, get_kubernetes_versions, group_by_version
from quorate.errors import NoAnswer
from quorate.text.quantities import format_short_duration, format_size
from worker.cli.common.context import CliContext
from worker.cli.page import format_page_hint
from worker.cli.status import (
    backup_json,
    finding_json,
    format_backup_age,
    format_loss,
    format_restore_proof,
    quorum_json,
    render_finding,
    render_first_command,
    restore_proof_json,
)
from worker.cli.views.format import wrap_text
from worker.cli.views.tables import format_terminal_table
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from worker.cli.views.format import TextColours
    from worker.service.cluster_health import ClusterHealth

BACKUPS_SHOWN = 5
MEMBER_HEADINGS = ["MEMBER", "ROLE", "HEALTH", "REVISION", "LAG", "DB", "IN USE", "OF QUOTA", "ALARMS", "VERSION"]
NODE_HEADINGS = ["NODE", "SSH", "ETCD UNIT", "DISK FREE", "FSYNC P99", "CERTIFICATE ENDS"]


def render_cluster(looked: "ClusterHealth", here: CliContext, colour: "TextColours", columns: int = 0) -> str:
    """Render members, nodes and backups, then findings, so that findings are still on the screen at the end."""
    seen = looked.seen
    parts = [
        render_header(looked, colour),
        format_terminal_table(
            [MEMBER_HEADINGS, *(build_member_row(looked, name, colour) for name in seen.etcd)], columns=columns
        ),
        format_terminal_table(
            [NODE_HEADINGS, *(build_node_row(looked, name, colour) for name in seen.etcd)], columns=columns
        ),
    ]
    if looked.case.settings.control_plane:
        parts.append(format_terminal_table(build_unit_rows(looked, colour), columns=columns))
    parts.append(
        format_terminal_table(build_backup_rows(looked), columns=columns)
        if seen.manifests
        else (f"backups are unknown: {seen.store}" if seen.store else "no backups: the store is empty")
    )
    if not looked.findings:
        parts.append("no problems found")
    urgent = looked.state == "FAIL"
    every = looked.findings if urgent else (*looked.findings, *looked.advice)
    parts += [format_page_hint("finding", each.id) for each in every[:1]]
    parts += [render_finding(number, each, here, colour, columns=columns) for number, each in enumerate(every, 1)]
    if urgent and looked.advice:
        parts.append(wrap_text(format_advice(looked, here), columns))
    return "\n\n".join(parts) + render_first_command(every, here, colour)


def format_advice(looked: "ClusterHealth", here: CliContext) -> str:
    """Name the advice on one line, so that the remedies of findings stay on the screen."""
    named = ", ".join(dict.fromkeys(each.id for each in looked.advice))
    return f"advice, not urgent: {named}. To read it: {here.format_advice(f'quorate inspect {looked.case.name} -o json')}"


def render_header(looked: "ClusterHealth", colour: "TextColours") -> str:
    case, seen = looked.case, looked.seen
    lines = [
        f"{colour(case.name, 'bold')}  {case.settings.environment}  {colour.state(looked.state)}",
        f"cluster id {', '.join(seen.cluster_ids) or 'unknown'} · {case.now:%Y-%m-%d %H:%M:%S}Z",
        format_versions(looked),
    ]
    lines[0] += f"  quorum {looked.quorum}"
    rpo = [f"a restore now loses {format_loss(looked)} of writes"] if looked.loss else []
    if looked.seen.proved:
        rpo.append(f"proved by a restore {format_restore_proof(looked)}")
    elif not seen.store:
        rpo.append("never proved by a restore")
    return "\n".join([*lines, *([" · ".join(rpo)] if rpo else [])])


def format_versions(looked: "ClusterHealth") -> str:
    """`etcd 3.6.14 · Kubernetes 1.34.1, 12 nodes`; name nodes with another version, and silent API servers."""
    told = {"etcd": get_etcd_versions(looked.case), "Kubernetes": get_kubernetes_versions(looked.case)}
    if not looked.case.settings.control_plane and not looked.case.settings.kubernetes:
        del told["Kubernetes"]
    parts = [f"{what} {format_version_groups(each)}" for what, each in told.items()]
    nodes, silent = looked.seen.vitals.nodes, looked.seen.vitals.silent_apis
    if nodes is not None:
        parts[-1] += f", {nodes} node{'' if nodes == 1 else 's'}"
    return " · ".join([*parts, *([f"no answer in time from {', '.join(silent)}"] if silent else [])])


def format_version_groups(found: dict[str, str]) -> str:
    versions = group_by_version(found)
    if len(versions) <= 1:
        return next(iter(versions), "unknown")
    return ", ".join(f"{version} ({', '.join(names)})" for version, names in versions.items())


def build_member_row(looked: "ClusterHealth", name: str, colour: "TextColours") -> list[str]:
    """Build the row of a member; `-` stands for an unknown value."""
    etcd = looked.seen.etcd[name]
    if isinstance(etcd, NoAnswer):
        return [name, "-", colour.state(describe_silence(etcd)), *["-"] * 7]
    alarms = sorted({kind for member, kind in etcd.alarms if member == etcd.member_id})
    return [
        name,
        get_member_role(looked, name),
        colour.state(get_member_health(looked, name)),
        str(etcd.revision),
        str(get_revision_lag(looked, name)),
        format_size(etcd.db_bytes),
        format_size(etcd.db_in_use_bytes),
        f"{100 * etcd.db_bytes / etcd.quota_bytes:.0f} % of {format_size(etcd.quota_bytes)}"
        if etcd.quota_bytes
        else "-",
        colour(",".join(alarms), "red") or "-",
        etcd.version,
    ]


def build_node_row(looked: "ClusterHealth", name: str, colour: "TextColours") -> list[str]:
    """Build the row of a node. Disk latency comes from the member, so it is known even if SSH to the node fails."""
    node, took = looked.seen.nodes.get(name), get_fsync_p99_s(looked, name)
    fsync = "-" if took is None else format_short_duration(took)
    if node is None or isinstance(node, NoAnswer):
        return [name, colour.state(describe_silence(node)), "-", "-", fsync, "-"]
    free = node.spaces.get(looked.case.settings.etcd.data_dir)
    first = find_ending_certificate(looked, name)
    return [
        name,
        colour.state("ok"),
        colour.state(looked.case.unit(node).state),
        "-" if free is None else format_size(free),
        fsync,
        f"{first['days_left']:.0f} d  {first['path'].rpartition('/')[2]}" if first else "-",
    ]


def describe_silence(answer: NoAnswer | None) -> str:
    return "timed out" if answer and answer.late else "silent"


def get_member_role(looked: "ClusterHealth", name: str) -> str:
    etcd = looked.seen.answering[name]
    return "learner" if etcd.learner else "leader" if etcd.leads else "follower" if etcd.leader else "no leader"


def get_member_health(looked: "ClusterHealth", name: str) -> str:
    """`ok` means that a linearizable read through this member succeeded."""
    return "ok" if name in looked.seen.reads else "no reads"


def get_revision_lag(looked: "ClusterHealth", name: str) -> int:
    """Return how many revisions the member is behind the highest revision that any member reported."""
    answering = looked.seen.answering
    return max(each.revision for each in answering.values()) - answering[name].revision


def get_fsync_p99_s(looked: "ClusterHealth", name: str) -> float | None:
    found = looked.seen.vitals.members.get(name)
    return found.fsync_p99_s if found else None


def find_ending_certificate(looked: "ClusterHealth", name: str) -> dict[str, Any] | None:
    """Return the node's certificate that expires first, by the node's own clock."""
    node, first = looked.seen.reachable.get(name), find_first_expiry(looked.seen, name)
    if node is None or first is None:
        return None
    return {"path": first[0], "days_left": round(first[1].days_left(node.now), 1)}


def build_unit_rows(looked: "ClusterHealth", colour: "TextColours") -> list[list[str]]:
    components = looked.case.settings.control_plane
    rows = [["NODE", *(each.role.upper() for each in components)]]
    for name, node in looked.seen.nodes.items():
        states = [
            "-" if isinstance(node, NoAnswer) else get_unit_state(node.units.get(each.process)) for each in components
        ]
        rows.append([name, *(colour.state(state) if state != "-" else "-" for state in states)])
    return rows


def get_unit_state(unit: Any) -> str:
    return unit.state if unit and unit.load == "loaded" else "not installed"


def build_backup_rows(looked: "ClusterHealth") -> list[list[str]]:
    shown = list(reversed(looked.seen.manifests))[:BACKUPS_SHOWN]
    rows = [
        [each.id, format_backup_age(looked, each), str(each.revision), format_size(each.size_bytes), each.outcome]
        for each in shown
    ]
    return [["BACKUP", "AGE", "REVISION", "SIZE", "OUTCOME"], *rows]


def cluster_health_json(looked: "ClusterHealth", here: CliContext) -> dict[str, Any]:
    seen = looked.seen
    return {
        "cluster": looked.case.name,
        "environment": looked.case.settings.environment,
        "cluster_id": seen.cluster_id,
        "cluster_ids": list(seen.cluster_ids),
        "state": looked.state,
        "quorum": quorum_json(looked),
        "versions": {"etcd": get_etcd_versions(looked.case), "kubernetes": get_kubernetes_versions(looked.case)},
        "kubernetes_nodes": seen.vitals.nodes,
        "members": [member_json(looked, name) for name in seen.etcd],
        "backups": [backup_json(looked, each) for each in reversed(seen.manifests)],
        "older_backups": seen.older,
        "store_error": seen.store or None,
        "rpo_now": to_json_value(looked.loss) if looked.loss else None,
        "restore_proof": restore_proof_json(looked),
        "findings": [finding_json(each, here) for each in looked.findings],
        "advice": [finding_json(each, here) for each in looked.advice],
    }


def member_json(looked: "ClusterHealth", name: str) -> dict[str, Any]:
    etcd = looked.seen.etcd[name]
    out: dict[str, Any] = {"name": name, "healthy": name in looked.seen.reads}
    if isinstance(etcd, NoAnswer):
        out |= {"error": etcd.reason}
    else:
        out |= {
            "role": get_member_role(looked, name),
            "behind": get_revision_lag(looked, name),
            **to_json_value(etcd),
        }
        if reason := looked.seen.unread.get(name):
            out |= {"error": reason}
    vitals = looked.seen.vitals.members.get(name)
    out |= {
        "fsync_p99_s": vitals.fsync_p99_s if vitals else None,
        "commit_p99_s": vitals.commit_p99_s if vitals else None,
        "peer_p99_s": vitals.peer_p99_s if vitals else None,
    }
    return out | {"node": node_json(looked, name), "machine": machine_json(looked, name)}


def node_json(looked: "ClusterHealth", name: str) -> dict[str, Any]:
    """Describe the claim and the units of a node, which change only if something acts on the node."""
    node, settings = looked.seen.nodes.get(name), looked.case.settings
    if node is None or isinstance(node, NoAnswer):
        return {"reachable": False, "error": node.reason if node else ""}
    processes = (settings.etcd.process, *(each.process for each in settings.control_plane))
    return {
        "reachable": True,
        "claim": node.claim,
        "units": {each: get_unit_state(node.units.get(each)) for each in processes},
    }


def machine_json(looked: "ClusterHealth", name: str) -> dict[str, Any] | None:
    """Describe the resources of a machine and what is free; None if it does not answer."""
    if (node := looked.seen.reachable.get(name)) is None:
        return None
    return {
        "disk_free_bytes": node.spaces.get(looked.case.settings.etcd.data_dir),
        "certificate": find_ending_certificate(looked, name),
        "cpus": node.cpus,
        "memory_bytes": node.memory_bytes,
    }
