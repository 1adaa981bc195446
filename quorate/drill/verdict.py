"""Derive checks, recovery times and the verdict of a drill from its observations."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from quorate.backup_runbooks.backup import BackupResult
from quorate.common.advice import advise
from quorate.common.converge import ActRun
from quorate.common.released_strings import REQUESTED, encode_decision, format_decision, parse_decisions
from quorate.drill.faults import REPLACED_FILE_NOTE, HiddenFiles
from quorate.drill.outage import build_fault_clock, measure_drill_outage, select_stage_gaps
from quorate.drill.own_checks import OwnChecks, judge_watched_checks, list_unreached_checks
from quorate.drill.prove import ProveResult, describe_unserved
from quorate.drill.runbook import DamagedBackup, DrillObservations, DrillRequest, DrillResult, KeyFingerprint
from quorate.drill.scenario import Mistake, Proven
from quorate.drill.targets import UNREACHABLE_ENDPOINT
from quorate.engine.operation import OperationResult
from quorate.engine.recovery_times import (
    Check,
    ProbeResult,
    ProbeSurface,
    ProbeVerb,
    RecoveryTimes,
    select_failed_checks,
)
from quorate.inventory.drill_policy import BUILT_IN_CHECKS
from quorate.monitoring.notification_messages import SEVERITY_BY_OUTCOME
from quorate.runbooks.row import DrillVerdict
from quorate.runbooks.table import get_runbook


def build_drill_result(request: DrillRequest, seen: DrillObservations) -> DrillResult:
    """Build the result from the observations alone."""
    clock = build_recovery_times(seen, request.scenario.lost)
    checks, outage = judge_drill(request, seen, clock), measure_drill_outage(seen.probed, clock)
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
        outage_s=None if outage.is_estimate else outage.most_s,
        watched=seen.watched,
        timeline=seen.timeline,
        moment=next((each.moment for each in (seen.restored, seen.proved) if each), None),
        has_caused_fault=seen.declared is not None,
        environment=request.settings.environment,
        scenario_text=request.scenario.text,
        scenario_sha256=request.scenario.sha256,
    )


def judge_drill(request: DrillRequest, seen: DrillObservations, clock: RecoveryTimes) -> tuple[Check, ...]:
    own, proofs = OwnChecks(request.scenario, request.settings), request.scenario.proof
    # A stop interrupts the checks for a moment, which is no failure of theirs.
    watched = replace(seen.watched, unwatched=()) if seen.watched and seen.stopped else seen.watched
    checks = (
        *seen.checks,
        *judge_watched_checks(own, watched, list_stage_times(seen)),
        *(run_proof_check(each, request, seen, clock) for each in proofs if each.check in BUILT_IN_CHECKS),
        *(check_api_served(seen.proved.unserved, seen.proved.facts) if seen.proved else ()),
    )
    has_ended_early = bool(seen.stopped or select_failed_checks(checks))
    return (*checks, *list_unreached_checks(own, checks, has_ended_early=has_ended_early))


def decide_drill_verdict(seen: DrillObservations, checks: Iterable[Check], findings: tuple[str, ...]) -> DrillVerdict:
    if seen.stopped:
        return DrillVerdict.STOPPED
    if select_failed_checks(checks):
        return DrillVerdict.FAILED
    return DrillVerdict.FINDINGS if findings else DrillVerdict.PASSED


def list_stage_times(seen: DrillObservations) -> dict[int, tuple[float, float]]:
    return {each.number: (each.began, each.ended or seen.ended) for each in seen.stages}


def build_recovery_times(seen: DrillObservations, lost: ProbeSurface = "etcd") -> RecoveryTimes:
    """Take the times from the probe, or from the sandbox; None for what neither has observed.

    One clock cannot span two faults, so it is that of the stage with the longest outage.
    """
    if seen.declared is None:
        return build_sandbox_times(seen.began, seen.proved)
    if (probed := seen.probed) is None:
        return RecoveryTimes(declared=seen.declared, handed_back=seen.ended)
    spans = list_stage_times(seen)
    faults = [(each.declared, select_stage_gaps(probed, spans[each.number])) for each in seen.stages if each.declared]
    declared, gaps = max(
        faults,
        key=lambda each: measure_drill_outage(each[1], RecoveryTimes()).longest_s,
        default=(seen.declared, probed),
    )
    approved = seen.approved if seen.approved and seen.approved >= declared else None
    clock = build_fault_clock(gaps, declared, lost)
    return replace(clock, approved=approved, started=approved or declared, handed_back=seen.ended)


def build_sandbox_times(began: float, proved: ProveResult | None) -> RecoveryTimes:
    """Time the restore of the newest data. If that is a moment, it begins after the proof of the backup."""
    times: Mapping[str, float] = proved.times if proved else {}
    return RecoveryTimes(
        declared=times.get("moment", began),
        started=times.get("moment", times.get("claim")),
        quorum=times.get("start"),
        readyz=times.get("serve") if proved and "readyz_s" in proved.facts else None,
        handed_back=times.get("remove"),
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
            return check_recovery_time(seen, clock, objectives.rto if objectives else None)
        case _:
            return check_bound("rpo", seen.lost.most_s, objectives.rpo if objectives else None)


def check_recovery_time(seen: DrillObservations, clock: RecoveryTimes, objective_s: float | None) -> Check:
    outage = measure_drill_outage(seen.probed, clock)
    check = check_bound("rto", outage.most_s if is_recovered(seen) else None, objective_s)
    return replace(check, id="sandbox-time") if outage.is_estimate else check  # an estimate meets no objective


def is_recovered(seen: DrillObservations) -> bool:
    """Tell whether the operation succeeded and no write gap is still open."""
    done, probed = seen.restored, seen.probed
    as_wanted = done is None or done.outcome == get_runbook(done.operation.rpartition("-")[0]).success
    open_gaps = [gap for gap in (probed.gaps if probed else ()) if gap.verb == "write" and gap.until is None]
    return as_wanted and not open_gaps


def check_gap(proven: Proven, probed: ProbeResult | None) -> Check:
    """Check the longest gap of writes or reads through etcd."""
    verb: ProbeVerb = "write" if proven.check == "write-gap" else "read"
    expected = f"at most {proven.at_most:g} s without a {verb}"
    if probed is None or not any(each.made for each in probed.tries if each.verb == verb):
        return Check(proven.check, expected, f"no {verb} was tried", None)
    longest_s = probed.compute_longest_outage_s("etcd", verb)
    allowed_s, unwatched_s = proven.at_most or 0.0, max((b - a for a, b in probed.unwatched), default=0.0)
    if longest_s <= allowed_s < unwatched_s:
        return Check(proven.check, expected, f"the probe did not run for {unwatched_s:.2f} s", None)
    return Check(proven.check, expected, f"{longest_s:.2f} s", longest_s <= allowed_s)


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
    others = {proof.moment_problem, describe_unserved(proof.unserved or "")}  # they have checks of their own
    own = tuple(each for each in proof.findings if each not in others)
    said = "; ".join(own) or f"{proof.snapshot}: content digest and HashKV are equal"
    passed = proof.outcome == "proved" or (proof.outcome == "degraded" and bool(proof.findings) and not own)
    return Check("backup-proved", expected, said, passed)


def check_bound(id_: str, measured_s: float | None, objective_s: float | None) -> Check:
    expected = f"at most {objective_s:g} s" if objective_s is not None else "no objective is set"
    if measured_s is None:
        return Check(id_, expected, "not measured", None)
    return Check(id_, expected, f"{measured_s:.2f} s", objective_s is None or measured_s <= objective_s)


# Turn the results of a drill's operations into checks with expected and observed values.


def check_operation_outcome(stage: str, ended: OperationResult) -> Check:
    """Check that the operation ended with the outcome that it is for."""
    kind = ended.operation.rpartition("-")[0]
    said = f"{ended.outcome}: {ended.error.message}" if ended.error else str(ended.outcome)
    expected = get_runbook(kind).success
    return Check(f"{stage}: {kind}", str(expected), said, ended.outcome == expected)


def list_manual_decisions(ended: OperationResult) -> tuple[str, ...]:
    """Report holds that a person had to resolve: in a real outage at night none may be available."""
    decided = [format_decision(each) for each in parse_decisions(ended.decisions) if each.step]
    return (f"{ended.operation} was held and needed a person to continue: {'; '.join(decided)}",) if decided else ()


def check_files_unchanged(stage: str, laid: HiddenFiles, ran: tuple[ActRun, ...]) -> Check:
    """Check that the laid files equal the original ones, as compared by the node when it put them back."""
    expected = f"all {len(laid.files)} are the same as before"
    compared = [each.tail for each in ran if each.act == str(laid.compare)]
    if not compared:
        return Check(
            f"{stage}: files", expected, "not compared: the node had already removed the fault by itself", None
        )
    others = [line for tail in compared for line in tail.splitlines() if line.startswith(REPLACED_FILE_NOTE)]
    return Check(
        f"{stage}: files", expected, "; ".join(others) or f"{len(laid.files)} of {len(laid.files)}", not others
    )


def check_reboot(stage: str, member: str, boots: tuple[str, str], absence: str) -> Check:
    """`boots` are the ids before and after the reboot, and `absence` says why the member is not back."""
    expected = f"{member} boots, and starts etcd by itself"
    observed = absence or f"etcd runs, and the boot id has changed from {boots[0]} to {boots[1]}"
    return Check(f"{stage}: rebooted", expected, observed, not absence)


def check_keys_restored(
    stage: str, before: KeyFingerprint, deleted: KeyFingerprint, after: KeyFingerprint
) -> tuple[Check, ...]:
    """Check that the keys are back. A restore keeps the revision of each key, so equal digests mean equal keys."""
    expected, observed = (f"{each.keys} keys, {each.digest[:12]}" for each in (before, after))
    gone = Check(f"{stage}: deleted", "no key is left", f"{deleted.keys} left of {before.keys}", deleted.keys == 0)
    return (gone, Check(f"{stage}: keys back", expected, observed, before == after and before.keys > 0))


def check_backup_outcome(stage: str, ended: BackupResult) -> Check:
    said = "; ".join((ended.outcome, *ended.findings))
    return Check(f"{stage}: backup", "verified", said, ended.outcome in {"verified", "degraded"})


def check_backup_without_store(stage: str, said: str, *, is_stored: bool, has_copies: bool) -> Check:
    """Check that a backup names the address of its unreachable store, and that it succeeds only with a copy."""
    return Check(
        f"{stage}: backup",
        f"it {'reaches another store' if has_copies else 'fails'} and names {UNREACHABLE_ENDPOINT}",
        said,
        UNREACHABLE_ENDPOINT in said and is_stored == has_copies,
    )


def describe_manual_restore(request: DrillRequest, mistake: Mistake) -> str:
    """Describe what a person has to do if the drill ended between the mistake and the restore."""
    override = ("--override-gate", "quorum-healthy", "--reason", request.operation)
    restore = advise("restore", request.cluster, "--snapshot", "latest", *override)
    return f"keys below {mistake.prefix} may be missing: {restore}"


def check_moment_served(proof: ProveResult) -> Iterator[Check]:
    """Check the newest moment of the change log, if the proof was asked for it."""
    expected = "the change log is sound, and the sandbox serves its newest moment"
    if proof.moment_problem:
        yield Check("moment-served", expected, proof.moment_problem, passed=False)
    elif proof.moment:
        yield Check("moment-served", expected, f"revision {proof.moment.revision}", passed=True)


def check_api_served(unserved: str | None, facts: Mapping[str, str]) -> tuple[Check, ...]:
    """Check the API server on the restored data; empty if none was requested."""
    if unserved is None:
        return ()
    expected = "an API server on the restored data is ready and reads every namespace and Secret"
    observed = (
        f"ready after {facts.get('readyz_s')} s, {facts.get('namespaces')} namespaces, {facts.get('secrets')} Secrets"
    )
    return (Check("api-served", expected, unserved or observed, not unserved),)


def check_damaged_backup_refused(stage: str, spoiled: DamagedBackup, proof: ProveResult) -> tuple[Check, ...]:
    """Check that a damaged backup was quarantined, an alarm sent, and the previous backup counts as newest."""
    said = "; ".join((proof.outcome, proof.snapshot, *proof.findings))
    bad, newest = proof.outcome == "unsound" and proof.snapshot == spoiled.twin, proof.newest or "no backup counts"
    rings = SEVERITY_BY_OUTCOME.get(proof.outcome, "nothing")
    observed = f"the outcome {proof.outcome} is reported as {rings}"
    return (
        Check(f"{stage}: refused", f"{spoiled.twin} is reported as unsound", said, bad),
        Check(f"{stage}: the one before", spoiled.sound, newest, newest == spoiled.sound),
        Check(f"{stage}: the alarm", "every webhook receives it, as critical", observed, rings == "critical"),
    )
