"""The time of a restore: estimated for each step in advance, and measured from the receipts of the nodes."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate.backup.catalogue import Manifest
from quorate.common.converge import Receipt
from quorate.common.link import Link
from quorate.common.quantities import GIB
from quorate.engine.approved_plan import Step
from quorate.engine.plan import Plan, TimeEstimate
from quorate.engine.step_results import ApiVerification, Delivery, EtcdVerification, KeyListing, Leftover, NodeRelease
from quorate.etcd.data_loss import LossAccount
from quorate.etcd.key_differences import KeyDifference
from quorate.inventory.distributions import DISTRIBUTIONS, Distribution
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.supervision.supervised_processes import is_stop_command
from quorate.restore.canary_writes import PUTS_IN_FLIGHT, PUTS_PER_S
from quorate.restore.distributions import describe_reinstalled_agents

# The measured outage of a restore, taken from the nodes' receipts instead of request times.


@dataclass(frozen=True, slots=True)
class RestoreMeasurements:
    """Measured values, None if unknown.

    `outage_s` is the time from the first stop to the first linearizable write.
    """

    outage_s: float | None = None
    api_outage_s: float | None = None
    served_revision: int | None = None
    cluster_id: str = ""
    findings: tuple[str, ...] = ()
    hints: tuple[str, ...] = ()  # those of the findings that every restore of a cluster with workers has
    differences: tuple[KeyDifference, ...] | None = None
    undiffered: str = ""
    compared_revision: int = 0


def measure_restore(receipts: Mapping[str, Sequence[Receipt]]) -> RestoreMeasurements:
    """Evaluate the receipts of all steps, by step key."""
    etcd_stop = find_first_stop_time(receipts.get("fence", ()))
    api_stop = find_first_stop_time(receipts.get("fence-api", ()), program=API_SERVER_PROGRAM)
    etcd = EtcdVerification.read(receipts.get("verify", ()))
    api = ApiVerification.read(receipts.get("verify-api", ()))
    distribution = next((each for each in DISTRIBUTIONS if each.id == api.distribution), None)
    released = NodeRelease.read_each((*receipts.get("undo-claim", ()), *receipts.get("release", ())))
    corrections = [each for key in ("endpoint", "record", "roles", "retire") for each in receipts.get(key, ())]
    before, after = KeyListing.read(receipts.get("list", ())), KeyListing.read(receipts.get("differ", ()))
    down = "; ".join(each.down for each in released if each.down)
    hints = (
        (*describe_phantom_pods(api.workers, distribution), *describe_reinstalled_agents(distribution))
        if api.workers
        else ()
    )
    return RestoreMeasurements(
        outage_s=compute_outage_s(etcd_stop, etcd.first_write),
        api_outage_s=compute_outage_s(
            etcd_stop if distribution else api_stop,
            ApiVerification.read(receipts.get("ready", ())).first_write or api.first_write,
        ),
        served_revision=etcd.served_revision,
        cluster_id=etcd.cluster_id,
        findings=(
            *((f"the snapshot contained alarms, which were disarmed: {etcd.disarmed}",) if etcd.disarmed else ()),
            *((f"the keys were not counted: {etcd.uncounted}",) if etcd.uncounted else ()),
            *(describe_unreadable_secrets(api.secrets) if api.secrets else ()),
            *hints,
            *(describe_retired_nodes(api.retired, distribution) if api.retired else ()),
            *(line for each in Leftover.read_each(corrections) for line in (each.left or "").splitlines()),
            *((f"should run, and does not: {down}",) if down else ()),
        ),
        hints=hints,
        differences=after.differs,
        undiffered=(before.unlisted or after.unlisted or "") if after.differs is None else "",
        compared_revision=max(before.listed_at or 0, after.listed_at or 0),
    )


def describe_unsent_objects(receipts: Mapping[str, Sequence[Receipt]], store_refusal: str) -> Iterable[str]:
    delivery = Delivery.read(each for of_step in receipts.values() for each in of_step)
    if reason := store_refusal or delivery.unsent:
        yield (
            "what this operation could not store waits in the state directory, and the daemon sends it later; "
            f"while no store takes writes, new writes to the cluster have no backup: {reason}"
        )
    elif Delivery.read(receipts.get("take", ())).local_copy and not delivery.uploaded:
        yield "the snapshot of the member waits in the state directory until the daemon has sent it to the store"


def describe_unreadable_secrets(said: str) -> Iterable[str]:
    """Report undecryptable Secrets. The usual cause is a change of encryption keys since the snapshot."""
    yield (
        f"some Secrets cannot be decrypted: {said}; append the encryption keys from the time of the snapshot to "
        "the file of --encryption-provider-config on every node, and restart the API servers"
    )


def describe_phantom_pods(workers: str, distribution: Distribution | None) -> Iterable[str]:
    """Report nodes whose kubelets keep pods that are younger than the snapshot, until the kubelets restart."""
    nodes = f"{workers}, and on agents that have joined since" if distribution else workers
    restart = f"systemctl restart {distribution.agent_unit if distribution else 'kubelet'}"
    yield f"pods that are younger than the snapshot may still run; on each of {nodes}: `{restart}`"


def describe_retired_nodes(nodes: str, distribution: Distribution | None) -> Iterable[str]:
    """Report the Nodes of former members. `kubeadm upgrade` refuses while one of them is not ready."""
    warning = ". Keep the Node of a server that has joined again, or it loses its member" if distribution else ""
    yield (
        "the restored data has Nodes of machines that are no members any more. If they stay away: "
        f"`kubectl delete node {nodes}`{warning}"
    )


def find_first_stop_time(receipts: Iterable[Receipt], *, program: str = "") -> float | None:
    """Return when the first stop command started; None if nothing was running.

    If some commands name `program`, only they count: the static pods of controllers stop before the API server.
    """
    stops = [ran for receipt in receipts for ran in receipt.ran if is_stop_command(ran.act) and ran.exit == 0]
    program_stops = [ran for ran in stops if program in ran.act]
    return min((ran.started for ran in program_stops or stops), default=None)


def compute_outage_s(since: float | None, until: float | None) -> float | None:
    return round(until - since, 3) if since is not None and until else None


def measure_client_outage(receipts: Mapping[str, Sequence[Receipt]]) -> float | None:
    """Bound the time in which etcd's clients could not write. They are admitted later than Quorate's own write."""
    stopped_at = find_first_stop_time(receipts.get("fence", ()))
    admitted_at = max((each.started + each.duration_s for each in receipts.get("admit", ())), default=None)
    return round(admitted_at - stopped_at, 3) if stopped_at and admitted_at else None


def close_loss_account(plan: Plan, receipts: Mapping[str, Sequence[Receipt]]) -> LossAccount | None:
    """Add to the plan's account what was written until etcd had stopped; None if an end of it is unknown."""
    stopped_at = max((each.started + each.duration_s for each in receipts.get("fence", ())), default=0.0)
    account = plan.loss or LossAccount(0.0)
    if not plan.follows_setback and (measured := KeyListing.read(receipts.get("differ", ())).loss):
        account = account.narrow(measured)
    account = account.narrow(LossAccount(0.0, ended_before=stopped_at))
    return account if account.began_after and account.ended_before else None


# Estimate the time of each step of a restore, from the size of the data and the measured links.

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
