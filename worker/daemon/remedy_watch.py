"""Watch a cluster for faults that a runbook mends: propose its command, or start it if the inventory says `act`."""

import math
import secrets
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import Any

import structlog

from activities.cluster.queries import try_asking
from activities.cluster.tunnels import read_metrics
from quorate.backup.request import build_backup_request
from quorate.diagnosis.cluster_size import is_fragmented
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Remedy
from quorate.diagnosis.membership import list_learners, select_members
from quorate.diagnosis.remedies import find_remedies
from quorate.diagnosis.remedy_guards import (
    OWNER_PATHS,
    REMEDY_GUARDS,
    RemedyContext,
    RemedyRun,
    Sighting,
    get_least_wait_s,
    is_confirmed,
)
from quorate.diagnosis.remedy_wait import RemedyWait
from quorate.engine.operation import OperationRequest
from quorate.engine.runbook import Lock
from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus, build_etcd_target
from quorate.inventory.models import Cluster
from quorate.inventory.remedy_policy import FaultKind
from quorate.monitoring.metrics import RunOutcome
from quorate.monitoring.notifications import MENDING_OUTCOME, PROPOSED_OUTCOME, Notification
from quorate.node.probe import Probe
from quorate.operation_ids import format_operation_id
from quorate.remote.command import build_node
from quorate.rolling.rolling_gates import list_gates
from quorate.runbooks import get_runbook
from worker.runtime.operations_client import OperationsClient
from worker.runtime.wiring import OPERATION_TIMEOUTS, Wiring
from worker.service.schedule_status import survey_schedules
from worker.state.remedy_waits import write_remedy_waits

LOOK_S = 20.0
SURVEY_S = 55.0  # while something is wrong
KNOWN_SURVEY_S = 300.0  # once people were told of all of it
HEALTHY_SURVEY_S = 6 * 3600.0  # only a survey sees certificates
REPLAN_S = 900.0  # after a plan that was refused: it hashes every member
log = structlog.get_logger("quorate.remedies")


@dataclass(frozen=True, slots=True)
class ServerOperations:
    """What a watch asks Temporal. The server counts the runs, so that a standby daemon has the same budget."""

    client: OperationsClient
    wait: Callable[[Coroutine[Any, Any, Any]], Any]  # for a call in the daemon's event loop
    outcomes: Callable[[], Iterable[RunOutcome]]

    def describe_busy(self, cluster: str) -> str:
        """Name an operation or a drill that runs on the cluster, or a paused schedule; "" if there is none."""
        for lock in (Lock.NODES, Lock.DRILL):
            if (run := self.wait(self.client.current(self.client.names.workflow(cluster, lock)))) and run.open:
                return f"{run.operation} runs"
        schedules = self.wait(survey_schedules(self.client.settings, self.client.client)).values()
        paused = [want.id for want, now in schedules if want and now and want.cluster == cluster and now.paused]
        return f"the schedule {paused[0]} is paused" if paused else ""

    def list_runs(self, cluster: str, actor: str) -> tuple[RemedyRun, ...]:
        ended = {each.operation: each.result for each in self.outcomes()}
        runs = (each for each in self.wait(self.client.list_node_operations(cluster)) if each.actor == actor)
        return tuple(
            RemedyRun(each.began, ended.get(each.operation) == get_runbook(each.kind).success) for each in runs
        )

    def start_operation(self, runbook: str, request: OperationRequest) -> None:
        self.wait(self.client.begin(runbook, request))


@dataclass(slots=True)
class RemedyWatch:
    """The watch of one cluster. It logs in to nodes only if the members' status looks wrong, or after hours."""

    wiring: Wiring
    operations: ServerOperations
    name: str
    statuses: Callable[[], Mapping[str, EtcdStatus | NoAnswer]]
    now: Callable[[], float] = time.time
    surveyed: float = -math.inf
    sightings: dict[Remedy, Sighting] = field(default_factory=dict)
    proposals: dict[Remedy, Notification] = field(default_factory=dict)
    planned: dict[Remedy, float] = field(default_factory=dict)
    obstacles: dict[Remedy, str] = field(default_factory=dict)  # why each proposed remedy was not started
    started: tuple[Notification, ...] = ()

    @property
    def settings(self) -> Cluster:
        return self.wiring.settings.cluster(self.name)

    @property
    def is_needed(self) -> bool:
        """Whether it may act or has somebody to tell. `quorate inspect` proposes the same without it."""
        modes = set(map(self.settings.remedy_policy.get_mode, FaultKind))
        return "act" in modes or ("propose" in modes and bool(self.wiring.settings.inventory.notify.webhooks))

    @property
    def notices(self) -> tuple[Notification, ...]:
        return (*self.proposals.values(), *self.started)

    def look(self) -> None:
        if self.now() - self.surveyed >= self._choose_interval_s():
            self.surveyed = self.now()
            surveyor = replace(self.wiring.surveyor, patience=OPERATION_TIMEOUTS)
            seen = surveyor.survey(self.name, self.settings, self.wiring.settings.store(self.name))
            self.judge(
                select_members(
                    DiagnosisContext(self.name, self.settings, seen, datetime.fromtimestamp(self.now(), UTC))
                )
            )

    def judge(self, case: DiagnosisContext) -> None:
        """Count the faults of a survey, and start at most one remedy."""
        now = case.now.timestamp()
        before = {each: self.sightings.get(each, Sighting(now, 0)) for each in find_remedies(case)}
        self.sightings = {each: replace(seen, count=seen.count + 1) for each, seen in before.items()}
        self.proposals = {each: notice for each, notice in self.proposals.items() if each in self.sightings}
        self.obstacles = {each: why for each, why in self.obstacles.items() if each in self.sightings}
        for remedy, sighting in self.sightings.items():
            if is_confirmed(sighting, now) and self._mend(case, remedy):
                self.sightings, self.proposals = {}, {}
                break
        write_remedy_waits(self.wiring.settings.state, self.name, self._list_waits(now))

    def _list_waits(self, now: float) -> Iterator[RemedyWait]:
        for remedy, sighting in self.sightings.items():
            if remedy.mode == "act":
                earliest = sighting.since + get_least_wait_s(remedy.fault)
                yield RemedyWait(remedy.fault, remedy.member, now, earliest, self.obstacles.get(remedy, ""))

    def _choose_interval_s(self) -> float:
        statuses = self.statuses().values()
        urgent = any(isinstance(each, NoAnswer) or each.alarms for each in statuses)
        if self.sightings:
            return SURVEY_S if urgent or self.sightings.keys() - self.proposals.keys() else KNOWN_SURVEY_S
        untidy = any(
            isinstance(each, EtcdStatus) and (is_fragmented(each) or any(row.learner for row in each.members))
            for each in statuses
        )
        return SURVEY_S if urgent else KNOWN_SURVEY_S if untidy else HEALTHY_SURVEY_S

    def _mend(self, case: DiagnosisContext, remedy: Remedy) -> bool:
        """Start the remedy with the digest of the plan that passed every guard and gate, or else propose it."""
        if remedy.mode != "act":
            self._propose(remedy, "")
            return False
        request = self._build_request(remedy)
        closed = tuple(list_gates(REMEDY_GUARDS, self._collect(case, remedy, request.actor)))
        if closed:
            self._propose(remedy, "; ".join(f"{gate.id}: {gate.evidence}" for gate in closed))
            return False
        if self.now() - self.planned.get(remedy, -math.inf) < REPLAN_S:
            return False
        self.planned[remedy] = self.now()
        plan = try_asking(self.wiring.planning.plan, get_runbook(remedy.runbook), request)
        if isinstance(plan, NoAnswer) or plan.refusals:
            why = (
                plan.reason
                if isinstance(plan, NoAnswer)
                else "; ".join(f"{each.id}: {each.evidence}" for each in plan.refusals)
            )
            self._propose(remedy, why)
            return False
        self.wiring.may_act()
        self.operations.start_operation(
            remedy.runbook, replace(request, approved=plan.chosen.digest(), shown=plan.chosen)
        )
        log.warning("remedy started", cluster=self.name, fault=remedy.fault, operation=request.operation)
        notice = Notification(
            f"{request.operation}/start",
            self.now(),
            self.name,
            request.operation,
            remedy.runbook,
            MENDING_OUTCOME,
            request.reason,
        )
        self.started = (*self.started[-9:], notice)
        return True

    def _propose(self, remedy: Remedy, why_not: str) -> None:
        """Tell people the command, once a day."""
        day = datetime.fromtimestamp(self.now(), UTC).date()
        why = f"{remedy.fault} {remedy.member}".strip() + f"; steps: {', '.join(remedy.steps)}"
        why += f"; not started by itself, because {why_not}" if why_not else ""
        self.obstacles[remedy] = why_not
        if remedy not in self.proposals:
            log.warning("remedy proposed", cluster=self.name, command=remedy.command, why=why)
        id_ = f"{self.name}/{remedy.fault}/{remedy.member}/{day}"
        notice = Notification(
            id_, self.now(), self.name, "", remedy.runbook, PROPOSED_OUTCOME, why, command=remedy.command
        )
        self.proposals = {**self.proposals, remedy: notice}  # another thread reads them

    def _build_request(self, remedy: Remedy) -> OperationRequest:
        """Build the request. Its actor names the rule in every record of the audit trail."""
        settings, actor, removes = self.wiring.settings, f"remedy:{remedy.fault}", remedy.fault is FaultKind.LEARNER
        return OperationRequest(
            operation=format_operation_id(remedy.runbook, int(1000 * time.time()), secrets.randbits(80)),
            cluster=self.name,
            settings=self.settings,
            store=settings.store(self.name),
            snapshot="",
            actor=actor,
            reason=f"remedies.{remedy.fault} is act: {remedy.command}",
            member="" if removes else remedy.member,
            remove=(remedy.member,) * removes,
            only_remove=removes,
            backup=build_backup_request(settings.inventory, self.name, "", actor),
        )

    def _collect(self, case: DiagnosisContext, remedy: Remedy, actor: str) -> RemedyContext:
        nodes = (
            build_node(self.name, case.settings, each)
            for each in case.settings.members
            if each.name in case.seen.reachable
        )
        owned = {path for node in nodes for path in self.wiring.hosts.survey(node, Probe(paths=OWNER_PATHS)).paths}
        return RemedyContext(
            case,
            remedy,
            self.sightings[remedy],
            runs=self.operations.list_runs(self.name, actor),
            busy=self.operations.describe_busy(self.name),
            leader_peers=self._read_leader_peers(case),
            own_learners=frozenset(filter(self._was_added_here, list_learners(case).values())),
            owner_paths=tuple(sorted(owned)),
        )

    def _read_leader_peers(self, case: DiagnosisContext) -> frozenset[str] | None:
        for member in case.settings.members:
            if (status := case.seen.answering.get(member.name)) and status.leads:
                target = build_etcd_target(case.settings, member)
                view = try_asking(read_metrics, self.wiring.hosts, target, self.wiring.disks.read_cluster_view)
                return None if isinstance(view, NoAnswer) else view.peers
        return None

    def _was_added_here(self, member_id: str) -> bool:
        """Tell whether an audit trail has the id as the answer of an act, which only that of `member add` is."""
        root = self.wiring.settings.operations
        trails = (
            path for kind in ("scale", "migrate", "replace-member") for path in root.glob(f"{kind}-*/audit/*.jsonl")
        )
        return any(f':"{member_id}"' in path.read_text(errors="replace") for path in trails)
