"""The past of the cluster `demo`: a day of backups and changes in its store, and months of records."""

import json
import shutil
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from activities.adapters.stores.directory_store import DirectoryStore
from quorate.backup.catalogue import SNAPSHOT_FILE, format_snapshot_directory, get_snapshot_id, join_key
from quorate.common.operation_ids import format_operation_id
from quorate.drill.runbook import DrillResult
from quorate.engine.operation_records import get_type_adapter
from quorate.runbooks.row import DrillVerdict
from tests.support.backup.manifests import manifest
from tests.support.backup.signing import sign_on_machine
from tests.support.cluster.demo_cluster import SNAPSHOT_BYTES
from tests.support.continuous.change_log import append_log, build_change_log
from tests.support.continuous.kubernetes_changes import WrittenLog
from tests.support.report.sample_reports import GOLDEN, RECORDS, audit_trail, drill_result

HOUR_S, DAY_S = 3600, 86400
RESTORE = next(each for each in RECORDS if each.startswith("restore"))


@dataclass
class StoredDay:
    """A backup every hour, and a write every ten minutes. The log has a gap from hour 8:50 to hour 11."""

    start: int
    backups: dict[int, str]  # by hour; that of hour 10 is suspect
    namespace_revision: int = 0  # the deletion of the namespace `shop` begins with it, after hour 17

    def get_time(self, hours: float) -> float:
        return self.start + hours * HOUR_S


def store_backup(store, at, revision, **fields):
    created_at = datetime.fromtimestamp(at, UTC)
    directory = format_snapshot_directory("demo", "c1", created_at, revision)
    names = {"id": get_snapshot_id(directory), "key": join_key(directory, SNAPSHOT_FILE), "created_at": created_at}
    backup = sign_on_machine(manifest(revision).model_copy(update=names | fields), store.with_name("state"))
    (store / directory).mkdir(parents=True)
    (store / backup.manifest_key).write_bytes(backup.encode())
    (store / backup.key).write_bytes(SNAPSHOT_BYTES)
    return backup.id


def store_day(store: Path, text: str = "") -> StoredDay:
    """Fill a store. `text` takes the place of every name and reason that comes from outside."""
    day, writes = StoredDay(int(time.time()) - 23 * HOUR_S, {}), WrittenLog()
    log = build_change_log(DirectoryStore(str(store), store.with_name("state")))
    findings = {
        5: {"outcome": "degraded", "findings": (text or "member c did not answer",)},
        10: {"outcome": "suspect", "findings": (text or "the cluster has 71 % fewer keys than before",)},
    }
    for hour in range(23):
        writes.now, writes.transactions = day.get_time(hour), []
        backup = day.backups[hour] = store_backup(store, writes.now, writes.revision, **findings.get(hour, {}))
        if hour in {0, 11}:
            reason = text or "etcd has compacted the revisions while the daemon was stopped"
            position = log.begin_chain(
                cluster_id="c1", revision=writes.revision, now=writes.now, backup=backup, reason=reason
            )
        for minute in range(10, 60, 10):
            writes.now = day.get_time(hour + minute / 60)
            writes.put("secrets/shop/token")
        writes.delete("pods/jobs/report-1")
        if hour == 3:
            writes.delete(f"configmaps/billing/{text.replace('/', '') or 'rates'}")
        elif hour == 13:
            writes.delete(*(f"/sessions/{number}" for number in range(400)))
        elif hour == 17:
            day.namespace_revision = writes.delete_namespace("shop")
        if hour not in {9, 10}:
            position = append_log(log, position, writes.transactions)
    return day


def record_drill(operations: Path, /, at, took_s, *, cluster="demo", verdict=DrillVerdict.PASSED, **fields) -> str:
    name, result = format_operation_id("drill", int(at * 1000), 1), drill_result(verdict, cluster)
    outcome = get_type_adapter(DrillResult).dump_python(result, mode="json")
    since = outcome["clock"]["declared"]
    outcome["probed"] |= {"gaps": [{"surface": "etcd", "verb": "write", "since": since, "until": since + took_s}]}
    outcome["probed"]["unwatched"] = []
    (operations / name / "audit").mkdir(parents=True)
    (operations / name / "cluster").write_text(cluster)
    (operations / name / "outcome.json").write_text(json.dumps({**outcome, "operation": name, **fields}))
    for chain, lines in audit_trail(result).items():
        (operations / name / "audit" / chain).write_text("\n".join(lines) + "\n")
    return name


def copy_real_records(operations: Path) -> None:
    """Copy the records of a backup, a proof and a restore that ran on real nodes."""
    for name in RECORDS:
        shutil.copytree(GOLDEN / name, operations / name)
