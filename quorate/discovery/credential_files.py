"""Files of a node that this machine needs to reach etcd and the API server, and where they lie here."""

from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.discovery.node_survey import (
    ADMIN_KUBECONFIG,
    VisitedNode,
    find_installation,
    find_supervisor,
    list_client_credentials,
    list_client_urls,
)
from quorate.node.facts.processes import API_SERVER_PROGRAM

TLS_FILES = ("ca.crt", "client.crt", "client.key")  # their names on this machine
KUBECONFIG_FILE = "admin.kubeconfig"


@dataclass(frozen=True, slots=True)
class DraftValue:
    """A value of the inventory that cannot be read from a node, with its source or the decision to make."""

    value: str
    source: str = ""
    decide: str = ""


@dataclass(frozen=True, slots=True)
class FileCopy:
    """A file of a node that this machine needs, and its name here."""

    host: str
    path: str
    name: str
    used_by: str = ""

    def __str__(self) -> str:
        return f"{self.host}:{self.path}" + (f", which {self.used_by} uses" if self.used_by else "")


def list_tls_copies(met: tuple[VisitedNode, ...]) -> tuple[FileCopy, ...]:
    """Return copies of the files that gave access to etcd, else of the most likely ones.

    There are none if clients need no certificate.
    """
    found = (
        *(each.credential for each in met),
        *(first for each in met for first in list_client_credentials(each)[:1]),
    )
    best = next((each for each in found if each), None)
    if best is None or not has_tls(met):
        return ()
    return tuple(
        FileCopy(best.host, path, name, best.used_by) for path, name in zip(best.files, TLS_FILES, strict=True)
    )


def has_tls(met: tuple[VisitedNode, ...]) -> bool:
    return any(each.there and urlsplit(list_client_urls(each)[0]).scheme == "https" for each in met)


def list_kubeconfig_copies(met: tuple[VisitedNode, ...]) -> tuple[FileCopy, ...]:
    """Return a copy of the administrator's kubeconfig of kubeadm or a distribution, if a node has it."""
    paths = ((each, get_kubeconfig_path(each)) for each in met)
    there = ((each.host, path) for each, path in paths if each.there and path in each.there.paths)
    return tuple(FileCopy(host, path, KUBECONFIG_FILE) for host, path in there)[:1]


def get_kubeconfig_path(met: VisitedNode) -> str:
    """Return where the node should have the kubeconfig of its API server; "" if it runs none that Quorate knows."""
    if installation := find_installation(met):
        return installation.kubeconfig
    return ADMIN_KUBECONFIG if find_supervisor(met, API_SERVER_PROGRAM) else ""


def lacks_kubeconfig(met: tuple[VisitedNode, ...]) -> bool:
    """Whether the inventory of these nodes needs a kubeconfig, and none of them has one."""
    return any(map(get_kubeconfig_path, met)) and not list_kubeconfig_copies(met)


def build_file_reference(copy: FileCopy, folder: str, *, fetched: bool, doubt: str = "") -> DraftValue:
    """Build a reference to a copied file, or to a file that a person must copy."""
    value = f"file:{folder}/{copy.name}"
    done = f"Copied from {copy}.{doubt}"
    return (
        DraftValue(value, done, done if doubt else "")
        if fetched
        else DraftValue(value, decide=f"Copy this file from {copy}.{doubt}")
    )


def build_tls_values(
    met: tuple[VisitedNode, ...], folder: str, *, fetched: bool
) -> tuple[DraftValue, DraftValue, DraftValue]:
    doubt = "" if any(each.credential for each in met) else " It is not tested, because no member answered."
    ca, cert, key = [
        build_file_reference(each, folder, fetched=fetched, doubt=doubt) for each in list_tls_copies(met)
    ] or [
        DraftValue(
            f"file:{folder}/{name}", decide="Name etcd's CA, a client certificate and its key. None were found."
        )
        for name in TLS_FILES
    ]
    return ca, cert, key


def build_kubeconfig_value(met: tuple[VisitedNode, ...], folder: str, *, fetched: bool) -> DraftValue:
    found = [build_file_reference(each, folder, fetched=fetched) for each in list_kubeconfig_copies(met)]
    missing = DraftValue(
        f"file:{folder}/{KUBECONFIG_FILE}",
        decide="Put an administrator's kubeconfig at this path. Until then, a restore is refused.",
    )
    return found[0] if found else missing
