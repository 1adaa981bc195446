"""A restore whose worker and Temporal server are gone, and its adoption."""

import asyncio

from temporalio.client import WorkflowHandle

from activities.cluster.claim_scan import ClaimScan
from quorate.engine.operation import AdoptedOperation, OperationRequest, OperationResult
from quorate.engine.options import RestoreOptions
from quorate.restore.adopt import find_adoption_point, list_finished_steps
from quorate.restore.undo import describe_data_locations
from tests.fakes.machine import FakeHosts
from tests.support.cluster.demo_cluster import LIVE, inventory
from tests.support.daemon.queues import STEPS_QUEUE
from tests.support.restore.restore_on_fakes import RestoreOnFakes, wait_for_hold
from workflows.restore import Restore

FREEZING_COMMANDS = {  # at this part of a command node b hangs, and everything of ours dies
    "claim": "install -d -m 0700",
    "stage": "snapshot restore",
    "bar": "install -D -m 0644 /dev/stdin",
    "fence-api": "systemctl stop kube-apiserver",
    "fence": "systemctl stop etcd",
    "swap": f"mv -T {LIVE} ",
    "swap-place": f"-g1 {LIVE}",
    "start": "timeout 10 systemctl start etcd",
    "admit": "nft delete table",
    "start-api": "timeout 10 systemctl start kube-apiserver",
    "unbar": "rm -f /etc/systemd/system/etcd.service.d/00-quorate-fence",
    "release": "mv -T /var/lib/quorate/demo/claim",
}


async def orphan_restore(fakes: RestoreOnFakes, step: str) -> None:
    """Begun, and gone for good while node b hangs in the middle of a step that the others have done."""
    fakes.machines["b"].stalls = FREEZING_COMMANDS[step]
    handle = await fakes.begin()
    await asyncio.to_thread(fakes.machines["b"].frozen.wait, 30)
    async with asyncio.timeout(30):
        while True:
            if len(await list_finished_hosts(handle, step.removesuffix("-place"))) == 2:
                break
            await asyncio.sleep(0.05)
    await handle.terminate("everything of ours is gone")


async def list_finished_hosts(handle: WorkflowHandle[Restore, OperationResult], key: str) -> list[str]:
    steps = (await handle.query(Restore.progress)).steps
    return [each.host for each in steps if (each.id, each.state) == (key, "done")]


def find_orphan(fakes: RestoreOnFakes) -> AdoptedOperation:
    """What the nodes say there is to adopt."""
    settings = inventory(fakes.root).clusters["demo"]
    return find_adoption_point(ClaimScan(FakeHosts(fakes.machines)).found("demo", settings), "demo")


async def adopt_restore(fakes: RestoreOnFakes) -> WorkflowHandle[Restore, OperationResult]:
    """By somebody who has nothing but the inventory, and held."""
    whole, found = inventory(fakes.root), find_orphan(fakes)
    request = OperationRequest(
        fakes.operation, "demo", whole.clusters["demo"], whole.stores["here"], "bob", RestoreOptions(), adopted=found
    )
    handle = await fakes.client.start_workflow(
        Restore.run, request, id=f"quorate/{fakes.operation}", task_queue=STEPS_QUEUE
    )
    hold = await wait_for_hold(handle)
    assert hold.where == describe_data_locations(found.plan, list_finished_steps(found))
    return handle
