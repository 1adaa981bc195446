"""The checks of a new server of K3s, for the gates in `gates.py`. Each lists what it has found."""

import re
from collections.abc import Collection, Iterator

from quorate.distributions.server_settings import ServerSettings
from quorate.distributions.start_checks import list_settings_problems
from quorate.distributions.stored_nodes import ETCD_ROLE, StoredNode
from quorate.engine.site_move import SiteMachine, SiteMove
from quorate.node.controllers.controller_hold import HOLD_SETTINGS
from quorate.node.facts.certificates import normalize_address
from quorate.site.addresses import get_kind
from quorate.site.server_files import get_peer_host

OWN_ADDRESS_SETTINGS = ("node-ip", "bind-address")
# These may name an address in front of the machine, which it does not have itself.
OUTER_ADDRESS_SETTINGS = ("node-external-ip", "advertise-address")
ANY_ADDRESS = frozenset({"0.0.0.0", "::"})  # noqa: S104 - only compared
MINOR_VERSION = re.compile(r"\bv(\d+\.\d+)\.")


def list_server_misfits(settings: ServerSettings, own: SiteMachine, move: SiteMove) -> Iterator[str]:
    """List why the server would not be the member that the inventory describes, or would start its controllers."""
    peer_host, node_ip = get_peer_host(own), settings.get_value("node-ip").partition(",")[0].strip()
    if not normalize_address(peer_host):
        yield f"its peer URL has the name {peer_host}, but {settings.program} uses only an IP address there"
    # If node-ip is a list with an IPv4 and an IPv6 address, `settings` keeps only the last one.
    # So it is compared only if it has the IP version of the peer URL.
    elif get_kind(node_ip) == get_kind(peer_host) and normalize_address(node_ip) != normalize_address(peer_host):
        yield f"node-ip would be {node_ip}, but its peer URL has {peer_host}"
    if (node_name := settings.get_value("node-name").lower()) not in {"", own.node_name}:
        yield f"node-name would stay {node_name}, because Quorate cannot replace it in the old files"
    if twins := [each.name for each in move.new if each.node_name == own.node_name and each != own]:
        yield f"its Node would have the name {own.node_name}, as that of {', '.join(twins)}"
    if not any(list_settings_problems(settings)):
        for name in HOLD_SETTINGS:
            if not settings.is_enabled(name):
                yield f"{name} is false in {settings.get_setting(name).source}, so the controllers cannot be held"


def list_foreign_settings(settings: ServerSettings, own: SiteMachine, addresses: Collection[str]) -> Iterator[str]:
    """List the addresses in the settings that the machine does not have."""
    for name in (*OWN_ADDRESS_SETTINGS, *OUTER_ADDRESS_SETTINGS):
        allowed_addresses = {*addresses, *ANY_ADDRESS, *(own.hosts if name in OUTER_ADDRESS_SETTINGS else ())}
        for address in filter(None, map(normalize_address, settings.get_value(name).replace(",", " ").split())):
            if address not in allowed_addresses:
                yield f"{own.name} does not have the address {address}, which {settings.program} would get as {name}"


def list_interface_paths(settings: ServerSettings) -> tuple[str, ...]:
    """List the path of the network interface without which the server ends at its start."""
    name = settings.get_value("flannel-iface")
    return (f"/sys/class/net/{name}",) if name and settings.get_value("flannel-backend") != "none" else ()


def list_missing_interfaces(settings: ServerSettings, own: SiteMachine, paths: Collection[str]) -> Iterator[str]:
    if any(path not in paths for path in list_interface_paths(settings)):
        name = settings.get_value("flannel-iface")
        yield f"{own.name} does not have the interface {name}, which {settings.program} would get as flannel-iface"


def list_other_versions(program: str, printed: str, nodes: Collection[StoredNode]) -> Iterator[str]:
    """Compare the output of `--version` with the minor versions of the servers in the data."""
    servers = (MINOR_VERSION.search(each.kubelet_version) for each in nodes if ETCD_ROLE in each.labels)
    stored, installed = sorted({found[1] for found in servers if found}), MINOR_VERSION.search(printed)
    if stored and installed and installed[1] not in stored:
        yield f"{program} {' or '.join(stored)}, which has written the data (it has {installed[1]})"
