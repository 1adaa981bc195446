"""Run a drill: check the cluster, inject the scenario's faults, observe, undo them, and compute the verdict."""

import asyncio
from contextlib import suppress
from dataclasses import asdict, replace

from temporalio import workflow
from temporalio.exceptions import (
    ActivityError,
    ApplicationError,
    is_cancelled_exception,
)

with workflow.unsafe.imports_passed_through():
    from quorate.common.advice import advise
    from quorate.common.converge import Receipt
    from quorate.common.errors import Refusal
    from quorate.drill.faults import HiddenFiles, RebootedMachine, format_manual_removal
    from quorate.drill.prove import ProveResult
    from quorate.drill.runbook import (
        API_FILES_TITLE,
        DRILL_STEP_BY_KEY,
        FAULT_STEP_S,
        LOOK_STEP_S,
        MISTAKE_STEP_S,
        MISTAKE_TITLES,
        RETURN_TITLE,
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
        FaultStageTimes,
        KeyFingerprint,
        MistakeInput,
        SiteProofResult,
        WatchInput,
        WatchResult,
    )
    from quorate.drill.scenario import Stage
    from quorate.drill.targets import (
        build_fault_input,
        choose_fault_members,
        describe_failed_checks,
        find_fault_refusal,
        select_steady_checks,
    )
    from quorate.drill.verdict import (
        build_drill_result,
        check_damaged_backup_refused,
        check_files_unchanged,
        check_keys_restored,
        describe_manual_restore,
    )
    from quorate.engine.recovery_times import Check, CreatedResource
    from quorate.restore import lay
    from workflows.cancellation import finish_despite_cancel, is_abandoned
    from workflows.child_operations import format_error
    from workflows.drill_stages import CHILD_ATTEMPTS
    from workflows.drill_watch import LIFT_S, DrillWatch, wait_for_task

SPOIL_S = 1800.0
SPOIL_TITLES = {"spoil": "make a damaged copy of it", "unspoil": "remove the damaged copy"}
CANCEL_ENDS_STAGES_REASON = "a cancelled drill begins no further stage"
SANDBOX_CHECK_REASON = "a drill is refused if its sandbox cannot be used"


@workflow.defn(name=RUNBOOK.name)
class Drill(DrillWatch):
    runbook = RUNBOOK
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
            outcome = {
                "operation": self.request.operation,
                "outcome": "failed",
                "error": {"kind": get_failure_kind(error), "message": format_error(error)},
            }
            await self.seal_record({**outcome, "environment": self.request.settings.environment})
            details = error.cause.details if isinstance(error.cause, ApplicationError) else ()  # they have the advice
            raise ApplicationError(
                format_error(error), *details, type=get_failure_kind(error), non_retryable=True
            ) from None
        await self.run_with_probe()
        result = build_drill_result(self.request, replace(self.observations, timeline=self.list_periods()))
        await self.seal_record(asdict(result))
        return result

    async def check_preconditions(self) -> None:
        """Check that no operation has the nodes, and that cluster and sandbox are as the scenario requires."""
        if self.request.prove and workflow.patched(SANDBOX_CHECK_REASON):
            task = DrillStepInput(self.request, "sandbox", self.take_turn())
            await self.run_step("sandbox", SANDBOX_TITLE, "drill.sandbox", task, type(None), LOOK_STEP_S)
        if self.request.scenario.faults and (reason := find_fault_refusal(self.request, await self.read_situation())):
            raise ApplicationError(reason, type=Refusal.kind)
        before = await self.check_steady_state("before", STEADY_STEP_S) if select_steady_checks(self.request) else ()
        self.add_observations(checks=before)
        if reason := describe_failed_checks(before):
            raise ApplicationError(
                f"the cluster is not steady before the drill: {reason}; no fault was caused", type=Refusal.kind
            )
        own = await self.run_own_checks(self.own_checks.list_before(), "before", 0.0)
        self.add_observations(checks=own)
        if reason := describe_failed_checks(own):
            raise ApplicationError(
                f"a check of the inventory fails: {reason}; no fault was caused", type=Refusal.kind
            )

    async def run_with_probe(self) -> None:
        """Run the probe from before the first fault until after the last, then remove the keys that it wrote."""
        probe = self.start_probe() if self.request.scenario.faults else None
        watch = asyncio.create_task(self.watch_checks()) if self.own_checks.list_watched() else None
        self.work = asyncio.create_task(self.run_stages())
        try:
            await asyncio.wait_for(asyncio.shield(self.work), self.request.scenario.limits.duration)
        except TimeoutError:
            self.add_observations(stopped=f"it took longer than {self.request.scenario.limits.duration:g} s")
            if not await self.has_recovery_begun():
                self.work.cancel()
            with suppress(asyncio.CancelledError):  # it has passed on to the work
                await asyncio.gather(self.work, return_exceptions=True)
        except asyncio.CancelledError:
            self.add_observations(stopped=self.cancellation)
            self.work.cancel()
            await asyncio.gather(self.work, return_exceptions=True)
        except ActivityError as error:  # while it waited for the cluster; the fault is lifted by then
            self.add_observations(stopped=self.cancellation if self.cancelled_by else format_error(error))
        if self.cancelled_by:
            self.add_observations(stopped=self.cancellation)
        self.observations = replace(self.observations, ended=workflow.time())
        self.is_check_watch_over = True
        if self.check_watch:
            self.check_watch.cancel()
        if probe:
            probe.cancel()
            await finish_despite_cancel(self.finish_probe(probe))
        if watch:
            await finish_despite_cancel(wait_for_task(watch))
        if self.observations.restored or (self.observations.proved and not self.request.scenario.uses_kit):
            await finish_despite_cancel(self.measure_data_loss())

    async def run_stages(self) -> None:
        """Run the stages in order, until one is stopped or the cluster does not become steady again."""
        for number, stage in enumerate(self.request.scenario.stages, 1):
            if stage.has_fault:
                self.observations = replace(
                    self.observations, stages=(*self.observations.stages, FaultStageTimes(number, workflow.time()))
                )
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
        self.add_observations(checks=await self.run_own_checks(self.own_checks.list_final(), "", self.recover_s))

    @property
    def recover_s(self) -> float:
        return self.request.scenario.limits.recover

    def declare_fault(self) -> None:
        """Note that the fault of the present stage has taken effect."""
        *earlier, stage = self.observations.stages
        self.observations = replace(
            self.observations,
            declared=self.observations.declared or workflow.time(),
            stages=(*earlier, replace(stage, declared=workflow.time())),
        )

    async def await_recovery(self, number: int, stage: Stage) -> None:
        """Wait until the cluster is steady again, and then for the checks of the inventory. That ends the stage."""
        when = f"after stage {number}"
        self.add_observations(checks=await self.check_steady_state(when, self.recover_s))
        if not self.cancelled_by:
            names = self.own_checks.list_after(stage)
            self.add_observations(checks=await self.run_own_checks(names, when, self.recover_s))
        *earlier, times = self.observations.stages
        self.observations = replace(self.observations, stages=(*earlier, replace(times, ended=workflow.time())))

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
        if self.has_failed:  # a cancel or a check may have ended the drill during that look
            return
        resources = {
            name: CreatedResource("fault", name, fault.laid.what, workflow.time()) for name, fault in faults.items()
        }
        try:
            await asyncio.gather(
                *(self.run_fault_step(number, stage, "lay", name, fault) for name, fault in faults.items())
            )
            self.declare_fault()
            if not self.is_stopped_by_check:
                await (self.recover_from_fault if stage.run else self.watch_fault)(number, stage, victims[0])
            if stage.fault.kind == "reboot" and not self.observations.stopped:
                await self.await_return(number, stage, faults[victims[0]])
        except ActivityError as error:
            if not is_cancelled_exception(error):  # a cancel is reported elsewhere
                self.add_observations(stopped=format_error(error))
        finally:
            if not is_abandoned():
                await finish_despite_cancel(self.lift_faults(number, stage, faults, resources))
        await self.await_recovery(number, stage)

    async def await_return(self, number: int, stage: Stage, fault: FaultInput) -> None:
        task, title = replace(fault, step="return", turn=self.take_turn()), self.add_step_title(stage, RETURN_TITLE)
        patience_s = self.recover_s + FAULT_STEP_S
        check = await self.run_step(f"return-{number}", title, "drill.await_return", task, Check, patience_s)
        self.add_observations(checks=(check,))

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
            if self.has_failed:
                return
            are_keys_missing = True
            after_delete = await self.run_key_step(number, stage, "delete", KeyFingerprint)
            self.declare_fault()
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
        await self.await_recovery(number, stage)

    async def run_site_stage(self, number: int, stage: Stage) -> None:
        """Prove a lost site. It has one attempt: if the daemon dies, the sandbox empties itself."""
        names = self.own_checks.list_in_sandbox(stage)
        task = DrillStepInput(self.request, "prove-site", self.take_turn(), wanted=names)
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
        self.add_observations(checks=result.checks, findings=result.findings)
        self.add_proof(number, result.proved)

    @property
    def has_failed_check(self) -> bool:
        return any(each.passed is False for each in self.observations.checks)

    @property
    def has_failed(self) -> bool:
        """Whether the drill ends before its next stage."""
        if self.observations.stopped or self.has_failed_check:
            return True
        return bool(self.cancelled_by) and workflow.patched(CANCEL_ENDS_STAGES_REASON)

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
        title = self.add_step_title(stage, SPOIL_TITLES[verb])
        return await self.run_step(f"{verb}-{number}", title, f"drill.{verb}", task, result_type, SPOIL_S, bulk=True)

    async def run_key_step[T](self, number: int, stage: Stage, verb: str, result_type: type[T]) -> T:
        assert stage.mistake
        task = MistakeInput(self.request, verb, self.take_turn(), stage.mistake)
        title = self.add_step_title(stage, MISTAKE_TITLES[verb])
        return await self.run_step(f"{verb}-{number}", title, f"drill.{verb}", task, result_type, MISTAKE_STEP_S)

    async def watch_fault(self, number: int, stage: Stage, victim: str) -> None:
        """Observe the fault. If a check stops the drill, the fault is lifted without waiting for this step."""
        expected = stage.built_in_expectations
        task = WatchInput(self.request, "watch", self.take_turn(), victim, expected, stage.hold, f"stage {number}")
        step = self.run_step(f"watch-{number}", stage.title, "drill.watch", task, WatchResult, stage.hold + 30)
        result = await (self.race_with_stop(step) if self.request.scenario.stop_when.checks else step)
        self.add_observations(checks=result.checks, stopped=result.stopped)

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
            if self.has_failed_check:  # such as a machine that has not come back, which is the verdict
                self.add_observations(findings=(message,))
            else:
                self.add_observations(stopped=message)  # no further fault is injected before this one is lifted
            return replace(resource, removal=format_manual_removal(fault.node, fault.laid.script, fault.laid.back))
        if (
            isinstance(fault.laid, HiddenFiles)
            and self.observations.restored
            and self.observations.restored.outcome == lay.RUNBOOK.success
        ):
            self.add_observations(checks=(check_files_unchanged(f"stage {number}", fault.laid, receipt.ran),))
        return replace(resource, destroyed=workflow.time())

    async def run_fault_step(self, number: int, stage: Stage, key: str, name: str, fault: FaultInput) -> Receipt:
        patience_s, attempts = (LIFT_S, 0) if key == "lift" else (FAULT_STEP_S, CHILD_ATTEMPTS)
        if isinstance(fault.laid, RebootedMachine) and (key == "lay" or self.has_failed_check):
            silence_s = self.recover_s if key == "lay" else 0  # the node is silent for a while
            patience_s, attempts = FAULT_STEP_S + silence_s, 0
        task = replace(fault, step=key, turn=self.take_turn())
        title = self.add_step_title(stage, DRILL_STEP_BY_KEY[key].title.lower())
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
        if not stage.abilities.restores_files:
            return situation
        task = DrillStepInput(self.request, "exposed", self.take_turn())
        title = self.add_step_title(stage, API_FILES_TITLE)
        files = await self.run_step(f"exposed-{number}", title, "drill.exposed", task, ApiServerFiles, LOOK_STEP_S)
        self.bundle_snapshot = files.snapshot
        return replace(situation, exposed=files)

    async def check_steady_state(self, when: str, patience_s: float) -> tuple[Check, ...]:
        checks = select_steady_checks(self.request)
        task = DrillStepInput(self.request, "steady", self.take_turn(), patience_s, when, checks)
        title = f"{DRILL_STEP_BY_KEY['steady'].title}: {when}"
        return await self.run_step(f"steady {when}", title, "drill.steady", task, tuple[Check, ...], patience_s + 30)

    async def measure_data_loss(self) -> None:
        """Measure the data loss; for a proof, as of the choice of its data. The account of a restore comes first."""
        result = self.observations.restored or self.observations.proved
        if not result or not result.snapshot or self.bundle_snapshot:  # files from a bundle take back no writes
            return
        moment = result.moment
        snapshot = moment.backup if moment else result.snapshot
        incident_at = self.observations.declared or self.observations.began
        if isinstance(result, ProveResult):
            incident_at = result.times.get("choose", self.observations.began)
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


def get_failure_kind(error: BaseException) -> str:
    cause = error if isinstance(error, ApplicationError) else error.__cause__
    return (cause.type or "failed") if isinstance(cause, ApplicationError) else "failed"
