"""Watch a cluster for faults that a runbook mends: propose its command, or start it if the inventory says `act`."""

import math
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any, Protocol

import structlog

from activities.cluster.queries import read_metrics, try_asking
from quorate.common.errors import NoAnswer
from quorate.diagnosis.cluster_size import is_fragmented
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Remedy
from quorate.diagnosis.membership import list_learners, select_members
from quorate.diagnosis.remedies import RemedyWait, find_remedies
from quorate.diagnosis.remedy_guards import (
    OWNER_PATHS,
    REMEDY_GUARDS,
    RemedyContext,
    RemedyRun,
    Sighting,
    get_least_wait_s,
    is_confirmed,
)
from quorate.engine.gates import list_gates
from quorate.engine.operation import OperationRequest
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.inventory.models import Cluster
from quorate.inventory.policies import FaultKind
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notification_messages import MENDING_OUTCOME, PROPOSED_OUTCOME, Notification
from quorate.node.facts.probe import Probe
from quorate.remote.command import build_node
from quorate.runbooks.row import Lock
from quorate.runbooks.table import get_runbook, list_runbook_names
from worker.daemon.monitoring.pacing import get_pacing
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import OPERATION_TIMEOUTS, Wiring
from worker.service.operations.plans import describe_gates
from worker.service.operations.requests import approve_shown_plan, build_remedy_request
from worker.service.schedules.schedule_status import survey_schedules
from worker.state.remedy_waits import write_remedy_waits

REPLAN_S = 900.0  # after a plan that was refused: it hashes every member
log = structlog.get_logger("quorate.remedies")


class LoopRunner(Protocol):
    """Runs a call in the daemon's event loop, and returns its result to the calling thread."""

    def __call__[T](self, call: Coroutine[Any, Any, T], /) -> T: ...


@dataclass(frozen=True, slots=True)
class ServerOperations:
    """What a watch asks Temporal. The server counts the runs, so that a standby daemon has the same budget."""

    client: OperationsClient
    run_in_loop: LoopRunner
    list_outcomes: Callable[[], Iterable[RunOutcome]]

    def describe_busy(self, cluster: str) -> str:
        """Name an operation or a drill that runs on the cluster, or a paused schedule; "" if there is none."""
        for lock in (Lock.NODES, Lock.DRILL):
            run = self.run_in_loop(self.client.read_latest_run(self.client.names.workflow(cluster, lock)))
            if run and run.is_open:
                return f"{run.operation} runs"
        schedules = self.run_in_loop(survey_schedules(self.client.settings, self.client.client, cluster)).values()
        paused_ids = [
            wanted.id
            for wanted, actual in schedules
            if wanted and actual and wanted.cluster == cluster and actual.is_paused
        ]
        return f"the schedule {paused_ids[0]} is paused" if paused_ids else ""

    def list_runs(self, cluster: str, actor: str) -> tuple[RemedyRun, ...]:
        outcomes = {each.operation: each.result for each in self.list_outcomes()}
        runs = (each for each in self.run_in_loop(self.client.list_node_operations(cluster)) if each.actor == actor)
        return tuple(
            RemedyRun(each.started_at, outcomes.get(each.operation) == get_runbook(each.kind).success)
            for each in runs
        )

    def start_operation(self, runbook: str, request: OperationRequest) -> None:
        self.run_in_loop(self.client.start_operation(runbook, request))


@dataclass(slots=True)
class RemedyWatch:
    """The watch of one cluster. It logs in to nodes only if the members' status looks wrong, or after hours."""

    wiring: Wiring
    operations: ServerOperations
    cluster: str
    get_statuses: Callable[[], Mapping[str, EtcdStatus | NoAnswer]]
    now: Callable[[], float] = time.time
    last_survey_at: float = -math.inf
    sightings: dict[Remedy, Sighting] = field(default_factory=dict)
    proposals: dict[Remedy, Notification] = field(default_factory=dict)
    last_plan_at: dict[Remedy, float] = field(default_factory=dict)
    obstacles: dict[Remedy, str] = field(default_factory=dict)  # why each proposed remedy was not started
    start_notices: tuple[Notification, ...] = ()

    @property
    def settings(self) -> Cluster:
        return self.wiring.settings.get_cluster(self.cluster)

    @property
    def is_needed(self) -> bool:
        """Whether it may act or has a webhook to notify. `quorate inspect` proposes the same without it."""
        modes = set(map(self.settings.remedy_policy.get_mode, FaultKind))
        return "act" in modes or ("propose" in modes and bool(self.wiring.settings.inventory.notify.webhooks))

    @property
    def notices(self) -> tuple[Notification, ...]:
        return (*self.proposals.values(), *self.start_notices)

    def survey_if_due(self) -> None:
        if self.now() - self.last_survey_at >= self._choose_interval_s():
            self.last_survey_at = self.now()
            surveyor = replace(self.wiring.surveyor, timeouts=OPERATION_TIMEOUTS)
            state = surveyor.survey(self.cluster, self.settings, self.wiring.settings.get_store(self.cluster))
            self._handle_faults(
                select_members(
                    DiagnosisContext(self.cluster, self.settings, state, datetime.fromtimestamp(self.now(), UTC))
                )
            )

    def _handle_faults(self, context: DiagnosisContext) -> None:
        """Count the faults of a survey, and start at most one remedy."""
        now = context.now.timestamp()
        earlier_sightings = {each: self.sightings.get(each, Sighting(now, 0)) for each in find_remedies(context)}
        self.sightings = {
            each: replace(sighting, count=sighting.count + 1) for each, sighting in earlier_sightings.items()
        }
        self.proposals = {each: notice for each, notice in self.proposals.items() if each in self.sightings}
        self.obstacles = {each: obstacle for each, obstacle in self.obstacles.items() if each in self.sightings}
        for remedy, sighting in self.sightings.items():
            if is_confirmed(sighting, now) and self._start_or_propose(context, remedy):
                self.sightings, self.proposals = {}, {}
                break
        write_remedy_waits(self.wiring.settings.state, self.cluster, self._list_waits(now))

    def _list_waits(self, now: float) -> Iterator[RemedyWait]:
        for remedy, sighting in self.sightings.items():
            if remedy.mode == "act":
                earliest = sighting.since + get_least_wait_s(remedy.fault)
                yield RemedyWait(remedy.fault, remedy.member, now, earliest, self.obstacles.get(remedy, ""))

    def _choose_interval_s(self) -> float:
        statuses, pacing = self.get_statuses().values(), get_pacing(self.wiring.settings.inventory)
        is_urgent = any(isinstance(each, NoAnswer) or each.alarms for each in statuses)
        if is_urgent or self.sightings.keys() - self.proposals.keys():
            return pacing.fault_survey_s
        needs_cleanup = any(
            isinstance(each, EtcdStatus) and (is_fragmented(each) or any(row.learner for row in each.members))
            for each in statuses
        )
        return pacing.reported_survey_s if self.sightings or needs_cleanup else pacing.healthy_survey_s

    def _start_or_propose(self, context: DiagnosisContext, remedy: Remedy) -> bool:
        """Start the remedy with the digest of the plan that passed every guard and gate, or else propose it."""
        if remedy.mode != "act":
            self._propose_remedy(remedy, "")
            return False
        request = build_remedy_request(self.wiring.settings, self.cluster, remedy)
        if refusals := tuple(list_gates(REMEDY_GUARDS, self._build_guard_context(context, remedy, request.actor))):
            self._propose_remedy(remedy, describe_gates(refusals))
            return False
        if self.now() - self.last_plan_at.get(remedy, -math.inf) < REPLAN_S:
            return False
        self.last_plan_at[remedy] = self.now()
        plan = try_asking(self.wiring.plan_activities.plan, get_runbook(remedy.runbook), request)
        if isinstance(plan, NoAnswer) or plan.refusals:
            self._propose_remedy(remedy, plan.reason if isinstance(plan, NoAnswer) else describe_gates(plan.refusals))
            return False
        self.wiring.require_active_daemon()
        self.operations.start_operation(remedy.runbook, approve_shown_plan(request, plan))
        log.warning("remedy started", cluster=self.cluster, fault=remedy.fault, operation=request.operation)
        notice = Notification(
            f"{request.operation}/start",
            self.now(),
            self.cluster,
            request.operation,
            remedy.runbook,
            MENDING_OUTCOME,
            request.reason,
        )
        self.start_notices = (*self.start_notices[-9:], notice)
        return True

    def _propose_remedy(self, remedy: Remedy, obstacle: str) -> None:
        """Notify people of the remedy's command, once a day."""
        day = datetime.fromtimestamp(self.now(), UTC).date()
        reason = f"{remedy.fault} {remedy.member}".strip() + f"; steps: {', '.join(remedy.steps)}"
        reason += f"; not started by itself, because {obstacle}" if obstacle else ""
        self.obstacles[remedy] = obstacle
        if remedy not in self.proposals:
            log.warning("remedy proposed", cluster=self.cluster, command=str(remedy.advice), why=reason)
        notice_id = f"{self.cluster}/{remedy.fault}/{remedy.member}/{day}"
        notice = Notification(
            notice_id,
            self.now(),
            self.cluster,
            "",
            remedy.runbook,
            PROPOSED_OUTCOME,
            reason,
            command=str(remedy.advice),
        )
        self.proposals = {**self.proposals, remedy: notice}  # another thread reads them

    def _build_guard_context(self, context: DiagnosisContext, remedy: Remedy, actor: str) -> RemedyContext:
        nodes = (
            build_node(self.cluster, context.settings, each)
            for each in context.settings.members
            if each.name in context.seen.reachable
        )
        owner_paths = {
            path for node in nodes for path in self.wiring.hosts.survey(node, Probe(paths=OWNER_PATHS)).paths
        }
        return RemedyContext(
            context,
            remedy,
            self.sightings[remedy],
            runs=self.operations.list_runs(self.cluster, actor),
            busy=self.operations.describe_busy(self.cluster),
            leader_peers=self._read_leader_peers(context),
            own_learners=frozenset(filter(self._was_added_here, list_learners(context).values())),
            owner_paths=tuple(sorted(owner_paths)),
        )

    def _read_leader_peers(self, context: DiagnosisContext) -> frozenset[str] | None:
        for member in context.settings.members:
            if (status := context.seen.answering.get(member.name)) and status.leads:
                target = build_etcd_target(context.settings, member)
                view = try_asking(read_metrics, self.wiring.hosts, target, self.wiring.etcd_metrics.read_cluster_view)
                return None if isinstance(view, NoAnswer) else view.peers
        return None

    def _was_added_here(self, member_id: str) -> bool:
        """Tell whether an audit trail has the id as the answer of an action. Only `member add` answers with one."""
        root = self.wiring.settings.operations
        kinds = list_runbook_names(lambda each: each.resizes_cluster or each.replaces_member)
        trails = (path for kind in kinds for path in root.glob(f"{kind}-*/audit/*.jsonl"))
        return any(f':"{member_id}"' in path.read_text(errors="replace") for path in trails)
