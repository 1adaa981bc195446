"""Operation records: request, plan and outcome, in the state directory and in the store."""

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache
from typing import Any

from pydantic import TypeAdapter, ValidationError

from quorate.backup.catalogue import is_restore_outcome, load_manifests
from quorate.cluster.state import Lineage
from quorate.common.audit import canonical_json
from quorate.common.errors import Archived
from quorate.common.input_files import join_chunks
from quorate.common.operation_ids import parse_operation_time
from quorate.engine.operation import OperationResult
from quorate.engine.plan import Plan
from quorate.engine.record_layout import OUTCOME_KEY, get_record_directory
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore
from quorate.runbooks.row import Outcome

PLANNING_S = 86400.0  # a restore chooses its snapshot after it has got its id, and clocks differ
RECORD_BYTES_MAX = 64 << 20  # a plan or an outcome travels in a payload of Temporal, which has 2 MiB


@cache
def get_type_adapter[T](kind: type[T]) -> TypeAdapter[T]:
    """Build the adapter on first use; most surveys need none."""
    return TypeAdapter(kind)


@dataclass(frozen=True, slots=True)
class RecordFile:
    """One file of an operation's record."""

    operation: str
    cluster: str
    store: Store
    name: str  # plan.json | outcome.json | outcome-TURN.json after a takeover at that turn
    text: str


def encode_plan(plan: Plan) -> str:
    return canonical_json(get_type_adapter(Plan).dump_python(plan, mode="json"))


def encode_result(result: OperationResult) -> str:
    return canonical_json(get_type_adapter(OperationResult).dump_python(result, mode="json"))


def load_lineages(
    store: ObjectStore,
    cluster: str,
    on_damaged: Callable[[str], None] = lambda _key: None,
    map_keys: Callable[..., Iterable[Any]] = map,
) -> tuple[Lineage, ...]:
    """Read every restore on record in the store as a link from an old cluster id to a new one.

    A damaged record is skipped, so that it prevents no restore. `on_damaged` receives its key. `map_keys` may read
    several records at a time.
    """
    links = []
    keys = [each.key for each in store.ls(f"{cluster}/operations/restore-") if is_restore_outcome(each.key)]
    for key, record in zip(keys, map_keys(lambda key: read_record(store, key), keys), strict=True):
        if record == {}:
            continue
        try:
            links.append(_build_lineage(get_type_adapter(OperationResult).validate_python(record)))
        except ValidationError:
            on_damaged(key)
    return tuple({(each.operation, each.after): each for each in links if each}.values())  # an outcome comes last


def read_record(store: ObjectStore, key: str) -> dict[str, Any] | None:
    """Read a record; empty if the store has archived it, None if it is too large, or no JSON object with fields."""
    try:
        record = json.loads(join_chunks(store.get(key), RECORD_BYTES_MAX, key, ValueError))
    except Archived:
        return {}
    except ValueError, RecursionError:
        return None
    return record if record and isinstance(record, dict) else None


def find_used_snapshots(store: ObjectStore, cluster: str) -> dict[str, str]:
    """Map each snapshot to the unfinished restore whose plan names it: still open, or aborted and not yet adopted.

    A damaged record releases no snapshot. Such an outcome does not end the restore, and such a plan may name any
    snapshot that existed at its time.
    """
    files: dict[str, list[str]] = {}
    for each in store.ls(f"{cluster}/operations/restore-"):
        files.setdefault(each.key.split("/")[2], []).append(each.key)
    snapshots = {}
    for operation, keys in files.items():
        plan = f"{get_record_directory(cluster, operation)}/plan.json"
        if plan not in keys or any(_has_ended(read_record(store, key)) for key in keys if OUTCOME_KEY.search(key)):
            continue
        match plan_record := read_record(store, plan):
            case {"taken": {"id": str(snapshot)}} | {"chosen": {"snapshot": {"id": str(snapshot)}}}:
                snapshots[snapshot] = operation
            case _ if plan_record != {} and (started_at := _find_start_time(operation)) is not None:
                for manifest in load_manifests(store, cluster):
                    if manifest.created_at.timestamp() <= started_at + PLANNING_S:
                        snapshots.setdefault(manifest.id, f"{operation} has a damaged plan.json and possibly")
    return snapshots


def find_published_snapshots(store: ObjectStore, cluster: str, since: float, until: float) -> dict[str, str]:
    """Map each snapshot to the backup that published it, for backups that began between `since` and `until`.

    A damaged record is skipped, like one that has expired. It could only keep a directory that has lost its manifest,
    which no restore can choose.
    """
    snapshots = {}
    for each in store.ls(f"{cluster}/operations/backup-"):
        started_at = _find_start_time(each.key.split("/")[2])
        if OUTCOME_KEY.search(each.key) and started_at is not None and since <= started_at <= until:
            outcome = read_record(store, each.key) or {}
            snapshots[str(outcome.get("snapshot", ""))] = str(outcome.get("operation", ""))
    return snapshots


def _find_start_time(operation: str) -> float | None:
    """Return the time in the id; None for a folder that Quorate has not named."""
    try:
        return parse_operation_time(operation)
    except ValueError:
        return None


def _has_ended(record: dict[str, Any] | None) -> bool:
    """Tell whether an outcome ends its restore. An archived one is old, and counts as an end."""
    outcome = (record or {}).get("outcome")
    return record == {} or (isinstance(outcome, str) and outcome != Outcome.HELD)


def _build_lineage(result: OperationResult) -> Lineage | None:
    """Take the cluster ids of a restore. One aborted after etcd was verified counts too: its cluster runs on."""
    if result.outcome not in {Outcome.RESTORED, Outcome.HELD} or not result.cluster_id:
        return None
    served_revision = result.served_revision or (result.revision if result.outcome == Outcome.RESTORED else 0)
    has_admitted = any(step.id == "admit" and step.state != "pending" for step in result.steps)
    return Lineage(
        result.operation,
        result.previous_cluster_id,
        result.cluster_id,
        served_revision,
        result.revision,
        is_admitted=result.outcome == Outcome.RESTORED or has_admitted,
        ended_at=max((step.started or 0.0 for step in result.steps), default=0.0),
    )
