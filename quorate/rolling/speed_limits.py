"""Judge the speed of disks and networks by what etcd needs, and say what to do."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from quorate.node.speed_test import DiskSpeed, RoundTrips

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
