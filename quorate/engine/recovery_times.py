"""Times of a recovery: when each phase was reached, and what a client observed meanwhile.

Times are epoch seconds of the machine that made the request. A probe writes and reads like any client. Its failed
requests are the outage, whatever the operation reports about itself.
"""

from collections.abc import Iterable
from dataclasses import dataclass, fields
from typing import Literal

ProbeSurface = Literal["etcd", "apiserver"]
ProbeVerb = Literal["read", "write", "check"]
CHECK_VERB: ProbeVerb = "check"  # of a check of the inventory, whose name stands in place of the surface


TIME_DEFINITIONS = {
    "declared": "a person or a schedule requested the operation; for a drill, its worst fault took effect",
    "detected": "the survey behind the plan found the problem; for a drill, the first gap of the probe began",
    "approved": "enough people had approved; if no approval was needed, when the plan was made",
    "started": "the first step after the approval began",
    "quorum": "the members had a leader again and answered a linearizable read",
    "readyz": "an API server reported that it is ready",
    "first_write": "the first write through the cluster was acknowledged",
    "api_write": "the first write through an API server was acknowledged",
    "workload": "the probe's writes and reads succeeded and no longer failed",
    "handed_back": "everything was verified, and no block or bar of the operation was left",
}


@dataclass(frozen=True, slots=True)
class RecoveryTimes:
    """One time for each entry of TIME_DEFINITIONS; None if it was not reached or does not apply."""

    declared: float | None = None
    detected: float | None = None
    approved: float | None = None
    started: float | None = None
    quorum: float | None = None
    readyz: float | None = None
    first_write: float | None = None
    workload: float | None = None
    handed_back: float | None = None
    api_write: float | None = None

    @property
    def people_s(self) -> float | None:
        """The time until enough people had approved."""
        return compute_elapsed_s(self.detected or self.declared, self.approved)

    @property
    def writes_accepted_at(self) -> float | None:
        """When writes were accepted again: by etcd, and by an API server if there is one."""
        if self.first_write is None or self.api_write is None:
            return self.first_write
        return max(self.first_write, self.api_write)

    @property
    def machine_s(self) -> float | None:
        """The time from the approval until writes were accepted again."""
        return compute_elapsed_s(self.approved or self.started, self.writes_accepted_at)

    @property
    def rto_s(self) -> float | None:
        """The time from the declaration until writes were accepted again, or reads if no write was tried."""
        return compute_elapsed_s(
            self.declared,
            (self.readyz or self.quorum) if self.writes_accepted_at is None else self.writes_accepted_at,
        )

    def list_reached_times(self) -> tuple[tuple[str, float], ...]:
        """List the times that were reached by name, in order of time."""
        times = ((each.name, getattr(self, each.name)) for each in fields(self))
        return tuple(sorted(((name, time) for name, time in times if time is not None), key=lambda pair: pair[1]))


@dataclass(frozen=True, slots=True)
class OutageGap:
    """A period without service: from the first failed try to the next success, or a success that waited.

    `until` is None if it lasted until the probe ended.
    """

    surface: str
    verb: ProbeVerb
    since: float
    until: float | None = None
    why: str = ""
    noticed: float = 0.0  # when the first failed try of a check ended


@dataclass(frozen=True, slots=True)
class ProbeTries:
    surface: str
    verb: ProbeVerb
    made: int
    failed: int
    slowest_s: float = 0.0  # of the successful tries; a client that waits is not being served

    @property
    def label(self) -> str:
        return f"check {self.surface}" if self.verb == CHECK_VERB else f"{self.surface} {self.verb}s"


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """Everything that the probe observed. `unwatched` are periods in which the probe itself did not run."""

    began: float
    ended: float
    tries: tuple[ProbeTries, ...] = ()
    gaps: tuple[OutageGap, ...] = ()
    unwatched: tuple[tuple[float, float], ...] = ()
    lost: tuple[str, ...] = ()  # keys whose write was acknowledged and that were missing afterwards
    unrun: tuple[tuple[str, str], ...] = ()  # the checks that could not run at some time, each with the reason

    def find_recovery_time(self, since: float, surface: ProbeSurface, verb: ProbeVerb) -> float | None:
        """Return when requests succeeded again after the last gap since then.

        None if they still fail, or were not tried.
        """
        if not any(each.made for each in self.tries if (each.surface, each.verb) == (surface, verb)):
            return None
        gaps = [gap for gap in self.list_gaps(surface, verb) if (gap.until or since) >= since]
        if any(gap.until is None for gap in gaps):
            return None
        return max((gap.until or since for gap in gaps), default=since)

    def compute_longest_outage_s(self, surface: str, verb: ProbeVerb) -> float:
        """Return the longest time without an answer.

        An open gap lasts until the probe's end; a slow success counts too, except for a check.
        """
        gaps_s = ((gap.until or self.ended) - gap.since for gap in self.list_gaps(surface, verb))
        waits_s = (each.slowest_s for each in self.tries if (each.surface, each.verb) == (surface, verb))
        return max((*gaps_s, *(() if verb == CHECK_VERB else waits_s)), default=0.0)

    def list_gaps(self, surface: str, verb: ProbeVerb) -> tuple[OutageGap, ...]:
        return tuple(gap for gap in self.gaps if (gap.surface, gap.verb) == (surface, verb))


@dataclass(frozen=True, slots=True)
class Check:
    """An expected and an observed value. `passed` is None if it could not be checked."""

    id: str
    expected: str
    observed: str
    passed: bool | None


@dataclass(frozen=True, slots=True)
class CreatedResource:
    """A process, directory or fault that a drill created; `destroyed` is 0 while it exists."""

    kind: str
    place: str
    name: str
    made: float
    destroyed: float = 0.0
    removal: str = ""  # the command that removes it, if the drill could not


def compute_elapsed_s(since: float | None, until: float | None) -> float | None:
    return None if since is None or until is None else round(until - since, 3)


def select_failed_checks(checks: Iterable[Check]) -> tuple[Check, ...]:
    return tuple(each for each in checks if each.passed is False)
