"""Derive the inventory entry of new machines from the entry of a lost cluster, which its bundle has."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit

from quorate.inventory.distributions import API_PORT
from quorate.inventory.machines import Member, bracket_ipv6, is_loopback_url
from quorate.inventory.models import Cluster
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.restore.site.addresses import choose_templates, get_kind
from quorate.restore.site.bundle_contents import BundleContents


@dataclass(frozen=True, slots=True)
class BlankMachine:
    """A new machine. Quorate logs in at `host`, and peers and clients reach it at `address`."""

    name: str
    host: str
    address: str


def list_usable_addresses(host: str, own_addresses: Collection[str], old: Cluster) -> tuple[str, ...]:
    """List the addresses that a machine may have in the cluster. Its SSH address comes first, if it can serve.

    A program cannot listen at an address that its machine lacks, and some flags take no host name. If the old peers
    had a network of their own, the SSH address may be a public one, so the others are listed too.
    """
    old_host, old_peer_host = old.members[0].host, urlsplit(old.members[0].peer_urls[0]).hostname or ""
    old_kind, is_own = get_kind(old_peer_host), normalize_address(host) in own_addresses
    had_peer_network = old_kind == get_kind(old_host) != "name" and old_host != old_peer_host
    if (is_own and not had_peer_network) or old_kind == get_kind(host) == "name":
        return (host,)
    wanted_kind = "IPv4" if old_kind == "name" else old_kind
    parsed = sorted(ip_address(each) for each in own_addresses if get_kind(each) == wanted_kind)
    usable = [str(each) for each in parsed if not (each.is_loopback or each.is_link_local)]
    return tuple(dict.fromkeys((host, *usable) if is_own else usable)) or (host,)


def build_members(bundle: BundleContents, machines: Sequence[BlankMachine]) -> tuple[Member, ...]:
    """Give each machine the URLs of the old member whose files it gets, with its own address."""
    old_members = {each.name: each for each in bundle.settings.members}
    templates = choose_templates(bundle.nodes, [each.name for each in machines])
    return tuple(
        Member(
            name=each.name,
            host=each.host,
            peer_urls=move_urls(old_members[templates[each.name]].peer_urls, each.address),
            client_urls=move_urls(old_members[templates[each.name]].client_urls, each.address),
        )
        for each in machines
    )


def move_urls(urls: tuple[str, ...], address: str) -> tuple[str, ...]:
    moved = (url if is_loopback_url(url) else move_url(url, address) for url in urls)
    return tuple(dict.fromkeys(moved))


def move_url(url: str, address: str) -> str:
    parts = urlsplit(url)
    return f"{parts.scheme}://{bracket_ipv6(address)}" + (f":{parts.port}" if parts.port else "")


def has_own_api_servers(settings: Cluster) -> bool:
    """Tell whether API servers run on the members' machines."""
    is_beside = any(each.role == API_SERVER_PROGRAM for each in settings.control_plane)
    return bool(settings.kubernetes and (is_beside or settings.distribution))


def build_api_urls(bundle: BundleContents, machines: Sequence[BlankMachine]) -> tuple[str, ...]:
    """Build a URL for each machine. The old URLs may be those of a load balancer, with another port."""
    old = bundle.settings
    old_hosts = {host for member in old.members for host in member.hosts}
    old_urls = map(urlsplit, old.kubernetes.api_urls if old.kubernetes else ())
    flags = next(iter(bundle.nodes.values())).flags.get(API_SERVER_PROGRAM, {})
    port = flags.get("secure-port") or next((url.port for url in old_urls if url.hostname in old_hosts), API_PORT)
    return tuple(f"https://{bracket_ipv6(each.address)}:{port}" for each in machines)


def build_new_entry(
    bundle: BundleContents, machines: Sequence[BlankMachine], *, tls: Sequence[str], kubeconfig: str
) -> dict[str, Any]:
    """Return the old entry with the new machines, and without what `list_left_out_fields` names.

    `tls` and `kubeconfig` are the references to Quorate's own credentials.
    """
    old = bundle.settings
    entry = old.model_dump(exclude_unset=True, exclude_none=True)
    entry["members"] = [each.model_dump(exclude_unset=True) for each in build_members(bundle, machines)]
    if old.etcd.tls:
        entry["etcd"]["tls"] = dict(zip(("ca", "cert", "key"), tls, strict=True))
    if old.kubernetes:
        entry["kubernetes"] |= {"kubeconfig": kubeconfig, "api_urls": build_api_urls(bundle, machines)}
    for path in list_left_out_fields(old):
        section, _, name = path.rpartition(".")
        (entry[section] if section else entry).pop(name)
    return entry


def list_left_out_fields(old: Cluster) -> Iterator[str]:
    """List the fields that name other machines, stores or files of the lost site."""
    has_sandbox_machine = old.sandbox and not old.sandbox.on_member
    values: Mapping[str, object] = {
        "etcd.programs": old.etcd.programs,
        "kubernetes.api_servers": old.api_servers,
        "kubernetes": old.kubernetes and not (old.control_plane or has_own_api_servers(old)),
        "backup.copies": old.backup.copies,
        "backup.restore_within": has_sandbox_machine and old.backup.restore_within,
        "sandbox": has_sandbox_machine,
        "drills": old.drills,
    }
    return (path for path, value in values.items() if value)
