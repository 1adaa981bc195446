"""Build a report from the record of an operation. It reads nothing else and makes no assumptions."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.backup.catalogue import Manifest, format_cluster_id
from quorate.common.actor_names import NOT_VERIFIED, PROVING_LOGINS, Actor, warn_of_unlisted_requester
from quorate.common.advice import advise
from quorate.common.audit import DECISION_STEP, GENESIS_HASH
from quorate.common.operation_ids import is_member_data
from quorate.common.released_strings import (
    APPROVED,
    CANCELLED,
    format_actor,
    mark_decision,
    mark_unproved,
    parse_actor,
    parse_decision,
    parse_decisions,
)
from quorate.common.times import format_utc_time
from quorate.continuous.log_moments import describe_moment_in_utc
from quorate.drill.sandbox.etcd_server import describe_proof_facts
from quorate.engine.plan import HoldChoice
from quorate.engine.recovery_times import (
    TIME_DEFINITIONS,
    Check,
    CreatedResource,
    RecoveryTimes,
    select_failed_checks,
)
from quorate.report.audit_acts import RecordedAct, count_attempts, read_audit_records
from quorate.report.chart_layout import is_self_healed, list_drill_periods, list_timeline_bars
from quorate.report.compliance import find_shown_facts, map_controls
from quorate.report.document import (
    ActEntry,
    AuditChain,
    AuditTrail,
    ClockReading,
    Deviation,
    Participant,
    Report,
    ReportFact,
    ReportFinding,
)
from quorate.report.input import (
    ReportInput,
    get_operation_title,
    get_recovery_times,
    has_joint_clock,
    name_one_operation,
)
from quorate.report.objectives import (
    build_report_verdict,
    build_rpo_figure,
    build_rto_figure,
    compute_retest_date,
    format_day,
    list_missed_objectives,
)
from quorate.report.record_checks import build_report_checks
from quorate.report.time_format import format_elapsed
from quorate.runbooks.row import CLUSTER_SCOPE
from quorate.runbooks.table import find_runbook
from quorate.undelete.runbook import PAUSE_STEP, RESTART_STEP, WRITE_STEP

NOT_ON_RECORD = "unknown: it is not on record"
OUTPUT_LENGTH_MAX = 400


def build_report(evidence: ReportInput, made_at: float, made_by: str, version: str) -> Report:
    clock, trail = get_recovery_times(evidence), build_audit_trail(evidence)
    figures = (build_rto_figure(evidence), build_rpo_figure(evidence))
    seen = build_report_checks(evidence, trail)
    resources = tuple(list_resources(evidence))
    overall = build_report_verdict(
        evidence,
        () if evidence.drill else (*evidence.own, *list_missed_objectives(figures), *select_failed_checks(seen)),
    )
    retest = compute_retest_date(evidence, overall.judgement)
    found = assign_findings(
        evidence, list_report_findings(evidence, list_missed_objectives(figures), resources, trail), retest
    )
    report = Report(
        operation=evidence.operation,
        kind=evidence.kind,
        cluster=evidence.cluster,
        title=f"{get_operation_title(evidence.kind)} of {evidence.cluster}",
        made_at=made_at,
        made_by=made_by,
        version=version,
        verdict=overall,
        rto=figures[0],
        rpo=figures[1],
        scope=tuple(list_scope(evidence)),
        scenario=tuple(list_scenario(evidence)),
        clock=tuple(list_clock_readings(evidence, clock)),
        people=tuple(list_participants(evidence)),
        people_s=clock.people_s,
        machine_s=None if is_self_healed(evidence) else clock.machine_s,
        time_notes=tuple(list_time_notes(evidence, clock)),
        bars=tuple(list_timeline_bars(evidence, clock)),
        duration_s=get_duration_s(evidence),
        probe=evidence.drill.probed if evidence.drill else None,
        watched=evidence.drill.watched if evidence.drill else None,
        periods=tuple(sorted(list_drill_periods(evidence), key=lambda bar: bar.since)),
        scenario_text=evidence.drill.scenario_text if evidence.drill else "",
        unprobed="" if evidence.drill and evidence.drill.probed else f"no probe ran beside this {evidence.noun}",
        provenance=tuple(list_provenance(evidence)),
        unproven=evidence.provenance.why_not,
        checks=seen,
        log=tuple(build_act_entry(act) for act in evidence.acts),
        deviations=tuple(list_deviations(evidence)),
        decisions=tuple(list_decisions(evidence)),
        resources=resources,
        findings=found,
        retest_due=retest,
        notes=tuple(map(str, evidence.outcome.get("notes") or ())),
        compared=evidence.before,
        trail=trail,
        where=evidence.where,
    )
    return replace(report, controls=map_controls(report, find_shown_facts(evidence)))


def list_identity(evidence: ReportInput) -> Iterator[ReportFact]:
    yield ReportFact("Operation", evidence.operation)
    yield ReportFact("Cluster", evidence.cluster)
    if evidence.abilities.recovers_cluster:
        yield ReportFact("Environment", str(evidence.outcome.get("environment") or NOT_ON_RECORD))
    yield ReportFact("Requested", format_utc_time(evidence.asked))
    yield ReportFact(
        "Ended", format_utc_time(evidence.ended) if evidence.word else "not yet, according to the record"
    )
    if (duration_s := get_duration_s(evidence)) is not None:
        yield ReportFact(f"Duration of the {evidence.noun}", format_elapsed(duration_s))


def list_scope(evidence: ReportInput) -> Iterator[ReportFact]:
    yield from list_identity(evidence)
    if evidence.stepped and (evidence.stepped.cluster_id or evidence.stepped.previous_cluster_id):
        before = evidence.stepped.previous_cluster_id or "?"
        if evidence.stepped.previous_id_from_snapshot:
            before = f"{before} in the snapshot, unknown"
        ids = f"{before} before, {evidence.stepped.cluster_id or 'unchanged'} after"
        yield ReportFact("Cluster id", ids)
    if evidence.plan:
        yield ReportFact("Plan", f"digest {evidence.plan.chosen.digest()}")
        nodes = [f"{node_plan.node.name} ({node_plan.member})" for node_plan in evidence.plan.chosen.shares]
        paused = sorted(
            {act.place for act in evidence.acts if act.step in {PAUSE_STEP.key, RESTART_STEP.key}}
            - {evidence.plan.chosen.cluster}
        )
        yield ReportFact("Nodes", ", ".join(nodes or paused) or "none")
    if evidence.plan and evidence.plan.chosen.snapshot.etcd_version:
        yield ReportFact("etcd", evidence.plan.chosen.snapshot.etcd_version)
    if evidence.plan and evidence.plan.incident:
        yield ReportFact("Incident", evidence.plan.incident)
    if evidence.plan and evidence.plan.reason:
        yield ReportFact("Reason", evidence.plan.reason)
    if evidence.drill and evidence.drill.operations:
        yield ReportFact("Operations", ", ".join(evidence.drill.operations))
    if evidence.where:
        yield ReportFact("Record", evidence.where)


def list_scenario(evidence: ReportInput) -> Iterator[ReportFact]:
    if evidence.drill:
        yield ReportFact("Scenario", evidence.drill.scenario)
        yield ReportFact("sha256 of its text", evidence.drill.scenario_sha256 or NOT_ON_RECORD)
        yield ReportFact("Hypothesis", evidence.drill.hypothesis or "none was given")
        yield from (ReportFact(label, text) for label, text in describe_proof_facts(evidence.drill.facts))
        return
    runbook = find_runbook(evidence.kind)
    yield ReportFact("Kind", runbook.scope if runbook else CLUSTER_SCOPE)
    for each in evidence.plan.seen if evidence.plan else ():
        yield ReportFact("State before", each)
    for each in evidence.plan.losses if evidence.plan else ():
        yield ReportFact("Expected loss", each)
    for name, value in sorted((evidence.outcome.get("facts") or {}).items()):
        yield ReportFact(str(name), str(value))


def list_clock_readings(evidence: ReportInput, clock: RecoveryTimes) -> Iterator[ClockReading]:
    for name, definition in TIME_DEFINITIONS.items():
        at = getattr(clock, name)
        yield ClockReading(name, definition, at, "" if at is not None else explain_missing_time(evidence, name))


def explain_missing_time(evidence: ReportInput, name: str) -> str:
    if evidence.drill and has_joint_clock(evidence.drill):
        return "unknown: the record has one clock for several faults"
    if evidence.drill:
        return "not reached, or it does not apply to this scenario"
    if not evidence.abilities.restores_cluster and (name not in {"approved", "handed_back"} or not evidence.stepped):
        return f"does not apply to {name_one_operation(evidence.kind)}"
    api = evidence.steps_between("verify-api")
    if name == "readyz" and api and evidence.reached("verify-api"):
        return f"reached by {format_utc_time(api[1])}; the exact time is not recorded"
    return {
        "detected": "not recorded: a survey changes nothing, so it has no audit trail",
        "quorum": "not recorded by itself; it was before the first write, which needs a quorum",
        "readyz": "no API server was verified",
        "api_write": "no API server was verified",
        "workload": "no probe ran",
    }.get(name, "not reached")


def list_participants(evidence: ReportInput) -> Iterator[Participant]:
    if evidence.drill and evidence.drill.people:
        yield from (Participant(mark_decision(each), "") for each in evidence.drill.people)
        return
    if evidence.actor:
        approvers = evidence.plan.chosen.approvers if evidence.plan and evidence.plan.chosen.people > 1 else ()
        requester = parse_actor(evidence.actor)
        parts = (describe_part(requester, "requested it"), warn_of_unlisted_requester(requester, approvers))
        yield Participant(evidence.actor, "; ".join(filter(None, parts)))
    decisions = parse_decisions(evidence.stepped.decisions if evidence.stepped else ())
    for actor in (each.actor for each in decisions if each.verb == APPROVED):
        part = f"approved it, signed with {actor.key}" if actor.key else describe_part(actor, "approved it")
        yield Participant(format_actor(Actor(actor.name, actor.login)), part)
    if evidence.plan and evidence.plan.incident:
        yield Participant(
            evidence.actor, f"used break-glass for {evidence.plan.incident}: no second approval was awaited"
        )


def describe_part(actor: Actor, part: str) -> str:
    return f"{part} ({NOT_VERIFIED})" if actor.is_unproved else part


def list_decisions(evidence: ReportInput) -> Iterator[str]:
    """List the decisions with their proof. In older records, only the audit trail has the login."""
    acts = [act for act in evidence.acts if act.step == DECISION_STEP]
    unproved_names = {act.actor for act in acts if act.login not in PROVING_LOGINS}
    proved_actors = {Actor(act.actor) for act in acts if act.actor not in unproved_names}
    for each in evidence.stepped.decisions if evidence.stepped else ():
        decision = parse_decision(each)
        is_proved = decision and decision.verb in {CANCELLED, *HoldChoice} and decision.actor in proved_actors
        yield each if is_proved else mark_decision(each)


def list_time_notes(evidence: ReportInput, clock: RecoveryTimes) -> Iterator[str]:
    if not evidence.drill and not evidence.stepped:
        yield f"no time of people: {name_one_operation(evidence.kind)} needs no approval"
    if clock.people_s is not None and (evidence.drill or (evidence.stepped and clock.detected is None)):
        yield "the time of people includes the survey and the plan, which are not recorded separately"
    if evidence.stepped and any(each.step for each in parse_decisions(evidence.stepped.decisions)):
        yield "the operation was held; the time until a person decided counts as time of machines"
    if evidence.stepped and evidence.stepped.outage_s is not None:
        yield (
            f"etcd was unavailable for {evidence.stepped.outage_s:g} s, "
            "from its first stop to the first write afterwards"
        )
    if (
        evidence.stepped
        and evidence.abilities.restores_cluster
        and evidence.stepped.outage_s is None
        and evidence.word == "restored"
    ):
        yield "the quorum was lost before the restore stopped anything"
    if evidence.stepped and evidence.stepped.outage_s is not None and evidence.stepped.api_outage_s is not None:
        yield f"the API was unavailable for {evidence.stepped.api_outage_s:g} s"


def get_duration_s(evidence: ReportInput) -> float | None:
    took = evidence.outcome.get("duration_s")
    return float(took) if isinstance(took, int | float) else None


def list_provenance(evidence: ReportInput) -> Iterator[ReportFact]:
    found = evidence.provenance.manifest
    if evidence.plan and evidence.plan.chosen.moment:
        moment = evidence.plan.chosen.moment.moment
        yield ReportFact("Moment", f"{describe_moment_in_utc(moment)}; made from the backup below and the change log")
        yield ReportFact("Chain hash", moment.chain_hash or "none: the moment is the backup itself")
    elif evidence.drill and evidence.drill.moment:
        yield ReportFact("Moment", describe_moment_in_utc(evidence.drill.moment))
    if found:
        yield from list_manifest_facts(found)
        yield ReportFact("Manifest", evidence.provenance.signature or "its signature was not checked")
        yield ReportFact("Lock", evidence.provenance.lock or "none in this store")
        yield from (ReportFact("Later", each) for each in evidence.provenance.standing)
    elif evidence.plan and evidence.plan.snapshot.id and not is_member_data(evidence.plan.snapshot.id):
        chosen = evidence.plan.snapshot
        yield ReportFact("Snapshot", chosen.id)
        yield ReportFact("sha256", chosen.sha256)
        yield ReportFact("Stored", f"{chosen.stored_bytes} bytes, sha256 {chosen.stored_sha256}")
        yield ReportFact("Revision", str(chosen.revision))
        yield ReportFact("Size", f"{chosen.size_bytes} bytes as etcd sent it")
        taken = "at an unknown time" if chosen.is_time_guessed else chosen.created_at
        yield ReportFact("Taken", f"{taken}, of cluster id {format_cluster_id(chosen.cluster_id)}")
        yield ReportFact("Encrypted for", ", ".join(chosen.recipients) or "not encrypted")
    elif (name := str(evidence.outcome.get("snapshot") or "")) and not is_member_data(name):
        yield ReportFact("Snapshot", name)
        for key in ("sha256", "revision", "size_bytes", "stored_sha256"):
            if evidence.outcome.get(key):
                yield ReportFact(key, str(evidence.outcome[key]))


def list_manifest_facts(found: Manifest) -> Iterator[ReportFact]:
    yield ReportFact("Snapshot", found.id)
    yield ReportFact("Object", f"{found.key}, {found.stored_bytes} bytes, sha256 {found.stored_sha256}")
    yield ReportFact("sha256", f"{found.sha256}, of the {found.size_bytes} bytes that etcd sent")
    yield ReportFact("Revision", f"{found.revision}, of cluster id {format_cluster_id(found.cluster_id)}")
    taken = "at an unknown time," if found.is_time_guessed else format_utc_time(found.created_at.timestamp())
    yield ReportFact("Taken", f"{taken} from {found.source.name}, etcd {found.source.version or 'unknown'}")
    yield ReportFact("Created by", f"{mark_unproved(found.actor) or 'unknown'}, operation {found.operation}")
    yield ReportFact("Encrypted for", ", ".join(found.recipients) or "not encrypted")
    yield ReportFact("Outcome", "; ".join((found.outcome, *found.findings)))
    if found.keys:
        yield ReportFact("Keys", f"{found.keys.get('', 0)}")
    if found.bundle:
        yield ReportFact("Bundle", f"{len(found.bundle.files)} files of the nodes, sha256 {found.bundle.sha256}")


def build_act_entry(act: RecordedAct) -> ActEntry:
    said = act.error or (act.tail if act.exit not in {0, None} else "")
    return ActEntry(
        at=f"{format_utc_time(act.at)[:-1]}.{round(act.at % 1 * 1000) % 1000:03}Z",
        place=act.place,
        step=act.step,
        actor=format_actor(Actor(act.actor, act.login)),
        command=" ".join(act.argv),
        exit=act.ending,
        took_s=act.duration_s,
        said=said[:OUTPUT_LENGTH_MAX],
    )


def list_deviations(evidence: ReportInput) -> Iterator[Deviation]:
    plan = evidence.plan
    if plan:
        yield from (
            Deviation(f"gate {each.id} was overridden: {each.evidence}", plan.reason) for each in plan.overridden
        )
        yield from (Deviation(f"declared powered off: {each}", plan.reason) for each in plan.chosen.powered_off)
        yield from (Deviation(f"left out permanently: {each}", plan.reason) for each in plan.chosen.without)
        if plan.incident:
            yield Deviation(f"break-glass was used for {plan.incident}", plan.reason)
    for (key, place), count in count_attempts(evidence.acts).items():
        if count > 1:
            yield Deviation(f"step {key} at {place} needed {count} attempts")


def list_resources(evidence: ReportInput) -> Iterator[CreatedResource]:
    if evidence.drill:
        yield from evidence.drill.resources
        return
    yield from list_paired_resources(evidence)
    if evidence.stepped and (done := evidence.stepped.undeleted):
        _, written_at = evidence.steps_between(WRITE_STEP.key) or (0.0, evidence.ended)
        for name in done.created:
            yield CreatedResource("kept object", name.namespace or evidence.cluster, str(name), written_at)
        yield from (CreatedResource("kept key", evidence.cluster, key, written_at) for key in done.keys)
    for act in evidence.acts:
        if act.done and act.argv[:2] == ("store", "put"):
            yield CreatedResource("kept object", act.place, act.argv[2], act.until or act.at, 0.0)
        kept = next((word for word in act.argv[1:] if f".before-{evidence.operation}" in word), "")
        if act.done and act.step == "swap" and act.argv[0] in {"mv", "install"} and kept:
            made = act.until or act.at
            yield CreatedResource("kept data", act.place, kept, made, 0.0, str(advise("tidy", evidence.cluster)))


SANDBOX_CLAIM_KIND = "claim on the sandbox"
PAIRED_STEPS = (
    ("claim", ("release", "undo-claim", "leave-out"), "claim on the node"),
    ("bar", ("unbar", "undo-bar"), "bar against a start"),
    ("claim", ("remove",), SANDBOX_CLAIM_KIND),
)


def list_paired_resources(evidence: ReportInput) -> Iterator[CreatedResource]:
    """List what one step creates and another removes, on each node."""
    for lays, lifts, kind in PAIRED_STEPS:
        if (kind == SANDBOX_CLAIM_KIND) == evidence.abilities.proves_backup:
            for place in dict.fromkeys(act.place for act in evidence.acts if act.step == lays):
                yield build_paired_resource(evidence, place, lays, lifts, kind)


def build_paired_resource(
    evidence: ReportInput, place: str, lays: str, lifts: tuple[str, ...], kind: str
) -> CreatedResource:
    own = [act for act in evidence.acts if act.place == place]
    made = min(act.at for act in own if act.step == lays)
    gone = max(
        (act.until for act in own if act.step.partition(":")[0] in lifts and act.done and act.until), default=0.0
    )
    steps = evidence.stepped.steps if evidence.stepped else ()
    lifted = not evidence.stepped or any(
        each.id.partition(":")[0] in lifts and each.host == place and each.state == "done" for each in steps
    )
    removal = "" if gone and lifted else str(advise("adopt", evidence.cluster))
    return CreatedResource(kind, place, evidence.operation, made, gone if lifted else 0.0, removal)


def list_report_findings(
    evidence: ReportInput, objectives: tuple[str, ...], made: tuple[CreatedResource, ...], trail: AuditTrail
) -> Iterator[ReportFinding]:
    yield from map(ReportFinding, evidence.own)
    error = evidence.outcome.get("error")
    if isinstance(error, dict) and error.get("message"):
        yield ReportFinding(str(error["message"]))
    yield from map(ReportFinding, objectives)
    if evidence.drill:
        for each in select_unnamed_checks(evidence.own, evidence.drill.checks):
            yield ReportFinding(f"check {each.id}: expected {each.expected}, observed {each.observed}")
    for left in made:
        # A stored finding is only text, so the command is looked for in it.
        is_reported = left.removal and any(left.removal in each for each in evidence.own)
        if not (left.destroyed or left.kind.startswith("kept") or is_reported):
            by_hand = f"; remove it with: {left.removal}" if left.removal else ""
            yield ReportFinding(f"not removed: {left.kind} {left.name} at {left.place}{by_hand}")
    if evidence.drill and evidence.drill.probed:
        yield from (ReportFinding(f"an acknowledged write was lost: {key}") for key in evidence.drill.probed.lost)
    yield from map(ReportFinding, trail.broken)


def select_unnamed_checks(own: tuple[str, ...], seen: Iterable[Check]) -> Iterator[Check]:
    """Select the failed checks that the drill's own findings do not mention. Records store those only as text."""
    return (each for each in select_failed_checks(seen) if not any(said.startswith(f"{each.id}: ") for said in own))


def assign_findings(evidence: ReportInput, found: Iterable[ReportFinding], retest: str) -> tuple[ReportFinding, ...]:
    """Assign owner and due date from the inventory; the due date is not later than the next test."""
    by = (
        ""
        if evidence.close_within_s is None
        else min(filter(None, (format_day(evidence.ended + evidence.close_within_s), retest)))
    )
    return tuple(replace(each, owner=each.owner or evidence.owner, due=each.due or by) for each in found)


def build_audit_trail(evidence: ReportInput) -> AuditTrail:
    by_chain: dict[str, list[dict[str, object]]] = {name: [] for name in sorted(evidence.chains)}
    for name, record in read_audit_records(evidence.chains):
        by_chain[name].append(record)
    chains = tuple(
        AuditChain(
            name, get_record_number(own[0]), get_record_number(own[-1]), str(own[-1].get("hash", GENESIS_HASH))
        )
        for name, own in by_chain.items()
        if own
    )
    return AuditTrail(chains, evidence.sealed, evidence.broken)


def get_record_number(record: dict[str, object]) -> int:
    seq = record.get("seq")
    return seq if isinstance(seq, int) else 0
