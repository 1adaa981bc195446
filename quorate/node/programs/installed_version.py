"""Read which version of etcd a node would start, while none runs."""

import re

from quorate.inventory.distribution_files import locate_files
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.facts.unit_command import is_program
from quorate.node.programs.restore_tool import get_etcd_image, parse_image_version
from quorate.remote.command import Command

# K3s prints no version of etcd, but a Go program lists its modules. A release unpacks that program below `data`.
_K3S_SCRIPT = (
    'for f in "$0"/data/current/bin/k3s "$(command -v k3s)"; do '
    "LC_ALL=C grep -a -o -m 1 'k3s-io/etcd/server/v3[[:space:]@]v[0-9.]*' -- \"$f\" 2>/dev/null && break; done; true"
)


def get_image_version(cluster: Cluster, node: NodeState) -> str:
    """Return the version in the tag of etcd's static pod; "" if there is none."""
    return parse_image_version(get_etcd_image(cluster.etcd, node))


def build_version_query(cluster: Cluster, node: NodeState) -> Command | None:
    """Build a command that prints the version; None if the node has no program that tells it."""
    files = locate_files(cluster.distribution, cluster.etcd.data_dir)
    if cluster.distribution == "k3s":
        return Command(("sh", "-c", _K3S_SCRIPT, files.root))
    unit = node.units.get(cluster.etcd.process)
    program = files.etcd_program or (unit.argv[0] if unit and unit.argv else "")
    return Command((program, "--version")) if program and is_program(program, ("etcd",)) else None


def parse_etcd_version(text: str) -> str:
    """Parse the first version of etcd in the output of that command, or in the name of an archive; "" if none."""
    found = re.search(r"(?<![\d.])3\.\d+\.\d+", text)
    return found[0] if found else ""
