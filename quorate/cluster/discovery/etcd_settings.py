"""Draft the `etcd` section of an inventory: what runs it, its directories, its restore tool."""

import re
from collections.abc import Callable
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.cluster.discovery.credential_files import DraftValue
from quorate.cluster.discovery.node_survey import (
    NO_SUPERVISOR,
    VisitedNode,
    find_distribution,
    find_supervisor,
    list_client_urls,
)
from quorate.common.errors import Refusal
from quorate.etcd.members import EtcdStatus, get_minor_version, parse_version
from quorate.inventory.distributions import Distribution
from quorate.inventory.writer import InventoryEntry
from quorate.node.facts.processes import ETCD_PROGRAM
from quorate.node.programs.restore_tool import get_image_tool_version
from quorate.node.supervision.supervised_processes import get_process

TlsValues = tuple[DraftValue, DraftValue, DraftValue]  # ca, cert, key
DEFAULT_TOOL = "/usr/local/bin/etcdutl"
STORED_TOOL_ENTRY = InventoryEntry(
    "restore_tool", DEFAULT_TOOL, source="It is not installed. A restore takes it from the store."
)


def build_managed_etcd_entries(
    files: TlsValues, own: Distribution, known: tuple[VisitedNode, ...], programs_directory: str
) -> tuple[InventoryEntry, ...]:
    """Build the etcd section for a distribution, whose unit runs etcd together with the control plane."""
    servers = tuple(each for each in known if find_distribution(each))
    unit = require_one_value(f"the unit of {own.title}", servers, lambda each: (find_distribution(each) or own).unit)
    data_dir = require_one_value("data_dir", servers, lambda each: (find_distribution(each) or own).data_dir)
    names = ("ca", "cert", "key")
    tls = tuple(InventoryEntry(n, v.value, v.source, v.decide) for n, v in zip(names, files, strict=True))
    reason = f"{own.title} has no etcdutl, which a restore needs. `quorate fetch-etcd` puts etcd's programs here."
    tool = find_own_restore_tool(servers) or InventoryEntry("programs", programs_directory, source=reason)
    return (
        *((InventoryEntry("unit", unit, "This runs etcd and the control plane."),) if unit else ()),
        InventoryEntry("data_dir", data_dir),
        *((tool,) if "restore" in own.runbooks else ()),
        InventoryEntry("tls", fields=tls),
    )


def build_etcd_entries(
    files: TlsValues, known: tuple[VisitedNode, ...], *, has_stored_tool: bool
) -> tuple[InventoryEntry, ...]:
    keeper = require_one_value(
        "the unit or manifest of etcd", known, lambda each: find_supervisor(each, ETCD_PROGRAM)
    )
    scheme = require_one_value(
        "the scheme of the client URLs", known, lambda each: urlsplit(list_client_urls(each)[0]).scheme
    )
    names = ("ca", "cert", "key")
    tls = tuple(InventoryEntry(n, v.value, v.source, v.decide) for n, v in zip(names, files, strict=True))
    return (
        build_process_entry(
            keeper, "A restore needs this unit." if known[0].chosen == NO_SUPERVISOR else "This runs etcd."
        ),
        InventoryEntry(
            "data_dir", require_one_value("data_dir", known, find_data_dir), source="Read from --data-dir."
        ),
        *(
            (InventoryEntry("wal_dir", wal, source="Read from --wal-dir."),)
            if (wal := require_one_value("wal_dir", known, find_wal_dir))
            else ()
        ),
        find_own_restore_tool(known) or (STORED_TOOL_ENTRY if has_stored_tool else build_missing_tool_entry(known)),
        *((InventoryEntry("tls", fields=tls),) if scheme == "https" else ()),
    )


def require_one_value(what: str, known: tuple[VisitedNode, ...], ask: Callable[[VisitedNode], str]) -> str:
    """Return the value that all nodes have in common: the inventory has one per cluster."""
    said: dict[str, list[str]] = {}
    for each in known:
        said.setdefault(ask(each), []).append(each.name)
    if len(said) > 1:
        differing = "; ".join(f"{value or 'none'} on {', '.join(names)}" for value, names in sorted(said.items()))
        raise Refusal(
            f"the nodes differ in {what}: {differing}. The inventory has one value for all nodes: make them equal"
        )
    return next(iter(said))


def find_data_dir(met: VisitedNode) -> str:
    """Return the path on the node. A relative path is resolved in the working directory of its process."""
    unit = met.unit(ETCD_PROGRAM)
    if found := unit.data_dir if unit else "":
        return found
    path = met.flags.get("data-dir", "")
    if not path and unit and not unit.whole:
        raise Refusal(
            f"{met.host}: the data directory cannot be read from {find_supervisor(met, ETCD_PROGRAM)}, and etcd "
            "does not run"
        )
    raise Refusal(
        f"{met.host}: the data directory {path or f'{met.name}.etcd'} is relative to a process that does not run"
    )


def find_wal_dir(met: VisitedNode) -> str:
    """Return the WAL directory if etcd has one in its flags, else ""."""
    unit, path = met.unit(ETCD_PROGRAM), met.flags.get("wal-dir", "")
    return unit.directory(path) or path if unit and path else ""


def get_etcd_version(known: tuple[VisitedNode, ...]) -> str:
    return next((each.etcd.version for each in known if isinstance(each.etcd, EtcdStatus)), "")


def find_own_restore_tool(known: tuple[VisitedNode, ...]) -> InventoryEntry | None:
    """Find the first restore tool that all nodes have and that fits the running version."""
    version = get_etcd_version(known)
    for path in known[0].there.tools if known[0].there else ():
        if all(each.there and is_tool_compatible(path, each.there.tools.get(path, ""), version) for each in known):
            return InventoryEntry("restore_tool", path, source="Found on every node.")
    if all(
        get_minor_version(find_image_tool_version(each))
        == get_minor_version(version or find_image_tool_version(each))
        != ""
        for each in known
    ):
        return InventoryEntry(
            "restore_tool", DEFAULT_TOOL, source="It is not installed. A restore copies it from etcd's image."
        )
    return None


def build_missing_tool_entry(known: tuple[VisitedNode, ...]) -> InventoryEntry:
    version = get_etcd_version(known)
    where = {path: None for each in known if each.there for path in each.there.tools}
    found = f"{', '.join(where)} is missing on a node or has another version" if where else "None was found"
    wanted = f"the etcdutl of etcd {get_minor_version(version) or '(its version)'}"
    return InventoryEntry(
        "restore_tool",
        DEFAULT_TOOL,
        decide=f"Install {wanted} at this path on every node, unless `quorate fetch-etcd` has run. {found}.",
    )


def find_image_tool_version(met: VisitedNode) -> str:
    """Return the version of the restore tool in the image of etcd's static pod; "" if there is none."""
    manifest = met.manifest(ETCD_PROGRAM)
    return (
        get_image_tool_version(manifest.image)
        if manifest and met.there and manifest.image in met.there.images
        else ""
    )


def is_tool_compatible(path: str, tool: str, etcd: str) -> bool:
    """Whether a tool can restore this version. Before 3.5 there is only etcdctl; the one of 3.5 can still restore."""
    if not re.match(r"\d+\.\d+", tool) or (etcd and get_minor_version(tool) != get_minor_version(etcd)):
        return False
    return PurePosixPath(path).name == "etcdutl" or parse_version(tool) < (3, 6, 0)


def build_process_entry(keeper: str, source: str = "") -> InventoryEntry:
    return InventoryEntry(get_process(keeper).inventory_key, keeper, source)
