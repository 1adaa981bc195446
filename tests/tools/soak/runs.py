"""Drive the backup schedule of a lab's daemon as fast as its runs end.

Each run takes an encrypted backup with its bundle, verifies every backup, and prunes all but three. A client writes
at the start and after each outage. Records of routine runs are kept for an hour. The Temporal server grows until its
cache holds 2,048 workflows, and each run adds four.
"""

import asyncio
import json
import time
from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import yaml
from temporalio.client import Client, ScheduleOverlapPolicy

from deploy.lab.errors import LabError
from deploy.lab.https import Caller
from deploy.lab.lab import Lab
from deploy.lab.load import encode_base64
from deploy.lab.ready import etcd_identity
from quorate.admission.scheduled_runs import DueResult
from quorate.common.errors import Unreachable
from quorate.etcd.latencies import FSYNCS_MIN
from tests.tools.soak.outages import OUTAGES, freeze_store_server
from worker.inventory_file import Settings, load_settings
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.operations_client import connect_client
from worker.runtime.temporal_server import read_last_server
from worker.service.schedules.schedule_status import ScheduleRun, read_schedule_status
from worker.service.schedules.wanted_schedules import list_wanted_schedules

RUN_S = 900.0  # the longest time of a run, also of one that fails
SERVER_START_S = 60.0
POLL_S = 0.1
SHORT_OUTAGE_S = 1.0  # the run's retries outlast it
LONG_OUTAGE_EVERY = 4  # every fourth outage lasts until its run has failed


def prepare_inventory(lab: Lab, records: dict[str, str] | None) -> None:
    """Let every run verify all backups and remove the oldest. The schedule's own times are too rare to matter."""
    config = Path(lab.config)
    inventory: dict[str, Any] = yaml.safe_load(config.read_text())
    policy = {"every": "365d", "schedule": "on", "retention": {"last": 3}, "verify_within": "1s"}
    inventory["clusters"][lab.name]["backup"] |= policy
    config.write_text(yaml.safe_dump({**inventory, "records": records}))


def read_daemon_status(lab: Lab) -> dict[str, Any]:
    return dict(json.loads((lab.folder / "state" / "daemon.json").read_text()))


def read_server_pid(lab: Lab) -> int:
    """The pid can change: the daemon restarts a Temporal server whose write-ahead log keeps growing."""
    if not (server := read_last_server(lab.folder / "state")):
        raise LabError("the daemon has no embedded Temporal server")
    return server.pid


@dataclass(slots=True)
class ScheduleDriver:
    """Runs the schedule. During every run whose number is a multiple of `outage_every`, something is away."""

    lab: Lab
    outage_every: int
    done: int = 0
    outcomes: Counter[str] = field(default_factory=Counter)
    unexplained: list[str] = field(default_factory=list)  # runs that were not verified although nothing was away

    def run_until(self, last: int) -> None:
        asyncio.run(self._run_until(last))

    async def _run_until(self, last: int) -> None:
        settings = load_settings(Path(self.lab.config))
        (schedule,) = list_wanted_schedules(settings, read_ownership(settings))
        client = await connect_when_ready(settings)
        write_as_client(self.lab)
        while self.done < last:
            self.done += 1
            outages, since_outage = divmod(self.done, self.outage_every)
            if since_outage:
                run = await run_schedule(client, schedule)
                if run.outcome != "verified":
                    self.unexplained.append(f"run {self.done}: {run.outcome}: {run.result}")
            else:
                run = await self._run_with_outage(client, schedule, outages)
                write_as_client(self.lab)
            self.outcomes[run.outcome] += 1

    async def _run_with_outage(self, client: Client, schedule: str, number: int) -> ScheduleRun:
        """A frozen store always comes back soon: a run would wait half an hour for it."""
        outage = OUTAGES[(number - 1) % len(OUTAGES)]
        is_long = number % LONG_OUTAGE_EVERY == 0 and outage is not freeze_store_server
        with outage(self.lab):
            running = asyncio.create_task(run_schedule(client, schedule))
            await asyncio.wait({running}, timeout=RUN_S if is_long else SHORT_OUTAGE_S)
        return await running


async def connect_when_ready(settings: Settings) -> Client:
    """Wait for a Temporal server that the daemon is just restarting."""
    deadline = time.monotonic() + SERVER_START_S
    while True:
        try:
            return await connect_client(settings)
        except Unreachable:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(POLL_S)


def write_as_client(lab: Lab) -> None:
    """Let the member write as in production. Otherwise every backup first observes its disk for two seconds."""
    etcd = Caller(lab.nodes[0].client_url, etcd_identity(lab))
    for number in range(FSYNCS_MIN):
        etcd.call("POST", "/v3/kv/put", {"key": encode_base64(b"/soak"), "value": encode_base64(b"%d" % number)})


async def run_schedule(client: Client, schedule: str) -> ScheduleRun:
    """Start one run at the server, as its time would, and wait for its end."""
    before, deadline = await read_last_run(client, schedule), time.monotonic() + RUN_S
    await client.get_schedule_handle(schedule).trigger(overlap=ScheduleOverlapPolicy.ALLOW_ALL)
    while not (run := await read_last_run(client, schedule)) or (before and run.run_id == before.run_id):
        if time.monotonic() > deadline:
            raise LabError(f"no run has started within {RUN_S:.0f} s")
        await asyncio.sleep(POLL_S)
    try:
        result = client.get_workflow_handle(run.workflow_id, run_id=run.run_id, result_type=DueResult).result()
        return replace(run, state="completed", result=await asyncio.wait_for(result, RUN_S))
    except TimeoutError:
        raise LabError(f"the run {run.workflow_id} has not ended within {RUN_S:.0f} s") from None


async def read_last_run(client: Client, schedule: str) -> ScheduleRun | None:
    status = await read_schedule_status(client, schedule)
    return status.last_run if status else None
