"""Exchange audit chains and records of operations between the daemons of one inventory.

Each daemon has a state directory of its own, so they use the store: a daemon fetches what a finished operation has
left there, and adds the chains that only it has.
"""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import structlog
from temporalio import activity
from temporalio.api.enums.v1 import EventType
from temporalio.client import Client, WorkflowHistory
from temporalio.service import RPCError

from activities.durable_files import make_private_directory, replace_file
from activities.engine.worker_audit import collect_heads
from activities.path_checks import is_directory, path_exists
from quorate.common.audit import find_broken_records, is_chain_sealed
from quorate.common.errors import AlreadyThere, Corrupt, QuorateError, Unreachable
from quorate.common.input_files import limit_chunks
from quorate.common.operation_ids import is_operation_id
from quorate.engine.record_files import OPERATION_BYTES_MAX, list_record_files
from quorate.engine.record_layout import CLUSTER_FILE, OUTCOME_KEY, get_record_directory
from quorate.ports import ObjectStore
from worker.runtime.operations_client import OperationRun, OperationsClient
from worker.runtime.wiring import Wiring
from worker.service.records.record_lookup import read_local_record
from worker.state.damaged_files import repair_file
from worker.state.operation_record import read_operation_cluster

COMPLETED = EventType.EVENT_TYPE_ACTIVITY_TASK_COMPLETED
ANSWER_S = 20.0
EXCHANGE_S = 60.0
# Time since the last write to a chain: an action that began before its daemon was replaced may still end.
SETTLED_S = 10.0
RECORD_FILE = re.compile(r"(audit/)?[A-Za-z0-9][A-Za-z0-9._-]{0,99}")  # names in the store become paths here
log = structlog.get_logger("quorate.daemon")


def collect_returned_heads(history: WorkflowHistory) -> dict[str, str]:
    """Return the head of every audit chain that the steps of an operation have reported."""
    completions = [
        each.activity_task_completed_event_attributes for each in history.events if each.event_type == COMPLETED
    ]
    return collect_heads(payload for completion in completions for payload in completion.result.payloads)


def make_heads_reader(client: Client) -> Callable[[], Mapping[str, str]]:
    """Return a function that reads the chain heads of the current operation. The sealing activity calls it."""
    loop = asyncio.get_running_loop()

    def read_heads() -> Mapping[str, str]:
        info = activity.info()
        handle = client.get_workflow_handle(str(info.workflow_id), run_id=info.workflow_run_id)
        try:
            return collect_returned_heads(
                asyncio.run_coroutine_threadsafe(handle.fetch_history(), loop).result(ANSWER_S)
            )
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"Temporal does not tell which daemons took part: {error}") from error

    return read_heads


@dataclass(slots=True)
class RecordExchange:
    """Completes the records of operations that another daemon has ended, and repairs damaged ones."""

    wiring: Wiring
    operations: OperationsClient
    complete_operations: set[str] = field(default_factory=set)  # ids of those that need no further exchange

    @asynccontextmanager
    async def run_in_background(self) -> AsyncIterator[None]:
        """Exchange records soon after this daemon has become or ceased to be the active one, then every minute."""
        task = asyncio.create_task(self._exchange_forever())
        try:
            yield
        finally:
            task.cancel()

    async def _exchange_forever(self) -> None:
        await asyncio.sleep(SETTLED_S + 1)
        while True:
            await self._exchange_recent_records()
            await asyncio.sleep(EXCHANGE_S)

    async def _exchange_recent_records(self) -> None:
        try:
            recent_runs = await self.operations.list_recent_runs()
        except RPCError:
            return  # the next exchange is in a minute
        self.complete_operations &= {each.operation for each in recent_runs}
        for run in sorted(recent_runs, key=lambda each: each.started_at):  # a later one may add a member again
            if not run.is_open and run.operation not in self.complete_operations:
                await self._exchange_record(run)

    async def _exchange_record(self, run: OperationRun) -> None:
        """Exchange the record of an operation in which this daemon took part, or which has changed nodes.

        Every daemon needs the latter, because a restore may have left out nodes that it has to watch.
        """
        settings = self.operations.settings
        if run.cluster not in settings.inventory.clusters or not is_operation_id(run.operation):
            return
        directory = settings.operations / run.operation
        if not (run.changes_nodes or is_directory(directory)):
            return
        try:
            if await asyncio.to_thread(self.complete_record, run, directory):
                self.complete_operations.add(run.operation)
        except (QuorateError, OSError) as error:
            log.warning("a record is not complete yet", operation=run.operation, error=str(error))

    def complete_record(self, run: OperationRun, directory: Path) -> bool:
        """Fetch and add missing chains, and return whether every chain of the seal is here.

        Only a damaged file is replaced, and what it has is kept as `NAME.damaged`.
        """
        if path_exists(directory / CLUSTER_FILE) and not read_operation_cluster(directory):
            replace_file(directory / CLUSTER_FILE, run.cluster.encode())
        record = read_local_record(directory.parent, directory.name)
        damaged_names = set(record.damaged_names if record else ())
        if not damaged_names and is_trail_complete(directory):
            return True
        settings = self.operations.settings.get_store(run.cluster)
        store = self.wiring.joined_stores.at(settings)
        prefix = f"{get_record_directory(run.cluster, run.operation)}/"
        stored_names = set(filter(RECORD_FILE.fullmatch, list_record_files(store, prefix)))
        if not any(OUTCOME_KEY.search(f"/{name}") for name in stored_names):
            return False
        for path in directory.glob("audit/*.jsonl"):
            name = f"audit/{path.name}"
            if name not in stored_names and time.time() - path.stat().st_mtime > SETTLED_S:
                upload_chain(store, f"{prefix}{name}", path)
        for name in stored_names:
            if name in damaged_names:
                repair_file(directory / name, read_stored_file(store, f"{prefix}{name}"))
            elif not path_exists(directory / name):
                make_private_directory((directory / name).parent)
                replace_file(directory / name, read_stored_file(store, f"{prefix}{name}"))
        self.wiring.removed_members.note_operation(directory, self.operations.settings.inventory)
        return is_trail_complete(directory)


def is_trail_complete(directory: Path) -> bool:
    chains = {path.name: path.read_text(errors="replace").splitlines() for path in directory.glob("audit/*.jsonl")}
    return any(is_chain_sealed(lines) for lines in chains.values()) and not find_broken_records(chains)


def upload_chain(store: ObjectStore, key: str, path: Path) -> None:
    try:
        store.put(key, (path.read_bytes(),), lambda _: None)
    except AlreadyThere:
        return
    log.info("an audit chain was added to the store", key=key)


def read_stored_file(store: ObjectStore, key: str) -> bytes:
    return b"".join(limit_chunks(store.get(key), OPERATION_BYTES_MAX, key, Corrupt))
