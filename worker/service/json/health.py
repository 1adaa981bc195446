"""The answer of `quorate inspect`."""

import asyncio
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from quorate.common.advice import advise
from quorate.common.errors import NoAnswer, Unreachable
from quorate.diagnosis.config_advice import get_etcd_versions, get_kubernetes_versions
from worker.service.answer import ABSENT, Answer, to_json_value
from worker.service.diagnosis.cluster_health import ClusterHealth, get_process_state, summarize_health
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.diagnosis.fleet import FleetSource
from worker.service.json.overview import BackupSummary, ClusterFigures, build_backup_summary, build_cluster_figures
from worker.service.shared_answers import FindingAnswer, build_finding_answer

RECENT_S = 10.0
SURVEY_WAIT_S = 8.0
POLL_S = 0.1


class RunningVersions(Answer):
    etcd: Mapping[str, str]
    """The version of each member, by its name."""
    kubernetes: Mapping[str, str]
    """The version of each API server, by its URL."""


class MemberAnswer(Answer):
    name: str
    """The name of the member."""
    healthy: bool
    """True if a linearizable read through this member succeeded."""
    error: str = ABSENT
    """Why the member does not answer or serves no reads."""
    role: str = ABSENT
    """One of `leader`, `follower`, `learner` or `no leader`."""
    behind: int = ABSENT
    """The number of revisions by which it is behind."""
    cluster_id: str = ABSENT
    """The id of the cluster that it belongs to."""
    member_id: str = ABSENT
    """Its own id in that cluster."""
    leader: str = ABSENT
    """The id of the leader that it follows. It is empty if it knows none."""
    learner: bool = ABSENT
    """True if it has no vote yet."""
    version: str = ABSENT
    """Its version of etcd."""
    storage_version: str = ABSENT
    """The version of its files. etcd reports this from 3.6 on."""
    shares_address: bool = ABSENT
    """True if the answer came from one address of all members."""
    downgrade_target: str = ABSENT
    """The version at which a downgrade holds the cluster, if one is enabled."""
    revision: int = ABSENT
    """The newest revision that it has."""
    raft_term: int = ABSENT
    """Its Raft term, which rises with each election."""
    raft_index: int = ABSENT
    """The index of its last committed Raft entry."""
    raft_applied: int = ABSENT
    """The index of the last Raft entry that it has applied."""
    db_bytes: int = ABSENT
    """The size of its database file."""
    db_in_use_bytes: int = ABSENT
    """The part of that file that holds data. A defragmentation frees the rest."""
    quota_bytes: int = ABSENT
    """The size at which etcd refuses writes. It is 0 if etcd does not report it, as before 3.6."""
    alarms: Sequence[tuple[str, str]] = ABSENT
    """The alarms of the cluster. Each is a pair of a member id and `NOSPACE` or `CORRUPT`."""
    errors: Sequence[str] = ABSENT
    """The errors that etcd reports in its status."""
    members: Sequence[Mapping[str, Any]] = ABSENT
    """The member list as this member knows it."""
    fsync_p99_s: float | None
    """The 99th percentile of the time to sync its log to the disk."""
    commit_p99_s: float | None
    """The 99th percentile of the time to commit to its database."""
    peer_p99_s: float | None
    """The 99th percentile of the round trip to other members."""
    node: Mapping[str, Any]
    """What SSH shows. `reachable` says whether the node answers, and `error` why not. `claim` names the operation
    that has claimed the node, and `units` has the state of each process."""
    machine: Mapping[str, Any] | None
    """The resources of the node: `cpus`, `memory_bytes` and `disk_free_bytes`. `certificate` has the `path` and the
    `days_left` of the certificate that expires first."""


class InspectionAnswer(ClusterFigures, heading="quorate inspect"):
    """The object has [the state of a cluster](#the-state-of-a-cluster) and these fields."""

    cluster_id: str
    """The id that the members report."""
    cluster_ids: Sequence[str]
    """Every cluster id that a member reports. If there are several, the members belong to different clusters."""
    versions: RunningVersions
    """The versions that run now."""
    kubernetes_nodes: int | None
    """The number of Kubernetes nodes, above 4 MiB as of the newest backup. It is null if that is unknown."""
    members: Sequence[MemberAnswer]
    """One object for each member. A member that does not answer lacks the fields that etcd reports."""
    backups: Sequence[BackupSummary]
    """The newest [backups](#a-backup-in-an-overview), with the newest first."""
    older_backups: int
    """The number of older backups that are not in that list."""
    store_error: str | None
    """Why the store could not be read."""
    findings: Sequence[FindingAnswer]
    """The [findings](#a-finding) about the cluster."""
    advice: Sequence[FindingAnswer]
    """[Findings](#a-finding) of the level `NOTE`. They do not change the exit code."""


async def read_recent_inspection(source: FleetSource, name: str) -> InspectionAnswer:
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
    return build_inspection_answer(health, fleet.clusters[name])


def build_inspection_answer(health: ClusterHealth, latest: ClusterSummary | None = None) -> InspectionAnswer:
    """Describe a survey. `latest` has the figures that the daemon has observed since."""
    survey, summary, context = health.survey, latest or summarize_health(health), health.context
    now = time.time() if latest else summary.surveyed_at
    return InspectionAnswer(
        **vars(build_cluster_figures(summary, now)),
        cluster_id=survey.cluster_id,
        cluster_ids=survey.cluster_ids,
        versions=RunningVersions(etcd=get_etcd_versions(context), kubernetes=get_kubernetes_versions(context)),
        kubernetes_nodes=survey.known_vitals.nodes,
        members=[build_member_answer(health, name) for name in survey.etcd],
        backups=[build_backup_summary(each, now) for each in reversed(survey.manifests)],
        older_backups=survey.backups.older_count,
        store_error=survey.store_error or None,
        findings=[build_finding_answer(each) for each in health.findings],
        advice=[build_finding_answer(each) for each in health.notes],
    )


def build_member_answer(health: ClusterHealth, name: str) -> MemberAnswer:
    etcd, vitals = health.survey.etcd[name], health.survey.known_vitals.members.get(name)
    member = MemberAnswer(
        name=name,
        healthy=name in health.survey.reads,
        fsync_p99_s=vitals.fsync_p99_s if vitals else None,
        commit_p99_s=vitals.commit_p99_s if vitals else None,
        peer_p99_s=vitals.peer_p99_s if vitals else None,
        node=node_json(health, name),
        machine=machine_json(health, name),
    )
    if isinstance(etcd, NoAnswer):
        member.error = etcd.reason
    else:
        member.update(role=health.get_member_role(name), behind=health.get_revision_lag(name), **to_json_value(etcd))
        member.error = health.survey.read_errors.get(name) or ABSENT
    return member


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
