"""The JSON of `quorate` and `quorate inspect`."""

from typing import Any

from quorate.advice import AdviceFormat
from quorate.backup.catalogue import Manifest
from quorate.continuous.stored_log import StoredLog
from quorate.diagnosis.finding import Finding, Remedy
from quorate.diagnosis.quorum import get_quorum_state
from quorate.diagnosis.versions import get_etcd_versions, get_kubernetes_versions
from quorate.errors import NoAnswer
from worker.service.cluster_health import ClusterHealth, get_process_state
from worker.service.json.open_operation import open_operation_json
from worker.service.json.values import to_json_value
from worker.service.overview import Overview, ServerState


def overview_json(overview: Overview, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "daemon": overview.has_daemon,
        "clusters": [cluster_json(each, overview.server, format_advice) for each in overview.clusters],
        "findings": [finding_json(each, format_advice) for each in overview.machine_findings],
    }


def cluster_json(health: ClusterHealth, server: ServerState, format_advice: AdviceFormat) -> dict[str, Any]:
    """Describe a cluster in the overview. `now` says what its operation waits for, if it may have to wait."""
    status = server.statuses.get(health.name)
    return {
        "cluster": health.name,
        "state": health.state,
        "quorum": quorum_json(health),
        "newest_backup": backup_json(health, health.context.newest) if health.context.newest else None,
        "backup_has_other_id": health.context.is_newest_unlinked,
        "rpo_now": to_json_value(health.loss) if health.loss else None,
        "change_log": change_log_json(health),
        "restore_proof": restore_proof_json(health),
        "drills": [to_json_value(each) for each in health.drills],
        "running": server.get_running_operation(health.name),
        "findings": [finding_json(each, format_advice) for each in health.findings],
        "now": open_operation_json(status, format_advice) if status else None,
    }


def quorum_json(health: ClusterHealth) -> dict[str, Any]:
    survey = health.survey
    return {
        "state": get_quorum_state(health.context),
        "holds": survey.has_quorum,
        "answering": len(survey.answering),
        "needed": survey.quorum,
        "voters": survey.voters,
    }


def backup_json(health: ClusterHealth, manifest: Manifest) -> dict[str, Any]:
    return {
        "snapshot": manifest.id,
        "revision": manifest.revision,
        "size_bytes": manifest.size_bytes,
        "outcome": manifest.outcome,
        "age_s": round(health.get_age_s(manifest.created_at)),
    }


def change_log_json(health: ClusterHealth) -> dict[str, Any] | None:
    """Describe the change log; None if the cluster has none. A field that is unknown is None."""
    if health.context.settings.backup.continuous is None:
        return None
    follower, now = health.follower, health.context.now.timestamp()
    stored = health.stored_log if isinstance(health.stored_log, StoredLog) else StoredLog()
    behind_s = (follower or stored).compute_behind_s(now)
    return {
        "behind_s": None if behind_s is None else round(behind_s, 3),
        "stored_revision": (follower.stored_revision if follower else stored.revision) or None,
        "spooled_bytes": follower.spooled_bytes if follower else None,
        "reported_s": round(now - follower.published_at, 3) if follower else None,
    }


def restore_proof_json(health: ClusterHealth) -> dict[str, Any] | None:
    proved_at = health.survey.proved
    if not (proved_at or health.proof_objective_s):
        return None
    return {
        "at": proved_at.isoformat() if proved_at else None,
        "age_s": round(health.get_age_s(proved_at)) if proved_at else None,
        "objective_s": health.proof_objective_s,
    }


def finding_json(finding: Finding, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "id": finding.id,
        "level": finding.level,
        "message": finding.message,
        "evidence": finding.evidence,
        "next": format_advice(finding.advice),
        "ways": [{**to_json_value(way), "command": format_advice(way.advice)} for way in finding.ways],
        "remedy": remedy_json(finding.remedy, format_advice) if finding.remedy else None,
    }


def remedy_json(remedy: Remedy, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "fault": remedy.fault.value,
        "member": remedy.member,
        "runbook": remedy.runbook,
        "mode": remedy.mode,
        "command": format_advice(remedy.advice),
        "steps": list(remedy.steps),
        "earliest_at": to_json_value(remedy.earliest_at),
        "waits_for": remedy.waits_for,
    }


def cluster_health_json(health: ClusterHealth, format_advice: AdviceFormat) -> dict[str, Any]:
    survey = health.survey
    return {
        "cluster": health.name,
        "environment": health.context.settings.environment,
        "cluster_id": survey.cluster_id,
        "cluster_ids": list(survey.cluster_ids),
        "state": health.state,
        "quorum": quorum_json(health),
        "versions": {
            "etcd": get_etcd_versions(health.context),
            "kubernetes": get_kubernetes_versions(health.context),
        },
        "kubernetes_nodes": survey.vitals.nodes,
        "members": [member_json(health, name) for name in survey.etcd],
        "backups": [backup_json(health, each) for each in reversed(survey.manifests)],
        "older_backups": survey.older,
        "store_error": survey.store or None,
        "rpo_now": to_json_value(health.loss) if health.loss else None,
        "change_log": change_log_json(health),
        "restore_proof": restore_proof_json(health),
        "findings": [finding_json(each, format_advice) for each in health.findings],
        "advice": [finding_json(each, format_advice) for each in health.notes],
    }


def member_json(health: ClusterHealth, name: str) -> dict[str, Any]:
    etcd = health.survey.etcd[name]
    fields: dict[str, Any] = {"name": name, "healthy": name in health.survey.reads}
    if isinstance(etcd, NoAnswer):
        fields |= {"error": etcd.reason}
    else:
        fields |= {
            "role": health.get_member_role(name),
            "behind": health.get_revision_lag(name),
            **to_json_value(etcd),
        }
        if reason := health.survey.unread.get(name):
            fields |= {"error": reason}
    vitals = health.survey.vitals.members.get(name)
    fields |= {
        "fsync_p99_s": vitals.fsync_p99_s if vitals else None,
        "commit_p99_s": vitals.commit_p99_s if vitals else None,
        "peer_p99_s": vitals.peer_p99_s if vitals else None,
    }
    return fields | {"node": node_json(health, name), "machine": machine_json(health, name)}


def node_json(health: ClusterHealth, name: str) -> dict[str, Any]:
    """Describe the claim and the units of a node, which change only if something acts on the node."""
    node, settings = health.survey.nodes.get(name), health.context.settings
    if node is None or isinstance(node, NoAnswer):
        return {"reachable": False, "error": node.reason if node else ""}
    processes = (settings.etcd.process, *(each.process for each in settings.control_plane))
    return {
        "reachable": True,
        "claim": node.claim,
        "units": {each: get_process_state(node, each) for each in processes},
    }


def machine_json(health: ClusterHealth, name: str) -> dict[str, Any] | None:
    """Describe the resources of a machine and what is free; None if it does not answer."""
    if (node := health.survey.reachable.get(name)) is None:
        return None
    certificate = health.find_ending_certificate(name)
    return {
        "disk_free_bytes": node.spaces.get(health.context.settings.etcd.data_dir),
        "certificate": to_json_value(certificate),
        "cpus": node.cpus,
        "memory_bytes": node.memory_bytes,
    }
