"""Loop disks that can lose their power: images in the folder of a lab, with XFS or ext4.

A killed container keeps its page cache. A file system that is shut down without its log keeps only what was synced.
"""

import fcntl
import os
import re
import struct
import subprocess
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab import apt
from deploy.lab.cache import lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import poll_until

if TYPE_CHECKING:
    from deploy.lab.process import Say

FOLDER = "disks"  # in the folder of a lab
SIZE_BYTES = 8 << 30  # the image is sparse
RELEASE_S = 60
PACKAGES = {"xfs": "xfsprogs", "ext4": "e2fsprogs"}
MKFS_OPTIONS = {"xfs": (), "ext4": ("-E", "lazy_itable_init=1,lazy_journal_init=1")}
MOUNT_OPTIONS = {"xfs": "loop", "ext4": "loop,noinit_itable"}
SHUTDOWN, WITHOUT_LOG = 0x8004587D, 2  # XFS_IOC_GOINGDOWN and its flag NOLOGFLUSH; ext4 has the same numbers


@dataclass(frozen=True, slots=True)
class Disk:
    """An image, and the directory beside it on which it is mounted."""

    lab_folder: Path
    name: str
    file_system: str

    @property
    def path(self) -> Path:
        return self.lab_folder.resolve() / FOLDER / self.name

    @property
    def image(self) -> Path:
        return self.path.with_name(f"{self.name}.img")


def find_disk_problem(file_system: str, say: Say) -> str:
    """Try a disk. Return the reason why this machine cannot have one, or ""."""
    if os.geteuid():
        return "loop disks need root"
    with tempfile.TemporaryDirectory() as folder:
        try:
            with lock_cache("disk-programs"):
                if missing := apt.missing_packages({f"mkfs.{file_system}": PACKAGES[file_system]}):
                    apt.install_packages(missing, say)
            create_disk(Disk(Path(folder), "trial", file_system))
        except LabError as error:
            return f"this machine has no loop disks of {file_system}: {error}"
        finally:
            remove_disks(Path(folder))
    return ""


def create_disk(disk: Disk) -> None:
    """Make an empty disk, and mount it."""
    disk.image.parent.mkdir(exist_ok=True)
    with disk.image.open("xb") as image:
        image.truncate(SIZE_BYTES)
    run_tool(f"mkfs.{disk.file_system}", "-q", *MKFS_OPTIONS[disk.file_system], str(disk.image))
    mount_disk(disk)
    with suppress(FileNotFoundError):
        (disk.path / "lost+found").rmdir()  # kubeadm wants an empty data directory


def mount_disk(disk: Disk) -> None:
    """Mount a disk. After a cut, that replays its log."""
    disk.path.mkdir(exist_ok=True)
    run_tool("mount", "-t", disk.file_system, "-o", MOUNT_OPTIONS[disk.file_system], str(disk.image), str(disk.path))


def sync_disk(disk: Disk) -> None:
    run_tool("sync", "--file-system", str(disk.path))


def shut_down_disk(disk: Disk) -> None:
    """Discard all that was not synced. Refuse every file system that is not on the disk's own image.

    The check and the call use one descriptor, so that no mount can change between them.
    """
    try:
        descriptor = os.open(disk.path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError as error:
        raise LabError(f"{disk.path} is not cut, because it cannot be opened: {error.strerror}") from error
    try:
        device = os.fstat(descriptor).st_dev
        if read_image_path(Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")) != disk.image:
            raise LabError(f"{disk.path} is not cut, because its file system is not on the lab's image {disk.image}")
        fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", WITHOUT_LOG))
    finally:
        os.close(descriptor)


def read_image_path(device: Path) -> Path | None:
    """Return the file behind a device of /sys; None unless it is a loop device in use."""
    try:
        return Path((device / "loop" / "backing_file").read_text().removesuffix("\n"))
    except OSError:
        return None


def remount_disk(disk: Disk) -> None:
    """Mount a disk that was shut down. The dead file system has to be gone first, or it would be mounted again."""
    unmount_path(disk.path)
    if not poll_until(lambda: disk.image not in list_loop_devices(disk.lab_folder).values(), RELEASE_S, 0.02):
        raise LabError(f"a process still uses {disk.path} after {RELEASE_S} s; end it, and take the lab down")
    mount_disk(disk)


def unmount_path(path: Path) -> None:
    """Unmount a disk. The removal of its directory also unmounts it in the namespaces that have copied the mount."""
    run_tool("umount", "--lazy", "--no-canonicalize", str(path))
    with suppress(OSError):
        path.rmdir()


def remove_disks(lab_folder: Path) -> None:
    """Unmount all disks of a lab, and free their loop devices, also after a run that was killed during a cut."""
    for path in reversed(list_mounts(lab_folder)):
        unmount_path(path)
    for device in list_loop_devices(lab_folder) if not has_freed_devices(lab_folder, 1) else ():
        with suppress(LabError):  # it may have freed itself meanwhile
            run_tool("losetup", "--detach", f"/dev/{device}")
    if not has_freed_devices(lab_folder, RELEASE_S):
        raise LabError(f"a process still uses a disk in {lab_folder / FOLDER}; end it, and take the lab down again")


def has_freed_devices(lab_folder: Path, deadline_s: float) -> bool:
    return poll_until(lambda: not list_loop_devices(lab_folder), deadline_s, 0.02)


def list_mounts(lab_folder: Path) -> list[Path]:
    """List the mounted disks of a lab. It reads the mount table, because a dead XFS refuses `stat`."""
    fields = (line.split(b" ")[4] for line in Path("/proc/self/mountinfo").read_bytes().splitlines())
    paths = (re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), each) for each in fields)
    folder = lab_folder.resolve() / FOLDER
    return [path for path in map(Path, map(os.fsdecode, paths)) if path.parent == folder]


def list_loop_devices(lab_folder: Path) -> dict[str, Path]:
    """Return the loop devices that have an image of a lab, each with that image."""
    images = {device.name: read_image_path(device) for device in Path("/sys/block").glob("loop*")}
    folder = lab_folder.resolve() / FOLDER
    return {name: image for name, image in images.items() if image and image.parent == folder}


def run_tool(*argv: str) -> None:
    try:
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
    except FileNotFoundError as error:
        raise LabError(f"{argv[0]} is not installed") from error
    if done.returncode:
        raise LabError(f"`{' '.join(argv)}` exited {done.returncode}: {done.stderr.strip()[-300:]}")
