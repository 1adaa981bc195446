"""Compare two looks at a cluster, and decide what is worse and was not announced."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import Enum, auto

from quorate.comparison.announcements import Announcement
from quorate.comparison.observations import (
    API_STATES,
    MISSING,
    RUNNING,
    STARTING,
    Kind,
    Look,
    Observation,
    parse_time,
)
from quorate.node.facts.certificates import CLOCK_ALLOWANCE_S

# A new certificate begins a little in the past, so it ends that much earlier than one of the same duration.
END_TOLERANCE_S = 2 * CLOCK_ALLOWANCE_S


class Verdict(Enum):
    FINE = auto()
    WORSE = auto()
    STARTING = auto()  # it does not work yet, and may do so by itself
    UNKNOWN = auto()


@dataclass(frozen=True, slots=True)
class Difference:
    """An observation, and what the later look has in its place; None if it has nothing."""

    before: Observation
    after: Observation | None
    verdict: Verdict


def compare_looks(before: Look, after: Look, announced: Iterable[Announcement] = ()) -> tuple[Difference, ...]:
    """Return everything that is not known to be as good as before, or as announced."""
    announcements = tuple(announced)
    later = {each.key: each for each in after.observations}
    found = []
    for old in before.observations:
        new, covering = later.get(old.key), [each for each in announcements if each.covers(old)]
        if any(not each.new for each in covering):
            continue
        if any(gap.covers(old) for gap in after.gaps):
            found.append(Difference(old, None, Verdict.UNKNOWN))
            continue
        accepted = (old, *(replace(old, value=each.new) for each in covering))
        if all(RULES[old.kind](each, new) is not Verdict.FINE for each in accepted):
            found.append(Difference(old, new, RULES[old.kind](old, new)))
    return tuple(found)


def add_unset_fields(before: Look, after: Look) -> Look:
    """Add the fields that kubeadm's record has only afterwards, as empty ones, so that they are compared too."""
    recorded = {each.key for each in before.observations if each.kind is Kind.KUBEADM}
    added = (
        each for each in after.observations if recorded and each.kind is Kind.KUBEADM and each.key not in recorded
    )
    return replace(before, observations=(*before.observations, *(replace(each, value="") for each in added)))


def list_unknown_reasons(before: Look, after: Look, differences: Iterable[Difference]) -> Iterator[str]:
    """Say why things were not compared: they could not be seen before, or they cannot be seen now."""
    yield from dict.fromkeys(f"before: {gap.reason}" for gap in before.gaps)
    unknown = [each.before for each in differences if each.verdict is Verdict.UNKNOWN]
    yield from dict.fromkeys(f"afterwards: {gap.reason}" for gap in after.gaps if any(map(gap.covers, unknown)))


def choose_verdict(*, worse: bool) -> Verdict:
    return Verdict.WORSE if worse else Verdict.FINE


def judge_process(old: Observation, new: Observation | None) -> Verdict:
    if old.value != RUNNING:
        return Verdict.FINE
    if new is None:
        return choose_verdict(worse=old.kind is not Kind.POD)
    return Verdict.STARTING if new.value == STARTING else Verdict.FINE


def judge_file_user(old: Observation, new: Observation | None) -> Verdict:
    """A process that started later has read the present file."""
    return choose_verdict(worse=new is not None and new.detail == old.detail and new.value != old.value)


def judge_api_server(old: Observation, new: Observation | None) -> Verdict:
    if new is None or old.value == STARTING or API_STATES.index(new.value) >= API_STATES.index(old.value):
        return Verdict.FINE
    return Verdict.STARTING if new.value == STARTING else Verdict.WORSE


def judge_certificate(old: Observation, new: Observation | None) -> Verdict:
    """A file that no process names any more is not observed, and is not missed."""
    if new is None or old.value == MISSING:
        return Verdict.FINE
    return choose_verdict(
        worse=new.value == MISSING or parse_time(new.value) < parse_time(old.value) - END_TOLERANCE_S
    )


def judge_quota(old: Observation, new: Observation | None) -> Verdict:
    return choose_verdict(worse=new is not None and int(new.value) < int(old.value))


def judge_label(old: Observation, new: Observation | None) -> Verdict:
    return choose_verdict(worse=new is None or new.value != old.value)


def judge_taints(old: Observation, new: Observation | None) -> Verdict:
    """Every registered Node has this observation. Without it, the kubelet has not registered the Node again yet."""
    return Verdict.STARTING if new is None else choose_verdict(worse=new.value != old.value)


def judge_kubeadm_field(old: Observation, new: Observation | None) -> Verdict:
    """A field may change to what runs. It is worse if it changes otherwise, or no longer says what runs."""
    if new is None:
        return choose_verdict(worse=bool(old.value))
    if new.value == new.detail != "":
        return Verdict.FINE
    left_behind = bool(old.detail and new.detail) and old.detail != new.detail and old.value in {"", old.detail}
    return choose_verdict(worse=new.value != old.value or left_behind)


RULES: dict[Kind, Callable[[Observation, Observation | None], Verdict]] = {
    Kind.UNIT: judge_process,
    Kind.STATIC_POD: judge_process,
    Kind.POD: judge_process,
    Kind.FILE_USER: judge_file_user,
    Kind.API_SERVER: judge_api_server,
    Kind.CERTIFICATE: judge_certificate,
    Kind.QUOTA: judge_quota,
    Kind.LABEL: judge_label,
    Kind.TAINTS: judge_taints,
    Kind.KUBEADM: judge_kubeadm_field,
}
