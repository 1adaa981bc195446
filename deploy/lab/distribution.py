"""A distribution in the lab: one unit runs etcd and the control plane."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from pathlib import Path

    from docker import DockerClient

    from deploy.lab.binaries import Recipe
    from deploy.lab.checks import Check
    from deploy.lab.machine import NodeFile
    from deploy.lab.process import Say
    from deploy.lab.spec import Lab, LabSpec, Node
    from deploy.lab.trust import Trust


@dataclass(frozen=True, slots=True)
class LabDistribution:
    """The parts of a lab that differ by its distribution. `lab.up` calls them in this order."""

    unit: str
    data_dir: str  # of etcd
    make_parts: Callable[[LabSpec, DockerClient, Say], str]  # fills the cache, and returns the node's image
    list_programs: Callable[[LabSpec], list[Path]]  # folders of the cache that a machine sees under /opt
    list_files: Callable[[Lab, Node, Trust], list[NodeFile]]  # of a server or an agent
    list_blank_files: Callable[[LabSpec], list[NodeFile]]  # of a spare machine
    set_up: Callable[[Lab], None]  # runs once, when all machines are on
    list_checks: Callable[[Lab], Iterable[Check]]  # beyond SSH, etcd and the control plane
    loopback_url: str = ""  # if etcd hears clients only there
    api_server: Recipe | None = (
        None  # for a sandbox, if the lab's own is too old; its folder has etcd and etcdutl too
    )
