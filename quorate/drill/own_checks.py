"""Say when a drill runs the checks of the inventory, and judge what they have seen."""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.drill.outage import Span
from quorate.drill.scenario import Scenario, Stage
from quorate.engine.recovery_times import CHECK_VERB, Check, OutageGap, ProbeResult
from quorate.inventory.drill_policy import BUILT_IN_CHECKS, NO_DRILLS, CheckGap, Drills
from quorate.inventory.models import Cluster

PASSES = "it passes"


@dataclass(frozen=True, slots=True)
class CheckTry:
    """One try of a check. `output` is empty unless the inventory asks for it."""

    failure: str = ""  # why it has not passed
    has_run: bool = True
    output: str = ""

    def describe(self) -> str:
        state = self.failure if self.has_run else f"it cannot run: {self.failure}"
        return (state or "passed") + (f"; its output ends: {self.output}" if self.output else "")


@dataclass(frozen=True, slots=True)
class OwnChecks:
    """The checks that a scenario names, together with those that the inventory adds to it."""

    scenario: Scenario
    settings: Cluster

    @property
    def drill_settings(self) -> Drills:
        return self.settings.drills or NO_DRILLS

    @property
    def added_checks(self) -> tuple[CheckGap, ...]:
        return self.drill_settings.get_policy(self.scenario.scenario).checks

    @property
    def names(self) -> tuple[str, ...]:
        return select_own_names((*self.scenario.list_own_checks(), *(each.check for each in self.added_checks)))

    @property
    def is_about_sandbox(self) -> bool:
        """Tell whether the drill recovers only the data in the sandbox, so that the live cluster proves nothing."""
        return not self.scenario.faults and any(stage.uses_sandbox for stage in self.scenario.stages)

    @property
    def allowed_gap_s(self) -> float:
        """The gap that the scenario allows: the RTO if it is judged by that, else its `write-gap`, else none."""
        bounds = {each.check: each.at_most for each in self.scenario.proof}
        if "rto" in bounds:
            return (self.settings.objectives and self.settings.objectives.rto) or math.inf
        return bounds.get("write-gap") or 0.0

    def list_watched(self) -> tuple[str, ...]:
        """List the checks that run all the time beside the faults."""
        stages = (stage for stage in self.scenario.stages if stage.has_fault)
        during = (name for stage in stages for name in self.list_after(stage))
        stops = (each.check for each in self.scenario.stop_when.checks)
        return select_own_names((*during, *stops, *self.list_final())) if self.scenario.faults else ()

    def list_before(self) -> tuple[str, ...]:
        """List the checks that have to pass before the first stage. A failure would later be blamed on a fault."""
        gaps = (each.check for each in self.scenario.proof if each.at_most is not None)
        only_final = set(self.list_final()) - {*self._list_judged_during_faults(), *gaps}
        return select_own_names(
            (*self.scenario.steady, *(each for each in self.list_watched() if each not in only_final))
        )

    def _list_judged_during_faults(self) -> Iterator[str]:
        yield from (each.check for each in self.scenario.stop_when.checks)
        yield from (name for stage in self.scenario.stages for name in self.list_allowed_gaps(stage))

    def list_allowed_gaps(self, stage: Stage) -> dict[str, float]:
        """Return by check how long it may fail during the fault of a stage. The stricter of two limits counts."""
        limits = dict[str, list[float]]()
        for each in (*stage.expect, *self.added_checks) if stage.has_fault else ():
            if each.check not in BUILT_IN_CHECKS:
                limits.setdefault(each.check, []).extend(() if each.at_most is None else (each.at_most,))
        return {name: min(each, default=self.allowed_gap_s) for name, each in limits.items()}

    def list_after(self, stage: Stage) -> tuple[str, ...]:
        """List the checks that have to pass again after the fault of a stage."""
        return select_own_names((*self.scenario.steady, *self.list_allowed_gaps(stage)))

    def list_in_sandbox(self, stage: Stage) -> tuple[str, ...]:
        if stage.has_fault or not stage.uses_sandbox:
            return ()
        everywhere = self._list_proofs() if self.is_about_sandbox else ()
        return select_own_names((*(each.check for each in stage.expect), *everywhere))

    def list_final(self) -> tuple[str, ...]:
        """List the checks that run after the last stage."""
        return () if self.is_about_sandbox else self._list_proofs()

    def _list_proofs(self) -> tuple[str, ...]:
        """List the checks of `proof`. Without a fault, those that the inventory adds are among them."""
        added = () if self.scenario.faults else self.added_checks
        return select_own_names((*(each.check for each in self.scenario.proof), *(each.check for each in added)))

    def list_problems(self, cluster: str) -> Iterator[str]:
        """Say which checks the inventory lacks, and which cannot do what the scenario asks."""
        defined = self.drill_settings.checks
        if missing := [name for name in self.names if name not in defined]:
            yield f"the check {', '.join(missing)} is neither built in nor in clusters.{cluster}.drills.checks"
        in_sandbox = {name for stage in self.scenario.stages for name in self.list_in_sandbox(stage)}
        if requests := [name for name, each in defined.items() if each.http and name in in_sandbox]:
            yield f"only a command can read the sandbox, and the check {', '.join(requests)} is a request"
        for stage in (each for each in self.scenario.stages if each.fault and not each.run):
            for name in self.list_allowed_gaps(stage).keys() & defined.keys():
                if defined[name].every >= stage.hold:
                    yield f"the check {name} would miss a fault of {stage.hold:g} s, because its `every` is too long"


def select_own_names(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(name for name in dict.fromkeys(names) if name not in BUILT_IN_CHECKS)


def name_check(name: str, when: str) -> str:
    return f"{when}: {name}" if when else name


def find_stop_reason(scenario: Scenario, watched: ProbeResult) -> str:
    """Return the check of `stop_when` that fails now, and has failed for long enough; "" if there is none."""
    failing = {gap.surface: gap for gap in watched.gaps if gap.until is None}
    for each in scenario.stop_when.checks:
        if (gap := failing.get(each.check)) and (failed_s := watched.ended - gap.since) >= each.at_most:
            return f"the check {each.check} has failed for {failed_s:.1f} s: {gap.why}"
    return ""


def judge_watched_checks(
    checks: OwnChecks, watched: ProbeResult | None, stage_times: Mapping[int, Span]
) -> Iterator[Check]:
    """Judge the gaps of each stage that has begun, those of the whole drill, and those that no fault explains."""
    for number, span in stage_times.items():
        for name, allowed_s in checks.list_allowed_gaps(checks.scenario.stages[number - 1]).items():
            yield check_own_gap(name_check(name, f"stage {number}"), name, watched, allowed_s, span)
    for each in checks.scenario.proof:
        if each.check not in BUILT_IN_CHECKS and each.at_most is not None:
            yield check_own_gap(name_check(each.check, "longest gap"), each.check, watched, each.at_most)
    if watched is None:
        return
    for name, why in watched.unrun:
        yield Check(name_check(name, "all the time"), "it can run", why, passed=False)
    passed_before = checks.list_before()
    unexplained = {
        gap.surface: gap.why
        for gap in watched.gaps
        if gap.surface in passed_before and not any(is_noticed_in(gap, each) for each in stage_times.values())
    }
    for name, why in unexplained.items():
        yield Check(name_check(name, "without a fault"), "it never fails", why, passed=False)


def is_noticed_in(gap: OutageGap, span: Span) -> bool:
    """Date a gap by the end of its first try, which may have begun before the fault."""
    return span[0] <= (gap.noticed or gap.since) < span[1]


def check_own_gap(
    check_id: str, name: str, watched: ProbeResult | None, allowed_s: float, span: Span = (0, math.inf)
) -> Check:
    """Judge the gaps that begin in a span, each with its whole length. A time without tries counts as a gap."""
    bound = f"no gap is longer than {allowed_s:g} s" if allowed_s else "it never fails"
    expected = bound if math.isfinite(allowed_s) else "it passes again; no RTO is set that limits its gap"
    if watched is None or not any(each.surface == name for each in watched.tries):
        return Check(check_id, expected, "it did not run", passed=False)
    gaps = [each for each in watched.list_gaps(name, CHECK_VERB) if is_noticed_in(each, span)]
    gaps += (
        OutageGap(name, CHECK_VERB, since, until)
        for since, until in watched.unwatched
        if since < span[1] and until > span[0]
    )
    if not gaps:
        return Check(check_id, expected, "it never failed", passed=True)
    gap = max(gaps, key=lambda each: (each.until or math.inf) - each.since)
    if gap.until is None:
        return Check(check_id, expected, f"it still failed after {watched.ended - gap.since:.2f} s: {gap.why}", False)
    gap_s = gap.until - gap.since
    observed = (
        f"the longest gap was {gap_s:.2f} s: {gap.why}" if gap.why else f"the daemon did not run it for {gap_s:.2f} s"
    )
    return Check(check_id, expected, observed, gap_s <= allowed_s)


def list_unreached_checks(checks: OwnChecks, judged: Iterable[Check], *, has_ended_early: bool) -> Iterator[Check]:
    """List the checks in the sandbox and at the end that have no result. Without another cause, that fails them."""
    ids = {each.id for each in judged}
    stages = enumerate(checks.scenario.stages, 1)
    in_sandbox = (name_check(name, f"stage {n}") for n, stage in stages for name in checks.list_in_sandbox(stage))
    for check_id in (each for each in (*in_sandbox, *checks.list_final()) if each not in ids):
        yield Check(check_id, PASSES, "it did not run", None if has_ended_early else False)
