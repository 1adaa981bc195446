"""What makes a restore go back. An obstacle is laid on a node's disk from outside, and outlasts a loss of power."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from deploy.lab.disks import run_tool
from deploy.lab.machine import DATA_MOUNT
from deploy.lab.power import get_node_disks
from deploy.lab.supervised import get_supervisor
from deploy.lab.units import ETCD_PKI, KUBE_PKI
from tests.tools.robustness.machine_cases import ROLLBACK, UNDO

if TYPE_CHECKING:
    from collections.abc import Callable

    from deploy.lab.spec import Lab, Node


@dataclass(frozen=True, slots=True)
class Obstacle:
    lay: Callable[[Lab, Node], None]
    remove: Callable[[Lab, Node], None]


def set_immutable(attribute: str, lab: Lab, node: Node) -> None:
    """The swap cannot rename an immutable directory. etcd writes only in directories below it."""
    live = get_node_disks(lab.spec, node)[1].path / Path(get_supervisor(lab.spec).data_dir).relative_to(DATA_MOUNT)
    live = live / "member" if live.is_mount() else live
    run_tool("chattr", attribute, str(live))
    run_tool("sync", str(live))


def rename_peer_key(old: str, new: str, lab: Lab, node: Node) -> None:
    """Without its key etcd cannot start, but it runs on."""
    pki = f"{KUBE_PKI}/etcd" if lab.spec.control_plane == "static-pods" else ETCD_PKI
    folder = get_node_disks(lab.spec, node)[0].path / pki.lstrip("/")
    (folder / old).rename(folder / new)
    run_tool("sync", str(folder))


OBSTACLES = {
    UNDO: Obstacle(partial(set_immutable, "+i"), partial(set_immutable, "-i")),
    ROLLBACK: Obstacle(partial(rename_peer_key, "peer.key", "away"), partial(rename_peer_key, "away", "peer.key")),
}
