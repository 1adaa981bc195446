"""Files of a node that this machine needs to reach etcd and the API server, and where they lie here."""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from quorate.cluster.discovery.node_survey import (
    ADMIN_KUBECONFIG,
    VisitedNode,
    find_installation,
    find_supervisor,
    list_client_credentials,
    list_client_urls,
)
from quorate.kubernetes.kubeconfig import parse_kubeconfig, replace_client_pair
from quorate.node.facts.certificates import Certificate
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.tls.leaf_renewal import PEM_BLOCK
from quorate.ports import Certificates
from quorate.remote.command import get_reference_path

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


# Decide whether the files of a node renew a credential that Quorate has copied from there.


@dataclass(frozen=True, slots=True)
class PemCredential:
    """The texts with which a client logs in, and checks the server."""

    authority: bytes
    certificate: bytes
    key: bytes = field(repr=False)


def locate_sources(references: Iterable[str], copies: Mapping[str, str]) -> dict[str, str]:
    """Return by reference the path on a node from which `init` has copied the file. `copies` is by local path.

    The directory of the copies may have been moved since, as for the system service.
    """
    by_ending = {PurePosixPath(local).parts[-2:]: source for local, source in copies.items()}
    endings = {each: PurePosixPath(get_reference_path(each)).parts[-2:] for each in references}
    return {reference: by_ending[ending] for reference, ending in endings.items() if ending in by_ending}


def choose_renewal(reader: Certificates, own: PemCredential, offered: PemCredential) -> PemCredential:
    """Take the parts that are ours with a later end. Those of another user or another authority are not."""
    if is_authority_renewed(reader, own.authority, offered.authority):
        own = replace(own, authority=offered.authority)
    old, new = (next(iter(read_certificates(reader, each.certificate)), None) for each in (own, offered))
    if not (old and new) or new.not_after <= old.not_after or list_common_names(new) != list_common_names(old):
        return own
    is_signed = reader.find_issuer(
        list_pem_blocks(offered.certificate)[0], list_pem_blocks(own.certificate + own.authority)
    )
    return replace(own, certificate=offered.certificate, key=offered.key) if is_signed else own


def is_authority_renewed(reader: Certificates, own: bytes, offered: bytes) -> bool:
    """Tell whether a file has an authority that ends later, and still has a key of ours.

    Without a common key, the node may belong to another cluster by now.
    """
    old, new = ([each for each in read_certificates(reader, text) if each.authority] for text in (own, offered))
    if {each.public_key for each in old}.isdisjoint(each.public_key for each in new):
        return False
    ends = {each.public_key: each.not_after for each in sorted(old, key=lambda each: each.not_after)}
    return any(each.not_after > ends.get(each.public_key, min(ends.values())) for each in new)


def list_pem_blocks(text: bytes) -> list[str]:
    return PEM_BLOCK.findall(text.decode(errors="replace"))


def read_certificates(reader: Certificates, text: bytes) -> list[Certificate]:
    return list(filter(None, map(reader.read, list_pem_blocks(text))))


def list_common_names(certificate: Certificate) -> list[str]:
    """List the user's names without the groups, which kubeadm has changed between versions."""
    return [part for part in certificate.subject.split(",") if part.startswith("CN=")]


def renew_kubeconfig(reader: Certificates, own: bytes, offered: bytes) -> bytes:
    """Renew the certificates inside a kubeconfig, and keep its address. ValueError if a kubeconfig is invalid."""
    old, new = (
        PemCredential(each.authority.data, each.certificate.data, each.key.data)
        for each in map(parse_kubeconfig, (own, offered))
    )
    if (chosen := choose_renewal(reader, old, new)).authority != old.authority:
        own = own.replace(base64.b64encode(old.authority), base64.b64encode(chosen.authority))
    return own if chosen.certificate == old.certificate else replace_client_pair(own, chosen.certificate, chosen.key)
