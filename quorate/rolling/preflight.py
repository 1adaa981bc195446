"""The plan and gates of `quorate preflight`, and the verdict on what it measures. It changes nothing that lasts."""

import statistics
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal
from urllib.parse import urlsplit

from pydantic import ValidationError

from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput
from quorate.engine.gates import GateRule, GateTable, Override
from quorate.etcd.defragmentation import DEFAULT_QUOTA_BYTES, QUOTA_PART_TIGHT
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import format_mib
from quorate.node.facts.probe import NodeState
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.node.speed_test import SCRATCH_BYTES, DiskSpeed, RoundTrips, find_quantile
from quorate.restore.environment_gates import build_mount_gate, get_quota_bytes

# Judge the speed of disks and networks by what etcd needs, and say what to do.

SYNC_GOOD_S, SYNC_MAX_S, COMMIT_GOOD_S = 0.010, 0.100, 0.025
SYNCS_MIN = 10  # with fewer a percentile says nothing
Verdict = Literal["good", "slow", "unfit", "unknown"]


@dataclass(frozen=True, slots=True)
class RaftTiming:
    heartbeat_s: float = 0.1
    election_s: float = 1.0

    @property
    def round_trip_max_s(self) -> float:
        return self.election_s / 10


@dataclass(frozen=True, slots=True)
class SpeedFigure:
    """One measured figure of one node, with its verdict."""

    node: str
    what: str  # wal-sync | commit | round-trip | write
    p99_s: float | None
    samples: int
    verdict: Verdict
    source: str  # what has written, or the other node
    advice: str = ""


def read_timing(flags: Mapping[str, str]) -> RaftTiming:
    heartbeat, election = flags.get("heartbeat-interval", ""), flags.get("election-timeout", "")
    usual = RaftTiming()
    return RaftTiming(
        int(heartbeat) / 1000 if heartbeat.isdigit() else usual.heartbeat_s,
        int(election) / 1000 if election.isdigit() else usual.election_s,
    )


def judge_sync(node: str, disk: DiskSpeed) -> SpeedFigure:
    took_s = disk.sync_p99_s
    if took_s is None or (disk.syncs < SYNCS_MIN and took_s <= SYNC_MAX_S):
        advice = "too few writes for a figure: measure longer, or add --load"
        return SpeedFigure(node, "wal-sync", None, disk.syncs, "unknown", disk.source, advice)
    if took_s < SYNC_GOOD_S:
        return SpeedFigure(node, "wal-sync", took_s, disk.syncs, "good", disk.source)
    advice = (
        f"etcd needs less than {format_ms(SYNC_GOOD_S)}: find who else writes to this disk, or give etcd (or its "
        "--wal-dir) a disk of its own. A longer election timeout only hides it"
    )
    verdict: Verdict = "unfit" if took_s > SYNC_MAX_S else "slow"
    return SpeedFigure(node, "wal-sync", took_s, disk.syncs, verdict, disk.source, advice)


def judge_disk(node: str, disk: DiskSpeed) -> tuple[SpeedFigure, ...]:
    sync, took_s = judge_sync(node, disk), disk.commit_p99_s
    if took_s is None or sync.verdict == "unknown":
        return (sync,)
    if took_s < COMMIT_GOOD_S:
        return sync, SpeedFigure(node, "commit", took_s, disk.syncs, "good", disk.source)
    cause = "the disk is slow, see its WAL sync"
    if sync.verdict == "good":
        cause = "syncs are fast, so requests or the database are large; `quorate maintain` shrinks the database"
    advice = f"etcd needs less than {format_ms(COMMIT_GOOD_S)}: {cause}"
    return sync, SpeedFigure(node, "commit", took_s, disk.syncs, "slow", disk.source, advice)


def judge_round_trips(node: str, other: str, trips: RoundTrips, timing: RaftTiming) -> SpeedFigure:
    """Judge the distance by the median, and the noise by the 99th percentile."""
    verdict: Verdict = "good"
    advice = ""
    if trips.median_s is None or trips.p99_s is None:
        verdict, advice = "unfit", "no connection is answered: open the peer port between both nodes"
    elif trips.median_s > timing.round_trip_max_s or trips.p99_s >= timing.heartbeat_s:
        verdict = "unfit" if trips.median_s > timing.round_trip_max_s else "slow"
        advice = (
            f"the heartbeat is {format_ms(timing.heartbeat_s)}: take a nearer node, or set on all members "
            "--heartbeat-interval to about the round trip and --election-timeout to ten times that"
        )
    elif trips.lost:
        verdict, advice = "slow", f"{trips.lost} connections got no answer: look for packet loss between both nodes"
    return SpeedFigure(node, "round-trip", trips.p99_s, len(trips.times_s) + trips.lost, verdict, other, advice)


def format_ms(time_s: float) -> str:
    return f"{1000 * time_s:.0f} ms" if time_s >= 0.001 else "< 1 ms"


# The plan and its gates.

CONNECTIONS = 100
# The smallest load of `etcdctl check perf`, and its limits.
LOAD_WRITES_S, LOAD_VALUE_BYTES = 150, 1300
RATE_PART_MIN, WRITE_MAX_S, DEVIATION_MAX_S = 0.9, 0.5, 0.1


@dataclass(frozen=True, slots=True)
class PreflightPlan:
    """The settings have every measured machine as a member."""

    cluster: str
    settings: Cluster
    seen: ClusterState
    measured: tuple[str, ...]
    duration_s: float
    load: bool = False

    @property
    def directory(self) -> str:
        return self.settings.etcd.wal_dir or self.settings.etcd.data_dir

    @property
    def paths(self) -> tuple[tuple[str, str], ...]:
        """Both directions between each measured machine and every other."""
        names = [each.name for each in self.settings.members]
        pairs = ((one, other) for one in names for other in names if one != other)
        return tuple(pair for pair in pairs if pair[0] in self.seen.reachable and {*pair} & {*self.measured})

    @property
    def timing(self) -> RaftTiming:
        nodes = (node for name, node in self.seen.reachable.items() if name in self.seen.answering)
        units = (node.units.get(self.settings.etcd.process) for node in nodes)
        return next((read_timing(unit.flags) for unit in units if unit), RaftTiming())

    def get_member(self, name: str) -> Member:
        return self.settings.member(name, self.cluster)

    def find_program(self, name: str) -> str:
        """Return the etcd that is installed on a node; "" if it has none, or only an image."""
        found = find_etcd_program(self.settings, self.seen.reachable.get(name, NodeState()))
        return found if found.startswith("/") else ""

    def describe(self) -> Iterator[str]:
        for name in self.measured:
            writer = "a scratch etcd" if self.find_program(name) else "dd"
            scratch = f"{writer} writes beside {self.directory}, and its files are removed"
            yield f"{name}: {'its own histograms are read' if name in self.seen.answering else scratch}"
        if self.paths:
            yield f"{CONNECTIONS} connections to the peer port, in each of {len(self.paths)} directions"
        if self.load:
            yield f"{LOAD_WRITES_S} writes a second to the cluster; their keys are deleted"


def add_machines(settings: Cluster, hosts: Sequence[str]) -> Cluster:
    """Add machines that the inventory lacks, each named by its host and with the ports of the first member."""
    first, known = (
        settings.members[0],
        {host: each.name for each in settings.members for host in (each.name, *each.hosts)},
    )

    def build(host: str) -> Member:
        if host in known:
            raise BadInput(f"{host} is the member {known[host]}: name it without --host")
        peer, client = (
            f"{url.scheme}://{f'[{host}]' if ':' in host else host}:{url.port}"
            for url in map(urlsplit, (first.peer_urls[0], first.client_urls[0]))
        )
        try:
            return Member(name="new", host=host, peer_urls=(peer,), client_urls=(client,)).model_copy(
                update={"name": host}
            )
        except ValidationError as error:
            raise BadInput(f"{host!r} is no host name and no address") from error

    return settings.model_copy(update={"members": (*settings.members, *map(build, dict.fromkeys(hosts)))})


def judge_load(name: str, times_s: Sequence[float], duration_s: float) -> SpeedFigure:
    rate, slowest_s = len(times_s) / duration_s, max(times_s, default=0.0)
    good = (
        rate >= RATE_PART_MIN * LOAD_WRITES_S
        and slowest_s <= WRITE_MAX_S
        and statistics.pstdev(times_s) <= DEVIATION_MAX_S
    )
    advice = (
        f"{rate:.0f} of {LOAD_WRITES_S} writes a second, the slowest took {format_ms(slowest_s)}: if disks and "
        "network are good, the members lack processor time"
    )
    return SpeedFigure(
        name,
        "write",
        find_quantile(times_s, 0.99),
        len(times_s),
        "good" if good else "slow",
        "load",
        "" if good else advice,
    )


def check_production(plan: PreflightPlan) -> str:
    is_production = plan.settings.environment == "production"
    return "--load writes to a cluster of `environment: production`" if plan.load and is_production else ""


def check_quorum(plan: PreflightPlan) -> str:
    return "--load needs a cluster that takes writes" if plan.load and not plan.seen.has_quorum else ""


def check_room(plan: PreflightPlan) -> str:
    found = [
        f"{format_mib(free)} are free on {name}, a scratch etcd needs {format_mib(SCRATCH_BYTES)}"
        for name, node in plan.seen.reachable.items()
        if name in plan.measured and name not in plan.seen.answering
        if (free := node.spaces.get(plan.directory, SCRATCH_BYTES)) < SCRATCH_BYTES
    ]
    history_bytes = int(2 * LOAD_WRITES_S * LOAD_VALUE_BYTES * plan.duration_s)
    for name, each in plan.seen.answering.items() if plan.load else ():
        quota_bytes = get_quota_bytes(plan.settings, plan.seen, name, plan.seen.reachable.get(name, NodeState()))
        if each.db_bytes + history_bytes > QUOTA_PART_TIGHT * (quota_bytes or DEFAULT_QUOTA_BYTES):
            found.append(f"{format_mib(history_bytes)} of writes would nearly fill the quota of {name}")
    return "; ".join(found)


PREFLIGHT_GATES: GateTable[PreflightPlan] = (
    GateRule("production-load", check_production, Override.ALLOWED),
    GateRule("no-quorum", check_quorum, Override.NEVER),
    build_mount_gate(lambda plan: (plan.seen, plan.measured)),
    GateRule("no-room", check_room, Override.NEVER),
)
