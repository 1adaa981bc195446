"""Judge a cluster during a drill: whether it is in a steady state, and which effects a fault has on it."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.common.actor_names import is_automatic
from quorate.common.errors import NoAnswer
from quorate.common.quantities import format_count
from quorate.engine.recovery_times import Check
from quorate.etcd.consistency_checks import get_scan_limit_bytes
from quorate.etcd.members import EtcdStatus, HashKV, compute_quorum

# Check that a cluster is in a steady state, before a drill and after each stage.


@dataclass(frozen=True, slots=True)
class ClusterReadings:
    """The answers of all members and API servers."""

    members: Mapping[str, EtcdStatus | NoAnswer] = field(default_factory=dict)
    reads: Mapping[str, str] = field(default_factory=dict)  # "" if a linearizable read succeeded
    hashes: Mapping[str, HashKV | NoAnswer] = field(default_factory=dict)
    uncompared: str = ""  # why no hashes were requested
    apis: Mapping[str, str] = field(default_factory=dict)  # "" if it is ready

    @property
    def answering(self) -> dict[str, EtcdStatus]:
        return {name: each for name, each in self.members.items() if isinstance(each, EtcdStatus)}


def run_steady_checks(wanted: Iterable[str], readings: ClusterReadings, when: str) -> tuple[Check, ...]:
    """Run the checks; `when` is the prefix of their ids, such as "before" or the stage."""
    return tuple(STEADY_CHECKS[each](f"{when}: {each}", readings) for each in wanted)


def _check_quorum(id_: str, readings: ClusterReadings) -> Check:
    leaders = {each.leader for each in readings.answering.values() if each.leader}
    through = [name for name, why in readings.reads.items() if not why]
    good = len(leaders) == 1 and len(through) >= compute_quorum(len(readings.members))
    seen = f"{format_count(len(leaders), 'leader')}, reads through {', '.join(through) or 'no member'}"
    return Check(id_, "one leader, and linearizable reads through a majority", seen, good)


def _check_every_member(id_: str, readings: ClusterReadings) -> Check:
    silent = [f"{name}: {why}" for name, why in readings.reads.items() if why]
    learners = [f"{name} is a learner" for name, each in readings.answering.items() if each.learner]
    wrong = (*silent, *learners)
    count = f"{len(readings.reads) - len(silent)} of {len(readings.reads)}"
    return Check(id_, f"reads through all {len(readings.reads)}", "; ".join(wrong) or count, not wrong)


def _check_no_alarms(id_: str, readings: ClusterReadings) -> Check:
    armed = sorted({kind for each in readings.answering.values() for _, kind in each.alarms})
    if not readings.answering:
        return Check(id_, "none", "no member answers", None)
    return Check(id_, "none", ", ".join(armed) or "none", not armed)


def explain_uncompared(size_bytes: int, compare_mib: int | None, actor: str) -> str:
    """Say why the members must not hash their data; "" if they may. A person has read that in the plan."""
    most_bytes = get_scan_limit_bytes(compare_mib)
    if size_bytes <= most_bytes or (compare_mib is None and not is_automatic(actor)):
        return ""
    return (
        f"not compared: the database has {size_bytes >> 20} MiB, at most {most_bytes >> 20} MiB are compared "
        "(backup.compare_mib)"
    )


def _check_same_data(id_: str, readings: ClusterReadings) -> Check:
    """Compare the hashes of all members. They are only comparable after compaction to the same revision."""
    expected = "the same HashKV on every member at one revision"
    if readings.uncompared:
        return Check(id_, expected, readings.uncompared, None)
    said = {name: each for name, each in readings.hashes.items() if isinstance(each, HashKV)}
    silent = [f"{name}: {each}" for name, each in readings.hashes.items() if isinstance(each, NoAnswer)]
    if silent or len({each.compact_revision for each in said.values()}) > 1:
        return Check(id_, expected, "; ".join(silent) or "the members are compacted up to different revisions", False)
    values = {each.hash for each in said.values()}
    seen = ", ".join(f"{name} {each.hash} at {each.revision}" for name, each in said.items())
    return Check(id_, expected, seen or "no member was asked", len(values) == 1)


def _check_every_apiserver(id_: str, readings: ClusterReadings) -> Check:
    silent = [why for why in readings.apis.values() if why]
    count = f"{len(readings.apis) - len(silent)} of {len(readings.apis)}"
    return Check(id_, f"all {len(readings.apis)} are ready", "; ".join(silent) or count, not silent)


STEADY_CHECKS: Mapping[str, Callable[[str, ClusterReadings], Check]] = {
    "quorum": _check_quorum,
    "every-member": _check_every_member,
    "no-alarms": _check_no_alarms,
    "same-data": _check_same_data,
    "every-apiserver": _check_every_apiserver,
}


# Judge the effects of a fault from repeated observations of all members.


@dataclass(frozen=True, slots=True)
class FaultObservation:
    """One observation of all members. Text says why a read or write failed; "" means success.

    `wrote` is a write through any member, `refused` one through the victim; None: not tried.
    """

    at: float
    members: Mapping[str, EtcdStatus | NoAnswer] = field(default_factory=dict)
    reads: Mapping[str, str] = field(default_factory=dict)
    refused: str | None = None
    wrote: str | None = None

    def leader(self, victim: str) -> str:
        """Return the member that a majority follows, if it is not the victim; else ""."""
        rest = {name: each for name, each in self.members.items() if isinstance(each, EtcdStatus) and name != victim}
        leads = next((name for name, each in rest.items() if each.leads), "")
        followed = [name for name, each in rest.items() if leads and each.leader == rest[leads].member_id]
        return leads if len(followed) >= compute_quorum(len(self.members)) else ""

    def serves(self, victim: str) -> tuple[str, ...]:
        return tuple(name for name, why in self.reads.items() if not why and name != victim)


def run_fault_checks(
    wanted: Iterable[str], victim: str, looks: Sequence[FaultObservation], when: str
) -> tuple[Check, ...]:
    return tuple(FAULT_CHECKS[each](f"{when}: {each}", victim, looks) for each in wanted)


def find_stop_condition(looks: Sequence[FaultObservation], fail_s: float) -> str:
    """Return the stop condition that holds now, or "": no member has accepted a write for longer than `fail_s`."""
    if not looks:
        return ""
    good = [look.at for look in looks if not look.wrote]
    since = max(good, default=looks[0].at)
    silent_s = looks[-1].at - since
    return f"no member accepted a write for {silent_s:.0f} s: {looks[-1].wrote}" if silent_s > fail_s else ""


def _check_another_leader(id_: str, victim: str, looks: Sequence[FaultObservation]) -> Check:
    """Check that another leader was observed, and when it was first seen."""
    expected = f"a majority follows a leader other than {victim}"
    first = next(((look.at, name) for look in looks if (name := look.leader(victim))), None)
    if first is None:
        return Check(id_, expected, "none was seen", False)
    at, name = first
    return Check(id_, expected, f"{name}, {at - looks[0].at:.1f} s after the first observation", True)


def _check_majority_serves(id_: str, victim: str, looks: Sequence[FaultObservation]) -> Check:
    """Check the reads at the last observation. The probe measures how long it took."""
    last = looks[-1] if looks else FaultObservation(0.0)
    through, needed = last.serves(victim), compute_quorum(len(last.members))
    expected = f"linearizable reads through at least {needed} members other than {victim}, at the last observation"
    return Check(id_, expected, ", ".join(through) or "through no member", bool(looks) and len(through) >= needed)


def _check_minority_refuses(id_: str, victim: str, looks: Sequence[FaultObservation]) -> Check:
    tried = [look.refused for look in looks if look.refused is not None]
    taken = [why for why in tried if not why]
    expected = f"no write succeeds through {victim}"
    if not tried:
        return Check(id_, expected, "no write was tried", None)
    return Check(id_, expected, f"{len(tried) - len(taken)} of {len(tried)} refused: {tried[-1]}", not taken)


FAULT_CHECKS: Mapping[str, Callable[[str, str, Sequence[FaultObservation]], Check]] = {
    "another-leader": _check_another_leader,
    "majority-serves": _check_majority_serves,
    "minority-refuses": _check_minority_refuses,
}
