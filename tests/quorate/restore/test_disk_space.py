"""A disk that fills up while there is staged: nothing more is taken from it. What is shell is run by a real shell."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import RemainingActs, Wait
from quorate.common.errors import CommandFailed, NoSpace
from quorate.common.quantities import MIB
from quorate.node.data import free_space
from quorate.node.data.data_directory import DataDir
from quorate.node.data.free_space import (
    RESERVE_BYTES,
    build_copy_space_check,
    build_receive_command,
    build_space_check,
    compute_staging_bytes,
)
from quorate.node.facts.probe import NodeState
from quorate.remote.command import Command
from tests.fakes.machine import Machine
from tests.support.cluster.demo_cluster import SNAPSHOT_BYTES
from tests.support.node.data_directories import (
    DATA_DIR,
    DATA_DIR_WITH_WAL,
    RESTORE_COMMAND,
    WAL_DIR,
    existing_directories,
    machine_with,
    restore_command_for,
    run_attempt,
)

FULL = dict.fromkeys(("/var/lib/etcd", "/fast"), 4 * MIB)


def arrived(data: DataDir) -> Machine:
    machine = machine_with(data, *(each.live for each in data.swapped), data.arrivals)
    machine.files[data.snapshot] = SNAPSHOT_BYTES.decode("latin-1")
    return machine


def shell(argv: tuple[str, ...], stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(argv, input=stdin, capture_output=True, text=True, timeout=20, check=False)


def test_snapshot_is_not_uploaded_without_space_for_staging() -> None:
    with pytest.raises(NoSpace, match="only 4 MiB are free beside .*: staging takes 66 MiB and must leave 128 MiB"):
        DATA_DIR.needs_snapshot(replace(existing_directories(DATA_DIR.live), spaces=FULL), MIB)


def test_staging_stops_on_disk_that_filled_up() -> None:
    with pytest.raises(NoSpace):
        DATA_DIR.stage(RESTORE_COMMAND, replace(existing_directories(DATA_DIR.live, DATA_DIR.snapshot), spaces=FULL))


def test_staging_checks_space_on_wal_disk() -> None:
    roomy = {**FULL, "/var/lib/etcd": 10**12}
    with pytest.raises(NoSpace, match=WAL_DIR):
        DATA_DIR_WITH_WAL.stage(
            restore_command_for(DATA_DIR_WITH_WAL),
            replace(existing_directories(DATA_DIR_WITH_WAL.snapshot), spaces=roomy),
        )


def test_restored_data_needs_no_further_space() -> None:
    assert DATA_DIR.stage(RESTORE_COMMAND, replace(existing_directories(DATA_DIR.part), spaces=FULL))


@pytest.mark.parametrize("data", [DATA_DIR, DATA_DIR_WITH_WAL], ids=["one disk", "two disks"])
def test_restore_command_checks_space_immediately_before_writing(data: DataDir) -> None:
    machine = arrived(data)
    before = set(machine.directories), dict(machine.files)

    def look_then_fill(seen: NodeState, _: float) -> RemainingActs[Command]:
        machine.free_bytes = 4 * MIB
        return data.stage(restore_command_for(data), seen)

    with pytest.raises(CommandFailed, match="exited 28"):
        run_attempt(machine, data, look_then_fill, 1)
    assert (machine.directories, machine.files) == before


def test_staging_reserves_space_for_running_etcd() -> None:
    assert compute_staging_bytes(100 * MIB) == 200 * MIB + 64 * MIB + RESERVE_BYTES
    assert compute_staging_bytes(100 * MIB, arrived=True) == compute_staging_bytes(100 * MIB) - 100 * MIB


def test_space_check_counts_free_bytes(tmp_path: Path) -> None:
    assert shell(build_space_check(1, str(tmp_path)).argv).returncode == 0
    full = shell(build_space_check(2**60, str(tmp_path)).argv)
    assert full.returncode == 28
    assert f"bytes are free in {tmp_path}, {2**60} are needed: nothing was written" in full.stdout


@pytest.mark.parametrize(("size_bytes", "exit_code"), [(1, 0), (2**42, 28)])
def test_copy_space_check_follows_links(tmp_path: Path, size_bytes: int, exit_code: int) -> None:
    for name in ("data", "log"):
        (tmp_path / name).mkdir()
    with (tmp_path / "log" / "0.wal").open("wb") as log:
        log.truncate(size_bytes)  # sparse: it takes no room here
    (tmp_path / "a link").symlink_to("log")
    done = shell(build_copy_space_check(str(tmp_path), f"{tmp_path}/data", f"{tmp_path}/a link").argv)
    assert done.returncode == exit_code
    assert ("nothing was written" in done.stdout) == bool(exit_code)


@pytest.mark.parametrize(
    ("unpack", "needed", "exit_code", "left"),
    [
        (("cat",), 1, 0, "bytes"),
        (("cat",), 2**60, 28, None),
        (("sh", "-c", "cat; exit 1"), 1, 1, None),  # as a full disk ends it
    ],
)
def test_failed_upload_leaves_no_file_on_a_full_disk(
    tmp_path: Path, monkeypatch, unpack: tuple[str, ...], needed: int, exit_code: int, left: str | None
) -> None:
    monkeypatch.setattr(free_space, "RESERVE_BYTES", 2**60)
    target = tmp_path / "arrivals" / "1-1"
    assert shell(build_receive_command(str(target), str(tmp_path), needed, unpack), "bytes").returncode == exit_code
    assert (target.read_text() if target.exists() else None) == left


@pytest.mark.parametrize(("tool_exits", "part", "arrivals"), [(0, True, False), (3, False, True)])
def test_failed_restore_tool_frees_disk_space(tmp_path: Path, tool_exits: int, part: bool, arrivals: bool) -> None:
    data = DataDir(f"{tmp_path}/it is etcd", "op", str(tmp_path))
    tool = tmp_path / "etcdutl"
    tool.write_text(f"#!/bin/sh\nmkdir -p '{data.part}/member'; exit {tool_exits}\n")
    tool.chmod(0o755)
    Path(data.arrivals).mkdir()
    left = data.stage(replace(RESTORE_COMMAND, tool=str(tool)), existing_directories(data.snapshot))
    assert not isinstance(left, Wait)
    (restore,) = [act for act in left if "restore" in act.argv]
    assert shell(restore.argv).returncode == tool_exits
    assert (Path(data.part).exists(), Path(data.arrivals).exists()) == (part, arrivals)
