"""The JSON of `quorate inspect`."""

import asyncio
import time
from contextlib import suppress
from typing import Any

from quorate.advice import AdviceFormat, advise
from quorate.diagnosis.versions import get_etcd_versions, get_kubernetes_versions
from quorate.errors import NoAnswer, Unreachable
from worker.service.health.cluster_health import ClusterHealth, get_process_state, summarize_health
from worker.service.health.cluster_summary import ClusterSummary
from worker.service.health.fleet import FleetSource
from worker.service.json.overview import backup_json, figures_json, finding_json
from worker.service.json.values import to_json_value

RECENT_S = 10.0
SURVEY_WAIT_S = 8.0
POLL_S = 0.1


async def read_cluster_json(source: FleetSource, name: str, format_advice: AdviceFormat) -> dict[str, Any]:
    """Describe a cluster from a recent survey of the daemon. If that takes too long, use the last one."""
    asked_at = time.time()

    def is_survey_recent() -> bool:
        fleet = source.get_fleet()
        return name in fleet.surveys and asked_at - fleet.clusters[name].surveyed_at <= RECENT_S

    source.request_survey(name)
    with suppress(TimeoutError):
        async with asyncio.timeout(SURVEY_WAIT_S):
            while not is_survey_recent():  # noqa: ASYNC110 - another thread publishes it
                await asyncio.sleep(POLL_S)
    fleet = source.get_fleet()
    if (health := fleet.find_health(name)) is None:
        raise Unreachable(f"the daemon has not inspected the nodes of {name} yet", next=advise("inspect", name))
    return cluster_health_json(health, format_advice, fleet.clusters[name])


def cluster_health_json(
    health: ClusterHealth, format_advice: AdviceFormat, latest: ClusterSummary | None = None
) -> dict[str, Any]:
    """Describe a survey. `latest` has the figures that the daemon has observed since."""
    survey, summary = health.survey, latest or summarize_health(health)
    now = time.time() if latest else summary.surveyed_at
    return {
        **figures_json(summary, now),
        "cluster_id": survey.cluster_id,
        "cluster_ids": list(survey.cluster_ids),
        "versions": {
            "etcd": get_etcd_versions(health.context),
            "kubernetes": get_kubernetes_versions(health.context),
        },
        "kubernetes_nodes": survey.known_vitals.nodes,
        "members": [member_json(health, name) for name in survey.etcd],
        "backups": [backup_json(each, now) for each in reversed(survey.manifests)],
        "older_backups": survey.backups.older_count,
        "store_error": survey.store_error or None,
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
        if reason := health.survey.read_errors.get(name):
            fields |= {"error": reason}
    vitals = health.survey.known_vitals.members.get(name)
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
        return {
            "reachable": False,
            "error": node.reason if node else "" if settings.has_nodes else "the inventory has no `ssh`",
        }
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
