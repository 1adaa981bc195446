"""Back up a cluster."""

import asyncio
from dataclasses import replace

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError
from temporalio.exceptions import TimeoutError as TemporalTimeoutError

with workflow.unsafe.imports_passed_through():
    from quorate.backup.bundle import StoredBundle
    from quorate.backup.request import BackupRequest
    from quorate.backup_runbooks.backup import (
        BACKUP_STEPS,
        RUNBOOK,
        BackupProgress,
        BackupResult,
        BackupSource,
        BackupStepInput,
        ReadBackResult,
        StreamedSnapshot,
    )
    from quorate.common.errors import NearQuota, Refusal
    from workflows.cancellation import is_abandoned
    from workflows.linear import STEP_ATTEMPTS, LinearOperation
    from workflows.timeouts import describe_failure

FAILOVER_PATCH = "a backup goes to any store that works"
NEXT_STORE_S = 1.0  # a backup is named after its second, and a failed one may have left an object under that name
BUNDLE_PATCH = "bundle-beside-read-back"
READ_BACK_STEP = next(number for number, step in enumerate(BACKUP_STEPS, 1) if step.key == "read-back")


def get_store_failure(error: ActivityError) -> ApplicationError:
    """Return the failure of a step. Raise it if another store would not help, as after a refusal or a cancel."""
    cause = error.cause
    if isinstance(cause, TemporalTimeoutError):
        return ApplicationError(describe_failure(cause), 10, "", type="timeout")
    if not isinstance(cause, ApplicationError) or cause.type in {Refusal.kind, NearQuota.kind}:
        raise error
    return cause


def describe_failures(failures: dict[str, ApplicationError]) -> str:
    return "; ".join(f"{name}: {each.message}" for name, each in failures.items())


@workflow.defn(name=RUNBOOK.name)
class Backup(LinearOperation):
    runbook = RUNBOOK
    steps = BACKUP_STEPS

    @workflow.init
    def __init__(self, request: BackupRequest) -> None:
        self.task: BackupStepInput = BackupStepInput(request, BACKUP_STEPS[0].key, 0)

    @workflow.run
    async def run(self, _: BackupRequest) -> BackupResult:
        """Choose a member, stream, read back, bundle, publish and copy; then seal the record after any outcome."""
        result: BackupResult = await self.run_and_seal()
        return result

    async def run_steps(self) -> BackupResult:
        """Run all steps. A failure leaves no manifest, so there is nothing to undo."""
        started_at = workflow.time()
        # Before `replace`, which would otherwise read a task that is one turn too old.
        choice = await self.run_next_step(BackupSource)
        self.task = replace(self.task, choice=choice)
        request = self.task.request
        if not request.copies:
            return await self.store_backup(started_at)
        try:
            has_failover = workflow.patched(FAILOVER_PATCH)
            result = await (self.store_anywhere(started_at) if has_failover else self.store_backup(started_at))
            self.task = replace(self.task, result=result)
            return await self.run_next_step(BackupResult)
        finally:
            if not is_abandoned():
                self.task = replace(self.task, request=request)  # the record belongs into the first store

    async def store_anywhere(self, started_at: float) -> BackupResult:
        """Store the backup in the first store that takes it. Each gets one attempt before any gets more."""
        chosen, failures = self.task, dict[str, ApplicationError]()
        for attempts in (1, STEP_ATTEMPTS - 1):
            for request in chosen.request.list_alternatives():
                if (last := failures.get(request.store_name)) and last.non_retryable:
                    continue
                if failures:
                    await workflow.sleep(NEXT_STORE_S)
                self.task = replace(chosen, request=request)
                try:
                    result = await self.store_backup(started_at, attempts)
                except ActivityError as error:
                    failures[request.store_name] = get_store_failure(error)
                    continue
                others = {name: each for name, each in failures.items() if name != request.store_name}
                note = f"it was written to {request.store_name} first ({describe_failures(others)})"
                return replace(result, notes=(*result.notes, note)) if others else result
        first = next(iter(failures.values()))
        message = f"the backup is in no store ({describe_failures(failures)})"
        raise ApplicationError(message, *first.details, type=first.type, non_retryable=True)

    async def store_backup(self, started_at: float, stream_attempts: int = STEP_ATTEMPTS) -> BackupResult:
        """Stream, read back and publish the backup in the store of the request."""
        snapshot = await self.run_next_step(StreamedSnapshot, stream_attempts)
        self.task = replace(self.task, streamed=snapshot)
        workflow.deprecate_patch(BUNDLE_PATCH)  # histories of 0.1.0 have this marker
        await self.read_back_and_bundle(started_at)
        return await self.run_next_step(BackupResult)

    async def read_back_and_bundle(self, started_at: float) -> None:
        """Verify the snapshot and upload the bundle at the same time.

        One waits for the store, the other for the nodes. If the verification fails, the bundle is abandoned.
        """
        bundle_upload = asyncio.create_task(self.add_bundle())
        try:
            await self.read_back(started_at)
        except Exception, asyncio.CancelledError:
            bundle_upload.cancel()
            await asyncio.gather(bundle_upload, return_exceptions=True)
            raise
        await bundle_upload

    async def read_back(self, started_at: float) -> None:
        read_back = await self.run_next_step(ReadBackResult)
        self.task = replace(self.task, duration_s=workflow.time() - started_at, read_back=read_back)

    async def add_bundle(self) -> None:
        """Complete the snapshot with the bundle, as far as its files could be read."""
        bundle = await self.upload_bundle()
        self.task = replace(self.task, bundled=bundle)

    async def upload_bundle(self) -> StoredBundle | None:
        """Upload the bundle; None after any failure, because the snapshot is useful without it."""
        bundle_request = self.task.request.bundle
        if bundle_request is None or bundle_request.why_not:
            self.skip_step()
            return None
        try:
            return await self.run_next_step(StoredBundle)
        except ActivityError as error:
            if not isinstance(error.cause, ApplicationError | TemporalTimeoutError):
                raise
            return StoredBundle(findings=(f"no bundle was stored: {describe_failure(error.cause)}",))

    @workflow.query
    def progress(self) -> BackupProgress:
        """Return the current step: the read-back until it ends, although the bundle is uploaded at the same time."""
        number = max(1, self.task.turn)
        if self.task.streamed and not self.task.read_back:
            number = min(number, READ_BACK_STEP)
        step = BACKUP_STEPS[number - 1]
        return BackupProgress(self.task.request.operation, step.key, step.title, number)
