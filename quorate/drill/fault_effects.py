"""Judge the effects of a fault from repeated observations of all members."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from quorate.engine.recovery_times import Check
from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, compute_quorum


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
