"""The answer of `quorate status`, and the objects that `quorate inspect` shares with it."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from worker.service.answer import Answer, to_json_value
from worker.service.diagnosis.cluster_summary import ClusterSummary, NewestBackup
from worker.service.diagnosis.overview import Overview
from worker.service.json.open_operation import RunningOperation, build_running_operation
from worker.service.shared_answers import FindingAnswer, build_finding_answer

if TYPE_CHECKING:
    from quorate.backup.catalogue import Manifest


class FigureAges(Answer):
    members_s: int | None
    """The time since the members were asked. It is the age of `quorum` and `rpo_now`."""
    store_s: int | None
    """The time since the backups were listed."""
    nodes_s: int | None
    """The time since the nodes were inspected over SSH."""


class QuorumAnswer(Answer):
    state: str
    """One of `holds`, `lost`, `unknown`, or `impostor` if the members that serve are not the original cluster."""
    holds: bool
    """True if the members that answer have a quorum."""
    answering: int
    """The number of members that answer."""
    needed: int
    """The number of voters that a quorum needs."""
    voters: int
    """The number of voters in the cluster."""


class LossBounds(Answer):
    least_s: float
    """The restore loses at least this time span."""
    most_s: float
    """The restore loses at most this time span."""


class ChangeLogAnswer(Answer):
    behind_s: float | None
    """The store has every write that is older than this, heartbeats aside."""
    stored_revision: int | None
    """The newest revision in the store."""
    spooled_bytes: int | None
    """The size of the segments that wait on the state disk."""
    reported_s: float | None
    """The time since the daemon reported."""


class LastProof(Answer):
    at: datetime | None
    """The time of that proof."""
    age_s: int | None
    """The age of that proof."""
    objective_s: float | None
    """The greatest age that the inventory allows."""


class ClusterFigures(Answer, heading="The state of a cluster"):
    cluster: str
    environment: str
    """The `environment` of the cluster in the inventory."""
    labels: Mapping[str, str]
    """The `labels` of the cluster in the inventory."""
    state: str
    """The overall state: `OK`, `WARN` or `FAIL`. If the figures come from [the daemon](docs/operate/fleet.md), it can
    also be `unknown`."""
    unknown: Sequence[str]
    """Sentences about what the daemon has not observed yet, or too long ago. If there is one, the state is `unknown`
    or `FAIL`."""
    age: FigureAges
    """How old the figures are. A field is null if that part has not been observed yet."""
    quorum: QuorumAnswer
    """Whether enough members answer."""
    rpo_now: LossBounds | None
    """How many seconds of writes a restore of the newest backup, or of the newest moment of the change log, would
    lose now. etcd records no times, so Quorate gives two bounds."""
    change_log: ChangeLogAnswer | None
    """What the daemon on this machine has reported about the change log, or else what the store shows. It is null
    without `backup.continuous`. A field is null if it is unknown."""
    restore_proof: LastProof | None
    """The last proof that a backup can be restored. It is null if there is none and the inventory asks for none."""


def build_cluster_figures(cluster: ClusterSummary, now: float) -> ClusterFigures:
    members_s, store_s, nodes_s = (
        max(0, round(now - at)) if at else None
        for at in (cluster.quorum.observed_at, cluster.store.observed_at, cluster.surveyed_at)
    )
    proved_at, objective_s = cluster.store.proved_at, cluster.proof_objective_s
    proof_age_s = round(now - proved_at.timestamp()) if proved_at else None
    return ClusterFigures(
        cluster=cluster.name,
        environment=cluster.environment,
        labels=cluster.labels,
        state=cluster.state,
        unknown=cluster.unknown_reasons,
        age=FigureAges(members_s=members_s, store_s=store_s, nodes_s=nodes_s),
        quorum=QuorumAnswer.build_from(cluster.quorum),
        rpo_now=LossBounds(**to_json_value(cluster.loss)) if cluster.loss else None,
        change_log=ChangeLogAnswer.build_from(cluster.change_log) if cluster.change_log else None,
        restore_proof=(
            LastProof(at=proved_at, age_s=proof_age_s, objective_s=objective_s) if proved_at or objective_s else None
        ),
    )


class BackupSummary(Answer, heading="A backup in an overview"):
    snapshot: str
    revision: int
    size_bytes: int
    outcome: str
    """How the backup ended, such as `verified`."""
    age_s: int
    """The time since it was taken."""


def build_backup_summary(backup: Manifest | NewestBackup, now: float) -> BackupSummary:
    return BackupSummary.build_from(backup, snapshot=backup.id, age_s=round(now - backup.created_at.timestamp()))


class ClusterAnswer(ClusterFigures):
    newest_backup: BackupSummary | None
    """The newest [backup](#a-backup-in-an-overview) that counts."""
    backup_has_other_id: bool
    """True if that backup has a different cluster id from the members, as after a restore by hand. It may then be
    from a different cluster."""
    drills: Sequence[object]
    """The last drill of each scenario, and when the next one is due."""
    running: str | None
    """The operation that runs on the cluster now."""
    now: RunningOperation | None
    """What that [running operation](#a-running-operation) waits for."""
    findings: Sequence[FindingAnswer]
    """The [findings](#a-finding) about the cluster."""


def build_cluster_answer(cluster: ClusterSummary, overview: Overview) -> ClusterAnswer:
    status, newest, now = overview.server.statuses.get(cluster.name), cluster.store.newest, overview.get_time(cluster)
    return ClusterAnswer(
        **vars(build_cluster_figures(cluster, now)),
        newest_backup=build_backup_summary(newest, now) if newest else None,
        backup_has_other_id=bool(newest and newest.has_other_id),
        drills=cluster.drills,
        running=overview.server.get_running_operation(cluster.name),
        findings=[build_finding_answer(each) for each in cluster.findings],
        now=build_running_operation(status) if status else None,
    )


class StatusAnswer(Answer, heading="quorate status"):
    """`quorate` without a command prints the same object."""

    daemon: bool
    """True if the daemon runs on this machine, or if the Temporal server answers."""
    fresh: bool
    """True if the nodes were asked for this answer, and false if it is what the daemon knows."""
    clusters: Sequence[ClusterAnswer]
    """One object for each cluster that the filters select, sorted by name. It has [the state of a
    cluster](#the-state-of-a-cluster) and the following fields."""
    findings: Sequence[FindingAnswer]
    """The [findings](#a-finding) about the machine on which Quorate runs."""


def build_status_answer(overview: Overview) -> StatusAnswer:
    return StatusAnswer(
        daemon=overview.has_daemon,
        fresh=not overview.recalled_at,
        clusters=[build_cluster_answer(each, overview) for each in overview.clusters],
        findings=[build_finding_answer(each) for each in overview.machine_findings],
    )
