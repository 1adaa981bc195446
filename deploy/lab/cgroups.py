"""Let the systemd of a lab's nodes enforce limits, as that of a machine does. A container's cgroups are read-only."""

from typing import TYPE_CHECKING

from deploy.lab.errors import LabError
from deploy.lab.lab import node_exec

if TYPE_CHECKING:
    from deploy.lab.lab import Lab

ENABLE_CGROUPS = """
for each in $(awk '$3 == "cgroup" { print $2 }' /proc/mounts); do mount -o remount,rw,bind "$each"; done
systemctl daemon-reexec
"""


def enable_cgroups(lab: Lab) -> None:
    for node in lab.nodes:
        code, output = node_exec(lab, node.name, ["sh", "-ec", ENABLE_CGROUPS])
        if code:
            raise LabError(f"the cgroups of {node.name} cannot be made writable: {output}")
