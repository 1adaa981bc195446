"""The values of the Prometheus metrics, from the catalogue and the operation records."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from itertools import product

from quorate.backup.catalogue import BackupIndex, Manifest, age, find_newest_backup
from quorate.common.errors import NearQuota, NoAnswer
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.etcd.data_loss import LossEstimate
from quorate.etcd.members import EtcdStatus
from quorate.etcd.revision_clock import RevisionSample
from quorate.inventory.daemon_settings import LARGE_FLEET_ABOVE
from quorate.inventory.models import Cluster
from quorate.monitoring.metric_definitions import BACKUP_STATES
from quorate.runbooks.table import FREQUENT_KINDS, list_runbook_names, list_runbooks


@dataclass(frozen=True, slots=True)
class MetricSample:
    """One sample. Its labels are in the order of the metric's definition."""

    name: str
    labels: tuple[str, ...]
    value: float


FENCED_OUTCOME = "fenced"  # by the daemon: a returned node that a restore had left out


@cache
def list_outcomes() -> dict[str, tuple[str, ...]]:
    """List the outcomes of every kind of operation that is counted."""
    runbooks = {each.name: tuple(str(ending.outcome) for ending in each.endings) for each in list_runbooks()}
    return runbooks | {"fence": (FENCED_OUTCOME,)}


def list_kinds_with_zeros(cluster_count: int) -> Collection[str]:
    """List the kinds whose outcomes are exported before they have occurred. All would be 162 series a cluster."""
    return list_outcomes() if cluster_count <= LARGE_FLEET_ABOVE else FREQUENT_KINDS  # alerts need their zeros


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """How one operation ended, read from one file of its record. `why` is its error, or else its findings."""

    cluster: str
    kind: str
    result: str
    began: float
    operation: str = ""
    file: str = ""
    ended: float = 0.0
    why: str = ""
    snapshot: str = ""
    scenario: str = ""  # of a drill with a verdict
    rto_s: float | None = None
    error: str = ""  # the kind of its error
    started: tuple[str, ...] = ()  # the operations that a drill has started
    worse: tuple[tuple[str, str], ...] = ()  # message and next command of what was worse at its end
    damage: tuple[str, ...] = ()  # the keys of the damage that a verification has found


def sample_settings(name: str, cluster: Cluster) -> Iterator[MetricSample]:
    yield MetricSample("quorate_schedule_expected_interval_seconds", (name,), cluster.backup.expected_s)
    yield MetricSample("quorate_backup_encryption_undecided", (name,), float(cluster.backup.is_encryption_undecided))
    if cluster.backup.retention:
        yield MetricSample("quorate_retention_expected_interval_seconds", (name,), cluster.backup.expected_s)
    if cluster.objectives:
        yield MetricSample("quorate_rpo_objective_seconds", (name,), cluster.objectives.rpo)
        yield MetricSample("quorate_rto_objective_seconds", (name,), cluster.objectives.rto)
        if cluster.objectives.restore_proof:
            proof_s = cluster.objectives.restore_proof
            yield MetricSample("quorate_restore_proof_objective_seconds", (name,), proof_s)


def sample_catalogue(name: str, index: BackupIndex, doubted: Mapping[str, str]) -> Iterator[MetricSample]:
    sound = index.sound(doubted)
    latest = find_newest_backup(sound, ())
    verified = [each.created_at.timestamp() for each in sound if each.outcome == "verified"]
    suspect = [each for each in sound if not each.counts and (latest is None or age(each) > age(latest))]
    began = latest.created_at.timestamp() if latest else 0.0
    yield MetricSample("quorate_snapshot_last_success_timestamp_seconds", (name,), began)
    yield MetricSample("quorate_snapshot_last_verified_timestamp_seconds", (name,), max(verified, default=0.0))
    yield MetricSample("quorate_snapshot_suspect_since_success", (name,), len(suspect))
    yield from sample_marks(name, index)
    yield from sample_backup_states(name, index, doubted)
    if latest:
        yield from sample_snapshot(name, latest)


def sample_copy(name: str, store: str, latest: Manifest | None) -> Iterator[MetricSample]:
    began = latest.created_at.timestamp() if latest else 0.0
    yield MetricSample("quorate_copy_last_success_timestamp_seconds", (name, store), began)


def sample_marks(name: str, index: BackupIndex) -> Iterator[MetricSample]:
    standings = [index.standing(each) for each in index.manifests]
    again = [each.verified.timestamp() for each in standings if each.verified]
    restored = [each.restored.timestamp() for each in standings if each.restored]
    yield MetricSample("quorate_snapshot_last_recheck_timestamp_seconds", (name,), max(again, default=0.0))
    yield MetricSample("quorate_snapshot_last_restored_timestamp_seconds", (name,), max(restored, default=0.0))


def sample_backup_states(name: str, index: BackupIndex, doubted: Mapping[str, str]) -> Iterator[MetricSample]:
    marked = {**dict.fromkeys(doubted, "doubted"), **dict.fromkeys(index.quarantined, "quarantined")}
    worth = Counter(marked.get(each.id, each.outcome) for each in index.manifests)
    worth["damaged"] = len(index.damaged)
    for state in BACKUP_STATES:
        yield MetricSample("quorate_snapshots", (name, state), worth[state])


def sample_snapshot(name: str, latest: Manifest) -> Iterator[MetricSample]:
    yield MetricSample("quorate_snapshot_size_bytes", (name, "db"), latest.size_bytes)
    yield MetricSample("quorate_snapshot_size_bytes", (name, "stored"), latest.stored_bytes)
    yield MetricSample("quorate_snapshot_revision", (name,), latest.revision)
    yield MetricSample("quorate_snapshot_duration_seconds", (name,), latest.duration_s)
    if "" in latest.keys:
        yield MetricSample("quorate_snapshot_keys", (name,), latest.keys[""])


def sample_loss(name: str, lost: LossEstimate) -> Iterator[MetricSample]:
    yield MetricSample("quorate_rpo_current_seconds", (name, "least"), lost.least_s)
    yield MetricSample("quorate_rpo_current_seconds", (name, "most"), lost.most_s)


def sample_change_log(
    name: str, every_s: float, follower: FollowerState | None, gap: ChainEnd | None
) -> Iterator[MetricSample]:
    """Sample the change log. Before the follower has reported, it has no known moment, and the rest is absent."""
    complete_at = follower.complete_at if follower and follower.has_backup else 0.0
    yield MetricSample("quorate_log_expected_interval_seconds", (name,), every_s)
    yield MetricSample("quorate_log_complete_timestamp_seconds", (name,), complete_at)
    if follower is None:
        return
    yield MetricSample("quorate_log_behind_revisions", (name,), follower.behind_revisions)
    yield MetricSample("quorate_log_stuck", (name,), float(bool(follower.stuck_reason)))
    yield MetricSample("quorate_log_spooled_bytes", (name,), follower.spooled_bytes)
    yield MetricSample("quorate_log_gap_open", (name,), float(gap is not None and not gap.closed_at))
    yield MetricSample("quorate_log_last_gap_timestamp_seconds", (name,), gap.found_at if gap else 0.0)


def sample_members(name: str, heard: Mapping[str, EtcdStatus | NoAnswer]) -> Iterator[MetricSample]:
    for member, said in heard.items():
        answers = isinstance(said, EtcdStatus)
        yield MetricSample("quorate_target_reachable", (name, member, "etcd"), float(answers))


def sample_revision_clock(name: str, last: RevisionSample | None) -> Iterator[MetricSample]:
    yield MetricSample("quorate_clock_last_tick_timestamp_seconds", (name,), last.heard if last else 0.0)
    if last:
        yield MetricSample("quorate_cluster_revision", (name,), last.revision)


def sample_runs(
    runs: Iterable[RunOutcome],
    clusters: Iterable[str],
    removed: Mapping[tuple[str, str, str], int],
    kinds: Collection[str],
) -> Iterator[MetricSample]:
    """Count runs by outcome. `removed` counts those whose records have expired.

    Every outcome of `kinds` is exported from the first day, so that the first failure shows as a rise.
    """
    ways = [(cluster, kind, outcome) for cluster in clusters for kind in kinds for outcome in list_outcomes()[kind]]
    counts, last = Counter(dict.fromkeys(ways, 0)), dict.fromkeys(ways, 0.0)
    counts.update(removed)
    for run in runs:
        way = (run.cluster, run.kind, run.result)
        counts[way] += 1
        last[way] = max(last.get(way, 0.0), run.began)
    for labels in sorted(counts):
        yield MetricSample("quorate_runs", labels, counts[labels])
        yield MetricSample("quorate_run_last_timestamp_seconds", labels, last.get(labels, 0.0))


def sample_credentials(name: str, expiries: Mapping[str, float]) -> Iterator[MetricSample]:
    for kind, at in expiries.items():
        yield MetricSample("quorate_credential_expiry_timestamp_seconds", (name, kind), at)


def sample_backup_keys(name: str, opens: bool | None) -> Iterator[MetricSample]:  # noqa: FBT001 - None is a third answer
    if opens is not None:
        yield MetricSample("quorate_backup_can_be_opened", (name,), float(opens))


def sample_active_operations(
    clusters: Collection[str],
    active: Iterable[tuple[str, str]],
    held: Iterable[tuple[str, str]],
    awaiting: Iterable[tuple[str, str]] = (),
) -> Iterator[MetricSample]:
    """Count running, held and waiting operations by cluster and kind. A large fleet has zeros only for backups."""
    run, wait, ask = Counter(active), Counter(held), Counter(awaiting)
    kinds = (
        list_outcomes() if len(clusters) <= LARGE_FLEET_ABOVE else list_runbook_names(lambda each: each.stores_backup)
    )
    running = [(cluster, kind) for cluster, kind in run if cluster in clusters and kind in list_outcomes()]
    for labels in dict.fromkeys((*product(clusters, kinds), *running)):
        yield MetricSample("quorate_run_active", labels, run[labels])
        yield MetricSample("quorate_run_held", labels, wait[labels])
        yield MetricSample("quorate_run_awaiting_approval", labels, ask[labels])


def sample_failed_backups(
    last_failures: Iterable[RunOutcome], succeeded: Mapping[str, float]
) -> Iterator[MetricSample]:
    """Sample the last attempt of each cluster: its newest snapshot, or a later backup that failed.

    `succeeded` maps clusters to the start of their newest snapshot.
    """
    failures = {run.cluster: run for run in last_failures}
    for cluster, at in succeeded.items():
        failure = failures.get(cluster)
        began = max(at, failure.began if failure else 0.0)
        yield MetricSample("quorate_snapshot_last_attempt_timestamp_seconds", (cluster,), began)
        is_near_quota = bool(failure and failure.began > at and failure.error == NearQuota.kind)
        yield MetricSample("quorate_snapshot_near_quota", (cluster,), float(is_near_quota))
