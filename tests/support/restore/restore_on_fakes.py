"""The real workflow and the real node activities, on the real server, against in-memory machines."""

import asyncio
import contextlib
import itertools
import threading
import time
import uuid
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from temporalio import activity
from temporalio.client import Client, WorkflowHandle
from temporalio.worker import Interceptor, Worker

from activities.adapters.local.audit_files import FileJournals
from activities.attempt import report_progress
from activities.cluster.cluster_observer import ComparisonActivities
from activities.engine.approvals import ApprovalActivities, DecisionActivities
from activities.engine.interceptors import ErrorInterceptor, HeartbeatInterceptor
from activities.engine.registration import collect_activities
from activities.restore.lost_node_files import LostFilesActivities
from activities.restore.node_activities import NodeActivities
from quorate.cluster.comparison.observations import Look
from quorate.common.converge import Receipt
from quorate.common.errors import BadInput, Failed
from quorate.common.ssh_signatures import Signer
from quorate.engine.operation import (
    AwaitedApproval,
    GivenApproval,
    Hold,
    HoldResolution,
    OperationProgress,
    OperationRequest,
    OperationResult,
)
from quorate.engine.operation_records import RecordFile, get_type_adapter
from quorate.engine.options import RestoreOptions
from quorate.engine.plan import Gate, HoldChoice, Plan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.engine.step_results import TakenSnapshot
from quorate.inventory.stores import Store as StoreSettings
from tests.fakes.machine import FakeHosts, Machine, Unit
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import COMPRESSED_SNAPSHOT, LIVE, inventory
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.demo_plans import plan, plan_from_member, snapshot_ref
from tests.support.services import memory_services
from workflows.freeze import Freeze
from workflows.lay import Lay
from workflows.maintain import Maintain
from workflows.replace_member import ReplaceMember
from workflows.restore import Restore
from workflows.rotate_certificates import RotateCertificates
from workflows.runbook_workflows import WORKFLOW_BY_RUNBOOK

MEMBER_SNAPSHOT = replace(snapshot_ref(), id="demo/20261121T120000Z-44", revision=44)
NUMBERS = itertools.count(1)


@dataclass
class ReadOnlyStore:
    """A store with one object."""

    objects: dict[str, bytes]

    def at(self, settings: StoreSettings) -> ReadOnlyStore:
        return self

    def get(self, key: str) -> Iterator[bytes]:
        yield self.objects[key][:7]
        yield self.objects[key][7:]


CLUSTER_ACTIVITIES = (
    "nodes.same",
    "members.list",
    "members.log_in",
    "members.take",
    "moment.fold",
    "moment.discard",
    "members.verify",
    "members.differ",
    "kubernetes.verify",
    "kubernetes.ready",
    "kubernetes.correct_record",
    "kubernetes.restore_roles",
    "members.weigh",
    "members.remove",
    "members.add",
    "members.promote",
    "members.agree",
    "members.compact",
    "members.defragment",
    "members.disarm",
    "members.compare",
    "certificates.sign",
    "certificates.discard",
    "certificates.renew_own",
    "certificates.restore_own",
)
CERTIFICATE_ACTIVITIES = ("certificates.place", "certificates.put_back", "certificates.check")  # of one node


@dataclass
class ClusterActivities:
    """What answers for the cluster as a whole; `wrong` makes a verification fail with it.

    A step of one member is `ACTIVITY MEMBER`, here and in `asked`. `facts` are added to what an activity reports.
    """

    wrong: dict[str, str | Exception] = field(default_factory=dict)
    facts: dict[str, dict[str, str]] = field(default_factory=dict)
    asked: list[str] = field(default_factory=list)

    def activities(self) -> list[Any]:
        return [*(self._of(name) for name in CLUSTER_ACTIVITIES), *map(self._of_node, CERTIFICATE_ACTIVITIES)]

    def _of_node(self, name: str) -> Any:
        """Answer for the certificates of one node: its name follows that of the activity."""

        @activity.defn(name=name)
        def answer(task: NodeStepInput) -> Receipt:
            self.asked.append(key := f"{name} {task.share.member}")
            if said := self.wrong.get(key, ""):
                raise said if isinstance(said, Exception) else Failed(said)
            return Receipt(started=time.time())

        return answer

    def _of(self, name: str) -> Any:
        @activity.defn(name=name)
        def verify(task: ClusterStepInput) -> Receipt:
            key = f"{name} {task.member}".strip()
            self.asked.append(key)
            if said := self.wrong.get(key, ""):
                raise said if isinstance(said, Exception) else Failed(said)
            facts = {"served_revision": str(10**9 + 42), "first_write": repr(time.time()), "cluster_id": "c2"}
            facts |= TakenSnapshot(MEMBER_SNAPSHOT).encode() if name == "members.take" else {}
            return Receipt(started=time.time(), facts=facts | self.facts.get(name, {}))

        return verify


@dataclass
class FakeComparison:
    """What the looks before and after an operation see. The first look ends only when `may_end` is set."""

    before: Look = field(default_factory=Look)
    after: Look = field(default_factory=Look)
    may_end: threading.Event | None = None

    def activities(self) -> list[Any]:
        comparison = ComparisonActivities(self, activity.heartbeat, ManualClock())  # type: ignore[arg-type]
        return [comparison.look, comparison.compare]

    def look(self, *_: object, within_s: float) -> Look:
        assert self.may_end is None or self.may_end.wait(120)
        return self.before

    def look_again(self, *_: object, within_s: float) -> Look:
        return self.after


@dataclass
class RestoreOnFakes:
    client: Client
    root: Path
    machines: dict[str, Machine] = field(default_factory=lambda: {name: healthy_machine(name) for name in "abc"})
    cluster: ClusterActivities = field(default_factory=ClusterActivities)
    comparison: FakeComparison = field(default_factory=FakeComparison)
    patience_s: float = 8.0
    people: int = 1
    approvers: tuple[str, ...] = ()
    signers: tuple[Signer, ...] = ()
    console_origin: str = ""
    expires_s: float = 1800.0
    moved: dict[str, Any] = field(default_factory=dict)  # what another look at the cluster finds changed in its plan
    shut: tuple[Gate, ...] = ()
    silent: str = ""  # why it cannot be looked at
    skippable: str = ""
    before: dict[str, str] = field(default_factory=dict)  # the state of a node's etcd that the survey saw
    replays: bool = False
    copies: tuple[str, ...] = ()  # further stores in the policy of the cluster
    closed: list[OperationResult] = field(default_factory=list)
    workflows: tuple[type, ...] = ()  # beside those of operations on nodes
    store: ReadOnlyStore = field(default_factory=lambda: ReadOnlyStore({snapshot_ref().key: COMPRESSED_SNAPSHOT}))

    def __post_init__(self) -> None:
        self.operation = f"restore-{next(NUMBERS)}-{uuid.uuid4().hex[:6]}"
        self.journals = FileJournals(self.root, "chain", time.time)

    @property
    def plan(self) -> Plan:
        whole = plan(self.operation, people=self.people)
        if self.replays:  # the data of member a
            source = plan_from_member().chosen
            whole = replace(whole, chosen=replace(whole.chosen, source=source.source, steps=source.steps))
        steps = tuple(
            replace(step, patience_s=self.patience_s, may_skip=step.key == self.skippable)
            for step in whole.chosen.steps
        )
        shares = tuple(
            replace(each, etcd=replace(each.etcd, before=self.before.get(each.member, "active")))
            for each in whole.chosen.shares
        )
        changed = {"steps": steps, "shares": shares, "approvers": self.approvers, "signers": self.signers}
        chosen = replace(whole.chosen, **{**changed, **self.moved})
        return replace(whole, chosen=chosen, refusals=self.shut)

    @property
    def live(self) -> dict[str, str]:
        return {name: each.live() for name, each in self.machines.items()}

    @property
    def state(self) -> dict[str, Any]:
        """All that a person would find on the nodes, our own directory aside."""
        return {
            name: (
                {path: text for path, text in each.files.items() if not path.startswith("/var/lib/quorate")},
                {path for path in each.directories if not path.startswith("/var/lib/quorate")},
                {unit: seen.state for unit, seen in each.units.items()},
            )
            for name, each in self.machines.items()
        }

    @asynccontextmanager
    async def worker(self, *interceptors: Interceptor, cached: int = 100) -> AsyncIterator[Worker]:
        """With nothing in its cache every workflow task is a replay, which takes eight times the processor time."""
        with ThreadPoolExecutor(16) as pool:
            worker = build_worker(
                self.client,
                task_queue=STEPS_QUEUE,
                workflows=[
                    Restore,
                    Freeze,
                    WORKFLOW_BY_RUNBOOK["thaw"],
                    WORKFLOW_BY_RUNBOOK["tidy"],
                    ReplaceMember,
                    Lay,
                    Maintain,
                    RotateCertificates,
                    *self.workflows,
                ],
                activities=self.activities(),
                activity_executor=pool,
                max_concurrent_activities=16,
                max_cached_workflows=cached,
                interceptors=[ErrorInterceptor(), *interceptors, HeartbeatInterceptor()],
            )
            async with worker:
                yield worker

    def activities(self) -> list[Any]:
        services = memory_services(
            self.journals.at,
            hosts=FakeHosts(self.machines),
            stores=self.store,  # type: ignore[arg-type]
            tick=report_progress,
        )
        return [
            *collect_activities(
                NodeActivities(services),
                LostFilesActivities(services),
                ApprovalActivities(services, lambda: self.console_origin),
                DecisionActivities(self.journals.at),
            ),
            *self.cluster.activities(),
            *self.ledger(),
            *self.comparison.activities(),
        ]

    def ledger(self) -> list[Any]:
        @activity.defn(name="plan.restore")
        def plan_restore(request: OperationRequest) -> Plan:
            if self.silent:
                raise BadInput(self.silent)
            return self.plan

        @activity.defn(name="ledger.write")
        def write(entry: RecordFile) -> None:
            return None

        @activity.defn(name="ledger.seal")
        def seal(entry: RecordFile) -> None:
            self.closed.append(get_type_adapter(OperationResult).validate_json(entry.text))

        return [plan_restore, write, seal]

    async def begin(self, *, approved: str | None = None, **more: Any) -> WorkflowHandle[Restore, OperationResult]:
        whole = inventory(self.root)
        policy = whole.clusters["demo"].approval.model_copy(update={"expires": self.expires_s})
        backup = whole.clusters["demo"].backup.model_copy(update={"copies": self.copies})
        settings = whole.clusters["demo"].model_copy(update={"approval": policy, "backup": backup})
        digest = self.plan.chosen.digest() if approved is None else approved
        request = OperationRequest(
            self.operation, "demo", settings, whole.stores["here"], "ann", RestoreOptions(), approved=digest, **more
        )
        return await self.client.start_workflow(
            Restore.run, request, id=f"quorate/{self.operation}", task_queue=STEPS_QUEUE
        )

    async def restore(self, *, cached: int = 100) -> OperationResult:
        async with self.worker(cached=cached):
            return await asyncio.wait_for((await self.begin()).result(), 180)


def healthy_machine(name: str) -> Machine:
    return Machine(
        name,
        files={f"{LIVE}/member/snap/db": f"the old data of {name}"},
        directories={LIVE, "/var/lib/etcd"},
        units={
            "etcd.service": Unit(ports=(2379,)),
            "kube-apiserver.service": Unit(ports=(6443,)),
            "kubelet.service": Unit(),
        },
    )


async def wait_for_hold(handle: WorkflowHandle[Restore, OperationResult], number: int = 1) -> Hold:
    """The hold with that number, once it is there."""
    async with asyncio.timeout(90):
        while True:
            with contextlib.suppress(Exception):
                hold = (await handle.query(Restore.progress)).hold
                if hold and hold.number == number:
                    return hold
            await asyncio.sleep(0.05)


async def wait_for_phase(handle: WorkflowHandle[Restore, OperationResult], wanted: str) -> OperationProgress:
    async with asyncio.timeout(90):
        while True:
            progress = await handle.query(Restore.progress)
            if progress.phase == wanted:
                return progress
            await asyncio.sleep(0.05)


async def wait_for_approval_request(handle: WorkflowHandle[Restore, OperationResult]) -> AwaitedApproval:
    """From the memo, as people get it: a query may be answered ahead of the history, by the clock before."""
    async with asyncio.timeout(90):
        while True:
            seen = await handle.describe()
            if awaiting := await seen.memo_value("awaiting", None, type_hint=AwaitedApproval):
                return awaiting
            await asyncio.sleep(0.05)


async def approve(handle: WorkflowHandle[Restore, OperationResult], approval: GivenApproval) -> str:
    """With the expiry that is shown, unless it says another one."""
    until = approval.until or (await wait_for_approval_request(handle)).until
    return await handle.execute_update(Restore.approve, replace(approval, until=until))


async def resolve_hold(handle: WorkflowHandle[Restore, OperationResult], number: int, choice: HoldChoice) -> None:
    await handle.execute_update(Restore.resolve, HoldResolution(number, choice, "ann"))
