"""Incidents: routine runs of a cluster that fail for one cause share one, and the next success resolves it."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from quorate.monitoring.metrics import RunOutcome
from quorate.runbook_table import ROUTINE_KINDS, RUNBOOKS, get_abilities

FAILED_OUTCOME = "failed"
SUCCESS_OUTCOMES = frozenset(each.success for each in RUNBOOKS if each.is_routine)


@dataclass(slots=True)
class OpenIncident:
    """The kind of run that can resolve an incident, and how many such runs still have to end without its cause."""

    kind: str
    runs_needed: int
    damage: frozenset[str] = frozenset()  # all that its verifications have found


@dataclass(frozen=True, slots=True)
class RunIncidents:
    by_operation: Mapping[str, str]  # the incident of every routine run that was no success
    open: frozenset[str]
    repetitions: frozenset[str] = frozenset()  # the verifications that have found only known damage


def format_incident(place: str, cause: str) -> str:
    """Name an incident; `place` is a cluster, or the daemon's machine."""
    return f"quorate/{place}/{cause}"


def name_run_incident(run: RunOutcome, open_incidents: Collection[str]) -> str:
    """Return the incident that a routine run belongs to; "" after a success.

    A wrong key fails backup, verification and prune with the same kind of error, so those that follow join the
    backup's incident. A backup never joins theirs: a sandbox that is off must not hide that backups fail.
    """
    if run.result in SUCCESS_OUTCOMES:
        return ""
    if run.result != FAILED_OUTCOME:
        return format_incident(run.cluster, f"{run.kind}-{run.result}")
    cause, abilities = run.error or FAILED_OUTCOME, get_abilities(run.kind)
    if abilities.stores_backup or format_incident(run.cluster, cause) in open_incidents:
        return format_incident(run.cluster, cause)
    return format_incident(run.cluster, f"{'upkeep' if abilities.runs_for_each_store else run.kind}-{cause}")


def trace_incidents(runs: Iterable[RunOutcome], store_counts: Mapping[str, int]) -> RunIncidents:
    """Follow the routine runs in order. `store_counts` has every cluster of the inventory.

    The kind of run that opened an incident resolves it. A kind that runs for each store has to succeed for each.
    """
    by_cluster: dict[str, dict[str, OpenIncident]] = {cluster: {} for cluster in store_counts}
    by_operation: dict[str, str] = {}
    repetitions: set[str] = set()
    routine = (run for run in runs if run.kind in ROUTINE_KINDS and run.cluster in by_cluster)
    for run in sorted(routine, key=lambda run: (run.began, run.ended)):
        incidents = by_cluster[run.cluster]
        own = name_run_incident(run, incidents)
        if run.result != FAILED_OUTCOME:
            for name, incident in tuple(incidents.items()):
                incident.runs_needed -= incident.kind == run.kind and name != own
                if not incident.runs_needed:
                    del incidents[name]
        if own:
            by_operation[run.operation] = own
            known = incidents[own].damage if own in incidents else frozenset()
            if run.damage and known.issuperset(run.damage):
                repetitions.add(run.operation)
            if own not in incidents or incidents[own].kind == run.kind:
                runs_needed = store_counts[run.cluster] if get_abilities(run.kind).runs_for_each_store else 1
                incidents[own] = OpenIncident(run.kind, runs_needed, known.union(run.damage))
    open_names = frozenset(name for incidents in by_cluster.values() for name in incidents)
    return RunIncidents(by_operation, open_names, frozenset(repetitions))
