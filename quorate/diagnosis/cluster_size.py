"""Check that members, machines and disks are large enough for what the cluster serves."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from quorate.cluster.outage_causes import DISK_BYTES_MIN, advise_freeing_space
from quorate.common.advice import advise
from quorate.common.quantities import GIB, MIB, format_size
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.etcd.latencies import MemberLatencies
from quorate.etcd.members import EtcdStatus
from quorate.node.data.free_space import compute_staging_bytes

MEMBERS_MAX = 7  # each further member slows writes down and adds no safety
REVISIONS_BEHIND_MAX = 10_000  # beyond this a member receives a whole snapshot instead of the log (snapshot-count)
FRAGMENTED_BYTES_MIN = 256 * MIB  # below this, the free space is not worth a defragmentation
FRAGMENTED_PART = 0.5
ADVISED_PART_MIN = 0.9  # of the recommended memory: firmware reserves a part of it


@dataclass(frozen=True, slots=True)
class ClusterSize:
    """The recommended size for a cluster with fewer Kubernetes nodes than `nodes`."""

    nodes: float
    members: int
    cpus: int
    memory_gib: int


CLUSTER_SIZES = (
    ClusterSize(100, 3, 2, 8),
    ClusterSize(500, 3, 4, 16),
    ClusterSize(1000, 5, 8, 32),
    ClusterSize(3000, 5, 16, 64),
    ClusterSize(float("inf"), 5, 32, 128),
)


def get_advised_size(nodes: int) -> ClusterSize:
    return next(size for size in CLUSTER_SIZES if nodes < size.nodes)


@dataclass(frozen=True, slots=True)
class LatencyLimit:
    """A 99th percentile with its good limit, and the limit at which an alert fires, with the page of that alert."""

    id: str
    what: str
    of: Callable[[MemberLatencies], float | None]
    good_s: float
    bad_s: float
    alert: str


LATENCY_LIMITS = (
    LatencyLimit("fsync-slow", "WAL fsync", lambda m: m.fsync_p99_s, 0.010, 0.100, "EtcdFsyncSlow"),
    LatencyLimit("commit-slow", "backend commit", lambda m: m.commit_p99_s, 0.025, 0.250, "EtcdCommitSlow"),
    LatencyLimit("peer-slow", "the round trip to a peer", lambda m: m.peer_p99_s, 0.050, 0.100, "EtcdPeerSlow"),
)


def diagnose_latency(case: DiagnosisContext) -> Iterator[Finding]:
    """Report slow members. The percentiles count since each member's start; the alerts use the last five minutes."""
    latencies = case.seen.known_vitals.members
    for mark in LATENCY_LIMITS:
        slow = {
            name: took for name, each in sorted(latencies.items()) if (took := mark.of(each)) and took > mark.good_s
        }
        if slow:
            each = ", ".join(f"{name} {1000 * took:.0f} ms" for name, took in slow.items())
            message = f"{mark.what} is slow: {each}"
            evidence = (
                f"99th percentile since the member started; up to {1000 * mark.good_s:.0f} ms is good, above "
                f"{1000 * mark.bad_s:.0f} ms an alert fires; do not restore because of it"
            )
            yield Finding(
                mark.id,
                "NOTE",
                message,
                evidence,
                advise("preflight", case.name, comment="measures it now; causes", then=advise("page", mark.alert)),
            )


def diagnose_disk_space(case: DiagnosisContext) -> Iterator[Finding]:
    """Report disks that have no room for a restore beside the live data, or none for etcd's next log file."""
    data_dir = case.settings.etcd.data_dir
    for name, node in sorted(case.seen.reachable.items()):
        etcd, free = case.seen.answering.get(name), node.spaces.get(data_dir)
        if etcd and free is not None and free < (needed := compute_staging_bytes(etcd.db_bytes)):
            message = f"only {free // MIB} MiB are free at {data_dir}"
            evidence = f"a restore needs {needed // MIB} MiB beside the live data and would be refused"
            advice = case.advise_on_node(name, f"df -h {data_dir}").with_comment("free space, or enlarge the disk")
            if kept_bytes := sum(node.kept.values()):
                condition = (
                    f"if you need none of the data that operations have kept ({format_size(kept_bytes)} here), run"
                )
                advice = advice.with_comment(condition, advise("tidy", case.name, "--older-than", "1m"))
            if free < DISK_BYTES_MIN:
                evidence = "etcd will stop when it needs its next log file"
                yield Finding("disk-low", "FAIL", message, evidence, advice).name_member(name)
            else:
                yield Finding("disk-low", "WARN", message, evidence, advice).name_member(name)


def diagnose_lagging_members(case: DiagnosisContext) -> Iterator[Finding]:
    """Report members far behind the others. Reads through them are outdated."""
    highest = max((etcd.revision for etcd in case.seen.answering.values()), default=0)
    for name, etcd in sorted(case.seen.answering.items()):
        if len(case.seen.cluster_ids) == 1 and highest - etcd.revision > REVISIONS_BEHIND_MAX:
            message = f"{name} is {highest - etcd.revision} revisions behind"
            evidence = (
                f"it has applied revision {etcd.revision}, the highest is {highest}; its disk or its connection "
                "to the leader is slow"
            )
            yield Finding("member-behind", "WARN", message, evidence, advise("page", "EtcdSlowApplies"))


def is_fragmented(etcd: EtcdStatus) -> bool:
    return etcd.db_bytes >= FRAGMENTED_BYTES_MIN and etcd.db_in_use_bytes < FRAGMENTED_PART * etcd.db_bytes


def diagnose_fragmentation(case: DiagnosisContext) -> Iterator[Finding]:
    loose = {
        name: f"{name} uses {etcd.db_in_use_bytes // MIB} of {etcd.db_bytes // MIB} MiB"
        for name, etcd in sorted(case.seen.answering.items())
        if is_fragmented(etcd)
    }
    if loose:
        message = f"more than half of the database is empty: {', '.join(loose.values())}"
        evidence = "every backup and restore also copies the free pages, and they count against the quota"
        yield Finding("fragmented", "NOTE", message, evidence, advise_freeing_space(case.settings, case.name))


def diagnose_member_count(case: DiagnosisContext) -> Iterator[Finding]:
    voters, nodes = len(case.settings.members), case.seen.known_vitals.nodes or 0
    advice = advise("page", "scale", comment="how members are added and removed")
    if voters == 1:
        source = "the change log" if case.settings.backup.continuous else "a backup"
        evidence = f"if its machine is lost, every write that is not yet in {source} is lost"
        yield Finding(
            "members", "NOTE", "with a single member, the loss of one machine is an outage", evidence, advice
        )
    elif voters % 2 == 0:
        message = f"{voters} members tolerate no more lost machines than {voters - 1}"
        evidence = (
            f"every write needs {voters // 2 + 1} of {voters} members; with {voters - 1} members it needs "
            f"{voters // 2}"
        )
        yield Finding("members", "NOTE", message, evidence, advice)
    elif voters > MEMBERS_MAX:
        evidence = (
            f"every write waits for {voters // 2 + 1} disks; {MEMBERS_MAX} members already tolerate the loss of three"
        )
        yield Finding("members", "NOTE", f"{voters} members slow down writes without a benefit", evidence, advice)
    if 1 < voters < (wanted := get_advised_size(nodes).members):
        message = f"{voters} members are few for {nodes} Kubernetes nodes"
        evidence = (
            f"from 500 nodes on {wanted} members are recommended: one can be in maintenance while another fails"
        )
        yield Finding("members-few", "NOTE", message, evidence, advice)


def diagnose_machine_size(case: DiagnosisContext) -> Iterator[Finding]:
    """Report small machines. Only clusters with Kubernetes are checked, since the table is for them."""
    if (nodes := case.seen.known_vitals.nodes) is None:
        return
    size = get_advised_size(nodes)
    small = {
        name: f"{node.cpus} CPUs and {node.memory_bytes / GIB:.0f} GiB"
        for name, node in sorted(case.seen.reachable.items())
        if node.memory_bytes
        and (node.cpus < size.cpus or node.memory_bytes < ADVISED_PART_MIN * size.memory_gib * GIB)
    }
    if small:
        message = f"too small for {nodes} Kubernetes nodes: {group_equal_values(small)}"
        evidence = f"{size.cpus} CPUs and {size.memory_gib} GiB are recommended for etcd alone"
        yield Finding("machine-small", "NOTE", message, evidence, case.advise_on_node(next(iter(small)), "free -h"))


def group_equal_values(found: Mapping[str, str]) -> str:
    """Group names with equal values: `8 GiB on a, b; 4 GiB on c`."""
    said = {what: join_names(name for name, each in found.items() if each == what) for what in found.values()}
    return "; ".join(f"{what} on {names}" for what, names in said.items())
