"""Loop disks lose what was not synced, and the lab cuts no other file system.

Every directory that a test offers to the cut is on an image of that test. So a broken guard harms nothing else.
"""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from deploy.lab.disks import (
    Disk,
    create_disk,
    list_loop_devices,
    list_mounts,
    remount_disk,
    remove_disks,
    shut_down_disk,
    unmount_path,
)
from deploy.lab.errors import LabError
from tests.support.loop_disks import require_loop_disks

pytestmark = pytest.mark.slow
TRIES = 5  # a `sync` of any other program saves the file


@pytest.fixture(params=["xfs", "ext4"])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Disk]:
    require_loop_disks(request.param)
    made = Disk(tmp_path / "a lab", "one", request.param)
    made.lab_folder.mkdir()
    try:
        create_disk(made)
        yield made
    finally:
        remove_disks(made.lab_folder)


def write_synced(path: Path, text: str) -> None:
    path.write_text(text)
    subprocess.run(["sync", path, path.parent], check=True)


def test_cut_keeps_synced_file_and_loses_the_other(disk: Disk) -> None:
    def loses_file(number: int) -> bool:
        synced, cached = disk.path / f"synced-{number}", disk.path / f"cached-{number}"
        write_synced(synced, "kept")
        cached.write_text("lost")
        shut_down_disk(disk)
        remount_disk(disk)
        assert synced.read_text() == "kept"
        return not cached.exists() or not cached.read_text()

    assert any(map(loses_file, range(TRIES)))


@pytest.mark.parametrize("kind", ["not mounted", "another image", "a link", "a linked image"])
def test_cut_refuses_file_system_that_is_not_on_its_own_image(disk: Disk, kind: str) -> None:
    other = Disk(disk.path, "two", disk.file_system)  # of a lab whose folder is on the first disk
    other.path.mkdir(parents=True)
    if kind == "a linked image":
        other.image.symlink_to(disk.image)
    else:
        other.image.touch()
    if kind == "a link":
        other.path.rmdir()
        other.path.symlink_to(disk.path)
    elif kind != "not mounted":
        subprocess.run(["mount", "--bind", disk.path, other.path], check=True)
    with pytest.raises(LabError, match="is not cut"):
        shut_down_disk(other)
    write_synced(disk.path / "alive", "yes")


@pytest.mark.parametrize("left", ["mounted", "shut down", "only attached"])
def test_removal_leaves_no_mount_and_no_loop_device_of_a_killed_run(disk: Disk, left: str) -> None:
    if left == "shut down":
        shut_down_disk(disk)
    if left == "only attached":
        unmount_path(disk.path)
        subprocess.run(["losetup", "--find", disk.image], check=True)
    assert list_loop_devices(disk.lab_folder)
    remove_disks(disk.lab_folder)
    assert not list_mounts(disk.lab_folder)
    assert os.fspath(disk.image) not in subprocess.check_output(["losetup", "--all"], text=True)
