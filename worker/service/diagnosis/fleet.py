"""The fleet: what the daemon knows about all clusters, as one value that never changes. Reading it asks no node."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING, Protocol, get_args

from quorate.common.errors import BadInput
from quorate.diagnosis.finding import Finding
from quorate.drill.coverage import DrillCoverage
from worker.runtime.operation_status import OperationStatus
from worker.service.diagnosis.cluster_summary import STATES, ClusterSummary, group_by_state
from worker.service.operations.open_operation import get_awaited_answer
lazy from quorate.inventory.models import Cluster
lazy from quorate.monitoring.metrics import RunOutcome

if TYPE_CHECKING:  # `quorate` reads a fleet without loading an adapter
    from worker.service.diagnosis.cluster_health import ClusterHealth
    from worker.service.records.operation_history import FinishedOperation
    from worker.service.schedules.schedule_status import SchedulesById

FEW_CLUSTERS = 10  # up to so many, `quorate` asks the nodes itself and shows every finding in full


@dataclass(frozen=True, slots=True)
class FleetFilter:
    """Selects the clusters that have one of the states, one of the environments, and all the labels."""

    name: str = ""  # a part of the name, in any case
    states: tuple[str, ...] = ()
    environments: tuple[str, ...] = ()
    labels: tuple[tuple[str, str | None], ...] = ()  # key and value; None matches any value

    def __bool__(self) -> bool:
        return bool(self.name or self.states or self.environments or self.labels)

    def matches_settings(self, name: str, cluster: Cluster | ClusterSummary) -> bool:
        """Apply the conditions that the inventory alone decides."""
        return (
            self.name.lower() in name.lower()
            and (not self.environments or cluster.environment in self.environments)
            and all(key in cluster.labels and value in (None, cluster.labels[key]) for key, value in self.labels)
        )

    def select_clusters(self, clusters: Iterable[ClusterSummary]) -> tuple[ClusterSummary, ...]:
        matches = (each for each in clusters if self.matches_settings(each.name, each))
        return tuple(each for each in matches if not self.states or each.state in self.states)


NO_FILTER = FleetFilter()


def parse_fleet_filter(
    *, name: str = "", states: Iterable[str] = (), environments: Iterable[str] = (), labels: Iterable[str] = ()
) -> FleetFilter:
    """Parse what a person has typed. Each text may be a list with commas, and an empty one is ignored."""
    return FleetFilter(
        name.strip(),
        tuple(parse_choice(each, "state", STATES) for each in split_at_commas(states)),
        tuple(map(parse_environment, split_at_commas(environments))),
        tuple(map(parse_label_condition, split_at_commas(labels))),
    )


def split_at_commas(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(word.strip() for text in texts for word in text.split(",") if word.strip())


def parse_choice(text: str, subject: str, choices: tuple[str, ...]) -> str:
    for choice in choices:
        if choice.lower() == text.lower():
            return choice
    raise BadInput(f"there is no {subject} {text!r}; choose from {', '.join(choices)}")


def parse_environment(text: str) -> str:
    return parse_choice(text, "environment", get_args(Cluster.model_fields["environment"].annotation))


def parse_label_condition(text: str) -> tuple[str, str | None]:
    key, separator, value = (each.strip() for each in text.partition("="))
    if not key or "!" in key or value.startswith("="):
        raise BadInput(f"{text!r} does not select a label; write KEY=VALUE, or KEY for any value")
    return key, value if separator else None


@dataclass(frozen=True)
class Fleet:
    """Times are Unix times; 0 means not yet."""

    clusters: Mapping[str, ClusterSummary] = field(default_factory=dict)  # by name
    surveys: Mapping[str, ClusterHealth] = field(default_factory=dict)  # the last one of each cluster that has one
    machine_findings: tuple[Finding, ...] = ()  # about Quorate's own machine and its inventory
    open_operations: tuple[OperationStatus, ...] = ()  # empty unless `are_operations_known`
    operations_observed_at: float = 0.0
    temporal_silent_since: float | None = None
    schedules: SchedulesById = field(default_factory=dict)
    schedules_observed_at: float = 0.0
    unread_schedule_ids: frozenset[str] = frozenset()  # `schedules` lacks them, because a large fleet takes turns
    oldest_schedule_read_at: float = 0.0  # 0 if all are read together
    drills: tuple[DrillCoverage, ...] = ()
    finished_operations: Mapping[str, FinishedOperation] = field(default_factory=dict)  # by id
    records_observed_at: float = 0.0  # of `drills` and `finished_operations`
    published_at: float = 0.0

    @property
    def are_operations_known(self) -> bool:
        return bool(self.operations_observed_at) and self.temporal_silent_since is None

    @cached_property
    def by_state(self) -> dict[str, list[ClusterSummary]]:
        return group_by_state(self.clusters.values())

    @cached_property
    def worst_first(self) -> tuple[ClusterSummary, ...]:
        return tuple(chain(*self.by_state.values()))

    @cached_property
    def state_counts(self) -> dict[str, int]:
        return {state: len(group) for state, group in self.by_state.items()}

    @cached_property
    def environments(self) -> tuple[str, ...]:
        return tuple(sorted({each.environment for each in self.clusters.values()}))

    @cached_property
    def waiting_operations(self) -> tuple[OperationStatus, ...]:
        """The operations that wait for an approval or are held, the oldest first."""
        return tuple(sorted(filter(get_awaited_answer, self.open_operations), key=lambda each: each.run.started_at))

    @cached_property
    def running_by_cluster(self) -> Mapping[str, OperationStatus]:
        """One operation for each cluster that has any: one that changes nodes hides one that does not."""
        by_weight = sorted(self.open_operations, key=lambda each: each.run.changes_nodes)
        return {each.run.cluster: each for each in by_weight}

    def find_open_operation(self, operation: str) -> OperationStatus | None:
        return next((each for each in self.open_operations if each.run.operation == operation), None)

    def list_finished_runs(self, cluster: str) -> list[RunOutcome]:
        """List how the operations of a cluster have ended, the newest first."""
        runs = (run for each in self.finished_operations.values() for run in each.runs if run.cluster == cluster)
        return sorted(runs, key=lambda run: -run.began)

    def find_health(self, cluster: str) -> ClusterHealth | None:
        """Return the last survey with the present findings; None before the first survey."""
        health, summary = self.surveys.get(cluster), self.clusters.get(cluster)
        return replace(health, findings=summary.findings, drills=summary.drills) if health and summary else None


class FleetSource(Protocol):
    """Provides the newest fleet. No method blocks, and any thread may call each."""

    def get_fleet(self) -> Fleet: ...

    def get_version(self, cluster: str = "") -> int:
        """Return a number that changes when there is something new to show for the cluster, or for the fleet."""

    def request_survey(self, cluster: str) -> None:
        """Have the cluster surveyed soon, but not before its last survey is 10 s old."""

    def request_server_query(self, cluster: str = "") -> None:
        """Have Temporal asked at once for the open operations, and for the schedules of the cluster."""
