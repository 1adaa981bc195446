"""The machines of a lab on loop disks, and the loss of their power.

A node has two disks. With one, the syncs of etcd would also commit all that Quorate writes there.
Quorate's machine is one disk with the inventory, its keys and the state directory, and the processes that use them.
"""

import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.age import OURS
from deploy.lab.disks import Disk, create_disk, remount_disk, shut_down_disk, sync_disk
from deploy.lab.errors import LabError
from deploy.lab.machine import DATA_MOUNT
from deploy.lab.node_access import get_container
from deploy.lab.spec import LABEL, QUORATE_DISK

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from docker import DockerClient

    from deploy.lab.spec import Lab, LabSpec, Node

SYSTEM_PATHS = ("/etc", "/var/lib", "/usr/local", "/usr/lib/systemd/system")  # all that Quorate changes on a node
COPY_SYSTEM = f'for disk in /disks/*; do cp -a --parents {" ".join(SYSTEM_PATHS)} "$disk"; done'
KEY_PATHS = ("ssh", "pki", "s3/access_key", "s3/secret_key", OURS, "admin.kubeconfig")  # the inventory names them
PATH_OPTIONS = (b"--config", b"--db-filename")  # of Quorate and of its Temporal server


def get_node_disks(spec: LabSpec, node: Node) -> tuple[Disk, Disk]:
    """Return the disk of the system, and that of etcd's data."""
    return get_disk(spec, f"{node.name}-system"), get_disk(spec, f"{node.name}-data")


def get_quorate_disk(spec: LabSpec) -> Disk:
    return get_disk(spec, QUORATE_DISK)


def get_disk(spec: LabSpec, name: str) -> Disk:
    if not spec.disks:
        raise LabError(
            f"{spec.name} has no disks that can lose their power: bring it up with DISKS=xfs or DISKS=ext4"
        )
    return Disk(spec.folder, name, spec.disks)


def create_node_disks(spec: LabSpec, nodes: Sequence[Node], client: DockerClient, image: str) -> None:
    """Make the disks of machines that have not booted yet, with the files of their image."""
    pairs = [get_node_disks(spec, node) for node in nodes]
    with ThreadPoolExecutor() as pool:
        list(pool.map(create_disk, (disk for pair in pairs for disk in pair)))
    for _, data in pairs:
        data.path.chmod(0o700)
    volumes = [f"{system.path}:/disks/{system.name}" for system, _ in pairs]
    client.containers.run(
        image,
        ["sh", "-ec", COPY_SYSTEM],
        volumes=volumes,
        labels={LABEL: spec.name},
        network_mode="none",
        remove=True,
    )


def list_node_mounts(spec: LabSpec, node: Node) -> dict[Path, str]:
    """Return the directories on a node's disks, each with its path on the node."""
    if not spec.disks:
        return {}
    system, data = get_node_disks(spec, node)
    return {**{system.path / path.lstrip("/"): path for path in SYSTEM_PATHS}, data.path: DATA_MOUNT}


def move_quorate_to_disk(lab: Lab) -> Lab:
    """Move the inventory to a disk, with copies of its keys. The store and the lab's own files stay outside."""
    disk, former = get_quorate_disk(lab.spec), Path(lab.config)
    create_disk(disk)
    disk.path.chmod(0o700)
    for name in KEY_PATHS:
        if (source := lab.folder / name).exists():
            (disk.path / name).parent.mkdir(exist_ok=True)
            (shutil.copytree if source.is_dir() else shutil.copy)(source, disk.path / name)
    config = disk.path / former.name
    config.write_text(former.read_text().replace(f"{lab.folder}/", f"{disk.path}/"))
    former.unlink()
    return replace(lab, config=str(config))


def sync_disks(lab: Lab) -> None:
    """Make all that was written so far last, as it does on machines that were installed long ago."""
    for disk in (*list_disks(lab, lab.machines), get_quorate_disk(lab.spec)):
        sync_disk(disk)


def list_disks(lab: Lab, nodes: Iterable[Node]) -> list[Disk]:
    return [disk for node in nodes for disk in get_node_disks(lab.spec, node)]


def cut_nodes(lab: Lab, nodes: Sequence[Node]) -> None:
    """Cut the power of running nodes at one moment, and leave them off.

    They are frozen first, so that no process sees its disk fail. They are killed last, because the end of a
    container syncs the disk beneath the pods that it had.
    """
    disks, containers = list_disks(lab, nodes), [get_container(lab, node) for node in nodes]
    if off := [each.name for each in containers if each.status != "running"]:
        raise LabError(f"{', '.join(off)} does not run; `start-node` it first")
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda each: each.pause(), containers))
        try:
            list(pool.map(shut_down_disk, disks))
        finally:
            list(pool.map(lambda each: each.kill(), containers))
        list(pool.map(remount_disk, disks))


def cut_quorate(lab: Lab) -> None:
    """Cut the power of Quorate's machine. Afterwards its disk is mounted again, and no daemon runs."""
    disk = get_quorate_disk(lab.spec)
    frozen = signal_quorate(disk, signal.SIGSTOP)
    try:
        shut_down_disk(disk)
    finally:
        send_signal(frozen, signal.SIGKILL)
        signal_quorate(disk, signal.SIGKILL)  # those that have begun meanwhile
    remount_disk(disk)


def end_quorate(lab_folder: Path) -> None:
    """Kill what still runs on Quorate's machine, if the lab has one: it would keep its disk in use."""
    signal_quorate(Disk(lab_folder, QUORATE_DISK, ""), signal.SIGKILL)


def signal_quorate(disk: Disk, number: signal.Signals) -> list[int]:
    """Signal the commands, the daemon and the Temporal server whose files are on the disk, and their children."""
    parents, found = dict[int, int](), list[int]()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            words = (process / "cmdline").read_bytes().split(b"\0")
            parents[int(process.name)] = int((process / "stat").read_text().rpartition(")")[2].split()[1])
            paths = (words[at + 1] for at, word in enumerate(words[:-1]) if word in PATH_OPTIONS)
            if any(Path(os.fsdecode(path)).is_relative_to(disk.path) for path in paths):
                found.append(int(process.name))
    for pid in found:  # the list grows by the children
        found += [child for child, parent in parents.items() if parent == pid and child not in found]
    send_signal(found, number)
    return found


def send_signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
