"""The real workflow of `prove`, with activities that answer as a test says."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from temporalio import activity
from temporalio.client import Client, WorkflowHandle

from activities.engine.interceptors import ErrorInterceptor
from quorate.drill.prove import (
    ApiServerResult,
    BackupComparison,
    ProofBackup,
    ProveRequest,
    ProveResult,
    ProveStepInput,
    RestoredBackup,
    build_prove_result,
)
from quorate.engine.approval import Decision
from quorate.engine.operation_records import RecordFile
from quorate.engine.recovery_times import Check
from quorate.remote.command import Node
from tests.support.backup.backup_steps import STORE_SETTINGS
from tests.support.cluster.demo_cluster import SSH
from tests.support.daemon.queues import STEPS_QUEUE, STREAMS_QUEUE
from tests.support.daemon.temporal_worker import build_worker
from workflows.prove import Prove

SANDBOX_NODE = Node("attic", "10.9.9.9", SSH, "/var/lib/quorate", "sandbox")


PROVE_REQUEST = ProveRequest("prove-1", "prod", STORE_SETTINGS, SANDBOX_NODE, "/data", "/etcd", "/etcdutl", "ada")


API_SERVER_REQUEST = replace(PROVE_REQUEST, api_server="/kube-apiserver")


SNAPSHOT_ID = "prod/20261121T104500Z-100"


@dataclass
class ProveActivities:
    """Activities that answer as they are told, and what they were asked."""

    answers: dict[str, list[Any]] = field(default_factory=dict)
    asked: list[str] = field(default_factory=list)
    sealed: list[str] = field(default_factory=list)
    decisions: list[Decision] = field(default_factory=list)

    def activities(self) -> list[Callable[..., Any]]:
        steps = {
            "choose": ProofBackup(SNAPSHOT_ID, "key", "sha"),
            "claim": None,
            "restore": RestoredBackup("/etcdutl", 10),
            "read": BackupComparison(facts={"content": "c"}),
            "start": BackupComparison(facts={"hash": "1"}),
            "serve": ApiServerResult(facts={"readyz_s": "3.10"}, notes=("the bundle has no files of sa.pub",)),
            "ask": ApiServerResult(facts={"namespaces": "4"}),
            "check": (Check("orders", "it passes", "passed", passed=True),),
            "clear": None,
            "remove": None,
        }
        return [
            *(self.step(name, usual) for name, usual in steps.items()),
            self.mark(),
            self.seal(),
            self.record_decision,
        ]

    def step(self, name: str, usual: Any) -> Callable[..., Any]:
        @activity.defn(name=f"sandbox.{name}")
        async def act(_: ProveStepInput) -> Any:
            self.asked.append(name)
            planned = self.answers.get(name, [])
            answer = planned.pop(0) if planned else usual
            if answer == "for ever":
                while True:
                    activity.heartbeat()
                    await asyncio.sleep(0.05)
            if isinstance(answer, asyncio.Event):
                with suppress(asyncio.CancelledError):
                    await answer.wait()
                return usual
            if isinstance(answer, Exception):
                raise answer
            return answer

        return act

    def mark(self) -> Callable[..., Any]:
        @activity.defn(name="sandbox.mark")
        async def act(task: ProveStepInput) -> ProveResult:
            self.asked.append("mark")
            return build_prove_result(task, SNAPSHOT_ID)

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
        self, client: Client, request: ProveRequest = PROVE_REQUEST
    ) -> AsyncIterator[WorkflowHandle[Prove, ProveResult]]:
        flows = build_worker(client, task_queue=STEPS_QUEUE, workflows=[Prove])
        streams = build_worker(
            client, task_queue=STREAMS_QUEUE, activities=self.activities(), interceptors=[ErrorInterceptor()]
        )
        async with flows, streams:
            yield await client.start_workflow(Prove.run, request, id=f"prove-{id(self)}", task_queue=STEPS_QUEUE)
