"""Incidents: routine runs of a cluster that fail for one cause share one, and the next success resolves it."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.record_retention import ROUTINE_KINDS

FAILED_OUTCOME = "failed"
SUCCESS_OUTCOMES = frozenset({"verified", "sound", "proved", "pruned"})
KINDS_FOR_EACH_STORE = frozenset({"verify", "prune"})


@dataclass(slots=True)
class OpenIncident:
    """The kind of run that can resolve an incident, and how many such runs still have to end without its cause."""

    kind: str
    runs_needed: int


def format_incident(place: str, cause: str) -> str:
    """Name an incident; `place` is a cluster, or the daemon's machine."""
    return f"quorate/{place}/{cause}"


def name_run_incident(run: RunOutcome) -> str:
    """Return the incident that a routine run belongs to; "" after a success, and for other operations.

    A wrong key fails backup, verification and prune with the same kind of error, so that kind is the cause.
    """
    if run.kind not in ROUTINE_KINDS or run.result in SUCCESS_OUTCOMES:
        return ""
    cause = (run.error or FAILED_OUTCOME) if run.result == FAILED_OUTCOME else f"{run.kind}-{run.result}"
    return format_incident(run.cluster, cause)


def find_open_incidents(runs: Iterable[RunOutcome], store_counts: Mapping[str, int]) -> frozenset[str]:
    """Return the incidents that no later run has resolved. `store_counts` has every cluster of the inventory.

    If a backup is among the runs that failed, the next backup decides. Otherwise the kind that failed first does. A
    kind that runs for each store has to succeed for each.
    """
    by_cluster: dict[str, dict[str, OpenIncident]] = {cluster: {} for cluster in store_counts}
    routine = (run for run in runs if run.kind in ROUTINE_KINDS and run.cluster in by_cluster)
    for run in sorted(routine, key=lambda run: (run.began, run.ended)):
        incidents, own = by_cluster[run.cluster], name_run_incident(run)
        if run.result != FAILED_OUTCOME:
            for name, incident in tuple(incidents.items()):
                incident.runs_needed -= incident.kind == run.kind and name != own
                if not incident.runs_needed:
                    del incidents[name]
        if own and (own not in incidents or run.kind in {"backup", incidents[own].kind}):
            incidents[own] = OpenIncident(
                run.kind, store_counts[run.cluster] if run.kind in KINDS_FOR_EACH_STORE else 1
            )
    return frozenset(name for incidents in by_cluster.values() for name in incidents)
