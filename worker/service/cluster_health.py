"""Survey and diagnose a cluster for a command, in this process and without a daemon."""

import time
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from activities.cluster.cached_backup_index import FRESH_S
from activities.cluster.survey import SurveyTimeouts
from quorate.cluster.state import ClusterState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.membership import select_members
from quorate.diagnosis.quorum import get_quorum_state, mark_claim_running
from quorate.diagnosis.remedy_wait import add_remedy_wait
from quorate.diagnosis.rules import collect_advice, collect_findings
from quorate.diagnosis.startup import START_WAIT_S, describe_awaited
from quorate.drill.coverage import DrillCoverage
from quorate.errors import Failed, NoDaemon, QuorateError
from quorate.etcd.readiness import SETTLED_S
from quorate.etcd.revision_clock import LossEstimate
from quorate.monitoring.metrics import estimate_snapshot_loss
from worker.runtime.open_regressions import find_regression_findings
from worker.service.operation_history import read_drill_coverage
from worker.state.remedy_waits import read_remedy_waits

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from quorate.inventory.models import Cluster
    from worker.inventory_file import Settings
    from worker.runtime.operations_client import OperationRun, OperationsClient, OperationStatus
    from worker.runtime.wiring import Wiring

SOONER_S = 2.0
# For a node that has accepted the login, or a store: a machine that swaps is slow, but its answer tells the most.
ANSWER_S = 10.0
CLOSER_S = 5.0  # nodes test connections to one another for a second
VITALS_S = 2.0
SURVEY_PAUSE_S = 2.0


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    case: DiagnosisContext
    findings: tuple[Finding, ...]
    loss: LossEstimate | None = None  # if the newest backup were restored now; None if there is no backup
    advice: tuple[Finding, ...] = ()  # possible improvements; they do not make a cluster less healthy
    drills: tuple[DrillCoverage, ...] = ()

    @property
    def seen(self) -> ClusterState:
        return self.case.seen

    @property
    def state(self) -> str:
        """One word: FAIL, WARN or OK."""
        levels = {finding.level for finding in self.findings}
        return "FAIL" if "FAIL" in levels else "WARN" if levels else "OK"

    @property
    def quorum(self) -> str:
        """Quorum of the members, without those that a restore has left out."""
        case = select_members(self.case)
        state = get_quorum_state(case)
        said = "LOST" if state == "lost" else state
        return f"{said}, {len(case.seen.answering)} of {max(case.seen.voters, len(case.seen.etcd))} answer"


@dataclass(frozen=True, slots=True)
class ServerState:
    """What the server knows about each cluster: running operations, what they wait for, schedule problems."""

    runs: dict[str, str] | None = None  # None if no server answered
    schedules: dict[str, tuple[Finding, ...]] = field(default_factory=dict)
    # Status of operations that may wait for a person.
    glimpses: "dict[str, OperationStatus]" = field(default_factory=dict)
    trouble: QuorateError | None = None  # which part is silent, slow or missing

    def told(self, looked: ClusterHealth) -> ClusterHealth:
        """Add the findings about schedules, and say so if the operation that has claimed the nodes still runs."""
        case, findings = looked.case, looked.findings
        if case.claim and case.claim == (self.runs or {}).get(case.name):
            findings = tuple(mark_claim_running(each, case) if each.id == "claimed" else each for each in findings)
        return replace(looked, findings=(*findings, *self.schedules.get(case.name, ())))


def read_cluster_health(wiring: "Wiring", name: str, every: tuple[DrillCoverage, ...]) -> ClusterHealth:
    """Survey one cluster. `every` has the drills of all clusters, so that the records are read only once."""
    return build_cluster_health(
        wiring, name, survey_cluster(wiring, name, shorten_timeouts(wiring.settings.cluster(name))), every
    )


def await_starting_processes(wiring: "Wiring", name: str, tell: "Callable[[str], None]") -> None:
    """Survey until nothing has been starting for some time: a controller ends only when its lease has run out."""
    cluster, told = shorten_timeouts(wiring.settings.cluster(name)), ""
    began = quiet_at = time.monotonic()
    while time.monotonic() - began < START_WAIT_S:
        case = DiagnosisContext(name, cluster, survey_cluster(wiring, name, cluster), datetime.now(UTC))
        if awaited := describe_awaited(select_members(case)):
            quiet_at = time.monotonic() + SETTLED_S
        elif time.monotonic() >= quiet_at:
            return
        if awaited not in {"", told}:
            told = awaited
            tell(f"waiting for {awaited}")
        time.sleep(SURVEY_PAUSE_S)


def read_detailed_health(wiring: "Wiring", name: str, *, waited: bool = False) -> ClusterHealth:
    """Survey one cluster and collect details at the same time; wait for the details only if the survey ends first."""
    began, cluster = time.monotonic(), shorten_timeouts(wiring.settings.cluster(name))
    asked = wiring.watcher.ask(cluster)
    seen = survey_cluster(wiring, name, cluster)
    vitals = asked.heard(max(0.0, began + VITALS_S - time.monotonic()))
    looked = build_cluster_health(wiring, name, replace(seen, vitals=vitals), read_drills(wiring), waited=waited)
    # Latencies count from a member's start, so right after one they would give misleading advice.
    return looked if waited else replace(looked, advice=collect_advice(looked.case))


def survey_cluster(wiring: "Wiring", name: str, cluster: "Cluster") -> ClusterState:
    patience = SurveyTimeouts(cluster.ssh.connect_timeout_s, ANSWER_S, ANSWER_S, CLOSER_S).extend(wiring.timeout_s)
    surveyor = replace(wiring.surveyor, within_s=FRESH_S, patience=patience)
    return surveyor.survey(name, cluster, wiring.settings.store(name))


def shorten_timeouts(cluster: "Cluster") -> "Cluster":
    """Use shorter connection timeouts than an operation does, because a person waits for the answer."""
    sooner_s = max(1.0, cluster.ssh.connect_timeout_s - SOONER_S)
    sooner = cluster.ssh.model_copy(update={"connect_timeout_s": sooner_s})
    return cluster.model_copy(update={"ssh": sooner})


def read_drills(wiring: "Wiring") -> tuple[DrillCoverage, ...]:
    return read_drill_coverage(wiring.settings.inventory, wiring.settings.operations, datetime.now(UTC))


def build_cluster_health(
    wiring: "Wiring", name: str, seen: ClusterState, every: tuple[DrillCoverage, ...], *, waited: bool = False
) -> ClusterHealth:
    case = DiagnosisContext(name, wiring.settings.cluster(name), seen, datetime.now(UTC), waited)
    held = tuple(each for each in every if each.cluster == name)
    waits = read_remedy_waits(wiring.settings.state, name, case.now.timestamp())
    diagnosed = (add_remedy_wait(each, waits) for each in collect_findings(case))
    findings = (*diagnosed, *find_regression_findings(wiring, case), *find_due_drills(held))
    return ClusterHealth(case, findings, estimate_current_loss(wiring, case), drills=held)


def find_due_drills(held: "Iterable[DrillCoverage]") -> "Iterator[Finding]":
    """List drills that the policy requires and that are due, or that failed. None is urgent, so each is a warning."""
    for each in held:
        if each.why_due:
            yield Finding(
                "drill-due",
                "WARN",
                f"the drill {each.scenario} is due",
                each.why_due,
                f"quorate drill start {each.scenario} {each.cluster}",
            )


def estimate_current_loss(wiring: "Wiring", case: DiagnosisContext) -> LossEstimate | None:
    """Estimate the loss with the revision clock; if it cannot be read, from the age of the backup alone."""
    if (newest := case.newest) is None:
        return None
    try:
        ticks = wiring.ticks.since(case.name, newest.created_at.timestamp())
    except Failed:
        ticks = ()
    return estimate_snapshot_loss(newest, ticks, case.now.timestamp())


def read_all_clusters(wiring: "Wiring") -> tuple[ClusterHealth, ...]:
    from concurrent.futures import ThreadPoolExecutor

    names, every = sorted(wiring.settings.inventory.clusters), read_drills(wiring)
    with ThreadPoolExecutor(len(names)) as pool:
        return tuple(pool.map(lambda name: read_cluster_health(wiring, name, every), names))


def read_server_state(settings: "Settings") -> ServerState:
    import asyncio

    from worker.cli.views.open_operation import get_awaited_answer
    from worker.service.server_query import ask_server, check_daemon_polls

    async def seen(operations: "OperationsClient") -> ServerState:
        running = await operations.listed()
        closer = [each for each in running if each.cleans_up]
        glimpses = await asyncio.gather(*(operations.glimpse_of(each) for each in closer))
        by_cluster = {
            each.found.cluster: each for each in sorted(glimpses, key=lambda each: bool(get_awaited_answer(each)))
        }
        known = ServerState(choose_shown_operations(running), await read_schedule_findings(operations), by_cluster)
        try:
            await check_daemon_polls(operations)
        except NoDaemon as error:
            return replace(known, trouble=error)
        return known

    try:
        return ask_server(settings, seen)
    except QuorateError as error:
        return ServerState(trouble=error)


def choose_shown_operations(running: "Iterable[OperationRun]") -> dict[str, str]:
    """Choose one operation for each cluster: one that changes nodes hides one that does not."""
    by_weight = sorted(running, key=lambda each: each.changes_nodes)
    return {each.cluster: each.operation for each in by_weight}


async def read_schedule_findings(operations: "OperationsClient") -> dict[str, tuple[Finding, ...]]:
    """Return findings by cluster.

    Skip the query if the inventory has no schedule; return none if no server answers.
    """
    if not any(map(has_schedule, operations.settings.inventory.clusters.values())):
        return {}
    from temporalio.service import RPCError

    from quorate.schedule.temporal_names import parse_schedule_cluster
    from worker.service.schedule_status import find_schedule_findings, survey_schedules

    try:
        found = await survey_schedules(operations.settings, operations.client)
    except RPCError:
        return {}
    told: dict[str, tuple[Finding, ...]] = {}
    for id_, (want, there) in found.items():
        told[parse_schedule_cluster(id_)] = (
            *told.get(parse_schedule_cluster(id_), ()),
            *find_schedule_findings(id_, want, there),
        )
    return told


def has_schedule(cluster: "Cluster") -> bool:
    """Whether the daemon runs scheduled work on this cluster."""
    drills = cluster.drills.scenarios.values() if cluster.drills else ()
    return bool(cluster.backup.schedule or cluster.maintenance) or any(each.schedule for each in drills)
