"""Run a drill: check the cluster, inject the scenario's faults, observe, undo them, and compute the verdict."""

import asyncio
from dataclasses import asdict, replace

from temporalio import workflow
from temporalio.exceptions import (
    ActivityError,
    ApplicationError,
    is_cancelled_exception,
)
from temporalio.exceptions import TimeoutError as TemporalTimeoutError

with workflow.unsafe.imports_passed_through():
    from quorate.advice import advise
    from quorate.converge import Receipt
    from quorate.drill.checks import (
        check_damaged_backup_refused,
        check_files_unchanged,
        check_keys_restored,
        describe_manual_restore,
    )
    from quorate.drill.probe_log import describe_lost_probe, resume_probe_log
    from quorate.drill.targets import (
        build_fault_input,
        choose_fault_members,
        describe_failed_checks,
        find_claim_owner,
        select_steady_checks,
    )
    from quorate.drill.verdict import build_drill_result
    from quorate.engine.recovery_times import Check, CreatedResource, ProbeResult
    from quorate.errors import Refusal
    from quorate.runbooks import lay
    from quorate.runbooks.drill import (
        API_FILES_TITLE,
        DRILL_STEP_BY_KEY,
        FAULT_STEP_S,
        LOOK_STEP_S,
        MISTAKE_STEP_S,
        MISTAKE_TITLES,
        RUNBOOK,
        SANDBOX_TITLE,
        STEADY_STEP_S,
        ApiServerFiles,
        DamagedBackup,
        DamageInput,
        DataLoss,
        DrillObservations,
        DrillRequest,
        DrillResult,
        DrillSituation,
        DrillStepInput,
        FaultInput,
        KeyFingerprint,
        MistakeInput,
        SiteProofResult,
        WatchInput,
        WatchResult,
    )
    from quorate.scenario.fault import HiddenFiles, format_manual_removal
    from quorate.scenario.fields import Stage
    from workflows import timeouts
    from workflows.child_operations import format_error
    from workflows.drill_stages import CHILD_ATTEMPTS, DrillStages
    from workflows.uncancellable import finish_despite_cancel, is_abandoned

SPOIL_S = 1800.0
SPOIL_TITLES = {"spoil": "make a damaged copy of it", "unspoil": "remove the damaged copy"}
LIFT_S = 3600.0  # meanwhile a node that does not answer lifts the fault by itself
SANDBOX_CHECK_REASON = "a drill is refused if its sandbox cannot be used"


@workflow.defn(name=RUNBOOK.name)
class Drill(DrillStages):
    kind = RUNBOOK.name
    idle_message = "no fault is active: the drill is starting or about to end"

    @workflow.init
    def __init__(self, request: DrillRequest) -> None:
        super().__init__(request)

    @workflow.run
    async def run(self, _: DrillRequest) -> DrillResult:
        """Run the drill.

        If it may not begin, it fails without a change; otherwise it has a verdict and a sealed record.
        """
        self.observations = DrillObservations(began=workflow.time())
        try:
            await self.check_preconditions()
        except (ActivityError, ApplicationError) as error:
            await self.seal_record(
                {"operation": self.request.operation, "outcome": "failed", "error": build_error_fields(error)}
            )
            details = error.cause.details if isinstance(error.cause, ApplicationError) else ()  # they have the advice
            raise ApplicationError(
                format_error(error), *details, type=get_failure_kind(error), non_retryable=True
            ) from None
        await self.run_with_probe()
        result = build_drill_result(self.request, self.observations)
        await self.seal_record(asdict(result))
        return result

    async def check_preconditions(self) -> None:
        """Check that no operation has the nodes, and that cluster and sandbox are as the scenario requires."""
        if self.request.prove and workflow.patched(SANDBOX_CHECK_REASON):
            task = DrillStepInput(self.request, "sandbox", self.take_turn())
            await self.run_step("sandbox", SANDBOX_TITLE, "drill.sandbox", task, type(None), LOOK_STEP_S)
        if self.request.scenario.faults and (reason := find_claim_owner(await self.read_situation())):
            raise ApplicationError(f"{reason}; no fault was caused", type=Refusal.kind)
        if not select_steady_checks(self.request):
            return
        before = await self.check_steady_state("before", STEADY_STEP_S)
        self.add_observations(checks=before)
        if reason := describe_failed_checks(before):
            raise ApplicationError(
                f"the cluster is not steady before the drill: {reason}; no fault was caused", type=Refusal.kind
            )

    async def run_with_probe(self) -> None:
        """Run the probe from before the first fault until after the last, then remove the keys that it wrote."""
        probe = self.start_probe() if self.request.scenario.faults else None
        self.work = asyncio.create_task(self.run_stages())
        try:
            await asyncio.wait_for(asyncio.shield(self.work), self.request.scenario.limits.duration)
        except TimeoutError:
            self.add_observations(stopped=f"it took longer than {self.request.scenario.limits.duration:g} s")
            self.work.cancel()
            await asyncio.gather(self.work, return_exceptions=True)
        except asyncio.CancelledError:
            self.add_observations(stopped=self.cancellation)
            self.work.cancel()
            await asyncio.gather(self.work, return_exceptions=True)
        if self.cancelled_by:
            self.add_observations(stopped=self.cancellation)
        self.observations = replace(self.observations, ended=workflow.time())
        if probe:
            probe.cancel()
            await finish_despite_cancel(self.finish_probe(probe))
        if self.observations.restored or (self.observations.proved and not self.request.scenario.uses_kit):
            await finish_despite_cancel(self.measure_data_loss())

    async def run_stages(self) -> None:
        """Run the stages in order, until one is stopped or the cluster does not become steady again."""
        for number, stage in enumerate(self.request.scenario.stages, 1):
            if stage.fault:
                await self.run_fault_stage(number, stage)
            elif stage.spoil:
                await self.run_damage_stage(number, stage)
            elif stage.mistake:
                await self.run_mistake_stage(number, stage)
            elif stage.run == "prove-site":
                await self.run_site_stage(number, stage)
            else:
                await self.run_operation(number, stage)
            if self.has_failed:
                return

    async def run_fault_stage(self, number: int, stage: Stage) -> None:
        """Inject a fault on all its nodes, observe it or run an operation, then lift it after any outcome."""
        assert stage.fault
        try:
            situation = await self.add_api_server_files(number, stage, await self.read_situation())
            victims = choose_fault_members(stage.fault, situation)
            faults = {name: build_fault_input(self.request, number, stage, name, situation) for name in victims}
        except (ActivityError, Refusal) as error:
            self.add_observations(stopped=str(error) if isinstance(error, Refusal) else format_error(error))
            return
        resources = {
            name: CreatedResource("fault", name, fault.laid.what, workflow.time()) for name, fault in faults.items()
        }
        try:
            await asyncio.gather(
                *(self.run_fault_step(number, stage, "lay", name, fault) for name, fault in faults.items())
            )
            if self.observations.declared is None:
                self.observations = replace(self.observations, declared=workflow.time())
            await (self.run_operation if stage.run else self.watch_fault)(number, stage, victims[0])
        except ActivityError as error:
            if not is_cancelled_exception(error):  # a cancel is reported elsewhere
                self.add_observations(stopped=format_error(error))
        finally:
            if not is_abandoned():
                await finish_despite_cancel(self.lift_faults(number, stage, faults, resources))
        patience_s = self.request.scenario.limits.recover
        self.add_observations(checks=await self.check_steady_state(f"after stage {number}", patience_s))

    async def run_mistake_stage(self, number: int, stage: Stage) -> None:
        """Write keys, back them up, delete them by mistake, and restore them: exactly those keys must be back."""
        assert stage.mistake
        are_keys_missing = False
        try:
            await self.run_key_step(number, stage, "write", type(None))
            await self.run_operation(number, stage.model_copy(update={"run": "backup"}))
            if self.has_failed:
                return  # delete nothing that is not in a backup
            before = await self.run_key_step(number, stage, "fingerprint", KeyFingerprint)
            are_keys_missing = True
            after_delete = await self.run_key_step(number, stage, "delete", KeyFingerprint)
            self.observations = replace(self.observations, declared=self.observations.declared or workflow.time())
            await self.run_operation(number, stage)
            after = await self.run_key_step(number, stage, "fingerprint", KeyFingerprint)
            are_keys_missing = after != before
        except ActivityError as error:
            if not is_cancelled_exception(error):
                self.add_observations(stopped=format_error(error))
            return
        finally:
            if not is_abandoned() and are_keys_missing:
                self.add_observations(findings=(describe_manual_restore(self.request, stage.mistake),))
        self.add_observations(checks=check_keys_restored(f"stage {number}", before, after_delete, after))
        self.add_observations(
            checks=await self.check_steady_state(f"after stage {number}", self.request.scenario.limits.recover)
        )

    async def run_site_stage(self, number: int, stage: Stage) -> None:
        """Prove a lost site. It has one attempt: if the daemon dies, the sandbox empties itself."""
        task = DrillStepInput(self.request, "prove-site", self.take_turn())
        patience_s = self.request.scenario.limits.duration
        try:
            result = await self.run_step(
                f"run-{number}",
                stage.title,
                "drill.prove_site",
                task,
                SiteProofResult,
                patience_s,
                attempts=1,
                bulk=True,
            )
        except ActivityError as error:
            if not is_cancelled_exception(error):
                self.add_observations(stopped=format_error(error))
            return
        self.observations = replace(self.observations, proved=result.proved)
        self.add_observations(checks=result.checks, findings=result.findings)

    @property
    def has_failed(self) -> bool:
        """Whether the drill ends before its next stage."""
        return bool(self.observations.stopped) or any(each.passed is False for each in self.observations.checks)

    async def run_damage_stage(self, number: int, stage: Stage) -> None:
        """Store a damaged copy as the newest backup, and remove it after any outcome."""
        place = self.request.store.url
        try:
            damaged_backup = await self.run_damage_step(number, stage, "spoil", DamagedBackup)
        except ActivityError as error:
            self.add_observations(stopped=format_error(error))
            return
        resource = CreatedResource("snapshot", place, damaged_backup.twin, workflow.time())
        try:
            await self.run_operation(number, stage)
            if first_proof := self.observations.proved:
                self.observations = replace(self.observations, proved=None, findings=())
                self.add_observations(
                    checks=check_damaged_backup_refused(f"stage {number}", damaged_backup, first_proof)
                )
                await self.run_operation(number, stage)
        finally:
            if not is_abandoned():
                await finish_despite_cancel(self.remove_damaged_copy(number, stage, damaged_backup, resource))

    async def remove_damaged_copy(
        self, number: int, stage: Stage, damaged_backup: DamagedBackup, resource: CreatedResource
    ) -> None:
        try:
            await self.run_damage_step(number, stage, "unspoil", type(None), damaged_backup)
            resource = replace(resource, destroyed=workflow.time())
        except ActivityError as error:
            self.add_observations(findings=(f"{damaged_backup.twin} could not be removed: {format_error(error)}",))
            resource = replace(resource, removal=str(advise("snapshots prune", self.request.cluster)))
        self.observations = replace(self.observations, resources=(*self.observations.resources, resource))

    async def run_damage_step[T](
        self, number: int, stage: Stage, verb: str, result_type: type[T], damaged_backup: DamagedBackup | None = None
    ) -> T:
        task = DamageInput(self.request, verb, self.take_turn(), damaged_backup)
        title = f"{stage.title}: {SPOIL_TITLES[verb]}"
        return await self.run_step(f"{verb}-{number}", title, f"drill.{verb}", task, result_type, SPOIL_S, bulk=True)

    async def run_key_step[T](self, number: int, stage: Stage, verb: str, result_type: type[T]) -> T:
        assert stage.mistake
        task = MistakeInput(self.request, verb, self.take_turn(), stage.mistake)
        title = f"{stage.title}: {MISTAKE_TITLES[verb]}"
        return await self.run_step(f"{verb}-{number}", title, f"drill.{verb}", task, result_type, MISTAKE_STEP_S)

    async def watch_fault(self, number: int, stage: Stage, victim: str) -> None:
        task = WatchInput(
            self.request, "watch", self.take_turn(), victim, stage.expect, stage.hold, f"stage {number}"
        )
        watch_result = await self.run_step(
            f"watch-{number}", stage.title, "drill.watch", task, WatchResult, stage.hold + 30
        )
        self.add_observations(checks=watch_result.checks, stopped=watch_result.stopped)

    async def lift_faults(
        self, number: int, stage: Stage, faults: dict[str, FaultInput], resources: dict[str, CreatedResource]
    ) -> None:
        lifts = (self.lift_fault(number, stage, fault, resources[name]) for name, fault in faults.items())
        lifted_resources = await asyncio.gather(*lifts)
        self.observations = replace(self.observations, resources=(*self.observations.resources, *lifted_resources))

    async def lift_fault(
        self, number: int, stage: Stage, fault: FaultInput, resource: CreatedResource
    ) -> CreatedResource:
        """Lift the fault, with many retries. If that fails, report the command that lifts it."""
        try:
            receipt = await self.run_fault_step(number, stage, "lift", resource.place, fault)
        except ActivityError as error:
            message = f"{resource.name} on {resource.place} could not be undone: {format_error(error)}"
            self.add_observations(stopped=message)  # no further fault is injected before this one is lifted
            return replace(resource, removal=format_manual_removal(fault.node, fault.laid))
        if (
            isinstance(fault.laid, HiddenFiles)
            and self.observations.restored
            and self.observations.restored.outcome == lay.RUNBOOK.success
        ):
            self.add_observations(checks=(check_files_unchanged(f"stage {number}", fault.laid, receipt.ran),))
        return replace(resource, destroyed=workflow.time())

    async def run_fault_step(self, number: int, stage: Stage, key: str, name: str, fault: FaultInput) -> Receipt:
        patience_s, attempts = (LIFT_S, 0) if key == "lift" else (FAULT_STEP_S, CHILD_ATTEMPTS)
        task = replace(fault, step=key, turn=self.take_turn())
        title = f"{stage.title}: {DRILL_STEP_BY_KEY[key].title.lower()}"
        return await self.run_step(
            f"{key}-{number}", title, f"drill.{key}", task, Receipt, patience_s, attempts=attempts, place=name
        )

    async def read_situation(self) -> DrillSituation:
        task = DrillStepInput(self.request, "look", self.take_turn())
        return await self.run_step(
            "look", DRILL_STEP_BY_KEY["look"].title, "drill.look", task, DrillSituation, LOOK_STEP_S
        )

    async def add_api_server_files(self, number: int, stage: Stage, situation: DrillSituation) -> DrillSituation:
        """Add the files of the API servers, if the stage removes some."""
        if stage.run != "lay":
            return situation
        task = DrillStepInput(self.request, "exposed", self.take_turn())
        title = f"{stage.title}: {API_FILES_TITLE}"
        files = await self.run_step(f"exposed-{number}", title, "drill.exposed", task, ApiServerFiles, LOOK_STEP_S)
        self.bundle_snapshot = files.snapshot
        return replace(situation, exposed=files)

    async def check_steady_state(self, when: str, patience_s: float) -> tuple[Check, ...]:
        checks = select_steady_checks(self.request)
        task = DrillStepInput(self.request, "steady", self.take_turn(), patience_s, when, checks)
        title = f"{DRILL_STEP_BY_KEY['steady'].title}: {when}"
        return await self.run_step(f"steady {when}", title, "drill.steady", task, tuple[Check, ...], patience_s + 30)

    def start_probe(self) -> workflow.ActivityHandle[ProbeResult]:
        task = DrillStepInput(self.request, "probe", self.take_turn())
        options = timeouts.build_step_options(self.request.scenario.limits.duration + LIFT_S)
        return workflow.start_activity(
            "drill.probe", task, result_type=ProbeResult, summary="Write and read", **options
        )

    async def finish_probe(self, probe: workflow.ActivityHandle[ProbeResult]) -> None:
        """Stop the probe and return its result, or its last heartbeat if it is gone; then remove its keys."""
        try:
            self.observations = replace(self.observations, probed=await probe)
        except ActivityError as error:
            self.observations = replace(self.observations, probed=read_last_probe(error, workflow.time()))
            self.add_observations(findings=(describe_lost_probe(self.observations.probed, format_error(error)),))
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

    async def measure_data_loss(self) -> None:
        """Measure the data loss: until the start of the drill for a proof. The account of a restore comes first."""
        result = self.observations.restored or self.observations.proved
        if not result or not result.snapshot or self.bundle_snapshot:  # files from a bundle take back no writes
            return
        snapshot = result.snapshot
        moment = self.observations.restored.moment if self.observations.restored else None
        incident_at = self.observations.declared or self.observations.began
        task = DrillStepInput(
            self.request, "lost", self.take_turn(), snapshot=snapshot, declared=incident_at, moment=moment
        )
        try:
            loss = await self.run_step(
                "lost", DRILL_STEP_BY_KEY["lost"].title, "drill.lost", task, DataLoss, LOOK_STEP_S
            )
        except ActivityError as error:
            self.add_observations(findings=(f"the loss of a restore is unknown: {format_error(error)}",))
        else:
            if account := self.observations.restored.loss if self.observations.restored else None:
                estimate = account.estimate(account.ended_before)
                loss = DataLoss(estimate.least_s, estimate.most_s)
            self.observations = replace(self.observations, lost=loss)


def read_last_probe(error: ActivityError, now: float) -> ProbeResult | None:
    """Return the result in the probe's last heartbeat, if its worker is gone. Nothing was measured since then."""
    heartbeat = error.cause.last_heartbeat_details if isinstance(error.cause, TemporalTimeoutError) else ()
    return resume_probe_log(heartbeat[1], now).probed(now) if len(heartbeat) > 1 else None


def get_failure_kind(error: BaseException) -> str:
    cause = error if isinstance(error, ApplicationError) else error.__cause__
    return (cause.type or "failed") if isinstance(cause, ApplicationError) else "failed"


def build_error_fields(error: BaseException) -> dict[str, str]:
    return {"kind": get_failure_kind(error), "message": format_error(error)}
