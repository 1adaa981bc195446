"""How a distribution is installed on a node: its unit, its directory, its API port and its kubeconfig."""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace

from quorate.etcd.members import ListedMember, rename_members
from quorate.inventory.distributions import (
    API_PORT,
    DISTRIBUTIONS,
    Distribution,
    DistributionFiles,
    find_unit_distribution,
    locate_files,
    move_path,
)
from quorate.node.distributions.server_state import ReadOutput, ServerState, read_k0s_ports
from quorate.node.distributions.start_checks import list_restore_obstacles
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.remote.command import Command

# A node has one of these even if the distribution's `data-dir` was moved.
HINT_PATHS = ("/etc/rancher", "/etc/k0s", "/run/k0s")
UNITS_PROBE = Probe(units=(*(each.unit for each in DISTRIBUTIONS if each.unit), "k3s-*.service"))
RANDOM_ENDING = re.compile(r"-[0-9a-f]{8}$")


@dataclass(frozen=True, slots=True)
class Installation:
    """A distribution with the unit and the paths that it has on one node."""

    distribution: Distribution
    kubeconfig: str = ""
    api_port: int = API_PORT  # 0 on a server that runs no API server
    node_name: str = ""  # "" if it is unknown
    restore_obstacles: tuple[str, ...] = ()
    snapshot_dir: str = ""  # of the distribution's own snapshots
    is_etcd_member: bool = False  # its settings make it a member of an embedded etcd
    node_ip: str = ""  # "" if the settings name none

    @property
    def files(self) -> DistributionFiles:
        return locate_files(self.distribution.id, self.distribution.data_dir)

    @property
    def paths(self) -> tuple[str, ...]:
        own = self.distribution
        return tuple(filter(None, (own.mark, own.data_dir, own.member_dir, own.sqlite_file, self.kubeconfig)))

    def remove_random_endings(self, rows: tuple[ListedMember, ...]) -> tuple[ListedMember, ...]:
        """Name members after their nodes. K3s and RKE2 add an ending, which changes whenever a member joins."""
        names = {row: RANDOM_ENDING.sub("", row.name) for row in rows if self.files.etcd_config}
        counts = Counter(names.values())
        return rename_members(
            rows, ((url, name) for row, name in names.items() if counts[name] == 1 for url in row.peer_urls)
        )


def build_installation(usual: Distribution, *, unit: str = "", root: str = "") -> Installation:
    """Build the installation with another unit or another `data-dir` than the usual ones."""
    files = locate_files(usual.id, usual.data_dir)

    def move(path: str) -> str:
        return move_path(path, files.root, root.rstrip("/") or files.root)

    moved = replace(
        usual,
        unit=unit or usual.unit,
        mark=move(usual.mark),
        data_dir=move(usual.data_dir),
        files=tuple((move(ca), move(cert), move(key)) for ca, cert, key in usual.files),
    )
    return Installation(moved, move(files.kubeconfig))


def may_have_distribution(node: NodeState) -> bool:
    return any(node.has(*HINT_PATHS, *(each.mark for each in DISTRIBUTIONS)))


def list_server_units(node: NodeState, chosen: str) -> Iterator[tuple[Distribution, UnitState]]:
    """List the units of servers: the one that a person chose first, then those that run."""
    for unit in sorted(node.units.values(), key=lambda each: (each.unit != chosen, each.gone, each.unit)):
        usual = find_unit_distribution(unit.unit)
        if usual and unit.load == "loaded" and "agent" not in unit.argv[1:2]:
            yield usual, unit


def read_k0s_installation(usual: Distribution, unit: UnitState, read: ReadOutput) -> Installation:
    """Read the installation of k0s, whose `data-dir` can only be an argument of its unit."""
    root = parse_arguments(unit.argv).get("data-dir", "")
    found = build_installation(usual, unit=unit.unit, root=root if root.startswith("/") else "")
    return replace(found, api_port=read_k0s_ports(read, unit).get("port", API_PORT))


def read_server_installation(usual: Distribution, unit: str, server: ServerState) -> Installation:
    """Read the installation from the settings of a K3s or RKE2 server."""
    settings = server.settings
    found = build_installation(usual, unit=unit, root=settings.get_path("data-dir"))
    port = settings.get_value("https-listen-port")
    return replace(
        found,
        kubeconfig=settings.get_path("write-kubeconfig") or found.kubeconfig,
        api_port=0 if settings.is_enabled("disable-apiserver") else int(port) if port.isdecimal() else API_PORT,
        node_name=server.node_name,
        restore_obstacles=tuple(list_restore_obstacles(server)),
        snapshot_dir=settings.get_path("etcd-snapshot-dir") or f"{found.distribution.mark}/snapshots",
        is_etcd_member=bool(settings.is_enabled("cluster-init") or settings.get_value("server"))
        and not (settings.get_value("datastore-endpoint") or settings.is_enabled("disable-etcd")),
        node_ip=settings.get_value("node-ip").partition(",")[0],
    )


def build_newest_snapshot_query(directory: str) -> Command:
    """Print the name of the newest snapshot that is not compressed; nothing if there is none."""
    return Command(("sh", "-c", 'ls -t -- "$0" 2>/dev/null | grep -v "[.]zip$" | head -n 1', directory))
