import os
import subprocess
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.common.converge import Wait, converge
from quorate.common.errors import DidNotConverge, QuorateError, Refusal
from quorate.node.data.data_directory import CACHE_WARM_UP_S, DataDir, NodeClaim
from quorate.node.data.directory_swap import SELINUX_FILE, DirectoryOwnership
from quorate.node.facts.probe import NodeState, PathState
from quorate.remote.command import Ticket
from quorate.remote.disk_sync import list_changed_paths
from tests.fakes.machine import FakeHosts, Machine
from tests.support.clock import ManualClock
from tests.support.cluster.demo_cluster import LIVE, SNAPSHOT_BYTES, node
from tests.support.node.data_directories import (
    DATA_DIR,
    DATA_DIR_WITH_WAL,
    OPERATION_HOME,
    RESTORE_COMMAND,
    WAL_DIR,
    existing_directories,
    ignore_heartbeat,
    machine_with,
    restore_command_for,
    run_attempt,
)

NAMES = (DATA_DIR.live, DATA_DIR.staged, DATA_DIR.kept)
DISK = "/mnt/etcd"
ON_DISK = DataDir(f"{DISK}/member", "op", OPERATION_HOME, mounted=True)
assert DATA_DIR_WITH_WAL.wal
SHAPES = [(DATA_DIR, "directory"), (ON_DISK, "mount point"), (DATA_DIR_WITH_WAL, "log apart")]


def names(data: DataDir, *which: str) -> tuple[str, ...]:
    """Of every directory that is swapped."""
    return tuple(getattr(each, name) for each in data.swapped for name in which)


@pytest.mark.parametrize(
    ("paths", "acts"),
    [
        (
            (DATA_DIR.live, DATA_DIR.staged),
            [f"mv -T {DATA_DIR.live} {DATA_DIR.kept}", f"mv -T {DATA_DIR.staged} {DATA_DIR.live}"],
        ),
        ((DATA_DIR.staged, DATA_DIR.kept), [f"mv -T {DATA_DIR.staged} {DATA_DIR.live}"]),
        ((DATA_DIR.live, DATA_DIR.kept), []),
    ],
)
def test_swap_continues_from_any_interrupted_rename(paths: tuple[str, ...], acts: list[str]) -> None:
    left = DATA_DIR.swap(existing_directories(*paths), 0)
    assert not isinstance(left, Wait)
    assert [str(act) for act in left if act.argv[0] == "mv"] == acts


def test_swap_on_wiped_node_leaves_mark_instead_of_kept_data() -> None:
    left = DATA_DIR.swap(existing_directories(DATA_DIR.staged), 0)
    assert str(left[0]) == f"install -m 0600 /dev/null {DATA_DIR.kept}"  # type: ignore[index]


@pytest.mark.parametrize("paths", [(), (DATA_DIR.live,), (DATA_DIR.kept,), NAMES])
def test_swap_refuses_unexpected_directories(paths: tuple[str, ...]) -> None:
    with pytest.raises(Refusal, match="cannot swap"):
        DATA_DIR.swap(existing_directories(*paths), 0)


shapes = pytest.mark.parametrize("data", [data for data, _ in SHAPES], ids=[said for _, said in SHAPES])


@pytest.mark.parametrize("stop", range(7))
@pytest.mark.parametrize("wiped", [False, True])
@pytest.mark.parametrize("finish", [True, False])
@shapes
def test_interrupted_swap_can_be_undone_or_finished(stop: int, wiped: bool, data: DataDir, finish: bool) -> None:
    machine = machine_with(data, *names(data, "staged"), *(() if wiped else names(data, "live")))
    before = set(machine.directories), dict(machine.files)
    with suppress(QuorateError):
        run_attempt(machine, data, data.swap, 1, stop)
    run_attempt(machine, data, data.swap if finish else data.put_back, 2)
    if finish:
        assert all(machine.exists(path) for path in names(data, "live", "kept"))
        assert not any(machine.exists(path) for path in names(data, "staged"))
    else:
        assert (machine.directories, machine.files) == before


@pytest.mark.parametrize("stop", range(17))
@pytest.mark.parametrize("finish", [True, False])
@shapes
def test_interrupted_staging_can_be_undone_or_finished(stop: int, data: DataDir, finish: bool) -> None:
    machine = machine_with(data, *names(data, "live"))
    before = set(machine.directories), dict(machine.files)
    machine.directories.add(data.arrivals)
    machine.files[data.snapshot] = SNAPSHOT_BYTES.decode("latin-1")
    with suppress(QuorateError):
        run_attempt(machine, data, lambda seen, _: data.stage(restore_command_for(data), seen), 1, stop)
    if finish:
        run_attempt(machine, data, lambda seen, _: data.stage(restore_command_for(data), seen), 2)
        assert all(machine.exists(path) for path in (*names(data, "live", "staged"), data.digest))
        assert not any(machine.exists(path) for path in (*names(data, "part"), data.arrivals))
        assert machine.exists(data.pair) is bool(data.wal)
    else:
        run_attempt(machine, data, data.discard, 2)
        assert (machine.directories, machine.files) == before


class TestSeparateWalDirectory:
    @pytest.mark.parametrize("stop", range(7))
    def test_etcd_starts_only_with_matching_data_and_wal(self, stop: int) -> None:
        """Cut off anywhere in the swap: on all of the new, or by an undo on all of the old, never on half of it."""
        machine = machine_with(DATA_DIR_WITH_WAL, *names(DATA_DIR_WITH_WAL, "live"))
        machine.files = {f"{LIVE}/member/snap/db": "old", f"{WAL_DIR}/0.wal": "the old log"}
        machine.files[DATA_DIR_WITH_WAL.snapshot] = SNAPSHOT_BYTES.decode("latin-1")
        run_attempt(
            machine,
            DATA_DIR_WITH_WAL,
            lambda seen, _: DATA_DIR_WITH_WAL.stage(restore_command_for(DATA_DIR_WITH_WAL), seen),
            1,
        )
        ran = len(machine.ran)
        with suppress(QuorateError):
            run_attempt(machine, DATA_DIR_WITH_WAL, DATA_DIR_WITH_WAL.swap, 2, ran + stop)
        moves = [line for line in machine.ran[ran:] if line.startswith("mv ")]
        seen = FakeHosts({"a": machine}).survey(node("a"), DATA_DIR_WITH_WAL.look())
        assert starts(seen, restored=True) is (len(moves) == 4)
        assert starts(seen, restored=False) is (len(moves) == 0)
        run_attempt(machine, DATA_DIR_WITH_WAL, DATA_DIR_WITH_WAL.put_back, 3)
        assert starts(FakeHosts({"a": machine}).survey(node("a"), DATA_DIR_WITH_WAL.look()), restored=False)

    def test_swap_renames_wal_before_data(self) -> None:
        left = DATA_DIR_WITH_WAL.swap(existing_directories(*names(DATA_DIR_WITH_WAL, "live", "staged")), 0)
        assert not isinstance(left, Wait)
        assert [act.argv[2] for act in left if act.argv[0] == "mv"] == [
            WAL_DIR,
            f"{WAL_DIR}.quorate-op-g1",
            LIVE,
            f"{LIVE}.quorate-op-g1",
        ]

    def test_refused_start_names_origin_of_data_and_wal(self) -> None:
        log, live = (PathState("directory", "", "700", "1", 0, inode) for inode in ("7", "9"))
        seen = NodeState(paths={WAL_DIR: log, LIVE: live}, texts={DATA_DIR_WITH_WAL.pair: "7 8"})
        with pytest.raises(Refusal, match=f"{WAL_DIR} is restored, {LIVE} is the previous one"):
            DATA_DIR_WITH_WAL.check_pair(seen, restored=True)

    def test_restore_tool_gets_separate_wal_directory(self) -> None:
        left = DATA_DIR_WITH_WAL.stage(
            restore_command_for(DATA_DIR_WITH_WAL), existing_directories(DATA_DIR_WITH_WAL.snapshot)
        )
        assert not isinstance(left, Wait)
        (restore,) = [act for act in left if "restore" in act.argv]
        assert f"--wal-dir={WAL_DIR}.quorate-op-g1.part" in restore.argv

    @pytest.mark.parametrize(
        ("data", "message"),
        [
            (DataDir(LIVE, "op", OPERATION_HOME, wal_dir=f"{LIVE}/wal"), f"{LIVE}.quorate-op-g1.part/wal"),
            (
                DataDir(f"{DISK}/member", "op", OPERATION_HOME, mounted=True, wal_dir=f"{DISK}/member/log"),
                f"{DISK}/member.quorate-op-g1.part/member/log",
            ),
        ],
    )
    def test_wal_inside_data_directory_is_restored_with_it(self, data: DataDir, message: str) -> None:
        left = data.stage(RESTORE_COMMAND, existing_directories(data.snapshot))
        assert not isinstance(left, Wait)
        assert any(f"--wal-dir={message}" in act.argv for act in left)
        assert data.swapped == (data.db,)


def starts(seen: NodeState, *, restored: bool) -> bool:
    try:
        DATA_DIR_WITH_WAL.check_pair(seen, restored=restored)
    except Refusal:
        return False
    return True


def staged(data: DataDir, owner: str, mode: str) -> NodeState:
    seen = existing_directories(data.live, data.digest)
    return replace(seen, paths={**seen.paths, data.staged: PathState("directory", owner, mode, "1", 0)})


@pytest.mark.parametrize(
    ("owner", "mode", "acts"),
    [
        ("store:disk", "2750", []),
        ("root:root", "2750", [f"chown store:disk {DATA_DIR.staged}"]),
        ("store:disk", "700", [f"chmod 02750 {DATA_DIR.staged}"]),
    ],
)
def test_staged_data_gets_owner_and_mode_of_old_data(owner: str, mode: str, acts: list[str]) -> None:
    wanted = replace(RESTORE_COMMAND, db=DirectoryOwnership("store:disk", "2750"))
    left = DATA_DIR.stage(wanted, staged(DATA_DIR, owner, mode))
    assert not isinstance(left, Wait)
    assert [str(act) for act in left] == acts


def test_staging_fails_when_filesystem_ignores_modes() -> None:
    machine = machine_with(DATA_DIR, DATA_DIR.live, DATA_DIR.staged)
    machine.files[DATA_DIR.digest] = "{}"
    odd = replace(RESTORE_COMMAND, db=DirectoryOwnership("etcd:etcd", "750"))
    with pytest.raises(DidNotConverge, match="still to do: `chmod 00750"):
        run_attempt(machine, DATA_DIR, lambda seen, _: DATA_DIR.stage(odd, seen), 1)


@pytest.mark.parametrize("data", [DATA_DIR, ON_DISK], ids=["directory", "mount point"])
@pytest.mark.parametrize(
    ("paths", "argv"),
    [
        ((), None),
        (("live",), None),
        (("live", SELINUX_FILE), "chcon -R --reference={live} {built}"),
        ((SELINUX_FILE,), 'sh -c \'chcon -R "$(matchpathcon -n "$1")" "$2"\' label {live} {built}'),
    ],
)
def test_selinux_label_is_copied_only_with_selinux(data: DataDir, paths: tuple[str, ...], argv: str | None) -> None:
    left = data.stage(
        RESTORE_COMMAND,
        existing_directories(data.snapshot, *(data.live if path == "live" else path for path in paths)),
    )
    assert not isinstance(left, Wait)
    labels = [str(act) for act in left if "chcon" in str(act)]
    assert labels == ([argv.format(live=data.live, built=data.db.built)] if argv else [])


def test_mounted_data_directory_is_never_renamed() -> None:
    machine = machine_with(ON_DISK, ON_DISK.live, ON_DISK.staged)
    run_attempt(machine, ON_DISK, ON_DISK.swap, 1)
    assert all(path.startswith(f"{DISK}/member") for path in machine.directories - {OPERATION_HOME, DISK})
    assert list_changed_paths(tuple(machine.ran[-1].split())) == (DISK,)


def test_kept_data_is_never_discarded() -> None:
    with pytest.raises(Refusal, match="still at"):
        DATA_DIR.discard(existing_directories(DATA_DIR.staged, DATA_DIR.kept), 0)


def test_partially_uploaded_snapshot_is_sent_again() -> None:
    half = NodeState(paths={DATA_DIR.snapshot: PathState("regular file", "", "600", "1", 10)})
    assert DATA_DIR.needs_snapshot(half, 20)
    assert not DATA_DIR.needs_snapshot(half, 10)


def test_node_is_not_claimed_again_after_release() -> None:
    claim = NodeClaim("/var/lib/quorate", "demo", "op")
    machine = Machine("a")
    hosts = FakeHosts({"a": machine})

    def attempt(decide, turn: int) -> None:
        host = hosts.at(node("a"), claim.look(), Ticket("op", turn, 1, "x"))
        converge(host, decide, 10, ManualClock(), ignore_heartbeat)

    attempt(claim.hold, 1)
    assert machine.claim == ("op", 1, 1)
    attempt(claim.release, 2)
    attempt(claim.release, 3)
    assert machine.claim is None


@pytest.mark.parametrize(("mounted", "db"), [(False, "member/snap/db"), (True, "snap/db")])
def test_page_cache_is_warmed_with_staged_database(*, mounted: bool, db: str) -> None:
    data = DataDir(LIVE, "op", "/home", mounted=mounted)
    assert data.warm().given == (f"{data.staged}/{db}",)


def test_slow_disk_during_cache_warming_fails_no_step(tmp_path: Path) -> None:
    slow = tmp_path / "fifo"
    os.mkfifo(slow)  # nobody writes, so a read never ends
    argv = [
        word.replace(f"timeout {CACHE_WARM_UP_S}", "timeout 0.2") for word in DataDir(LIVE, "op", "/home").warm().argv
    ]
    assert subprocess.run([*argv[:-1], str(slow)], timeout=10, check=False).returncode == 0
