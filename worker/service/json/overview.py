"""The JSON of `quorate`, and the objects that `quorate inspect` shares with it."""

from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from quorate.advice import AdviceFormat
from quorate.diagnosis.finding import Finding, Remedy
from worker.service.health.cluster_summary import ClusterSummary, NewestBackup, QuorumSummary
from worker.service.health.fleet import Fleet, FleetFilter
from worker.service.health.overview import Overview, build_fleet_overview
from worker.service.json.open_operation import open_operation_json
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from quorate.backup.catalogue import Manifest


def fleet_json(fleet: Fleet, fleet_filter: FleetFilter, format_advice: AdviceFormat) -> dict[str, Any]:
    return overview_json(build_fleet_overview(fleet, fleet_filter), format_advice)


def overview_json(overview: Overview, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "daemon": overview.has_daemon,
        "fresh": not overview.recalled_at,
        "clusters": [cluster_json(each, overview, format_advice) for each in overview.clusters],
        "findings": [finding_json(each, format_advice) for each in overview.machine_findings],
    }


def cluster_json(cluster: ClusterSummary, overview: Overview, format_advice: AdviceFormat) -> dict[str, Any]:
    """Describe a cluster in the overview. `now` says what its operation waits for, if it may have to wait."""
    status, newest, now = overview.server.statuses.get(cluster.name), cluster.store.newest, overview.get_time(cluster)
    return {
        **figures_json(cluster, now),
        "newest_backup": backup_json(newest, now) if newest else None,
        "backup_has_other_id": bool(newest and newest.has_other_id),
        "drills": [to_json_value(each) for each in cluster.drills],
        "running": overview.server.get_running_operation(cluster.name),
        "findings": [finding_json(each, format_advice) for each in cluster.findings],
        "now": open_operation_json(status, format_advice) if status else None,
    }


def figures_json(cluster: ClusterSummary, now: float) -> dict[str, Any]:
    times = {
        "members_s": cluster.quorum.observed_at,
        "store_s": cluster.store.observed_at,
        "nodes_s": cluster.surveyed_at,
    }
    return {
        "cluster": cluster.name,
        "environment": cluster.environment,
        "labels": cluster.labels,
        "state": cluster.state,
        "unknown": list(cluster.unknown_reasons),
        "age": {key: max(0, round(now - at)) if at else None for key, at in times.items()},
        "quorum": quorum_json(cluster.quorum),
        "rpo_now": to_json_value(cluster.loss) if cluster.loss else None,
        "change_log": asdict(cluster.change_log) if cluster.change_log else None,
        "restore_proof": restore_proof_json(cluster, now),
    }


def quorum_json(quorum: QuorumSummary) -> dict[str, Any]:
    return {
        "state": quorum.state,
        "holds": quorum.holds,
        "answering": quorum.answering,
        "needed": quorum.needed,
        "voters": quorum.voters,
    }


def backup_json(backup: Manifest | NewestBackup, now: float) -> dict[str, Any]:
    return {
        "snapshot": backup.id,
        "revision": backup.revision,
        "size_bytes": backup.size_bytes,
        "outcome": backup.outcome,
        "age_s": round(now - backup.created_at.timestamp()),
    }


def restore_proof_json(cluster: ClusterSummary, now: float) -> dict[str, Any] | None:
    proved_at = cluster.store.proved_at
    if not (proved_at or cluster.proof_objective_s):
        return None
    return {
        "at": proved_at.isoformat() if proved_at else None,
        "age_s": round(now - proved_at.timestamp()) if proved_at else None,
        "objective_s": cluster.proof_objective_s,
    }


def finding_json(finding: Finding, format_advice: AdviceFormat) -> dict[str, Any]:
    return {
        "id": finding.id,
        "level": finding.level,
        "message": finding.message,
        "evidence": finding.evidence,
        "next": format_advice(finding.advice),
        "ways": [
            {
                "id": way.id,
                "what": way.what,
                "loses": way.loses,
                "command": format_advice(way.advice),
                "member": way.member,
            }
            for way in finding.ways
        ],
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
