"""Collect the input of a report: the record, facts from the store, the objectives, earlier operations."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path

from activities.path_checks import is_directory
from quorate.backup.catalogue import Manifest
from quorate.backup.signatures import find_signature_problem
from quorate.common.errors import NotApproved, QuorateError
from quorate.common.operation_ids import is_member_data
from quorate.common.quantities import format_count
from quorate.common.ssh_signatures import format_fingerprint, parse_signature
from quorate.common.times import format_utc_minute
from quorate.drill.runbook import DataLoss
from quorate.engine.plan import Plan
from quorate.etcd.data_loss import LossAccount, account_loss
from quorate.report.audit_acts import parse_timestamp
from quorate.report.document import ComparedOperation
from quorate.report.input import ReportInput, SnapshotProvenance, name_one_operation
from quorate.report.objectives import build_compared_operation
from quorate.report.trends import PREVIOUS_MAX, TREND_KINDS
from quorate.runbooks.table import get_operation_abilities
from worker.runtime.wiring import Wiring
from worker.service.records.record_lookup import read_local_record
from worker.state.operation_record import (
    OperationRecord,
    list_record_names,
    parse_start_time,
    read_operation_cluster,
    read_plan,
)

LOSS_CAPTION = "from the first lost write until the cluster stopped taking writes"


def collect_report_input(wiring: Wiring, record: OperationRecord, peers: Collection[str] = ()) -> ReportInput:
    """Collect what this machine and the cluster's store know, and name each source that does not answer.

    A caller that knows the ids of the cluster's operations gives them as `peers`. That saves a search of all records.
    """
    plan, cluster = read_plan(record), get_record_cluster(record)
    settings = wiring.settings.inventory.clusters.get(cluster)
    is_recovery = get_operation_abilities(record.operation).recovers_cluster  # only its record can judge it
    objectives = settings.objectives if settings and not is_recovery else None
    recorded = (record.outcome or {}).get("objectives")
    rto_s, rpo_s = recorded or ((objectives.rto, objectives.rpo) if objectives else (None, None))
    finding_policy = settings.findings if settings else None
    loss, method = estimate_losses(wiring, record, plan, cluster)
    return ReportInput(
        operation=record.operation,
        cluster=cluster,
        outcome=record.outcome or {},
        chains=record.chains,
        plan=plan,
        where=record.location,
        rto_s=rto_s,
        rpo_s=rpo_s,
        has_present_objectives=not recorded,
        owner=finding_policy.owner if finding_policy else "",
        close_within_s=finding_policy.within if finding_policy else None,
        provenance=find_provenance(wiring, record, plan, cluster),
        lost=loss,
        lost_how=method,
        before=list_earlier_rows(wiring, record, cluster, peers),
        carried=tuple(collect_drill_operations(wiring, record, cluster)),
        has_change_log=bool(settings and settings.backup.continuous),
    )


def collect_drill_operations(wiring: Wiring, record: OperationRecord, cluster: str) -> Iterator[ReportInput]:
    """Yield the operations that a drill started, with their steps only; each has a report of its own."""
    for name in map(str, (record.outcome or {}).get("operations") or ()):
        if child := read_local_record(wiring.settings.operations, name):
            yield ReportInput(name, cluster, child.outcome or {}, {}, read_plan(child))


def get_record_cluster(record: OperationRecord) -> str:
    outcome, chosen = record.outcome or {}, (record.plan or {}).get("chosen", {})
    snapshot = str(outcome.get("snapshot") or "")
    cluster = chosen.get("cluster") or outcome.get("cluster") or snapshot.rpartition("/")[0]
    return str(cluster) if cluster else find_cluster_in_path(record)


def find_cluster_in_path(record: OperationRecord) -> str:
    """Return the cluster: a local record names it in a file, a stored one in its key."""
    directory = Path(record.location)
    if is_directory(directory):
        return read_operation_cluster(directory)
    words = record.location.rstrip("/").split("/")
    return words[-3] if len(words) > 3 and words[-2] == "operations" else ""


def find_provenance(wiring: Wiring, record: OperationRecord, plan: Plan | None, cluster: str) -> SnapshotProvenance:
    """Describe the snapshot that the operation took or used."""
    name = str((record.outcome or {}).get("snapshot") or (plan.snapshot.id if plan else ""))
    if "/" not in name:
        return SnapshotProvenance()
    if is_member_data(name):
        return SnapshotProvenance(why_not=f"{name} is the data on that member's node; no snapshot of it was stored")
    try:
        return read_stored_provenance(wiring, cluster, name)
    except QuorateError as error:
        return SnapshotProvenance(why_not=f"the store could not be read, so only the record was used: {error}")


def read_stored_provenance(wiring: Wiring, cluster: str, name: str) -> SnapshotProvenance:
    settings = wiring.settings.get_store(cluster)
    store = wiring.joined_stores.at(settings)
    index = wiring.read_joined_index(settings, cluster)
    manifest = next((each for each in index.manifests if each.id == name), None)
    if manifest is None:
        return SnapshotProvenance(why_not=f"{name} is no longer in {settings.url}: only its record is left")
    signature, is_trusted = check_manifest_signature(wiring, cluster, manifest)
    standing = index.standing(manifest)
    times = (("verified again", standing.verified), ("proved by a restore", standing.restored))
    events = tuple(f"{what} at {format_utc_minute(at)}" for what, at in times if at)
    return SnapshotProvenance(
        manifest, signature, is_trusted, store.describe_lock(manifest.key), (*events, *standing.words)
    )


def check_manifest_signature(wiring: Wiring, cluster: str, manifest: Manifest) -> tuple[str, bool | None]:
    """Return the signer, and whether the inventory trusts that key; None if the inventory lists no keys."""
    trust = wiring.settings.get_cluster(cluster).trust
    if not manifest.signature:
        return "not signed", False if trust else None
    try:
        key = parse_signature(manifest.signature).key
    except NotApproved as error:
        return f"its signature cannot be read: {error}", False
    if problem := find_signature_problem(manifest, trust or (key,), wiring.signatures):
        return problem, False
    if trust:
        return f"signed by {format_fingerprint(key)}, which is in `trust`", True
    return f"signed by {format_fingerprint(key)}; `trust` is empty, so the owner of the key is unknown", None


def estimate_losses(wiring: Wiring, record: OperationRecord, plan: Plan | None, cluster: str) -> tuple[DataLoss, str]:
    """Return the loss of an operation, and how it was measured."""
    if not get_operation_abilities(record.operation).restores_cluster:
        return (
            DataLoss(),
            f"not measured: {name_one_operation(record.operation.rpartition('-')[0])} loses no writes",
        )
    if plan is None or (record.outcome or {}).get("outcome") != "restored":
        return DataLoss(), "no data was restored, so no writes were lost"
    if recorded := (record.outcome or {}).get("loss"):
        loss = LossAccount(**recorded).estimate(0.0)
        return DataLoss(loss.least_s, loss.most_s), LOSS_CAPTION
    if plan.chosen.source:
        return DataLoss(), "unknown: a member's own data was restored, and the data of the others is unknown"
    if plan.snapshot.is_time_guessed or (plan.loss and not plan.loss.began_after):
        return DataLoss(), "unknown: the snapshot is from a file, which does not tell when it was saved"
    return estimate_restore_loss(wiring, record, plan, cluster)


def estimate_restore_loss(wiring: Wiring, record: OperationRecord, plan: Plan, cluster: str) -> tuple[DataLoss, str]:
    """Estimate the loss with the revision clock, if the outcome has no account of it."""
    fence = ReportInput(record.operation, cluster, record.outcome or {}, {}).steps_between("fence")
    snapshot, stopped_at = plan.snapshot, fence[1] if fence else parse_start_time(record.operation)
    revision, snapshot_at = snapshot.revision, parse_timestamp(snapshot.created_at)
    if moment := (record.outcome or {}).get("moment"):  # no lost write is older than the last restored one
        revision, snapshot_at = moment["revision"], max(moment["not_before"], snapshot_at or 0.0)
    if snapshot_at is None:
        return DataLoss(), "unknown: the plan has no start time of the snapshot"
    try:
        ticks = [tick for tick in wiring.revision_samples.since(cluster, snapshot_at) if tick.heard <= stopped_at]
    except QuorateError as error:
        return DataLoss(), f"unknown: {error}"
    loss = account_loss(ticks, snapshot.cluster_id, revision, snapshot_at, stopped_at).estimate(stopped_at)
    count = sum(tick.cluster_id == snapshot.cluster_id for tick in ticks)
    measurements = f"{format_count(count, 'measurement')} of the revision clock"
    method = measurements if count else "no measurement of the revision clock since then"
    if moment:  # the later revisions may all be heartbeats, so there is no lower bound
        return DataLoss(0.0, round(loss.most_s, 3)), f"the writes after revision {revision}: {method}"
    return DataLoss(round(loss.least_s, 3), round(loss.most_s, 3)), f"{LOSS_CAPTION}: {method}"


def list_earlier_rows(
    wiring: Wiring, record: OperationRecord, cluster: str, peers: Collection[str]
) -> tuple[ComparedOperation, ...]:
    """Return the last five operations of the same kind and scenario on this cluster, the newest first."""
    operation, scenario = record.operation, (record.outcome or {}).get("scenario", "")
    root, kind, started_at = wiring.settings.operations, operation.rpartition("-")[0], parse_start_time(operation)
    rows = (
        build_trend_row(wiring, root / name, cluster)
        for name in sort_newest_first(peers or list_record_names(root))
        if name != operation and name.rpartition("-")[0] == kind and parse_start_time(name) <= started_at
    )
    return tuple(islice((row for row in rows if row and row.scenario == scenario), PREVIOUS_MAX))


def list_trend_rows(wiring: Wiring, cluster: str) -> Iterator[ComparedOperation]:
    """Yield every operation of the cluster that the trend includes."""
    root = wiring.settings.operations
    for name in sort_newest_first(list_record_names(root)):
        if name.rpartition("-")[0] in TREND_KINDS and (row := build_trend_row(wiring, root / name, cluster)):
            yield row


def sort_newest_first(operations: Iterable[str]) -> list[str]:
    return sorted(operations, key=lambda name: name.rpartition("-")[2], reverse=True)


def build_trend_row(wiring: Wiring, directory: Path, cluster: str) -> ComparedOperation | None:
    """Build a row of the trend; None for another cluster, or if the record cannot be read."""
    if read_operation_cluster(directory) != cluster:
        return None
    # Only the audit trail of a restore is read for one row: it shows the first write.
    has_loss = get_operation_abilities(directory.name).restores_cluster
    record = read_whole_record(directory) if has_loss else read_record_outcome(directory)
    if record.outcome is None:
        return None
    try:
        row = build_compared_operation(record.operation, record.outcome, record.chains)
    except QuorateError:
        return None
    loss = estimate_losses(wiring, record, read_plan(record), cluster)[0] if has_loss else None
    return replace(row, rpo_least_s=loss.least_s, rpo_most_s=loss.most_s) if loss else row


def read_whole_record(directory: Path) -> OperationRecord:
    record = read_local_record(directory.parent, directory.name)
    assert record, "it was just listed"
    return record


def read_record_outcome(directory: Path) -> OperationRecord:
    """Read only the outcome of a record, because plans and audit trails are large."""
    files = {path.name: path.read_text(errors="replace") for path in directory.glob("outcome*.json")}
    return OperationRecord(directory.name, str(directory), files)
