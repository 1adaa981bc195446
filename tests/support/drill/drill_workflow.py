"""The real workflow of `drill`, with activities that answer as a test says."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

from temporalio import activity, workflow
from temporalio.client import Client, WorkflowHandle
from temporalio.exceptions import ApplicationError

from activities.engine.interceptors import ErrorInterceptor
from quorate.admission.scheduled_runs import ScheduleSituation as Server
from quorate.common.converge import Receipt
from quorate.drill.authorization import build_drill_request
from quorate.drill.outage import ProbeLog
from quorate.drill.runbook import (
    ApiServerFiles,
    CheckWatchInput,
    CheckWatchResult,
    DataLoss,
    DrillRequest,
    DrillResult,
    DrillSituation,
    KeyFingerprint,
    MemberState,
    WatchResult,
)
from quorate.drill.scenario import Scenario
from quorate.engine.approval import Decision
from quorate.engine.operation import OperationRequest, OperationResult
from quorate.engine.operation_records import RecordFile
from quorate.engine.recovery_times import Check, OutageGap, ProbeResult, ProbeTries, ProbeVerb
from quorate.inventory.parser import parse_inventory
from quorate.node.supervision.systemd import SystemdUnit
from quorate.runbooks.row import Outcome
from tests.support.cluster.demo_cluster import INVENTORY
from tests.support.daemon.queues import STEPS_QUEUE, STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from tests.support.drill.prove_workflow import ProveActivities
from worker.scenarios import find_scenario
from workflows.drill import Drill
from workflows.prove import Prove

INVENTORY_TEXT = INVENTORY.format(state="/state", store="/store")


INVENTORY_WITH_DRILLS = (
    INVENTORY_TEXT + "    drills: allowed\n    environment: staging\n    objectives: {rto: 15m, rpo: 30m}\n"
)


INVENTORY_WITH_SANDBOX = (
    INVENTORY_WITH_DRILLS
    + "    sandbox: {host: 10.9.9.9}\n"
    + "    control_plane: [{role: kube-apiserver, unit: kube-apiserver.service}]\n"
    + '    kubernetes: {kubeconfig: "file:/admin", api_urls: ["https://127.0.0.1:6443"]}\n'
)


LEADER_FAILOVER, SANDBOX_RESTORE, CONTROL_PLANE_LOSS = (
    find_scenario(each) for each in ("leader-failover", "restore-sandbox", "control-plane-loss")
)


API_SERVER = SystemdUnit("kube-apiserver", "kube-apiserver.service", (6443,))


HINT = "restart the agents"
API_SERVER_KEY = "/etc/kubernetes/pki/apiserver.key"


API_SERVER_FILES = ApiServerFiles("demo/1", dict.fromkeys("abc", API_SERVER), dict.fromkeys("abc", (API_SERVER_KEY,)))


SITUATION = DrillSituation(
    members=tuple(MemberState(name, name == "b", f"id-{name}") for name in "abc"),
    processes={name: SystemdUnit("etcd", "etcd.service", (2379,)) for name in "abc"},
    firewalls=("a", "b", "c"),
)


STEADY_CHECKS = (Check("quorum", "one leader", "1 leader", passed=True),)


UNSTEADY_CHECKS = (Check("quorum", "one leader", "0 leaders", passed=False),)


PROBE_VERBS: tuple[ProbeVerb, ...] = ("read", "write")


PROBE_RESULT = ProbeResult(
    1.0,
    2.0,
    (ProbeTries("etcd", "read", 9, 0), ProbeTries("etcd", "write", 9, 0)),
    (OutageGap("etcd", "write", 1.1, 1.2),),
)


def drill_request(held: Scenario = LEADER_FAILOVER) -> DrillRequest:
    text = INVENTORY_WITH_SANDBOX.replace("allowed", "{allowed: true, checks: {shop: {command: [shop]}}}")
    return build_drill_request(parse_inventory(text, "q.yaml"), "demo", held, "drill-1", "ada")


@workflow.defn(name="backup", sandboxed=False)
class FailingBackup:
    """One that fails."""

    @workflow.run
    async def run(self, _: dict[str, Any]) -> None:
        raise ApplicationError("the store is away", type="unreachable", non_retryable=True)


@workflow.defn(name="lay", sandboxed=False)
class FakeLay:
    """One that ends as the member's name says; what was confirmed beforehand is held on its way."""

    @workflow.run
    async def run(self, asked: OperationRequest) -> OperationResult:
        assert (asked.options.snapshot, asked.cluster) == ("demo/1", "demo")
        outcome = "laid" if asked.options.member == "a" else Outcome.UNDONE
        decided = ("approved by ada", "retry at step ready by kim") if asked.confirmed else ()
        return OperationResult(
            asked.operation,
            outcome,
            asked.options.snapshot,
            1,
            member=asked.options.member,
            decisions=decided,
            findings=(HINT,),
            hints=(HINT,),
        )


@workflow.defn(name="replace-member", sandboxed=False)
class SlowReplacement:
    """One that ends when its step `recover` does."""

    @workflow.run
    async def run(self, asked: OperationRequest) -> OperationResult:
        await workflow.execute_activity("drill.recover", {}, start_to_close_timeout=timedelta(minutes=1))
        return OperationResult(asked.operation, "replaced", "", 1)


@dataclass
class DrillActivities:
    """Activities that answer as they are told, and what they were asked."""

    answers: dict[str, list[Any]] = field(default_factory=dict)
    asked: list[str] = field(default_factory=list)
    sealed: list[str] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)
    probe_dies: bool = False
    over: asyncio.Event = field(default_factory=asyncio.Event)
    stops_at: str = ""  # a check of the inventory fails when this step has begun
    is_recovery_approved: bool = True

    def activities(self) -> list[Callable[..., Any]]:
        usual = {
            "sandbox": None,
            "look": SITUATION,
            "steady": STEADY_CHECKS,
            "lay": Receipt(started=1.0),
            "watch": WatchResult((Check("another-leader", "one", "c", passed=True),)),
            "lift": Receipt(started=2.0),
            "clean": None,
            "write": None,
            "delete": KeyFingerprint(),
            "fingerprint": KeyFingerprint(100, "digest"),
            "lost": DataLoss(0.0, 10.0),
            "exposed": API_SERVER_FILES,
            "check": (),
            "recover": None,
        }
        steps = [self.step(name, answer) for name, answer in usual.items()]
        return [
            *steps,
            self.probe(),
            self.watch_checks,
            self.has_begun,
            self.situation(),
            self.seal(),
            self.record_decision,
        ]

    def step(self, name: str, usual: Any) -> Callable[..., Any]:
        @activity.defn(name=f"drill.{name}")
        async def act(_: dict[str, Any]) -> Any:
            self.asked.append(name)
            planned = self.answers.get(name, [])
            answer = planned.pop(0) if planned else usual
            if answer == "for ever":
                while True:
                    activity.heartbeat()
                    await asyncio.sleep(0.05)
            if isinstance(answer, asyncio.Event):
                await answer.wait()
                return usual
            if isinstance(answer, Exception):
                raise answer
            return answer

        return act

    def probe(self) -> Callable[..., Any]:
        if self.probe_dies:
            return self.dying_probe()

        @activity.defn(name="drill.probe")
        async def act(_: dict[str, Any]) -> ProbeResult:
            with suppress(asyncio.CancelledError):
                while True:
                    activity.heartbeat()
                    await asyncio.sleep(0.05)
            return PROBE_RESULT

        return act

    @activity.defn(name="drill.watch_checks")
    async def watch_checks(self, task: CheckWatchInput) -> CheckWatchResult:
        watched = ProbeResult(1.0, 2.0, (ProbeTries("shop", "check", 9, 0),))
        with suppress(asyncio.CancelledError):
            while task.has_stopped or self.stops_at not in self.asked:
                activity.heartbeat()
                await asyncio.sleep(0.05)
            return CheckWatchResult(watched, "the check shop has failed")
        return CheckWatchResult(replace(watched, ended=3.0))

    @activity.defn(name="drill.has_begun")
    async def has_begun(self, _: str) -> bool:
        self.asked.append("has_begun")
        return self.is_recovery_approved

    def dying_probe(self) -> Callable[..., Any]:
        """It beats once and is never heard of again, as if its process were gone."""

        @activity.defn(name="drill.probe")
        async def act(_: dict[str, Any]) -> ProbeResult:
            log = ProbeLog(time.time() - 10.0)
            for verb in PROBE_VERBS:
                log.tried(("etcd", verb), log.began, log.began + 0.1)
            activity.heartbeat("1 write", log.note(time.time()))
            while not self.over.is_set():
                with suppress(asyncio.CancelledError):
                    await self.over.wait()
            raise ApplicationError("nobody waits for it any more", non_retryable=True)

        return act

    def situation(self) -> Callable[..., Any]:
        @activity.defn(name="due.situation")
        async def act(_: str) -> Server:
            return Server()

        return act

    @activity.defn(name="decisions.record")
    async def record_decision(self, decision: Decision) -> None:
        if not self.sealed:  # a later record would not be covered by the seal
            self.decisions.append(decision)

    def seal(self) -> Callable[..., Any]:
        @activity.defn(name="ledger.seal")
        async def act(entry: RecordFile) -> None:
            self.sealed.append(entry.text)

        return act

    @asynccontextmanager
    async def run_workflow(
        self, client: Client, what: DrillRequest | None = None
    ) -> AsyncIterator[WorkflowHandle[Drill, DrillResult]]:
        prove_steps = ProveActivities()
        flows = build_worker(
            client,
            task_queue=STEPS_QUEUE,
            workflows=[Drill, Prove, FailingBackup, FakeLay, SlowReplacement],
            activities=self.activities(),
            interceptors=[ErrorInterceptor()],
        )
        streams = build_worker(
            client,
            task_queue=STREAMS_QUEUE,
            activities=prove_steps.activities(),
            interceptors=[ErrorInterceptor()],
        )
        async with flows, streams:
            yield await client.start_workflow(
                Drill.run, what or drill_request(), id=f"drill-{id(self)}", task_queue=STEPS_QUEUE
            )


async def wait_for_step(drill_steps: DrillActivities, step: str, times: int = 1) -> None:
    while drill_steps.asked.count(step) < times:  # noqa: ASYNC110 - it is an activity of our own
        await asyncio.sleep(0.05)
