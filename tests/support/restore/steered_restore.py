"""A restore of in-memory machines, on the real server and with a real record, that people steer in a console."""

import asyncio
import json
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace

from temporalio.client import WorkflowHandle
from temporalio.service import RPCError

from activities.engine.record_writer import RecordWriter
from quorate.engine.approval import format_expiry
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.inventory.policies import Approval
from quorate.runbooks.row import Lock
from tests.support.cluster.demo_cluster import inventory
from tests.support.console.console_server import RunningConsole, run_console
from tests.support.daemon.queues import NAMES, STEPS_QUEUE
from tests.support.monitoring.sample_fleet import SettableFleetSource, build_fleet, build_health
from tests.support.restore.restore_on_fakes import RestoreOnFakes, wait_for_approval_request
from worker.inventory_file import Settings
from worker.service.inputs import make_operation_id
from workflows.restore import Restore

LOSS = "every write after 12:00:00Z, at least 2316 revisions"


@dataclass
class SteeredRestore(RestoreOnFakes):
    """Ann asks for the restore."""

    console: RunningConsole = None
    handle: WorkflowHandle = None

    @property
    def path(self) -> str:
        return f"/operations/{self.operation}"

    @property
    def plan(self):
        return replace(super().plan, losses=(LOSS,), had_quorum=False, reason="INC-7")

    def ledger(self):
        writer = RecordWriter(self.root, self.journals.at, self.console.backend.wiring.stores)
        return [super().ledger()[0], writer.write_record, writer.seal_record]

    def list_approvers(self, *approvers) -> None:
        """Demand two people, and put these entries into the inventory."""
        approval = Approval(people=2, approvers=approvers)
        cluster = self.console.settings.get_cluster("demo").model_copy(update={"approval": approval})
        self.console.edit_inventory(clusters={"demo": cluster})
        self.people, self.approvers, self.signers = 2, approval.names, approval.signers

    async def start(self, *, is_confirmed=True) -> None:
        settings, chosen = self.console.settings, self.plan.chosen
        cluster, store = settings.get_cluster("demo"), settings.inventory.stores["here"]
        request = OperationRequest(self.operation, "demo", cluster, store, "ann", RestoreOptions())
        self.handle = await self.client.start_workflow(
            Restore.run,
            replace(request, approved=chosen.digest(), shown=chosen) if is_confirmed else request,
            id=NAMES.workflow("demo", Lock.NODES),
            task_queue=STEPS_QUEUE,
            memo={"operation": self.operation, "cluster": "demo", "kind": "restore", "actor": "ann"},
        )

    async def ask_for_approval(self, **options) -> dict[str, str]:
        """Start, and return the fields by which an approval names the plan."""
        await self.start(**options)
        awaiting = await wait_for_approval_request(self.handle)
        return {"digest": awaiting.digest, "until": format_expiry(awaiting.until)}

    async def post(self, action: str, form=None, *, name="kim", may="operate"):
        cookie = self.console.make_cookie(name, may=may)
        return await asyncio.to_thread(self.console.post, f"{self.path}/{action}", form, cookie=cookie)

    async def expect_refusal(self, status: int, reason: str, action: str, form=None, **person) -> None:
        answer = await self.post(action, form, **person)
        assert (answer.status, reason in answer.text) == (status, True), answer.text.partition("<main")[2]

    async def read_outcome(self) -> str:
        return (await asyncio.wait_for(self.handle.result(), 180)).outcome

    async def count_updates(self) -> int:
        events = (await self.handle.fetch_history()).events
        return sum(each.HasField("workflow_execution_update_accepted_event_attributes") for each in events)

    def list_answers(self) -> list[tuple[str, str, str]]:
        """List verb, person and login of what the sealed audit trail has from the console."""
        records = list(map(json.loads, (self.root / self.operation / "audit/chain.jsonl").read_text().splitlines()))
        assert records[-1]["event"] == "seal"
        return [(each["argv"][0], each["actor"], each["login"]) for each in records if "login" in each]


@asynccontextmanager
async def steer_restore(client, root):
    settings = Settings(root / "quorate.yaml", inventory(root))
    with run_console(settings, SettableFleetSource(build_fleet(build_health())), client=client) as console:
        restore = SteeredRestore(
            client, settings.operations, console=console, console_origin=console.url, patience_s=120
        )
        restore.operation = make_operation_id("restore")
        async with restore.worker(console.backend.wiring.run_events):
            try:
                yield restore
            finally:
                if restore.handle:
                    with suppress(RPCError):  # it has ended
                        await restore.handle.terminate()
