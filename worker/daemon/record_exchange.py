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

from activities.engine.chain_heads import collect_heads
from activities.private_directory import make_private_directory
from quorate.audit import find_broken_records, is_chain_sealed
from quorate.engine.operation_records import OUTCOME_KEY, get_record_directory
from quorate.errors import AlreadyThere, QuorateError, Unreachable
from quorate.operation_ids import is_operation_id
from quorate.ports import ObjectStore
from worker.runtime.operations_client import OperationRun, OperationsClient
from worker.runtime.wiring import Wiring

COMPLETED = EventType.EVENT_TYPE_ACTIVITY_TASK_COMPLETED
ANSWER_S = 20.0
EXCHANGE_S = 60.0
# Time since the last write to a chain: an action that began before its daemon was replaced may still end.
SETTLED_S = 10.0
RECORD_FILE = re.compile(r"(audit/)?[A-Za-z0-9][A-Za-z0-9._-]{0,99}")  # names in the store become paths here
log = structlog.get_logger("quorate.daemon")


def collect_returned_heads(history: WorkflowHistory) -> dict[str, str]:
    """Return the head of every audit chain that the steps of an operation have reported."""
    ends = [each.activity_task_completed_event_attributes for each in history.events if each.event_type == COMPLETED]
    return collect_heads(payload for end in ends for payload in end.result.payloads)


def make_heads_reader(client: Client) -> Callable[[], Mapping[str, str]]:
    """Return a function for the activity that seals an operation, which runs in a thread of its own."""
    loop = asyncio.get_running_loop()

    def ask() -> Mapping[str, str]:
        info = activity.info()
        handle = client.get_workflow_handle(str(info.workflow_id), run_id=info.workflow_run_id)
        try:
            return collect_returned_heads(
                asyncio.run_coroutine_threadsafe(handle.fetch_history(), loop).result(ANSWER_S)
            )
        except (RPCError, TimeoutError) as error:
            raise Unreachable(f"Temporal does not tell which daemons took part: {error}") from error

    return ask


@dataclass(slots=True)
class RecordExchange:
    """Completes the records of operations that another daemon has ended."""

    wiring: Wiring
    operations: OperationsClient
    complete: set[str] = field(default_factory=set)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Exchange records soon after this daemon has become or ceased to be the active one, then every minute."""
        task = asyncio.create_task(self.keep_on())
        try:
            yield
        finally:
            task.cancel()

    async def keep_on(self) -> None:
        await asyncio.sleep(SETTLED_S + 1)
        while True:
            await self.exchange_all()
            await asyncio.sleep(EXCHANGE_S)

    async def exchange_all(self) -> None:
        try:
            recent_runs = await self.operations.list_recent()
        except RPCError:
            return  # the next exchange is in a minute
        self.complete &= {each.operation for each in recent_runs}
        for each in sorted(recent_runs, key=lambda each: each.began):  # a later one may add a member again
            if not each.open and each.operation not in self.complete:
                await self.exchange(each)

    async def exchange(self, found: OperationRun) -> None:
        """Exchange the record.

        Always do so for operations that have changed nodes: a restore may have left out nodes to watch.
        """
        settings = self.operations.settings
        if found.cluster not in settings.inventory.clusters or not is_operation_id(found.operation):
            return
        here = settings.operations / found.operation
        if not (found.changes_nodes or here.is_dir()):
            return
        try:
            if await asyncio.to_thread(self.complete_record, found, here):
                self.complete.add(found.operation)
        except (QuorateError, OSError) as error:
            log.warning("a record is not complete yet", operation=found.operation, error=str(error))

    def complete_record(self, found: OperationRun, here: Path) -> bool:
        """Fetch and add missing chains, and return whether every chain of the seal is here.

        No existing file is replaced.
        """
        if is_trail_complete(here):
            return True
        settings = self.operations.settings.store(found.cluster)
        store, prefix = self.wiring.stores.at(settings), f"{get_record_directory(found.cluster, found.operation)}/"
        there = set(filter(RECORD_FILE.fullmatch, (each.key.removeprefix(prefix) for each in store.ls(prefix))))
        if not any(OUTCOME_KEY.search(f"/{name}") for name in there):
            return False
        for path in here.glob("audit/*.jsonl"):
            name = f"audit/{path.name}"
            if name not in there and time.time() - path.stat().st_mtime > SETTLED_S:
                upload_chain(store, f"{prefix}{name}", path)
        for name in there:
            if not (here / name).exists():
                download_chain(store, f"{prefix}{name}", here / name)
        self.wiring.removed_members.note_operation(here, self.operations.settings.inventory)
        return is_trail_complete(here)


def is_trail_complete(here: Path) -> bool:
    chains = {path.name: path.read_text(errors="replace").splitlines() for path in here.glob("audit/*.jsonl")}
    return any(is_chain_sealed(lines) for lines in chains.values()) and not find_broken_records(chains)


def upload_chain(store: ObjectStore, key: str, path: Path) -> None:
    try:
        store.put(key, (path.read_bytes(),), lambda _: None)
    except AlreadyThere:
        return
    log.info("an audit chain was added to the store", key=key)


def download_chain(store: ObjectStore, key: str, path: Path) -> None:
    make_private_directory(path.parent)
    part = path.with_suffix(".part")
    part.write_bytes(b"".join(store.get(key)))
    part.rename(path)
