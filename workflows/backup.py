"""Back up a cluster."""

import asyncio
from dataclasses import replace

from temporalio import workflow
from temporalio.exceptions import ActivityError, ApplicationError
from temporalio.exceptions import TimeoutError as TimedOut

with workflow.unsafe.imports_passed_through():
    from quorate.backup.bundle import StoredBundle
    from quorate.backup.request import BackupRequest
    from quorate.runbooks.backup import (
        BACKUP_STEPS,
        RUNBOOK,
        BackupProgress,
        BackupResult,
        BackupSource,
        BackupStepInput,
        ReadBackResult,
        StreamedSnapshot,
    )
    from workflows.linear import LinearOperation
    from workflows.timeouts import describe_failure

BUNDLE_PATCH = "bundle-beside-read-back"
READ_BACK_STEP = next(number for number, step in enumerate(BACKUP_STEPS, 1) if step.key == "read-back")


@workflow.defn(name=RUNBOOK.name)
class Backup(LinearOperation):
    steps = BACKUP_STEPS

    @workflow.init
    def __init__(self, request: BackupRequest) -> None:
        self.task: BackupStepInput = BackupStepInput(request, BACKUP_STEPS[0].key, 0)

    @workflow.run
    async def run(self, _: BackupRequest) -> BackupResult:
        """Choose a member, stream, read back, bundle, publish and copy; then seal the record after any outcome."""
        result: BackupResult = await self.recorded()
        return result

    async def outcome(self) -> BackupResult:
        """Run all steps. A failure leaves no manifest, so there is nothing to undo."""
        began = workflow.time()
        # Before `replace`, which would otherwise read a task that is one turn too old.
        choice = await self.take(BackupSource)
        self.task = replace(self.task, choice=choice)
        streamed = await self.take(StreamedSnapshot)
        self.task = replace(self.task, streamed=streamed)
        workflow.deprecate_patch(BUNDLE_PATCH)  # histories of 0.1.0 have this marker
        await self.proved_and_bundled(began)
        result = await self.take(BackupResult)
        if not self.task.request.copies:
            return result
        self.task = replace(self.task, result=result)
        return await self.take(BackupResult)

    async def proved_and_bundled(self, began: float) -> None:
        """Verify the snapshot and upload the bundle at the same time.

        One waits for the store, the other for the nodes. If the verification fails, the bundle is abandoned.
        """
        bundling = asyncio.create_task(self.completed())
        try:
            await self.proved(began)
        except BaseException:
            bundling.cancel()
            await asyncio.gather(bundling, return_exceptions=True)
            raise
        await bundling

    async def proved(self, began: float) -> None:
        read_back = await self.take(ReadBackResult)
        self.task = replace(self.task, duration_s=workflow.time() - began, read_back=read_back)

    async def completed(self) -> None:
        """Complete the snapshot with the bundle, as far as its files could be read."""
        bundled = await self.bundled()
        self.task = replace(self.task, bundled=bundled)

    async def bundled(self) -> StoredBundle | None:
        """Upload the bundle; None after any failure, because the snapshot is useful without it."""
        wanted = self.task.request.bundle
        if wanted is None or wanted.why_not:
            self.pass_over()
            return None
        try:
            return await self.take(StoredBundle)
        except ActivityError as error:
            if not isinstance(error.cause, ApplicationError | TimedOut):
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
