"""A directory store that only the cache of an older version knows is not taken for a new one."""

from pathlib import Path

from tests.support.cli.in_process_cli import Capture, InProcessCli


def test_unmounted_store_with_cached_backups_is_unreachable(tmp_path: Path, capsys: Capture) -> None:
    cli = InProcessCli(tmp_path, capsys)
    assert cli("snapshots", "ls")[0] == 0
    snapshot = cli.keep_snapshot()
    cli("snapshots", "ls")
    (note,) = (tmp_path / "state").glob("store-*.json")
    note.unlink()  # version 0.2 wrote none
    disk = (tmp_path / "store").rename(tmp_path / "disk")
    code, _, error = cli("snapshots", "ls")
    assert (code, "may not be mounted" in error) == (6, True)
    disk.rename(tmp_path / "store")
    assert snapshot in cli("snapshots", "ls")[1]
