"""Estimate the time of each step of a restore, from the size of the data and the measured links."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.backup.catalogue import Manifest
from quorate.engine.approved_plan import Step
from quorate.engine.plan import TimeEstimate
from quorate.link import Link
from quorate.restore.canary_writes import PUTS_IN_FLIGHT, PUTS_PER_S

GIB = 1 << 30
USUAL_COMPRESSION = 0.25  # of a database, if no backup shows it
PROGRAM_COMPRESSION = 0.45


class StepCost(NamedTuple):
    fixed_s: float
    round_trips: int
    s_per_gib: float = 0.0


# The costs by the key of the step are rough values, whose sum `make bench LINK=` compares with a real restore.
# Other steps take their `expected_s`.
STEP_COSTS = {
    **dict.fromkeys(("claim", "bar", "fence", "swap", "admit", "unbar", "release", "forget"), StepCost(0.4, 2)),
    "take": StepCost(0.5, 16, 20),
    "fold": StepCost(1, 10, 15),
    "replay": StepCost(3, 4, 5),
    "stage": StepCost(0.7, 12, 12),
    "compare": StepCost(0.2, 1),
    "list": StepCost(0.3, 16, 1),
    "start": StepCost(1.5, 3, 2),
    "verify": StepCost(0.3, 8, 2),
    "differ": StepCost(0.3, 16, 1),
    "logs": StepCost(0.2, 2),
    "check": StepCost(2, 12),
    "add": StepCost(2.5, 8),  # etcd waits 5 s before each learner but the first
    "join": StepCost(1.5, 5, 6),
    "promote": StepCost(0.3, 8),
    "agree": StepCost(0.3, 40, 4),
}
OWN_DATA_COST = StepCost(0.7, 5, 3)  # of the step `stage`, if the data stays on its node
LINK_GAIN_S = 5.0  # one member starts first only if that saves so much
OTHER_ROUND_TRIPS = 6
PLANNING_COST = StepCost(3, 40)  # from the command to the first step
SENDING_STEPS = ("take", "fold", "stage")  # the first of these in a plan sends the snapshot to the nodes


@dataclass(frozen=True, slots=True)
class RestoreVolume:
    """What a restore has to move."""

    size_bytes: int  # of the database
    stored_bytes: int  # the same, compressed
    nodes: int
    program_bytes: int = 0  # of the restore tools that all nodes together get
    canary_writes: int = 0


def estimate_stored_bytes(size_bytes: int, backups: Sequence[Manifest]) -> int:
    """Estimate the compressed size of a database by the last of the backups."""
    ratio = backups[-1].stored_bytes / max(backups[-1].size_bytes, 1) if backups else USUAL_COMPRESSION
    return round(size_bytes * ratio)


def estimate_restore(steps: Iterable[Step], volume: RestoreVolume, link: Link, store: Link) -> TimeEstimate:
    """Estimate the steps. The download from the store runs beside the uploads, except in a fold."""
    seconds = {}
    for step in steps:
        cost = STEP_COSTS.get(step.key.partition(":")[0], StepCost(step.expected_s, OTHER_ROUND_TRIPS))
        cost = OWN_DATA_COST if step.verb == "nodes.stage_own" else StepCost(0, 0) if step.is_beside else cost
        work_s = cost.fixed_s + cost.s_per_gib * volume.size_bytes / GIB
        seconds[step.key] = work_s + cost.round_trips * link.round_trip_s
    upload_s = link.compute_transfer_s(volume.nodes * volume.stored_bytes)
    download_s = store.compute_transfer_s(volume.stored_bytes)
    sending_s = {"take": upload_s, "fold": download_s + upload_s, "stage": max(download_s, upload_s)}
    sender = next(key for key in SENDING_STEPS if key in seconds)
    seconds[sender] += sending_s[sender]
    seconds["verify"] += volume.canary_writes * (1 / PUTS_PER_S + link.round_trip_s / PUTS_IN_FLIGHT)
    if "bootstrap" in seconds and sender == "stage":  # it reads the backup once more
        seconds["bootstrap"] += download_s
    if "equip" in seconds:
        seconds["equip"] += link.compute_transfer_s(PROGRAM_COMPRESSION * volume.program_bytes)
    return TimeEstimate({key: round(each, 1) for key, each in seconds.items()}, volume.size_bytes, link)


def is_link_the_limit(volume: RestoreVolume, link: Link) -> bool:
    """Tell whether sending the snapshot to the further nodes takes longer than staging it, and is worth saving."""
    further_s = link.compute_transfer_s((volume.nodes - 1) * volume.stored_bytes)
    return further_s > max(LINK_GAIN_S, STEP_COSTS["stage"].s_per_gib * volume.size_bytes / GIB)
