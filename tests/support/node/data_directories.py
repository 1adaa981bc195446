"""Data directories on an in-memory machine, and one attempt of a step on them."""

import hashlib
from dataclasses import replace

from quorate.common.converge import Decide, converge
from quorate.node.data.data_directory import DataDir, RestoreCommand
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.facts.probe import NodeState, PathState
from quorate.remote.command import Command, Ticket
from quorate.remote.disk_sync import get_parent
from tests.fakes.machine import FakeHosts, Machine
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import DATABASE_BYTES, LIVE, SNAPSHOT_BYTES, node

OPERATION_HOME = "/var/lib/quorate/demo/op"


DATA_DIR = DataDir(LIVE, "op", OPERATION_HOME)


RESTORE_COMMAND = RestoreCommand(
    tool="/usr/local/bin/etcdutl",
    name="a",
    peer_urls=("https://10.0.0.1:2380",),
    initial_cluster="a=https://10.0.0.1:2380",
    token="quorate-op-g1",
    bump=10**9,
    size_bytes=len(SNAPSHOT_BYTES),
    db_sha256=hashlib.sha256(DATABASE_BYTES).hexdigest(),
    db=DirectoryOwnership("etcd:etcd"),
)


WAL_DIR = "/fast/wal"


DATA_DIR_WITH_WAL = DataDir(LIVE, "op", OPERATION_HOME, wal_dir=WAL_DIR)


def restore_command_for(data: DataDir) -> RestoreCommand:
    return replace(RESTORE_COMMAND, wal=DirectoryOwnership("etcd:etcd")) if data.wal else RESTORE_COMMAND


def machine_with(data: DataDir, *paths: str) -> Machine:
    """With a mount point where the data directory is one."""
    parents = {get_parent(each.live) for each in data.swapped}
    mounts = {get_parent(data.live)} if data.mounted else set()
    return Machine("a", directories={OPERATION_HOME, *parents, *paths}, mounts=mounts)


def run_attempt(
    machine: Machine, data: DataDir, decide: Decide[NodeState, Command], turn: int, dies_at: int = -1
) -> None:
    """One attempt; the connection may break before one of its commands."""
    machine.dies_at = dies_at
    host = FakeHosts({"a": machine}).at(node("a"), data.look(), Ticket("op", turn, 1, "x"))
    converge(host, decide, 10, ManualClock(), ignore_heartbeat)


def existing_directories(*paths: str) -> NodeState:
    return NodeState(paths={path: PathState("directory", "etcd:etcd", "700", "1", 0) for path in paths})


def ignore_heartbeat(_: str) -> None:
    return None
