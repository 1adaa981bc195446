"""Every way in which an operation ends, from the real workflows against machines and in-memory stores.

Each function begins an operation, does what a person would do about it, and returns its handle. Its name is the
ending; the type of the workflow says of which runbook.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any
from uuid import uuid4

from temporalio.client import WorkflowFailureError, WorkflowHandle

from activities.backup.backup_removal import PruneActivities
from activities.engine.audited import AuditedStores
from activities.engine.interceptors import ErrorInterceptor
from activities.engine.registration import collect_activities
from quorate.admission.scheduled_runs import DueDrill
from quorate.backup_runbooks.prune import PruneRequest
from quorate.common.errors import Denied, Refusal
from quorate.drill.prove import BackupComparison
from quorate.drill.scenario import Scenario
from quorate.engine.plan import HoldChoice
from quorate.inventory.backup_policy import Retention
from quorate.node.leftovers import Leftover
from quorate.ports import StoredObject
from quorate.restore.tidy import LeftoverDecision
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.backup_steps import STORE_SETTINGS, BackupRun, filled_cluster, replace_trailer, seal_record
from tests.support.backup.two_backups import TwoBackups
from tests.support.cluster.demo_cluster import LIVE
from tests.support.daemon.daemon_workers import run_daemon_workers, scheduled_settings
from tests.support.daemon.queues import STEPS_QUEUE, STREAMS_QUEUE
from tests.support.daemon.running_workflow import SLEEPING_QUEUE, SleepingWorkflow
from tests.support.daemon.temporal_worker import build_worker
from tests.support.drill.drill_workflow import (
    CONTROL_PLANE_LOSS,
    LEADER_FAILOVER,
    STEADY_CHECKS,
    UNSTEADY_CHECKS,
    DrillActivities,
    FailingBackup,
    FakeLay,
    drill_request,
    wait_for_step,
)
from tests.support.drill.prove_workflow import ProveActivities
from tests.support.journal import MemoryJournal
from tests.support.operations_on_fakes import OperationsOnFakes, node_leaves
from tests.support.restore.orphaned_restore import adopt_restore, orphan_restore
from tests.support.restore.restore_commands import KEEP_DATA, START_ETCD, STOP_ETCD
from tests.support.restore.restore_on_fakes import RestoreOnFakes, resolve_hold, wait_for_hold, wait_for_phase
from tests.support.rolling.maintenance_on_fakes import MaintenanceOnFakes
from worker.service.schedules.wanted_schedules import list_wanted_schedules
from workflows.backup import Backup
from workflows.drill import Drill
from workflows.prove import Prove
from workflows.prune import Prune
from workflows.restore import Restore
from workflows.scheduled_runs import ScheduledBackup, ScheduledDrill
from workflows.verify import Verify

Handle = WorkflowHandle[Any, Any]
Ending = Callable[[Any], Awaitable[Handle]]


async def decided(handle: Handle, choice: HoldChoice) -> Handle:
    """After its first hold."""
    await resolve_hold(handle, (await wait_for_hold(handle)).number, choice)
    return handle


async def restore_aborted(fakes: RestoreOnFakes) -> Handle:
    fakes.machines["b"].breaks = START_ETCD
    return await decided(await fakes.begin(), HoldChoice.ABORT)


async def restore_rolled_back(fakes: RestoreOnFakes) -> Handle:
    fakes.cluster.wrong["members.verify"] = "the members differ"
    return await decided(await fakes.begin(), HoldChoice.ROLLBACK)


async def restore_with_skipped_step(fakes: RestoreOnFakes) -> Handle:
    fakes.skippable = "verify-api"
    fakes.cluster.wrong["kubernetes.verify"] = "the scheduler has no lease"
    return await decided(await fakes.begin(), HoldChoice.SKIP)


async def restore_cancelled(fakes: RestoreOnFakes) -> Handle:
    fakes.machines["b"].stalls = KEEP_DATA
    handle = await fakes.begin()
    await asyncio.to_thread(fakes.machines["b"].frozen.wait, 30)
    await handle.execute_update(Restore.cancel, "ann")
    fakes.machines["b"].thaw.set()
    return handle


async def restore_cancelled_before_approval(fakes: RestoreOnFakes) -> Handle:
    handle = await fakes.begin(approved="")
    await wait_for_phase(handle, "approval")
    await handle.execute_update(Restore.cancel, "ann")
    return handle


async def restore_with_expired_approval(fakes: RestoreOnFakes) -> Handle:
    fakes.expires_s = 1.0
    return await fakes.begin(approved="")


async def restore_by_break_glass(fakes: RestoreOnFakes) -> Handle:
    fakes.people = 2
    return await fakes.begin(incident="INC-7", reason="everybody is asleep")


async def restore_adopted(fakes: RestoreOnFakes) -> Handle:
    await orphan_restore(fakes, "fence")
    handle = await adopt_restore(fakes)
    fakes.machines["b"].thaw.set()
    await resolve_hold(handle, 1, HoldChoice.RETRY)
    return handle


async def refused(kind: str, fakes: OperationsOnFakes) -> Handle:
    """Another plan was approved."""
    prepare(kind, fakes)
    if kind == "thaw":
        await fakes.run("freeze")
    return await fakes.start(kind, approved="0" * 64)


async def undone(kind: str, fakes: OperationsOnFakes) -> Handle:
    prepare(kind, fakes)
    fakes.machines["a"].breaks = {"freeze": STOP_ETCD, "replace-member": "etcd --version", "lay": "tar"}[kind]
    return await fakes.start(kind)


async def freeze_aborted(fakes: OperationsOnFakes) -> Handle:
    """Its claim fails, and the release of it too."""
    fakes.machines["b"].breaks = "install -d -m 0700"
    return await decided(await fakes.start("freeze"), HoldChoice.ABORT)


async def claim_undone(kind: str, fakes: OperationsOnFakes) -> Handle:
    """Its claim fails, and first the release of it too."""
    prepare(kind, fakes)
    fakes.machines["a"].breaks = "install -d -m 0700"
    handle = await fakes.start(kind)
    hold = await wait_for_hold(handle)
    fakes.machines["a"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def maintained(fakes: OperationsOnFakes) -> Handle:
    """Held once at a member, then gone on with."""
    fakes.cluster.wrong["members.defragment b"] = "its disk is full"
    handle = await fakes.start("maintain")
    hold = await wait_for_hold(handle)
    fakes.cluster.wrong.clear()
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def maintenance_aborted(fakes: OperationsOnFakes) -> Handle:
    fakes.cluster.wrong["members.defragment b"] = "its disk is full"
    return await decided(await fakes.start("maintain"), HoldChoice.ABORT)


async def maintenance_full(fakes: OperationsOnFakes) -> Handle:
    """Defragmented members still fill their quota."""
    fakes.cluster.facts["members.disarm"] = {"full": "a uses 95 of 100 MiB: events"}
    return await fakes.start("maintain")


async def tidy_aborted(fakes: OperationsOnFakes) -> Handle:
    prepare("tidy", fakes)
    fakes.machines["a"].breaks = "rm -rf"
    return await decided(await fakes.start("tidy"), HoldChoice.ABORT)


async def thaw_rolled_back(fakes: OperationsOnFakes) -> Handle:
    await fakes.run("freeze")
    fakes.machines["b"].breaks = "systemctl start etcd"
    handle = await fakes.start("thaw")
    hold = await wait_for_hold(handle)
    fakes.machines["b"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.ROLLBACK)
    return handle


async def thaw_aborted(fakes: OperationsOnFakes) -> Handle:
    await fakes.run("freeze")
    fakes.machines["b"].breaks = "systemctl start etcd"
    return await decided(await fakes.start("thaw"), HoldChoice.ABORT)


async def replacement_aborted(fakes: OperationsOnFakes) -> Handle:
    prepare("replace-member", fakes)
    fakes.cluster.wrong["members.promote"] = "it does not catch up"
    return await decided(await fakes.start("replace-member"), HoldChoice.ABORT)


async def lay_aborted(fakes: OperationsOnFakes) -> Handle:
    prepare("lay", fakes)
    fakes.machines["a"].breaks = "systemctl start"
    return await decided(await fakes.start("lay"), HoldChoice.ABORT)


async def lay_rolled_back(fakes: OperationsOnFakes) -> Handle:
    prepare("lay", fakes)
    fakes.machines["a"].breaks = "systemctl start"
    return await decided(await fakes.start("lay"), HoldChoice.ROLLBACK)


async def rotation_undone(fakes: OperationsOnFakes) -> Handle:
    fakes.cluster.wrong["certificates.check b"] = "its port shows another certificate"
    return await fakes.start("rotate-certificates")


async def rotation_aborted(fakes: OperationsOnFakes) -> Handle:
    """A member does not come back with new certificates after all have expired."""
    fakes.leaves = node_leaves(ends=-1)
    fakes.cluster.wrong["certificates.check b"] = "it does not answer"
    return await decided(await fakes.start("rotate-certificates"), HoldChoice.ABORT)


def prepare(kind: str, fakes: OperationsOnFakes) -> None:
    """Something for the runbook to do."""
    if kind == "replace-member":
        fakes.machines["a"].units["etcd.service"].state = "failed"
    if kind == "lay":
        fakes.machines["a"].units["kube-apiserver.service"].state = "inactive"
    if kind == "tidy":
        operation = "restore-01M7ZK75000000000000000000"
        path = f"{LIVE}.before-{operation}"
        fakes.machines["a"].directories.add(path)
        fakes.rows = (LeftoverDecision(Leftover("a", path, "before", operation, 10), 1.0),)


async def backup(backup_run: BackupRun, fakes: RestoreOnFakes) -> Handle:
    async with run_daemon_workers(fakes.client, backup_run):
        handle = await fakes.client.start_workflow(
            Backup.run, backup_run.request(), id=f"quorate/{uuid4()}/backup", task_queue=STEPS_QUEUE
        )
        await ended(handle)
    return handle


async def backup_verified(fakes: RestoreOnFakes) -> Handle:
    return await backup(BackupRun(filled_cluster()), fakes)


async def backup_degraded(fakes: RestoreOnFakes) -> Handle:
    cluster = filled_cluster()
    cluster.silent = {"c"}
    return await backup(BackupRun(cluster), fakes)


async def backup_suspect(fakes: RestoreOnFakes) -> Handle:
    """The cluster holds almost nothing of what it held an hour before."""
    store = MemoryStore()
    first = BackupRun(filled_cluster(), store)
    first.carry_out()
    shrunk = filled_cluster()
    gone = list(shrunk.keys())
    for key in gone:
        shrunk.add(key, None)
    return await backup(BackupRun(shrunk, store, clock=replace(first.clock, now=first.clock.now + 3600)), fakes)


async def backup_failed(fakes: RestoreOnFakes) -> Handle:
    cluster = filled_cluster()
    cluster.sends = replace_trailer
    return await backup(BackupRun(cluster), fakes)


async def backup_due_skipped(fakes: RestoreOnFakes) -> Handle:
    """Another operation has the cluster."""
    async with (
        run_daemon_workers(fakes.client, BackupRun(name="demo")),
        build_worker(fakes.client, task_queue=SLEEPING_QUEUE, workflows=[SleepingWorkflow]),
    ):
        holder = await fakes.client.start_workflow(
            SleepingWorkflow.run, id="quorate/demo/op", task_queue=SLEEPING_QUEUE, memo={"operation": "restore-1"}
        )
        (only,) = list_wanted_schedules(scheduled_settings(fakes.root)).values()
        handle = await fakes.client.start_workflow(
            ScheduledBackup.run, only.due, id=f"quorate/{uuid4()}/backup.due", task_queue=STEPS_QUEUE
        )
        await ended(handle)
        await holder.terminate()
    return handle


class ClosedStore(MemoryStore):
    """It lets nobody in."""

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        raise Denied(f"list {prefix}: access denied")


def deny_snapshots(key: str, data: bytes) -> bytes:
    if key.endswith(".zst"):
        raise Denied(f"get {key}: not allowed")
    return data


async def in_vault(kind: str, outcome: str, fakes: RestoreOnFakes) -> Handle:
    """Two backups are verified, or all but the newest are pruned."""
    backups = TwoBackups()
    if outcome == "unsound":
        backups.break_(backups.second)
    if outcome == "degraded":
        backups.store.gives_back = deny_snapshots
    if outcome == "incomplete":
        backups.store.hide(backups.index.manifests[0].key)
    verifying = backups.verifying
    if outcome == "failed":
        stores = AuditedStores(MemoryStores(ClosedStore()), lambda _: MemoryJournal(), backups.clock)
        verifying = replace(verifying, services=replace(verifying.services, stores=stores))
    pruning = PruneActivities(verifying.services, fakes.root)
    activities = collect_activities(verifying, pruning, seal_record)
    retention = Retention(last=1, min_verified=1)
    request = (
        backups.request if kind == "verify" else PruneRequest("prune-1", "prod", STORE_SETTINGS, "ada", retention)
    )
    with ThreadPoolExecutor(4) as pool:
        flows = build_worker(fakes.client, task_queue=STEPS_QUEUE, workflows=[Verify, Prune], max_cached_workflows=0)
        streams = build_worker(
            fakes.client,
            task_queue=STREAMS_QUEUE,
            activities=activities,
            activity_executor=pool,
            interceptors=[ErrorInterceptor()],
        )
        async with flows, streams:
            handle = await fakes.client.start_workflow(kind, request, id=f"{kind}-{uuid4()}", task_queue=STEPS_QUEUE)
            await ended(handle)
    return handle


async def proof(answers: dict[str, list[Any]], fakes: RestoreOnFakes) -> Handle:
    async with ProveActivities(answers).run_workflow(fakes.client) as handle:
        await ended(handle)
    return handle


async def proof_cancelled(fakes: RestoreOnFakes) -> Handle:
    prove_steps = ProveActivities({"restore": ["for ever"]})
    async with prove_steps.run_workflow(fakes.client) as handle:
        while "restore" not in prove_steps.asked:  # noqa: ASYNC110 - it is an activity of our own
            await asyncio.sleep(0.05)
        await handle.execute_update(Prove.cancel, "ada")
        await ended(handle)
    return handle


async def drill(answers: dict[str, list[Any]], scenario: Scenario, fakes: RestoreOnFakes) -> Handle:
    async with DrillActivities(answers).run_workflow(fakes.client, drill_request(scenario)) as handle:
        await ended(handle)
    return handle


async def drill_cancelled(fakes: RestoreOnFakes) -> Handle:
    drill_steps = DrillActivities({"watch": ["for ever"]})
    async with drill_steps.run_workflow(fakes.client) as handle:
        await wait_for_step(drill_steps, "watch")
        await handle.execute_update(Drill.cancel, "ada")
        await ended(handle)
    return handle


async def drill_due(fakes: RestoreOnFakes) -> Handle:
    drill_steps = DrillActivities()
    flows = build_worker(
        fakes.client,
        task_queue=STEPS_QUEUE,
        workflows=[ScheduledDrill, Drill, Prove, FailingBackup, FakeLay],
        activities=drill_steps.activities(),
        interceptors=[ErrorInterceptor()],
        max_cached_workflows=0,
    )
    activities = [*ProveActivities().activities(), drill_steps.probe()]
    streams = build_worker(
        fakes.client, task_queue=STREAMS_QUEUE, activities=activities, interceptors=[ErrorInterceptor()]
    )
    async with flows, streams:
        handle = await fakes.client.start_workflow(
            ScheduledDrill.run, DueDrill(drill_request()), id=f"drill-due-{uuid4()}", task_queue=STEPS_QUEUE
        )
        await ended(handle)
    return handle


async def maintenance_due(fakes: RestoreOnFakes) -> Handle:
    maintenance = MaintenanceOnFakes(fakes.client, fakes.root)
    async with maintenance.worker(cached=0):
        handle = await maintenance.start_due()
        await ended(handle)
    return handle


async def ended(handle: Handle) -> None:
    """However it ends."""
    with suppress(WorkflowFailureError):
        await handle.result()


DIFFERS = [BackupComparison("another hash"), BackupComparison("another hash")]
ON_MACHINES: dict[str, Ending] = {
    "restore/aborted": restore_aborted,
    "restore/rolled-back": restore_rolled_back,
    "restore/with-skipped-step": restore_with_skipped_step,
    "restore/cancelled": restore_cancelled,
    "restore/cancelled-before-approval": restore_cancelled_before_approval,
    "restore/with-expired-approval": restore_with_expired_approval,
    "restore/by-break-glass": restore_by_break_glass,
    "restore/adopted": restore_adopted,
}
CHANGES_NODES = ("freeze", "thaw", "tidy", "replace-member", "lay", "maintain", "rotate-certificates")
ON_FENCED_MACHINES: dict[str, Ending] = {
    **{f"{kind}/refused": partial(refused, kind) for kind in CHANGES_NODES},
    **{f"{kind}/undone": partial(undone, kind) for kind in ("freeze", "replace-member", "lay")},
    "freeze/aborted": freeze_aborted,
    "tidy/undone": partial(claim_undone, "tidy"),
    "maintain/maintained": maintained,
    "maintain/undone": partial(claim_undone, "maintain"),
    "maintain/aborted": maintenance_aborted,
    "maintain/full": maintenance_full,
    "tidy/aborted": tidy_aborted,
    "thaw/rolled-back": thaw_rolled_back,
    "thaw/aborted": thaw_aborted,
    "replace-member/aborted": replacement_aborted,
    "lay/aborted": lay_aborted,
    "lay/rolled-back": lay_rolled_back,
    "rotate-certificates/undone": rotation_undone,
    "rotate-certificates/aborted": rotation_aborted,
}
WITH_WORKERS: dict[str, Ending] = {
    "backup/verified": backup_verified,
    "backup/degraded": backup_degraded,
    "backup/suspect": backup_suspect,
    "backup/failed": backup_failed,
    "due/backup-skipped": backup_due_skipped,
    "due/drill-due": drill_due,
    "due/maintenance-due": maintenance_due,
    "verify/sound": partial(in_vault, "verify", "sound"),
    "verify/unsound": partial(in_vault, "verify", "unsound"),
    "verify/degraded": partial(in_vault, "verify", "degraded"),
    "verify/failed": partial(in_vault, "verify", "failed"),
    "prune/pruned": partial(in_vault, "prune", "pruned"),
    "prune/incomplete": partial(in_vault, "prune", "incomplete"),
    "prune/failed": partial(in_vault, "prune", "failed"),
    "prove/unsound": partial(proof, {"start": DIFFERS}),
    "prove/degraded": partial(proof, {"remove": [Refusal("a disk that is read-only")]}),
    "prove/failed": partial(proof, {"start": [Refusal("no etcd 3.6")]}),
    "prove/cancelled": proof_cancelled,
    "drill/failed": partial(drill, {"steady": [STEADY_CHECKS, UNSTEADY_CHECKS]}, LEADER_FAILOVER),
    "drill/stopped": partial(drill, {"lay": [Refusal("no such unit")]}, LEADER_FAILOVER),
    "drill/refused": partial(drill, {"steady": [UNSTEADY_CHECKS]}, LEADER_FAILOVER),
    "drill/with-lost-api-servers": partial(drill, {}, CONTROL_PLANE_LOSS),
    "drill/cancelled": drill_cancelled,
}
