"""Read from the records of operations which nodes have had a cluster's data, and which a restore has left out."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from itertools import dropwhile
from pathlib import Path
from typing import Any

from activities.path_checks import path_exists
from quorate.cluster.outside_members import (
    MEMBERSHIP_OPERATIONS,
    LeftOutMember,
    MembershipChange,
    find_left_out_members,
)
from quorate.diagnosis.kept_data import RecordedNode, is_overdue, select_last_records
from quorate.inventory.machines import OwnSsh
from quorate.inventory.models import Inventory
from quorate.runbooks.row import Outcome
from quorate.runbooks.table import RUNBOOKS, find_runbook, get_abilities
from worker.state.operation_record import (
    RecordNames,
    list_record_names,
    parse_start_time,
    parse_turn,
    read_operation_cluster,
)
from worker.state.state_files import append_line, read_json_object, read_lines

# Read from the records of operations which nodes have had a cluster's data, and note those that are settled.

# The prefixes of the operations that move data, or remove members.
DATA_OPERATIONS = tuple(f"{each.name}-" for each in RUNBOOKS if each.adds_members)
REMOVE_VERB = "members.retire"
ADDRESS_FIELDS = ("host_name", "host_key_alias", "port", "user", "sudo")
SETTLED_DIRECTORY = "former-nodes"  # in the state directory; a file for each operation, a line for each node


@dataclass(frozen=True, slots=True)
class RecordedNodes:
    """A node is settled when its data was seen to be gone, or when a person has accepted it."""

    operations: Path
    state: Path

    def list_overdue(self, cluster: str, keep_s: float, now: float) -> tuple[RecordedNode, ...]:
        """List the nodes that are not settled, and whose last operation is older than `keep_s`. Most are members."""
        names = [name for name in list_record_names(self.operations) if name.startswith(DATA_OPERATIONS)]
        own = [
            name
            for name in sorted(filter(parse_start_time, names), key=parse_start_time)
            if read_operation_cluster(self.operations / name) == cluster
        ]
        if not (own and is_overdue(own[0], keep_s, now)):
            return ()
        ended = ((self.operations / name, read_outcome_name(self.operations / name)) for name in own)
        records = (each for path, outcome in ended if outcome != Outcome.REFUSED for each in read_nodes(path))
        return tuple(
            each
            for each in select_last_records(records)
            if is_overdue(each.operation, keep_s, now) and not self._is_settled(each)
        )

    def list_unlisted(self, operation: str, inventory: Inventory, now: float) -> tuple[RecordedNode, ...]:
        """List the overdue nodes of one operation that the inventory does not have."""
        name = read_operation_cluster(self.operations / operation)
        if (cluster := inventory.clusters.get(name)) is None:
            return ()
        overdue = (each for each in self.list_overdue(name, cluster.keep, now) if each.operation == operation)
        return tuple(each for each in overdue if not each.is_listed(cluster))

    def settle(self, nodes: Iterable[RecordedNode]) -> None:
        """OSError if the state directory cannot be written."""
        for node in nodes:
            append_line(self.state / SETTLED_DIRECTORY / node.operation, node.key)

    def _is_settled(self, node: RecordedNode) -> bool:
        return node.key in read_lines(self.state / SETTLED_DIRECTORY / node.operation)


def read_nodes(directory: Path) -> tuple[RecordedNode, ...]:
    return read_planned_nodes(directory) if path_exists(directory / "plan.json") else ()


@cache
def read_planned_nodes(directory: Path) -> tuple[RecordedNode, ...]:
    """Read a plan, which never changes. It is read as JSON, because the model of a plan would delay `quorate`."""
    try:
        return tuple(parse_planned_nodes(directory.name, read_json_object(directory / "plan.json")["chosen"]))
    except LookupError, TypeError, ValueError, AttributeError:
        return ()  # `quorate audit verify` reports a damaged record


def parse_planned_nodes(operation: str, plan: dict[str, Any]) -> Iterator[RecordedNode]:
    """Yield the nodes with data, then the members that leave without having answered."""
    for each in plan["shares"]:
        if each["data_dir"]:
            ssh = each["node"]["ssh"]
            yield RecordedNode(
                name=each["member"],
                operation=operation,
                host=each["node"]["host"],
                ssh=OwnSsh.model_validate({name: ssh[name] for name in ADDRESS_FIELDS if name in ssh}),
                machine=each["machine"],
                peer_urls=tuple(each["peer_urls"]),
                directories=tuple(filter(None, (each["data_dir"], each.get("wal_dir")))),
                cluster_id=plan["cluster_id"],
            )
    removed = (step["member"] for step in plan["steps"] if step["verb"] == REMOVE_VERB)
    yield from (RecordedNode(name, operation) for name in (*removed, *plan.get("without", ())))


# Read from the records of operations which members restores have left out.

LEFT_OUT_TEXT = re.compile(r'"without":\["|"first_member":\{')  # in a plan that may leave a member out
START_TEXT = '"step":"start"'  # text in the audit trail from the point of no return on


@dataclass(frozen=True, slots=True)
class MembershipRecord:
    """What one operation has done to the members. `is_final` means that it has ended and cannot be continued."""

    cluster: str
    change: MembershipChange | None
    is_final: bool


@dataclass(slots=True)
class LeftOutRecords:
    """Reads left-out members. It is called every second, so final records are read only once."""

    root: Path
    records: dict[str, MembershipRecord] = field(default_factory=dict)
    plan_leaves_out: dict[str, bool] = field(default_factory=dict)  # by operation
    names: RecordNames = field(init=False)

    def __post_init__(self) -> None:
        self.names = RecordNames(self.root, MEMBERSHIP_OPERATIONS)

    def read_members(self, cluster: str) -> Mapping[str, LeftOutMember]:
        return self.read_by_cluster().get(cluster, {})

    def read_by_cluster(self) -> Mapping[str, Mapping[str, LeftOutMember]]:
        """Return the left-out members of every cluster, from one reading of the records."""
        names = sorted(self.names.read(), key=lambda name: name.rpartition("-")[2])
        oldest_first = list(dropwhile(lambda name: not self._leaves_out_member(name), names))  # mostly empty
        records = {name: self._read_record(name) for name in oldest_first}
        self.records = records
        changes: dict[str, list[MembershipChange]] = {}
        for operation in records.values():
            if operation.change:
                changes.setdefault(operation.cluster, []).append(operation.change)
        return {cluster: find_left_out_members(cluster_changes) for cluster, cluster_changes in changes.items()}

    def _leaves_out_member(self, name: str) -> bool:
        if name not in self.plan_leaves_out:
            try:
                text = (self.root / name / "plan.json").read_text(errors="replace")
            except OSError:
                return False  # the plan does not exist yet, or cannot be read now
            if not text.rstrip().endswith("}"):
                return False  # the daemon may still replace it with the copy of the store
            self.plan_leaves_out[name] = bool(LEFT_OUT_TEXT.search(text))
        return self.plan_leaves_out[name]

    def _read_record(self, name: str) -> MembershipRecord:
        cached = self.records.get(name)
        if cached and cached.is_final:
            return cached
        directory = self.root / name
        outcome = read_outcome_name(directory)
        approved_plan = read_json_object(directory / "plan.json").get("chosen") or {}
        return MembershipRecord(
            str(approved_plan.get("cluster", "")),
            read_membership_change(directory, approved_plan, outcome),
            outcome not in {"", Outcome.HELD},
        )


def read_membership_change(
    directory: Path, approved_plan: Mapping[str, Any], outcome: str
) -> MembershipChange | None:
    """Return the change of the members; None if there is none. A running operation counts from the start of etcd."""
    if get_abilities(str(approved_plan.get("runbook"))).replaces_member:
        replaced = (approved_plan.get("replaced") or {}).get("member")
        return MembershipChange(directory.name, (str(replaced),)) if outcome == "replaced" else None
    if outcome != Outcome.RESTORED and not (outcome in {"", Outcome.HELD} and has_started_etcd(directory)):
        return None
    skipped = tuple(map(str, read_last_outcome(directory).get("left_out") or ()))
    members = tuple(
        str(each["member"]) for each in approved_plan.get("shares") or () if each["member"] not in skipped
    )
    former_cluster_id = (
        approved_plan.get("cluster_id") or (approved_plan.get("snapshot") or {}).get("cluster_id") or ""
    )
    return MembershipChange(
        directory.name, members, (*map(str, approved_plan.get("without") or ()), *skipped), str(former_cluster_id)
    )


def read_outcome_name(directory: Path) -> str:
    return str(read_last_outcome(directory).get("outcome", ""))


def has_operation_finished(root: Path, cluster: str, operation: str) -> bool:
    """Tell whether an operation on this cluster is recorded as successful or undone. Both end with the release."""
    runbook, directory = find_runbook(operation.rpartition("-")[0]), root / Path(operation).name
    if runbook is None or read_outcome_name(directory) not in {runbook.success, Outcome.UNDONE}:
        return False
    return read_operation_cluster(directory) == cluster


def read_last_outcome(directory: Path) -> dict[str, Any]:
    """Return the last outcome: an adopted operation has several. Empty while it runs."""
    last_path = max(directory.glob("outcome*.json"), key=lambda path: parse_turn(path.name), default=None)
    return read_json_object(last_path) if last_path else {}


def has_started_etcd(directory: Path) -> bool:
    return any(START_TEXT in path.read_text(errors="replace") for path in directory.glob("audit/*.jsonl"))
