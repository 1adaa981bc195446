"""Measure a daemon that has a year of hourly backups on record, in its state directory and in the store."""

import re
import shutil
import statistics
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from deploy.lab.errors import LabError
from deploy.lab.lab import Lab
from deploy.lab.process import Say, poll_until
from quorate.common.operation_ids import format_operation_id
from tests.tools.bench.command import Quorate
from tests.tools.bench.rows import Row
from tests.tools.soak.runs import prepare_inventory, read_daemon_status
from tests.tools.soak.usage import measure_idle_usage, read_processor_s

HOURS = 8760
KINDS = ("backup", "verify", "prune")
IDLE_PERCENT, LIST_S = 2.0, 1.0
READ_S = 600
SETTLE_S = 15


def measure_year_of_records(lab: Lab, quorate: Quorate, idle_s: float, say: Say) -> Iterator[Row]:
    """The daemon is started anew, and without a retention, which would remove the records."""
    quorate.down()
    prepare_inventory(lab, records=None)
    say(f"soak: copying the last run to {HOURS} earlier hours")
    stored = lab.folder / "s3" / "data" / lab.s3.bucket / "quorate" / lab.name / "operations"
    for root in (lab.folder / "state" / "operations", stored):
        copy_last_run(root)
    quorate.read("up", "--detach")
    if not poll_until(lambda: count_read_records(lab) >= HOURS * len(KINDS), READ_S, 1.0):
        raise LabError(f"the daemon has not read its records within {READ_S} s")
    time.sleep(SETTLE_S)
    pid = read_daemon_status(lab)["pid"]
    yield Row("a year of records: processor time of the start", None, " s", read_processor_s(Path(f"/proc/{pid}")))
    usage = measure_idle_usage(pid, idle_s)
    yield Row("a year of records: idle, of one core", IDLE_PERCENT, " %", usage.processor_percent)
    yield Row("a year of records: memory", None, " MiB", usage.memory_mib)
    yield Row("a year of records: `operations ls`", LIST_S, " s", statistics.median(time_listings(quorate)))


def copy_last_run(root: Path) -> None:
    now_ms = int(time.time() * 1000)
    for kind in KINDS:
        last = max(root.glob(f"{kind}-*"))
        for hour in range(1, HOURS + 1):
            shutil.copytree(last, root / format_operation_id(kind, now_ms - hour * 3_600_000, hour))


def count_read_records(lab: Lab) -> float:
    with urllib.request.urlopen(f"http://{read_daemon_status(lab)['metrics']}/metrics", timeout=60) as answer:
        found = re.search(r'^quorate_audit_trails\{state="sealed"\} (\S+)', answer.read().decode(), re.MULTILINE)
    return float(found[1]) if found else 0.0


def time_listings(quorate: Quorate) -> Iterator[float]:
    for _ in range(5):
        began = time.monotonic()
        quorate.read("operations", "ls")
        yield time.monotonic() - began
