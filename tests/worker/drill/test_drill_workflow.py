"""A drill mends what it has broken in every ending, and says in its verdict only what was seen."""

import asyncio
import re
from dataclasses import replace
from typing import Any

import pytest
from temporalio.client import WorkflowFailureError
from temporalio.exceptions import ApplicationError
from temporalio.testing import WorkflowEnvironment

from quorate.common.advice import advise
from quorate.common.errors import CommandFailed, Refusal
from quorate.drill.runbook import (
    DataLoss,
    DrillVerdict,
)
from quorate.drill.scenario import Fault, Limits, Stops
from quorate.engine.recovery_times import ProbeTries
from tests.support.drill.drill_workflow import (
    CONTROL_PLANE_LOSS,
    HINT,
    LEADER_FAILOVER,
    PROBE_RESULT,
    PROBE_VERBS,
    SANDBOX_RESTORE,
    SITUATION,
    STEADY_CHECKS,
    UNSTEADY_CHECKS,
    DrillActivities,
    drill_request,
    wait_for_step,
)
from worker.scenarios import find_scenario
from workflows.drill import Drill


@pytest.mark.server
class TestWorkflow:
    async def test_drill_applies_watches_and_removes_fault_in_each_stage(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        stage = ["look", "lay", "watch", "lift", "steady"]
        assert drill_steps.asked == ["look", "steady", *stage, *stage, "clean"]
        assert (ended.outcome, ended.probed, ended.findings) == (DrillVerdict.PASSED, PROBE_RESULT, ())
        assert [each.name for each in ended.resources] == ["etcd.service is stopped", "etcd.service is killed"]
        assert '"outcome":"passed"' in drill_steps.sealed[0]

    async def test_drill_uses_partial_log_of_dead_probe(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities(probe_dies=True)
        async with drill_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
            drill_steps.over.set()
        assert ended.probed
        assert ended.probed.tries == tuple(ProbeTries("etcd", verb, 1, 0, 0.1) for verb in PROBE_VERBS)
        ((since, until),) = ended.probed.unwatched
        assert until - since >= 4.0  # a beat has to be missing for so long
        (finding,) = ended.findings
        assert finding.startswith(f"the probe did not run in the last {until - since:.0f} s: ")
        assert ended.outcome is DrillVerdict.FINDINGS

    @pytest.mark.parametrize("step", ["lay", pytest.param("watch", marks=pytest.mark.long)])
    async def test_drill_removes_fault_after_failed_step(self, temporal: WorkflowEnvironment, step: str) -> None:
        drill_steps = DrillActivities({step: [Refusal("no such unit")]})
        async with drill_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert drill_steps.asked[-3:] == ["lift", "steady", "clean"]
        assert (ended.outcome, ended.findings[0]) == (DrillVerdict.STOPPED, "stopped early: no such unit")

    async def test_drill_stops_when_cluster_is_not_steady_again(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities({"steady": [STEADY_CHECKS, UNSTEADY_CHECKS]})
        async with drill_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert drill_steps.asked.count("lay") == 1
        assert (ended.outcome, ended.findings) == (DrillVerdict.FAILED, ("quorum: 0 leaders, expected one leader",))

    @pytest.mark.parametrize("by_temporal", [pytest.param(True, marks=pytest.mark.long), False])
    async def test_cancelled_drill_removes_fault_and_names_person(
        self, temporal: WorkflowEnvironment, by_temporal: bool
    ) -> None:
        drill_steps = DrillActivities({"watch": ["for ever"]})
        async with drill_steps.run_workflow(temporal.client) as handle:
            await wait_for_step(drill_steps, "watch")
            if by_temporal:
                await handle.cancel()
            else:
                await handle.execute_update(Drill.cancel, "ada")
            ended = await handle.result()
        assert "lift" in drill_steps.asked
        assert (drill_steps.asked.count("lay"), drill_steps.asked[-1]) == (1, "clean")
        who = "Temporal" if by_temporal else "ada"
        assert (ended.outcome, ended.findings[0]) == (DrillVerdict.STOPPED, f"stopped early: cancelled by {who}")
        assert [each.actor for each in drill_steps.decisions] == ([] if by_temporal else ["ada"])

    async def test_drill_that_is_cancelled_while_it_waits_for_the_cluster_has_a_record(self, temporal) -> None:
        drill_steps = DrillActivities({"steady": [STEADY_CHECKS, "for ever"]})
        async with drill_steps.run_workflow(temporal.client) as handle:
            await wait_for_step(drill_steps, "steady", times=2)
            await handle.execute_update(Drill.cancel, "ada")
            ended = await handle.result()
        assert (ended.outcome, drill_steps.asked[-1], len(drill_steps.sealed)) == (DrillVerdict.STOPPED, "clean", 1)

    async def test_failed_check_lifts_the_fault_and_ends_the_drill(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities({"watch": ["for ever"]}, stops_at="watch")
        scenario = LEADER_FAILOVER.model_copy(update={"stop_when": Stops(checks=("shop",))})
        async with drill_steps.run_workflow(temporal.client, drill_request(scenario)) as handle:
            ended = await handle.result()
        assert drill_steps.asked[2:] == ["check", "look", "lay", "watch", "lift", "steady", "clean"]
        assert ended.watched.ended == 3.0
        assert (ended.outcome, ended.findings) == (
            DrillVerdict.STOPPED,
            ("stopped early: the check shop has failed",),
        )

    @pytest.mark.parametrize(
        ("change", "has_begun"),
        [
            ({"stop_when": Stops(checks=("shop",))}, True),
            ({"stop_when": Stops(checks=("shop",))}, False),
            pytest.param({"limits": Limits(duration=5)}, True, marks=pytest.mark.long),
            pytest.param({"limits": Limits(duration=5)}, False, marks=pytest.mark.long),
        ],
        ids=["check", "check before the approval", "time limit", "time limit before the approval"],
    )
    async def test_stop_cancels_no_recovery_that_has_begun(self, temporal, change, has_begun) -> None:
        recovered = asyncio.Event()
        drill_steps = DrillActivities({"recover": [recovered]}, stops_at="recover", is_recovery_approved=has_begun)
        request = drill_request(find_scenario("member-loss").model_copy(update=change))
        async with drill_steps.run_workflow(temporal.client, request) as handle:
            await wait_for_step(drill_steps, "has_begun" if has_begun else "lift")
            recovered.set()
            ended = await handle.result()
        assert ended.outcome is DrillVerdict.STOPPED
        assert next(each.passed for each in ended.checks if each.id == "replaced") == has_begun

    async def test_drill_stops_with_command_when_fault_cannot_be_removed(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities({"lift": [CommandFailed("read-only disk")] * 3})
        async with drill_steps.run_workflow(temporal.client) as handle:
            ended = await handle.result()
        assert ended.outcome is DrillVerdict.STOPPED
        assert drill_steps.asked.count("lay") == 1
        assert any(re.search(r"remove it: ssh .*quorate@127\.0\.0\.2 sudo sh -c ", each) for each in ended.findings)
        assert any("could not be undone: read-only disk" in each for each in ended.findings)

    @pytest.mark.parametrize(
        ("answers", "message"),
        [
            ({"steady": [UNSTEADY_CHECKS]}, "the cluster is not steady before the drill: quorum: 0 leaders"),
            ({"look": [replace(SITUATION, holders={"a": "restore-9"})]}, "a belongs to operation restore-9"),
        ],
    )
    async def test_refused_drill_causes_no_fault_and_is_recorded(
        self, temporal: WorkflowEnvironment, answers: dict[str, list[Any]], message: str
    ) -> None:
        drill_steps = DrillActivities(answers)
        async with drill_steps.run_workflow(temporal.client) as handle:
            with pytest.raises(WorkflowFailureError) as raised:
                await handle.result()
        cause = raised.value.cause
        assert isinstance(cause, ApplicationError)
        assert (cause.type, message in cause.message, "lay" in drill_steps.asked) == ("refused", True, False)
        assert '"outcome":"failed"' in drill_steps.sealed[0]

    async def test_data_loss_drill_deletes_nothing_after_failed_backup(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(temporal.client, drill_request(find_scenario("data-loss"))) as handle:
            ended = await handle.result()
        assert (ended.outcome, "delete" in drill_steps.asked) == (DrillVerdict.FAILED, False)
        assert ended.findings[0] == "stage 1: backup: the store is away, expected it ends"

    async def test_control_plane_drill_repairs_from_inspected_bundle(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(temporal.client, drill_request(CONTROL_PLANE_LOSS)) as handle:
            ended = await handle.result()
        every = ["look", "steady", "look", "exposed", "lay", "lay", "lay", "lift", "lift", "lift", "steady", "clean"]
        assert drill_steps.asked == every
        checks = {each.id: each.passed for each in ended.checks}
        assert (checks["stage 1: lay"], checks["laid"], checks["stage 1: files"]) == (True, True, None)
        assert sorted(each.name for each in ended.resources) == [
            "kube-apiserver.service is killed",
            "kube-apiserver.service is killed",
            "kube-apiserver.service is killed, 1 of its files are hidden",
        ]

    @pytest.mark.long
    async def test_drill_confirmed_in_advance_reports_help_of_a_person(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(
            temporal.client, replace(drill_request(CONTROL_PLANE_LOSS), confirmed="ada")
        ) as handle:
            ended = await handle.result()
        assert ended.outcome is DrillVerdict.FINDINGS
        said = [each for each in ended.findings if "needed a person to continue" in each]
        assert [each.partition(" was ")[2] for each in said] == [
            "held and needed a person to continue: retry at step ready by kim"
        ], ended.findings

    @pytest.mark.long
    async def test_control_plane_drill_fails_and_removes_fault_when_lay_fails(
        self, temporal: WorkflowEnvironment
    ) -> None:
        stage = CONTROL_PLANE_LOSS.stages[0].model_copy(update={"fault": Fault(kind="lose-api", at="c")})
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(
            temporal.client, drill_request(CONTROL_PLANE_LOSS.model_copy(update={"stages": (stage,)}))
        ) as handle:
            ended = await handle.result()
        assert drill_steps.asked[-5:] == ["lift", "lift", "lift", "steady", "clean"]
        assert (ended.outcome, ended.findings[0]) == (DrillVerdict.FAILED, "stage 1: lay: undone, expected laid")

    @pytest.mark.long
    async def test_control_plane_drill_without_bundle_causes_no_fault(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities(
            {"exposed": [Refusal("no backup that counts has a bundle; no fault was caused")]}
        )
        async with drill_steps.run_workflow(temporal.client, drill_request(CONTROL_PLANE_LOSS)) as handle:
            ended = await handle.result()
        assert "lay" not in drill_steps.asked
        assert (ended.outcome, ended.findings[0]) == (
            DrillVerdict.STOPPED,
            "stopped early: no backup that counts has a bundle; no fault was caused",
        )

    async def test_drill_is_refused_before_its_proof_if_the_sandbox_lacks_a_program(
        self, temporal: WorkflowEnvironment
    ) -> None:
        drill_steps = DrillActivities({"sandbox": [Refusal("it needs kube-apiserver", next=advise("page", "prove"))]})
        async with drill_steps.run_workflow(temporal.client, drill_request(SANDBOX_RESTORE)) as handle:
            with pytest.raises(WorkflowFailureError) as raised:
                await handle.result()
        cause = raised.value.cause
        assert isinstance(cause, ApplicationError)
        assert (cause.type, drill_steps.asked) == ("refused", ["sandbox"])
        assert "quorate page prove" in cause.details

    @pytest.mark.long
    async def test_hints_of_a_restore_are_no_findings_of_the_drill(self, temporal: WorkflowEnvironment) -> None:
        request = replace(drill_request(CONTROL_PLANE_LOSS), confirmed="")
        async with DrillActivities().run_workflow(temporal.client, request) as handle:
            ended = await handle.result()
        assert ended.hints == (HINT,)
        assert HINT not in ended.findings

    async def test_sandbox_drill_causes_no_fault_and_uses_proof_times(self, temporal: WorkflowEnvironment) -> None:
        drill_steps = DrillActivities()
        async with drill_steps.run_workflow(temporal.client, drill_request(SANDBOX_RESTORE)) as handle:
            ended = await handle.result()
        assert drill_steps.asked == ["sandbox", "lost"]
        assert (ended.outcome, len(ended.operations), ended.lost) == (DrillVerdict.PASSED, 1, DataLoss(0.0, 10.0))
        assert ended.clock.rto_s is not None
