"""Render the health of one cluster as a page."""

from quorate.advice import advise
from quorate.diagnosis.change_log import describe_change_log, describe_stored_log
from quorate.diagnosis.versions import get_etcd_versions, get_kubernetes_versions, group_by_version
from quorate.errors import NoAnswer
from quorate.text.quantities import format_seconds, format_short_duration, format_size
from worker.cli.views.findings import format_page_hint, render_finding
from worker.cli.views.format import TextColours, ViewStyle, wrap_text
from worker.cli.views.health import format_loss, format_quorum, format_restore_proof, render_first_command
from worker.cli.views.tables import format_terminal_table
from worker.service.cluster_health import ClusterHealth, get_process_state

BACKUPS_SHOWN = 5
MEMBER_HEADINGS = ["MEMBER", "ROLE", "HEALTH", "REVISION", "LAG", "DB", "IN USE", "OF QUOTA", "ALARMS", "VERSION"]
NODE_HEADINGS = ["NODE", "SSH", "ETCD UNIT", "DISK FREE", "FSYNC P99", "CERTIFICATE ENDS"]


def render_cluster(health: ClusterHealth, style: ViewStyle) -> str:
    """Render members, nodes and backups, then findings, so that findings are still on the screen at the end."""
    survey, paint, columns = health.survey, style.paint, style.columns
    parts = [
        render_header(health, paint),
        format_terminal_table(
            [MEMBER_HEADINGS, *(build_member_row(health, name, paint) for name in survey.etcd)], columns=columns
        ),
        format_terminal_table(
            [NODE_HEADINGS, *(build_node_row(health, name, paint) for name in survey.etcd)], columns=columns
        ),
    ]
    if health.context.settings.control_plane:
        parts.append(format_terminal_table(build_unit_rows(health, paint), columns=columns))
    why_none = f"{health.name} has none of its own" if health.context.awaits_site_restore else "the store is empty"
    parts.append(
        format_terminal_table(build_backup_rows(health), columns=columns)
        if survey.manifests
        else (f"backups are unknown: {survey.store}" if survey.store else f"no backups: {why_none}")
    )
    if not health.findings:
        parts.append("no problems found")
    is_urgent = health.state == "FAIL"
    findings = health.findings if is_urgent else (*health.findings, *health.notes)
    parts += [format_page_hint("finding", each.id) for each in findings[:1]]
    parts += [render_finding(number, each, style) for number, each in enumerate(findings, 1)]
    if is_urgent and health.notes:
        parts.append(wrap_text(format_notes(health, style), columns))
    return "\n\n".join(parts) + render_first_command(findings, style)


def format_notes(health: ClusterHealth, style: ViewStyle) -> str:
    """Name the notes on one line, so that the remedies of findings stay on the screen."""
    ids = ", ".join(dict.fromkeys(each.id for each in health.notes))
    command = style.format_advice(advise("inspect", health.name, "-o", "json"))
    return f"advice, not urgent: {ids}. To read it: {command}"


def render_header(health: ClusterHealth, paint: TextColours) -> str:
    context, survey = health.context, health.survey
    lines = [
        f"{paint(context.name, 'bold')}  {context.settings.environment}  {paint.colour_state(health.state)}",
        f"cluster id {', '.join(survey.cluster_ids) or 'unknown'} · {context.now:%Y-%m-%d %H:%M:%S}Z",
        format_versions(health),
    ]
    lines[0] += f"  quorum {format_quorum(health)}"
    if context.settings.backup.continuous:
        now, stored = context.now.timestamp(), None if health.follower else health.stored_log
        state = describe_stored_log(stored, now) if stored else describe_change_log(health.follower, now)
        lines.append(f"change log: {state}")
    restore = "a restore with --at latest" if health.uses_log else "a restore"
    rpo = [f"{restore} now loses {format_loss(health)} of writes"] if health.loss else []
    if health.survey.proved:
        rpo.append(f"proved by a restore {format_restore_proof(health)}")
    elif not survey.store:
        rpo.append("never proved by a restore")
    return "\n".join([*lines, *([" · ".join(rpo)] if rpo else [])])


def format_versions(health: ClusterHealth) -> str:
    """`etcd 3.6.14 · Kubernetes 1.34.1, 12 nodes`; name nodes with another version, and silent API servers."""
    versions = {"etcd": get_etcd_versions(health.context), "Kubernetes": get_kubernetes_versions(health.context)}
    if not health.context.settings.control_plane and not health.context.settings.kubernetes:
        del versions["Kubernetes"]
    parts = [f"{product} {format_version_groups(each)}" for product, each in versions.items()]
    nodes, silent = health.survey.vitals.nodes, health.survey.vitals.silent_apis
    if nodes is not None:
        parts[-1] += f", {nodes} node{'' if nodes == 1 else 's'}"
    return " · ".join([*parts, *([f"no answer in time from {', '.join(silent)}"] if silent else [])])


def format_version_groups(version_by_node: dict[str, str]) -> str:
    versions = group_by_version(version_by_node)
    if len(versions) <= 1:
        return next(iter(versions), "unknown")
    return ", ".join(f"{version} ({', '.join(names)})" for version, names in versions.items())


def build_member_row(health: ClusterHealth, name: str, paint: TextColours) -> list[str]:
    """Build the row of a member; `-` stands for an unknown value."""
    etcd = health.survey.etcd[name]
    if isinstance(etcd, NoAnswer):
        return [name, "-", paint.colour_state(describe_silence(etcd)), *["-"] * 7]
    alarms = sorted({kind for member, kind in etcd.alarms if member == etcd.member_id})
    return [
        name,
        health.get_member_role(name),
        paint.colour_state(get_member_health(health, name)),
        str(etcd.revision),
        str(health.get_revision_lag(name)),
        format_size(etcd.db_bytes),
        format_size(etcd.db_in_use_bytes),
        f"{100 * etcd.db_bytes / etcd.quota_bytes:.0f} % of {format_size(etcd.quota_bytes)}"
        if etcd.quota_bytes
        else "-",
        paint(",".join(alarms), "red") or "-",
        etcd.version,
    ]


def build_node_row(health: ClusterHealth, name: str, paint: TextColours) -> list[str]:
    """Build the row of a node. Disk latency comes from the member, so it is known even if SSH to the node fails."""
    node, fsync_s = health.survey.nodes.get(name), get_fsync_p99_s(health, name)
    fsync = "-" if fsync_s is None else format_short_duration(fsync_s)
    if node is None or isinstance(node, NoAnswer):
        return [name, paint.colour_state(describe_silence(node)), "-", "-", fsync, "-"]
    free_bytes = node.spaces.get(health.context.settings.etcd.data_dir)
    certificate = health.find_ending_certificate(name)
    return [
        name,
        paint.colour_state("ok"),
        paint.colour_state(health.context.unit(node).state),
        "-" if free_bytes is None else format_size(free_bytes),
        fsync,
        f"{certificate.days_left:.0f} d  {certificate.path.rpartition('/')[2]}" if certificate else "-",
    ]


def describe_silence(answer: NoAnswer | None) -> str:
    return "timed out" if answer and answer.late else "silent"


def get_member_health(health: ClusterHealth, name: str) -> str:
    """`ok` means that a linearizable read through this member succeeded."""
    return "ok" if name in health.survey.reads else "no reads"


def get_fsync_p99_s(health: ClusterHealth, name: str) -> float | None:
    vitals = health.survey.vitals.members.get(name)
    return vitals.fsync_p99_s if vitals else None


def build_unit_rows(health: ClusterHealth, paint: TextColours) -> list[list[str]]:
    components = health.context.settings.control_plane
    rows = [["NODE", *(each.role.upper() for each in components)]]
    for name, node in health.survey.nodes.items():
        states = ["-" if isinstance(node, NoAnswer) else get_process_state(node, each.process) for each in components]
        rows.append([name, *(paint.colour_state(state) if state != "-" else "-" for state in states)])
    return rows


def build_backup_rows(health: ClusterHealth) -> list[list[str]]:
    manifests = list(reversed(health.survey.manifests))[:BACKUPS_SHOWN]
    rows = [
        [
            each.id,
            format_seconds(health.get_age_s(each.created_at)),
            str(each.revision),
            format_size(each.size_bytes),
            each.outcome,
        ]
        for each in manifests
    ]
    return [["BACKUP", "AGE", "REVISION", "SIZE", "OUTCOME"], *rows]
