"""Read from the records of operations which nodes have had a cluster's data, and note those that are settled."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from activities.path_checks import path_exists
from quorate.diagnosis.kept_data import RecordedNode, is_overdue, select_last_records
from quorate.inventory.machines import OwnSsh
from quorate.inventory.models import Inventory
from quorate.runbook import Outcome
from quorate.runbook_table import RUNBOOKS
from worker.state.left_out_records import read_outcome_name
from worker.state.operation_record import parse_start_time, read_operation_cluster
from worker.state.record_names import list_record_names
from worker.state.state_files import append_line, read_json_object, read_lines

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
