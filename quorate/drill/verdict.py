"""Derive checks, recovery times and the verdict of a drill from its observations."""

from collections.abc import Iterable, Mapping

from quorate.drill.checks import check_api_served
from quorate.engine.recovery_times import (
    Check,
    DrillVerdict,
    ProbeResult,
    ProbeSurface,
    RecoveryTimes,
    select_failed_checks,
)
from quorate.runbooks import get_runbook
from quorate.runbooks.drill import DrillObservations, DrillRequest, DrillResult
from quorate.runbooks.prove import ProveResult, describe_unserved
from quorate.scenario.fields import Proven
from quorate.text.released_strings import REQUESTED, encode_decision


def build_drill_result(request: DrillRequest, seen: DrillObservations) -> DrillResult:
    """Build the result from the observations alone."""
    clock = build_recovery_times(seen, request.scenario.lost)
    proofs = tuple(run_proof_check(each, request, seen, clock) for each in request.scenario.proof)
    checks = (
        *seen.checks,
        *proofs,
        *(check_api_served(seen.proved.unserved, seen.proved.facts) if seen.proved else ()),
    )
    left = [each for each in seen.resources if each.removal]
    unknown = tuple(f"{each.id} is unknown: {each.observed}" for each in checks if each.passed is None)
    findings = (
        *([f"stopped early: {seen.stopped}"] if seen.stopped else []),
        *(f"{each.id}: {each.observed}, expected {each.expected}" for each in select_failed_checks(checks)),
        *(f"{each.kind} on {each.place} was not removed: {each.name}; remove it: {each.removal}" for each in left),
        *unknown,
        *seen.findings,
    )
    objectives = request.settings.objectives
    return DrillResult(
        operation=request.operation,
        outcome=decide_drill_verdict(seen, checks, findings),
        cluster=request.cluster,
        scenario=request.scenario.scenario,
        hypothesis=request.scenario.hypothesis,
        clock=clock,
        probed=seen.probed,
        checks=checks,
        resources=seen.resources,
        findings=findings,
        operations=seen.operations,
        snapshot=next((each.snapshot for each in (seen.proved, seen.restored) if each), ""),
        rto_objective_s=objectives.rto if objectives else None,
        rpo_objective_s=objectives.rpo if objectives else None,
        lost=seen.lost,
        duration_s=round(seen.ended - seen.began, 3),
        people=(
            *((encode_decision(REQUESTED, request.actor),) if request.actor else ()),
            *(seen.restored.decisions if seen.restored else ()),
        ),
        facts=dict(seen.proved.facts) if seen.proved else {},
        hints=seen.restored.hints if seen.restored else (),
    )


def decide_drill_verdict(seen: DrillObservations, checks: Iterable[Check], findings: tuple[str, ...]) -> DrillVerdict:
    if seen.stopped:
        return DrillVerdict.STOPPED
    if select_failed_checks(checks):
        return DrillVerdict.FAILED
    return DrillVerdict.FINDINGS if findings else DrillVerdict.PASSED


def build_recovery_times(seen: DrillObservations, lost: ProbeSurface = "etcd") -> RecoveryTimes:
    """Take the times from the probe, or from the sandbox's etcd; None for what neither has observed.

    `first_write` is the first write through the surface that was lost.
    """
    if seen.declared is None:
        times: Mapping[str, float] = seen.proved.times if seen.proved else {}
        return RecoveryTimes(
            declared=seen.began,
            started=times.get("claim"),
            quorum=times.get("start"),
            readyz=times.get("serve") if seen.proved and "readyz_s" in seen.proved.facts else None,
            handed_back=times.get("remove"),
        )
    since, probed = seen.declared, seen.probed
    if probed is None:
        return RecoveryTimes(declared=since, handed_back=seen.ended)
    gaps = [gap for gap in probed.gaps if (gap.until or probed.ended) >= since]
    return RecoveryTimes(
        declared=since,
        detected=min((gap.since for gap in gaps), default=None),
        approved=seen.approved,
        started=seen.approved or since,
        quorum=probed.find_recovery_time(since, "etcd", "read"),
        readyz=probed.find_recovery_time(since, "apiserver", "read"),
        first_write=probed.find_recovery_time(since, lost, "write"),
        api_write=probed.find_recovery_time(since, "apiserver", "write"),
        workload=None
        if any(gap.until is None for gap in gaps)
        else max((g.until or 0.0 for g in gaps), default=since),
        handed_back=seen.ended,
    )


def run_proof_check(proven: Proven, request: DrillRequest, seen: DrillObservations, clock: RecoveryTimes) -> Check:
    objectives = request.settings.objectives
    match proven.check:
        case "write-gap" | "read-gap":
            return check_gap(proven, seen.probed)
        case "nothing-lost":
            return check_lost_writes(seen.probed)
        case "backup-proved":
            return check_backup_proof(seen.proved)
        case "restored" | "replaced" | "laid" as wanted:
            done = seen.restored is not None and seen.restored.outcome == wanted
            said = f"{seen.restored.operation}: {seen.restored.outcome}" if seen.restored else "no such operation ran"
            where = "compared with the bundle" if wanted == "laid" else "verified on every member"
            return Check(wanted, f"{wanted}, and {where}", said, done)
        case "rto":
            recovered = is_recovered(seen)
            return check_bound("rto", clock.rto_s if recovered else None, objectives.rto if objectives else None)
        case "rpo":
            return check_bound("rpo", seen.lost.most_s, objectives.rpo if objectives else None)


def is_recovered(seen: DrillObservations) -> bool:
    """Tell whether the operation succeeded and no write gap is still open."""
    done, probed = seen.restored, seen.probed
    as_wanted = done is None or done.outcome == get_runbook(done.operation.rpartition("-")[0]).success
    open_gaps = [gap for gap in (probed.gaps if probed else ()) if gap.verb == "write" and gap.until is None]
    return as_wanted and not open_gaps


def check_gap(proven: Proven, probed: ProbeResult | None) -> Check:
    """Check the longest gap of writes or reads through etcd."""
    verb = "write" if proven.check == "write-gap" else "read"
    expected = f"at most {proven.at_most:g} s without a {verb}"
    if probed is None or not any(each.made for each in probed.tries if each.verb == verb):
        return Check(proven.check, expected, f"no {verb} was tried", None)
    longest_s = probed.compute_longest_outage_s("etcd", verb)  # type: ignore[arg-type]  # one of its two
    return Check(proven.check, expected, f"{longest_s:.2f} s", longest_s <= (proven.at_most or 0.0))


def check_lost_writes(probed: ProbeResult | None) -> Check:
    expected = "every acknowledged write still exists"
    if probed is None:
        return Check("nothing-lost", expected, "nothing was written", None)
    made = sum(each.made - each.failed for each in probed.tries if each.verb == "write" and each.surface == "etcd")
    return Check("nothing-lost", expected, "; ".join(probed.lost) or f"{made} of {made}", not probed.lost)


def check_backup_proof(proof: ProveResult | None) -> Check:
    expected = "the restored data equals the manifest"
    if proof is None or not proof.snapshot:
        return Check("backup-proved", expected, "no backup was restored", False)
    own = tuple(each for each in proof.findings if not proof.unserved or each != describe_unserved(proof.unserved))
    said = "; ".join(own) or f"{proof.snapshot}: content digest and HashKV are equal"
    passed = proof.outcome == "proved" or bool(proof.unserved and proof.outcome == "degraded" and not own)
    return Check("backup-proved", expected, said, passed)


def check_bound(id_: str, measured_s: float | None, objective_s: float | None) -> Check:
    expected = f"at most {objective_s:g} s" if objective_s is not None else "no objective is set"
    if measured_s is None:
        return Check(id_, expected, "not measured", None)
    return Check(id_, expected, f"{measured_s:.2f} s", objective_s is None or measured_s <= objective_s)
