"""The latencies of members and API servers, and whether the disk of a member is overloaded."""

import re
from dataclasses import dataclass, field
from math import inf

# Figures that `quorate inspect` shows beside a survey: latencies of members, API servers, number of nodes.

FSYNC = "etcd_disk_wal_fsync_duration_seconds"
COMMIT = "etcd_disk_backend_commit_duration_seconds"
PEER = "etcd_network_peer_round_trip_time_seconds"
BUCKET = re.compile(rf'^({FSYNC}|{COMMIT}|{PEER})_bucket{{(?:To="([0-9a-f]+)",)?le="([^"]+)"}} (\S+)$', re.MULTILINE)
QUOTA_METRIC = "etcd_server_quota_backend_bytes"
DATABASE_METRICS = (QUOTA_METRIC, "etcd_debugging_mvcc_compact_revision")
DATABASE_SAMPLE = re.compile(
    rf"\n({'|'.join(DATABASE_METRICS)}) ([0-9]{{1,20}}(?:\.[0-9]+)?(?:e\+[0-9]{{2}})?)$", re.MULTILINE
)
NODE_RECORDS = "/registry/minions"  # where kube-apiserver stores its nodes by default
HistogramBuckets = tuple[
    tuple[float, float], ...
]  # (bound in seconds, count up to it), rising; the last bound is infinite


@dataclass(frozen=True, slots=True)
class DatabaseFigures:
    """What the metrics of a member tell about its database; 0 if they do not."""

    quota_bytes: int = 0
    compact_revision: int = 0


@dataclass(frozen=True, slots=True)
class MemberLatencies:
    """Latencies of one member since its start: fsync of the WAL, commit to the database, round trip to each peer."""

    fsyncs: HistogramBuckets = ()
    commits: HistogramBuckets = ()
    peers: dict[str, HistogramBuckets] = field(default_factory=dict)  # by the peer's member id
    database: DatabaseFigures = DatabaseFigures()  # from the same answer

    @property
    def fsync_p99_s(self) -> float | None:
        return estimate_p99_s(self.fsyncs)

    @property
    def commit_p99_s(self) -> float | None:
        return estimate_p99_s(self.commits)

    @property
    def peer_p99_s(self) -> float | None:
        """99th percentile to the slowest peer."""
        return find_slowest_s(self.peers, 0.99)

    @property
    def peer_median_s(self) -> float | None:
        """Usual round trip to the slowest peer; hours in which a peer was away do not change a median."""
        return find_slowest_s(self.peers, 0.5)


def find_slowest_s(peers: dict[str, HistogramBuckets], part: float) -> float | None:
    return max(
        (took for each in peers.values() if (took := estimate_quantile_s(each, part)) is not None), default=None
    )


@dataclass(frozen=True, slots=True)
class ClusterVitals:
    """Figures of one cluster. Those that did not arrive in time are missing: no decision depends on them."""

    members: dict[str, MemberLatencies] = field(default_factory=dict)
    apis: dict[str, str] = field(default_factory=dict)  # version by URL
    nodes: int | None = None  # number that have registered with Kubernetes
    silent_apis: tuple[str, ...] = ()  # URLs that did not answer in time
    has_v2_keys: dict[str, bool] = field(default_factory=dict)  # by member


def parse_database_figures(text: str) -> DatabaseFigures:
    samples = dict(DATABASE_SAMPLE.findall(f"\n{text}"))
    return DatabaseFigures(*(int(float(samples.get(name, 0))) for name in DATABASE_METRICS))


def estimate_quantile_s(buckets: HistogramBuckets, part: float) -> float | None:
    """Estimate a quantile like histogram_quantile: values are spread evenly in a bucket. None without values.

    A quantile above the last finite bound is returned as that bound.
    """
    if not buckets or (total := buckets[-1][1]) <= 0:
        return None
    wanted, low, before = part * total, 0.0, 0.0
    for bound, count in buckets:
        if count >= wanted:
            return low if bound == inf else low + (bound - low) * (wanted - before) / ((count - before) or 1)
        low, before = bound, count
    return low


def estimate_p99_s(buckets: HistogramBuckets) -> float | None:
    return estimate_quantile_s(buckets, 0.99)


def subtract_buckets(now: HistogramBuckets, before: HistogramBuckets) -> HistogramBuckets:
    """Return what was counted between two readings; all of `now` if the member has restarted meanwhile."""
    if len(before) != len(now) or (now and now[-1][1] < before[-1][1]):
        return now
    return tuple((bound, count - earlier) for (bound, count), (_, earlier) in zip(now, before, strict=True))


def parse_latencies(text: str) -> MemberLatencies:
    """Parse latencies. A missing metric is empty: a single member has no peers."""
    found: dict[tuple[str, str], HistogramBuckets] = {}
    for what, peer, bound, count in BUCKET.findall(text):
        found[what, peer] = (*found.get((what, peer), ()), (float(bound), float(count)))
    return MemberLatencies(
        found.get((FSYNC, ""), ()),
        found.get((COMMIT, ""), ()),
        {peer: buckets for (what, peer), buckets in found.items() if what == PEER},
    )


# Detect that a member's disk is overloaded by comparing its WAL fsync time with the time before.

WINDOW_S = 2.0  # between two readings
BEFORE_S = 2.0  # how long a member is observed before it sends, if its usual time is not known
FSYNCS_MIN = 8  # with fewer the mean is meaningless
SLOWDOWN_FACTOR = 2.0  # above it a disk counts as slow
SLOW_FSYNC_S = 0.010  # etcd's own limit for a disk. Below it no disk is slow: a rise from 0.5 to 1 ms is noise
HALVINGS = 3  # of the stream's rate; if the disk is still slow after them, the stream is stopped


@dataclass(frozen=True, slots=True)
class DiskStats:
    """Counters of a member since its start."""

    fsyncs: int
    fsyncs_s: float  # sum of all
    defragmenting: bool = False
    quota_bytes: int = 0  # of the database; 0 = unknown


NO_FSYNCS = DiskStats(0, 0.0)


def has_enough_fsyncs(before: DiskStats, now: DiskStats) -> bool:
    """Tell whether there are enough fsyncs for a mean; after a restart of the member the counter is lower."""
    return now.fsyncs - before.fsyncs >= FSYNCS_MIN


def compute_mean_fsync_s(before: DiskStats, now: DiskStats) -> float:
    return (now.fsyncs_s - before.fsyncs_s) / (now.fsyncs - before.fsyncs)


def compute_usual_fsync_s(before: DiskStats, now: DiskStats) -> float | None:
    """Return the usual fsync time, without a stream.

    If there were few writes, use the mean since the member's start; None if that has too few too.
    """
    for since in (before, NO_FSYNCS):
        if has_enough_fsyncs(since, now):
            return compute_mean_fsync_s(since, now)
    return None


def is_disk_slow(usual: float | None, mean: float) -> bool:
    return usual is not None and mean >= max(SLOWDOWN_FACTOR * usual, SLOW_FSYNC_S)
