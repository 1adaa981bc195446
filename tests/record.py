"""Record the histories that `test_replay` replays: `python -m tests.record DIRECTORY [KIND/ENDING...]`.

Every ending of every runbook, from the real workflows on the real server against in-memory machines.
"""

import asyncio
import base64
import gzip
import json
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path
from typing import Any

from temporalio.client import WorkflowHandle
from temporalio.contrib.pydantic import pydantic_data_converter
from temporalio.testing import WorkflowEnvironment

from deploy.lab.binaries import TEMPORAL
from quorate.admission.scheduled_runs import DueResult
from quorate.backup_runbooks.backup import BackupResult
from quorate.drill.prove import BackupComparison, ProveResult
from quorate.drill.runbook import DrillResult
from quorate.engine.operation import GivenApproval, OperationResult
from quorate.engine.plan import HoldChoice
from quorate.node.leftovers import Leftover
from quorate.restore.tidy import LeftoverDecision
from tests.support.backup.backup_steps import BackupRun
from tests.support.backup.backup_with_bundle import BundleBackup, run_bundle_backup
from tests.support.cluster.demo_cluster import LIVE
from tests.support.continuous.moment_on_fakes import plan_moment
from tests.support.daemon.daemon_workers import run_daemon_workers, scheduled_settings
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.drill.drill_workflow import SANDBOX_RESTORE, DrillActivities, drill_request
from tests.support.drill.prove_workflow import API_SERVER_REQUEST, ProveActivities
from tests.support.endings import ON_FENCED_MACHINES, ON_MACHINES, WITH_WORKERS, Ending, ended
from tests.support.operations_on_fakes import OperationsOnFakes
from tests.support.recorded_plans import ON_RECORDED_PLANS
from tests.support.restore.first_member_on_fakes import ONE_FIRST, FirstMemberOnFakes
from tests.support.restore.restore_on_fakes import RestoreOnFakes, approve, resolve_hold, wait_for_hold
from worker.service.schedules.wanted_schedules import list_wanted_schedules
from workflows.backup import Backup
from workflows.drill import Drill
from workflows.prove import Prove
from workflows.restore import Restore
from workflows.scheduled_runs import ScheduledBackup

Handle = WorkflowHandle[Restore, OperationResult]


async def restored(fakes: RestoreOnFakes) -> Handle:
    return await fakes.begin()


async def undone(fakes: RestoreOnFakes) -> Handle:
    fakes.machines["b"].breaks = "snapshot restore"
    return await fakes.begin()


async def held_then_retried(fakes: RestoreOnFakes) -> Handle:
    fakes.machines["b"].breaks = "timeout 10 systemctl start etcd"
    handle = await fakes.begin()
    hold = await wait_for_hold(handle)
    fakes.machines["b"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def refused(fakes: RestoreOnFakes) -> Handle:
    return await fakes.begin(approved="0" * 64)


async def from_member(fakes: RestoreOnFakes) -> Handle:
    fakes.replays = True
    for each in fakes.machines.values():
        each.units["etcd.service"].state = "inactive"
    return await fakes.begin()


async def approved_by_two(fakes: RestoreOnFakes) -> Handle:
    """By name: a signature would be another one each time."""
    fakes.people = 2
    handle = await fakes.begin(shown=fakes.plan.chosen)
    await approve(handle, GivenApproval(fakes.plan.chosen.digest(), "bob"))
    return handle


async def to_a_moment(fakes: RestoreOnFakes) -> Handle:
    """With a second approver, so that the plan is made again."""
    plan_moment(fakes)
    return await approved_by_two(fakes)


async def moment_undone(fakes: RestoreOnFakes) -> Handle:
    plan_moment(fakes)
    return await undone(fakes)


async def frozen(fakes: RestoreOnFakes) -> Handle:
    assert isinstance(fakes, OperationsOnFakes)
    return await fakes.start("freeze")


async def thawed(fakes: RestoreOnFakes) -> Handle:
    assert isinstance(fakes, OperationsOnFakes)
    await fakes.run("freeze")
    return await fakes.start("thaw")


async def tidied(fakes: RestoreOnFakes) -> Handle:
    assert isinstance(fakes, OperationsOnFakes)
    operation = "restore-01M7ZK75000000000000000000"
    path = f"{LIVE}.before-{operation}"
    fakes.machines["a"].directories.add(path)
    fakes.rows = (LeftoverDecision(Leftover("a", path, "before", operation, 10), 1.0),)
    return await fakes.start("tidy")


async def laid(fakes: RestoreOnFakes) -> Handle:
    """Held once while the API server does not start, then gone on with."""
    assert isinstance(fakes, OperationsOnFakes)
    fakes.machines["a"].units["kube-apiserver.service"].state = "inactive"
    fakes.machines["a"].breaks = "systemctl start"
    handle = await fakes.start("lay")
    hold = await wait_for_hold(handle)
    fakes.machines["a"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def rotated(fakes: RestoreOnFakes) -> Handle:
    assert isinstance(fakes, OperationsOnFakes)
    return await fakes.start("rotate-certificates")


async def replaced(fakes: RestoreOnFakes) -> Handle:
    """Held once after the removal, then gone on with."""
    assert isinstance(fakes, OperationsOnFakes)
    fakes.machines["a"].units["etcd.service"].state = "failed"
    fakes.machines["a"].breaks = "systemd-run --quiet --no-block"
    handle = await fakes.start("replace-member")
    hold = await wait_for_hold(handle)
    fakes.machines["a"].breaks = ""
    await resolve_hold(handle, hold.number, HoldChoice.RETRY)
    return handle


async def backup_due(fakes: RestoreOnFakes) -> WorkflowHandle[ScheduledBackup, DueResult]:
    """With its workers, which are a daemon's, and its backup."""
    async with run_daemon_workers(fakes.client, BackupRun(name="demo")):
        (only,) = list_wanted_schedules(scheduled_settings(fakes.root)).values()
        handle = await fakes.client.start_workflow(
            ScheduledBackup.run, only.due, id="quorate/demo/backup.due", task_queue=STEPS_QUEUE
        )
        await handle.result()
    return handle


async def bundled(fakes: RestoreOnFakes) -> WorkflowHandle[Backup, BackupResult]:
    """A backup whose bundle is taken while it is read back, with its workers."""
    async with run_bundle_backup(fakes.client, BundleBackup()) as handle:
        await handle.result()
    return handle


async def proved(fakes: RestoreOnFakes) -> WorkflowHandle[Prove, ProveResult]:
    """After a first try that differs, with its workers."""
    async with ProveActivities({"read": [BackupComparison("another digest")]}).run_workflow(fakes.client) as handle:
        await handle.result()
    return handle


async def proved_and_served(fakes: RestoreOnFakes) -> WorkflowHandle[Prove, ProveResult]:
    """With an API server on top, with its workers."""
    async with ProveActivities().run_workflow(fakes.client, API_SERVER_REQUEST) as handle:
        await handle.result()
    return handle


async def drilled(fakes: RestoreOnFakes) -> WorkflowHandle[Drill, DrillResult]:
    """Two faults, laid and lifted, with its workers."""
    async with DrillActivities().run_workflow(fakes.client) as handle:
        await handle.result()
    return handle


async def night(fakes: RestoreOnFakes) -> WorkflowHandle[Drill, DrillResult]:
    """With the proof that it begins."""
    async with DrillActivities().run_workflow(fakes.client, drill_request(SANDBOX_RESTORE)) as handle:
        await handle.result()
    return handle


def cleaned(history: str, places: dict[str, str]) -> str:
    """Without stacks, and without the paths and the name of the machine that it was recorded on."""

    def clean(value: Any) -> Any:
        if isinstance(value, dict) and "normalName" in value:  # a worker's own queue is named after its host
            return {**value, "name": "sticky"}
        if isinstance(value, dict):
            kept = {key: clean(each) for key, each in value.items() if key not in {"stackTrace", "identity"}}
            return {**kept, "data": payload(value["data"])} if isinstance(value.get("data"), str) else kept
        return [clean(each) for each in value] if isinstance(value, list) else value

    def payload(data: str) -> str:
        text = base64.b64decode(data)
        for place, name in places.items():
            text = text.replace(place.encode(), name.encode())
        return base64.b64encode(text).decode()

    for place, name in places.items():  # in the messages of failures
        history = history.replace(place, name)
    return json.dumps(clean(json.loads(history)), indent=1) + "\n"


ENDINGS: dict[str, Ending] = {
    "restore/restored": restored,
    "restore/undone": undone,
    "restore/held-then-retried": held_then_retried,
    "restore/refused": refused,
    "restore/from-member": from_member,
    "restore/approved-by-two": approved_by_two,
    "restore/moment": to_a_moment,
    "restore/moment-undone": moment_undone,
    **ON_MACHINES,
}
FENCED: dict[str, Ending] = {  # plans that are made of what is seen on the machines
    "freeze/frozen": frozen,
    "thaw/thawed": thawed,
    "tidy/tidied": tidied,
    "replace-member/replaced": replaced,
    "lay/laid": laid,
    "rotate-certificates/rotated": rotated,
    **ON_FENCED_MACHINES,
}
DUE: dict[str, Ending] = {  # with workers of their own
    "due/backup-due": backup_due,
    "backup/bundled": bundled,
    "prove/proved": proved,
    "prove/proved-and-served": proved_and_served,
    "drill/drilled": drilled,
    "drill/night": night,
    **WITH_WORKERS,
    **ON_RECORDED_PLANS,
}


async def main(directory: Path, *names: str) -> None:
    endings = {**ENDINGS, **ONE_FIRST, **FENCED, **DUE}
    if unknown := sorted(set(names) - endings.keys()):
        sys.exit(f"tests/record.py has no ending {', '.join(unknown)}")
    environment = await WorkflowEnvironment.start_local(
        dev_server_existing_path=str(TEMPORAL.path("temporal")), data_converter=pydantic_data_converter
    )
    async with environment:
        for name, ending in endings.items():
            if names and name not in names:
                continue
            with tempfile.TemporaryDirectory() as root:
                kind = OperationsOnFakes if name in FENCED else RestoreOnFakes
                fakes = (FirstMemberOnFakes if name in ONE_FIRST else kind)(environment.client, Path(root))
                async with nullcontext() if name in DUE else fakes.worker():
                    handle = await ending(fakes)
                    await ended(handle)
                history = await handle.fetch_history()
            path = directory / f"{name}.json.gz"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(gzip.compress(cleaned(history.to_json(), {root: "/state"}).encode(), mtime=0))
            print(path, len(history.events), "events")  # noqa: T201


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), *sys.argv[2:]))
