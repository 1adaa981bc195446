"""Run the probe and the checks of the inventory beside the stages of a drill. A check can stop the drill."""

import asyncio
from collections.abc import Coroutine
from dataclasses import replace
from typing import Any

from temporalio import workflow
from temporalio.exceptions import ActivityError
from temporalio.exceptions import TimeoutError as TemporalTimeoutError

with workflow.unsafe.imports_passed_through():
    from quorate.drill.outage import describe_lost_probe, resume_probe_log
    from quorate.drill.runbook import (
        DRILL_STEP_BY_KEY,
        LOOK_STEP_S,
        OWN_CHECKS_TITLE,
        CheckWatchInput,
        CheckWatchResult,
        DrillRequest,
        DrillStepInput,
        WatchResult,
    )
    from quorate.drill.scenario import Stage
    from quorate.engine.recovery_times import ProbeResult
    from workflows import timeouts
    from workflows.cancellation import is_abandoned
    from workflows.child_operations import format_error
    from workflows.drill_stages import DrillStages

LIFT_S = 3600.0  # meanwhile a node that does not answer lifts the fault by itself


class DrillWatch(DrillStages):
    """The state of the two measurements. Each is one long step, which is cancelled when the drill ends."""

    def __init__(self, request: DrillRequest) -> None:
        super().__init__(request)
        self.check_watch: workflow.ActivityHandle[CheckWatchResult] | None = None
        self.is_check_watch_over = self.is_stopped_by_check = False
        self.abandoned_step: asyncio.Task[WatchResult] | None = None  # it may still write the keys of the probe

    @property
    def probe_options(self) -> dict[str, Any]:
        return timeouts.build_step_options(self.request.scenario.limits.duration + LIFT_S)

    def start_probe(self) -> workflow.ActivityHandle[ProbeResult]:
        task = DrillStepInput(self.request, "probe", self.take_turn())
        return workflow.start_activity(
            "drill.probe", task, result_type=ProbeResult, summary="Write and read", **self.probe_options
        )

    async def finish_probe(self, probe: workflow.ActivityHandle[ProbeResult]) -> None:
        """Stop the probe and return its result, or its last heartbeat if it is gone; then remove its keys."""
        try:
            probed = await probe  # meanwhile, the watch of the checks adds to the observations
            self.observations = replace(self.observations, probed=probed)
        except ActivityError as error:
            self.observations = replace(self.observations, probed=read_last_probe(error, workflow.time()))
            self.add_observations(findings=(describe_lost_probe(self.observations.probed, format_error(error)),))
        if self.abandoned_step:
            await asyncio.gather(self.abandoned_step, return_exceptions=True)
        task = DrillStepInput(self.request, "clean", self.take_turn())
        try:
            await self.run_step(
                "clean", DRILL_STEP_BY_KEY["clean"].title, "drill.clean", task, type(None), LOOK_STEP_S
            )
        except ActivityError as error:
            key = self.request.probe_key
            self.add_observations(
                findings=(f"the keys of the probe under {key} could not be removed: {format_error(error)}",)
            )

    async def watch_checks(self) -> None:
        """Run the checks of the inventory beside the stages. After a reason to stop, they go on until the end."""
        while not self.is_check_watch_over:
            task = CheckWatchInput(
                self.request, "check", self.take_turn(), self.observations.watched, self.is_stopped_by_check
            )
            self.check_watch = workflow.start_activity(
                "drill.watch_checks",
                task,
                result_type=CheckWatchResult,
                summary=OWN_CHECKS_TITLE,
                **self.probe_options,
            )
            try:
                result = await self.check_watch
            except ActivityError as error:
                watched = read_last_probe(error, workflow.time()) or self.observations.watched
                failure = f"your checks did not run until the end: {format_error(error)}"
                if self.is_check_watch_over:
                    self.add_observations(findings=(failure,))
                    failure = ""
                result, self.is_check_watch_over = CheckWatchResult(watched, failure), True
            self.observations = replace(self.observations, watched=result.watched)
            self.is_stopped_by_check |= bool(result.stopped)
            self.add_observations(stopped=result.stopped)

    async def race_with_stop(self, step: Coroutine[Any, Any, WatchResult]) -> WatchResult:
        self.abandoned_step = running = asyncio.create_task(step)
        try:
            await workflow.wait_condition(lambda: running.done() or self.is_stopped_by_check)
            return running.result() if running.done() else WatchResult()
        finally:
            if not is_abandoned():
                running.cancel()

    async def recover_from_fault(self, number: int, stage: Stage, victim: str) -> None:
        """Run the operation of a stage. A check that stops the drill cancels it only if it is not approved yet."""
        if not self.request.scenario.stop_when.checks:
            await self.run_operation(number, stage, victim)
            return
        running = asyncio.create_task(self.run_operation(number, stage, victim))
        try:
            await workflow.wait_condition(lambda: running.done() or (self.is_stopped_by_check and self.is_recovering))
            if not (running.done() or await self.has_recovery_begun()):
                running.cancel()
        except asyncio.CancelledError:
            running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def wait_for_task(task: asyncio.Task[None]) -> None:
    await task


def read_last_probe(error: ActivityError, now: float) -> ProbeResult | None:
    """Return the result in the probe's last heartbeat, if its worker is gone. Nothing was measured since then."""
    heartbeat = error.cause.last_heartbeat_details if isinstance(error.cause, TemporalTimeoutError) else ()
    return resume_probe_log(heartbeat[1], now).probed(now) if len(heartbeat) > 1 else None
