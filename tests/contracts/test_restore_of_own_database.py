"""The commands that restore a member's database where it lies, run by a real shell with the programs of etcd."""

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import ActRun
from quorate.etcd.database.last_revision import find_last_revision
from quorate.node.data.data_directory import DataDir
from quorate.node.data.directory_swap import DirectoryOwnership
from quorate.node.data.own_database import OwnDatabase, find_damage, parse_status_revision, prove_open_database
from quorate.node.facts.probe import NodeState, UnitState
from quorate.node.supervision.systemd import SystemdUnit
from quorate.remote.command import Command
from tests.support.etcd.etcd_processes import EtcdCluster, make_programs, run_etcd
from tests.support.node.data_directories import RESTORE_COMMAND, ignore_heartbeat
from tests.support.node.local_node import LocalNode, LocalNodes

pytestmark = pytest.mark.server

KEYS = 20
RUNNING = NodeState(
    units={"etcd.service": UnitState("etcd.service", "loaded", "active", pid=7)}, listening=frozenset({2379})
)


def write_and_stop(cluster: EtcdCluster) -> int:
    (member,) = cluster.members
    with member.at() as etcd:
        revision = max(etcd.put(f"key/{number}", bytes(2000)) for number in range(KEYS))
    member.process.terminate()
    member.process.wait(20)
    return revision


def restore_in_place(minor: str, live: Path, tool: str = "") -> tuple[DataDir, ActRun]:
    """Return the names of the data, and the last command that has run."""
    data, path = DataDir(str(live), "op", str(live.parent)), live / "member/snap/db"
    command = replace(
        RESTORE_COMMAND,
        tool=tool or str(make_programs(minor) / "etcdutl"),
        db=DirectoryOwnership(f"{os.getuid()}:{os.getgid()}"),
    )
    node = LocalNode(LocalNodes(), data.look())
    commands = OwnDatabase(str(path), path.stat().st_size, data).build_restore(command, node.look())
    return data, node.do(commands, ignore_heartbeat).ran[-1]


def read_files(directory: Path) -> dict[Path, tuple[int, int]]:
    return {each: (each.stat().st_size, each.stat().st_mtime_ns) for each in directory.rglob("*")}


def is_stop_allowed(database: Path) -> bool:
    proof, _ = prove_open_database(
        SystemdUnit("etcd", "etcd.service", (2379,)), str(database), RUNNING, (Command(("stop",)),)
    )
    return subprocess.run(proof.argv, capture_output=True, check=False).returncode == 0


@pytest.mark.parametrize("minor", ["3.6", *(pytest.param(each, marks=pytest.mark.long) for each in ("3.5", "3.7"))])
def test_stopped_database_is_restored_with_a_raised_revision_and_is_not_written(minor: str, tmp_path: Path) -> None:
    with run_etcd(minor, tmp_path) as cluster:
        revision = write_and_stop(cluster)
    before = read_files(tmp_path / "a")
    data, last = restore_in_place(minor, tmp_path / "a")
    assert (last.exit, read_files(tmp_path / "a")) == (0, before), last
    assert parse_status_revision(Path(data.digest).read_text()) == revision
    staged = Path(data.staged, "member/snap/db").read_bytes()
    assert find_last_revision(lambda at, size: staged[at : at + size]).revision == revision + RESTORE_COMMAND.bump


def test_zeroed_pages_count_as_damage_and_a_missing_tool_does_not(tmp_path: Path) -> None:
    with run_etcd("3.6", tmp_path) as cluster:
        write_and_stop(cluster)
    _, missing = restore_in_place("3.6", tmp_path / "a", tool="/nowhere/etcdutl")
    assert (bool(missing.exit), find_damage(missing, "a", "its directory")) == (True, None)

    database = tmp_path / "a/member/snap/db"
    whole = database.read_bytes()
    database.write_bytes(whole[:8192].ljust(len(whole), b"\0"))
    data, damaged = restore_in_place("3.6", tmp_path / "a")
    assert "is damaged" in str(find_damage(damaged, "a", "its directory")), damaged
    assert not Path(data.staged).exists()


def test_etcd_is_stopped_only_if_it_has_the_file_at_that_path_open(tmp_path: Path) -> None:
    database = tmp_path / "a/member/snap/db"
    with run_etcd("3.6", tmp_path):
        assert is_stop_allowed(database)
        content = database.read_bytes()
        database.unlink()
        assert (is_stop_allowed(database), database.exists()) == (False, False)
        database.write_bytes(content)
        assert not is_stop_allowed(database)
