"""Decide whether the files of a node renew a credential that Quorate has copied from there."""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath

from quorate.kubernetes.kubeconfig import parse_kubeconfig, replace_client_pair
from quorate.node.facts.certificates import Certificate
from quorate.node.tls.authority_files import PEM_BLOCK
from quorate.ports import Certificates
from quorate.remote.command import get_reference_path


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
