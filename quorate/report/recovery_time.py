"""The headline of a report: how long clients were not served, in a drill or in an incident."""

from dataclasses import dataclass

from quorate.drill.outage import measure_drill_outage
from quorate.drill.probe_log import SLOW_TRY_S
from quorate.engine.recovery_times import CHECK_VERB, ProbeResult, RecoveryTimes, compute_elapsed_s
from quorate.report.input import ReportInput, get_recovery_times, name_one_operation
from quorate.report.time_format import format_elapsed, format_interval
from quorate.runbooks.drill import DrillResult
from quorate.text.times import format_utc_time


@dataclass(frozen=True, slots=True)
class ClientOutage:
    """The bounds of the outage, and how they were found. None is unknown."""

    least_s: float | None
    most_s: float | None
    how: str
    is_estimate: bool = False


def find_client_outage(evidence: ReportInput) -> ClientOutage:
    if evidence.drill:
        return find_drill_outage(evidence.drill)
    if not evidence.abilities.recovers_cluster:
        return ClientOutage(
            None, None, f"not measured: {name_one_operation(evidence.kind)} does not recover a cluster"
        )
    if evidence.word != "restored":
        return ClientOutage(
            None, None, f"not measured: the {evidence.kind} ended {evidence.word or 'without an outcome'}"
        )
    return find_incident_outage(evidence, get_recovery_times(evidence))


def find_drill_outage(drill: DrillResult) -> ClientOutage:
    outage = measure_drill_outage(drill.probed, drill.clock)
    if outage.is_estimate:
        end = "its API server was ready" if drill.clock.readyz else "its etcd answered a read"
        how = f"no client was affected; this is the time of the restore in the sandbox, until {end}"
    elif outage.least_s is None:
        how = "not measured: no probe ran beside this drill"
    elif outage.most_s is None:
        how = f"at least {format_elapsed(outage.least_s)}: requests of the probe still failed when the drill ended"
    elif not outage.periods:
        how = f"no request of the probe to etcd or an API server failed, or was {SLOW_TRY_S:g} s slower than its link"
    else:
        how = "the time in which requests of the probe to etcd or an API server failed or waited"
        if outage.periods > 1:
            how += f", in {outage.periods} periods; the longest took {format_elapsed(outage.longest_s)}"
    if outage.most_s is not None and outage.least_s != outage.most_s:
        how += "; the upper bound includes the time in which the probe did not run"
    return ClientOutage(outage.least_s, outage.most_s, how + describe_check_gaps(drill.watched), outage.is_estimate)


def describe_check_gaps(watched: ProbeResult | None) -> str:
    """Name the gaps of the user's checks beside the headline: an application may be down while the cluster serves."""
    names = dict.fromkeys(each.surface for each in watched.gaps) if watched else ()
    gaps = [
        f"{name} ({format_elapsed(watched.compute_longest_outage_s(name, CHECK_VERB))})" for name in names if watched
    ]
    return f"; apart from that, these checks had gaps: {', '.join(gaps)}" if gaps else ""


def find_incident_outage(evidence: ReportInput, clock: RecoveryTimes) -> ClientOutage:
    """Bound the outage that a restore has ended. Quorate's own first write precedes the admission of clients."""
    result, admission = evidence.stepped, evidence.steps_between("admit")
    if result is None or clock.writes_accepted_at is None:
        return ClientOutage(None, None, "not measured: no first write is on record")
    served_at = max(clock.writes_accepted_at, admission[1] if admission else 0.0)
    if result.outage_s is not None and (
        stop := evidence.steps_between("fence-api") or evidence.steps_between("fence")
    ):
        outage_s = compute_elapsed_s(stop[0], served_at)
        return ClientOutage(outage_s, outage_s, "from the restore's first stop until clients could write again")
    since, failed_by = find_outage_start(evidence)
    least_s = compute_elapsed_s(failed_by, served_at)
    if since is None:
        how = f"at least {format_elapsed(least_s)}: the record does not say when the cluster last served"
        return ClientOutage(least_s, None, how)
    wait = format_interval(evidence.asked - failed_by, evidence.asked - since)
    how = (
        f"from {format_utc_time(since)}, when the cluster is last known to have served, "
        f"until clients could write again; {wait} passed until somebody requested the restore"
    )
    return ClientOutage(least_s, compute_elapsed_s(since, served_at), how)


def find_outage_start(evidence: ReportInput) -> tuple[float | None, float]:
    """Return when a cluster without a quorum is last known to have served, and by when it had surely failed."""
    result = evidence.stepped
    if result is None or result.outage_s is not None:
        return None, evidence.asked
    loss = result.loss
    failed_by = min(
        filter(None, (evidence.asked, result.unserved_since, loss.ended_before if loss else 0.0)), default=0.0
    )
    since = max(result.served_until, loss.ended_after if loss else 0.0)
    return (min(since, failed_by) if since else None), failed_by
