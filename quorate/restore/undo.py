"""What the undo of a restore has to know: the writes that it would discard, where data lies, and whom it starts."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import islice

from quorate.common.protobuf import read_protobuf_fields, read_protobuf_integers, read_protobuf_message
from quorate.engine.operation import StepRecord
from quorate.engine.plan import Plan
from quorate.engine.step_input import NodeStepInput
from quorate.etcd.database.wal import ENTRY_RECORD, LOG_FILE_BYTES_MAX, LOG_SILENCE_S, read_log_records
from quorate.etcd.routine_keys import OWN_PREFIX
from quorate.kubernetes.admission_fence import BINDING_KEY
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectorySwap
from quorate.node.facts.probe import NodeState, Probe
from quorate.node.supervision.supervised_processes import NodeServices
from quorate.remote.command import Command

# Count the writes of clients in restored data, because a rollback would discard them.
#
# The restore tool begins a new write-ahead log, so that log has every request since the start. It can be read while
# etcd is stopped. Unlike the revision, it tells a client's write from Quorate's own and from the end of a lease.
# Source in etcd: InternalRaftRequest in etcdserverpb/raft_internal.proto.

COUNTED_WRITES_MAX = 10_000
V2_METHOD, V2_PATH, PUT, DELETE, TRANSACTION = 2, 3, 4, 5, 6  # fields of a request
AUTH_CHANGES = frozenset({1000, 1011, 1100, 1102, 1103, 1104, 1105, 1200, 1201, 1203, 1204})  # of users and roles
V2_KEYS = b"/1"  # below /0, etcd records its members
# The pipe would hide a failure of `cat`, so descriptor 4 reports it.
_PRINT_LOG = """set -- "$0"/*.wal; [ -e "$1" ] || set -- /dev/null; p=gzip; ! command -v zstd >/dev/null || p=zstd
exec 3>&1; failed=$({ { cat "$@" || echo cat >&4; } | $p -1 -c >&3; } 4>&1) && [ -z "$failed" ]"""


def build_whole_log_command(directory: str) -> Command:
    """Print all files of a log as one, compressed. Only the last file ends with zeros."""
    return Command(("sh", "-c", _PRINT_LOG, directory), limit_bytes=LOG_FILE_BYTES_MAX, silence_s=LOG_SILENCE_S)


def count_client_writes(log: Iterable[bytes]) -> int:
    """Count up to COUNTED_WRITES_MAX. An entry counts even if this member has not seen its commit."""
    entries = (read_protobuf_message(record, 3) for kind, record in read_log_records(log) if kind == ENTRY_RECORD)
    return sum(islice(filter(None, map(is_client_write, entries)), COUNTED_WRITES_MAX))


def is_client_write(entry: bytes) -> bool:
    if read_protobuf_integers(entry).get(1):  # a change of the members
        return False
    request = read_protobuf_message(entry, 4)
    fields = {number for number, _ in read_protobuf_fields(request)}
    if V2_METHOD in fields:
        return read_protobuf_message(request, V2_PATH).startswith(V2_KEYS)
    if fields & {PUT, DELETE}:
        key = read_protobuf_message(read_protobuf_message(request, PUT if PUT in fields else DELETE), 1)
        return not key.startswith(OWN_PREFIX.encode()) and key != BINDING_KEY
    return bool(fields & {TRANSACTION, *AUTH_CHANGES})


# Describe where each node's data is, for the person who decides at a hold.


def describe_data_locations(plan: Plan, steps: Iterable[StepRecord]) -> tuple[str, ...]:
    """Describe the data's location in one sentence for all nodes that have it in the same place."""
    states = {(step.id, step.host): step.state for step in steps}
    alike: dict[str, list[str]] = {}
    for node_plan in plan.chosen.shares:
        name, data = node_plan.node.name, node_plan.get_data_dir(plan.operation)
        started = ("start", name) in states
        place = describe_node_data(data, states.get(("swap", name)), states.get(("undo-swap", name)), started=started)
        is_waiting = plan.chosen.first_member and plan.chosen.first_member.member != node_plan.member
        if is_waiting and ("undo-swap", name) not in states and states.get(("swap", name)) == "done":
            has_joined = states.get((f"swap:{node_plan.member}", name)) == "done"
            place = place if has_joined else f"the previous data is in {data.kept}, and the member has not joined"
        alike.setdefault(place, []).append(name)
    return tuple(f"{', '.join(names)}: {place}" for place, names in alike.items())


def describe_node_data(data: DataDir, swapped: str | None, put_back: str | None, *, started: bool) -> str:
    """Describe one node's data as far as it is known. A rename that failed may have happened all the same."""
    description = f"the previous data is {describe_data_place(data.db, swapped, put_back, started=started)}"
    return (
        f"{description}; its write-ahead log is {describe_data_place(data.wal, swapped, put_back, started=started)}"
        if data.wal
        else description
    )


def describe_data_place(each: DirectorySwap, swapped: str | None, put_back: str | None, *, started: bool) -> str:
    match swapped, put_back:
        case (_, "done") if started:
            return f"in {each.live}, the restored data in {each.staged}"
        case (None, _) | (_, "done"):
            return f"in {each.live}"
        case "done", None:
            return f"in {each.kept}, the restored data in {each.live}"
    return f"in {each.kept} if that exists, else in {each.live}"


# Decide which members the undo of a restore starts: one that has exited by itself, but none without data.

START_WAIT_S = 15.0  # a longer start goes on after the undo


def list_data_paths(task: NodeStepInput) -> tuple[str, str]:
    """Return the database and the directory of the log. Without a log, etcd takes itself for a new member."""
    return task.share.database, task.share.log_directory


def build_exit_probe(task: NodeStepInput) -> Probe:
    return task.share.etcd.look() | Probe(paths=(task.claim.file, *list_data_paths(task)))


def needs_start(task: NodeStepInput, seen: NodeState, *, has_own_bar: bool) -> bool:
    """Tell whether etcd ran at the survey, does not run now, and may be started.

    Without its data it might found an empty cluster. A bar that is not the restore's own belongs to a freeze.
    """
    etcd = task.share.etcd
    is_ours = task.claim.file in seen.paths and (has_own_bar or not etcd.frozen(seen))
    return is_ours and bool(NodeServices((etcd,)).down(seen)) and all(seen.has(*list_data_paths(task)))


def keep_empty_member_stopped(task: NodeStepInput, seen: NodeState) -> NodeStepInput:
    """Return the input without the start of etcd, if the member had a database and has none now."""
    etcd = task.share.etcd
    had_data = etcd.before == "active" or (etcd.before == "activating" and task.share.data_inode)
    if not task.undoes_restore or not had_data or seen.has_database(task.share.data_dir):
        return task
    return replace(task, share=replace(task.share, etcd=replace(etcd, before="inactive")))


def describe_silenced_members(plan: Plan, steps: Iterable[StepRecord]) -> Iterator[str]:
    """Say what an undo cannot bring back: an etcd that starts answers no client until it has seen a quorum."""
    stopped = {each.host for each in steps if each.id in {"fence", "stop-source"} and each.state == "done"}
    if not plan.had_quorum and (names := [name for name in plan.answering if name in stopped]):
        yield (
            f"etcd was started again on {', '.join(names)} with its data, but it answers no client until it has a "
            "quorum. A new restore stops it and reads its disk"
        )
