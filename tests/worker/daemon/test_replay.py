"""Recorded histories are contracts: an operation that was open before an upgrade goes on after it."""

import base64
import json
from collections import defaultdict
from pathlib import Path

import pytest
from temporalio.client import WorkflowHistory
from temporalio.worker import Replayer
from temporalio.worker.workflow_sandbox import SandboxedWorkflowRunner

from tests.support.released.sample_files import HISTORIES, PROMISED_VERSIONS, mark_middle_versions, read_json, sample
from worker.daemon.temporal.registry import WORKFLOWS
from worker.runtime import workflow_sandbox
from worker.runtime.temporal_connection import DATA_CONVERTER
from workflows.admission import AdmissionInterceptor

pytestmark = pytest.mark.slow

# It has the SDK's restrictions, and imports only the replayed workflow. The daemon's lets our own modules through.
STRICT = workflow_sandbox.TestedWorkflowRunner()


def build_replayer(runner: SandboxedWorkflowRunner = STRICT) -> Replayer:
    return Replayer(
        workflows=WORKFLOWS,
        data_converter=DATA_CONVERTER,
        workflow_runner=runner,
        interceptors=[AdmissionInterceptor()],
    )


def name_ending(path: Path) -> str:
    return f"{path.parent.name}-{path.name.partition('.')[0]}"


@pytest.mark.parametrize("path", mark_middle_versions(HISTORIES, name_ending), ids=name_ending)
async def test_recorded_history_replays(path: Path) -> None:
    history = WorkflowHistory.from_json(path.name, read_json(path))
    replayer = build_replayer()
    await replayer.replay_workflow(history)


async def test_all_workflows_pass_the_trial_of_the_sdk_that_the_daemon_skips() -> None:
    history = WorkflowHistory.from_json("any", read_json(HISTORIES[0]))
    result = await build_replayer(SandboxedWorkflowRunner()).replay_workflow(history)
    assert result.replay_failure is None


@pytest.mark.parametrize("version", PROMISED_VERSIONS)
def test_recorded_histories_cover_every_outcome_of_every_runbook(version: str) -> None:
    recorded = defaultdict(set)
    for path in HISTORIES:
        last = json.loads(read_json(path))["events"][-1]
        completed = last.get("workflowExecutionCompletedEventAttributes")
        payload = completed["result"]["payloads"][0]["data"] if completed else ""
        recorded[path.parent.name].add(json.loads(base64.b64decode(payload))["outcome"] if payload else "failed")
    outcomes = sample(version, "names")["outcomes"]
    outcomes.pop("fence", None)  # the daemon fences a returned node by itself, without a workflow
    assert {kind: sorted(set(ends) - recorded[kind]) for kind, ends in outcomes.items()} == {k: [] for k in outcomes}


async def test_replay_detects_changed_workflow() -> None:
    path = next(each for each in HISTORIES if each.name == "restored.json.gz")
    text = read_json(path).replace('"nodes.swap"', '"nodes.put_back"')
    replayer = build_replayer()
    with pytest.raises(Exception, match="[Nn]ondeterminism"):
        await replayer.replay_workflow(WorkflowHistory.from_json("restored", text))
