"""Record the histories of operations on labs, where `RECORD_HISTORIES` names a directory."""

import asyncio
import base64
import gzip
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pydantic import TypeAdapter

from deploy.lab.cache import get_cache
from quorate.engine.operation import OperationRequest
from tests.support.e2e.quorate_cli import QuorateCli
from worker.inventory_file import load_settings
from worker.runtime.operations_client import wait_for_client

RELEASE_FOLDER = re.compile(r'"source":"(/[^"]+)/etcd-v[^/"]+\.tar\.gz"')


def record_history(quorate: QuorateCli, runbook: str, outcome: str) -> None:
    """Write the newest operation of a runbook, unless one with this outcome is recorded."""
    directory = os.environ.get("RECORD_HISTORIES")
    if not directory or (path := Path(directory, runbook, f"{outcome}.json.gz")).exists():
        return
    from tests.record import cleaned

    with ThreadPoolExecutor() as pool:
        history = pool.submit(asyncio.run, fetch_newest(quorate, runbook)).result()
    places = {str(quorate.lab.folder): "/lab", str(quorate.config.parent): "/lab", str(get_cache()): "/cache"}
    places |= dict.fromkeys(RELEASE_FOLDER.findall(read_request(history).decode()), "/releases")
    history = cleaned(history, places)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(gzip.compress(cleaned(history, map_digest(history)).encode(), mtime=0))


async def fetch_newest(quorate: QuorateCli, runbook: str) -> str:
    client = await wait_for_client(load_settings(quorate.config))
    runs = [each async for each in client.list_workflows() if each.workflow_type == runbook]
    newest = max(runs, key=lambda each: each.start_time)
    return (await client.get_workflow_handle(newest.id, run_id=newest.run_id).fetch_history()).to_json()


def map_digest(history: str) -> dict[str, str]:
    """Return the digest that was approved, and that of the plan with its changed paths."""
    request = TypeAdapter(OperationRequest).validate_json(read_request(history))
    return {request.approved: request.shown.digest()}


def read_request(history: str) -> bytes:
    started = json.loads(history)["events"][0]["workflowExecutionStartedEventAttributes"]
    return base64.b64decode(started["input"]["payloads"][0]["data"])
