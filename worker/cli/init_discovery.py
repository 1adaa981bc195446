"""The work of `quorate init`: pin host keys, query nodes, copy files if requested, write the inventory."""

import json
import os
import secrets
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from activities.adapters.known_hosts_files import read_known_hosts
from activities.cluster.discovery import format_node_reference
from activities.cluster.queries import PARALLEL, try_asking
from activities.private_directory import make_private_directory
from quorate.discovery.credential_files import (
    KUBECONFIG_FILE,
    TLS_FILES,
    DraftValue,
    build_kubeconfig_value,
    build_tls_values,
    list_kubeconfig_copies,
    list_tls_copies,
)
from quorate.discovery.inventory_draft import DraftInput, InventoryDraft, draft_inventory
from quorate.discovery.node_survey import VisitedNode, find_supervisor
from quorate.errors import BadInput, NoAnswer, Refusal
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Inventory
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import OpenDecision, format_inventory, list_decisions
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.node.processes import API_SERVER_PROGRAM
from quorate.remote.command import Node, get_jump_host
from quorate.remote.known_hosts import HostKey, find_pinned_keys, format_known_host_name
from worker.runtime.wiring import InitWiring

# Receives the keys of hosts without a pinned key, by host. Returns the correct ones, and raises if one is wrong.
AcceptHostKeys = Callable[[Mapping[str, tuple[HostKey, ...]]], Mapping[str, tuple[HostKey, ...]]]


@dataclass(frozen=True, slots=True)
class InitOptions:
    """The options of `quorate init`. Every path is absolute."""

    host: str
    ssh: Ssh
    cluster: DraftValue
    out: Path
    state_dir: Path
    pki: Path
    fetch: bool = False
    elsewhere: Mapping[str, str] = field(default_factory=dict)
    own_tls: tuple[str, str, str] | None = None
    own_kubeconfig: str = ""
    etcd: str = ""  # systemd unit or manifest of etcd, if nodes run several

    @property
    def known_hosts(self) -> Path:
        return Path(self.ssh.known_hosts)


@dataclass(frozen=True, slots=True)
class InitResult:
    inventory: Inventory
    met: tuple[VisitedNode, ...]
    copied: tuple[Path, ...]
    decisions: tuple[OpenDecision, ...]
    findings: tuple[str, ...]


def check_init_options(wanted: InitOptions) -> None:
    """Check the options before any node is asked. An existing file is never overwritten."""
    taken = [wanted.out, *(wanted.pki / name for name in (*TLS_FILES, KUBECONFIG_FILE) if wanted.fetch)]
    for path in taken:
        if path.exists():
            raise BadInput(f"{path} already exists, and init does not overwrite files; nothing was done")
    if not wanted.out.parent.is_dir():
        raise BadInput(f"{wanted.out.parent} is not a directory; nothing was done")


def create_inventory(wanted: InitOptions, accept: AcceptHostKeys, operation: str, actor: str) -> InitResult:
    """Create the inventory file. After an error there are at most pinned host keys and a record."""
    check_init_options(wanted)
    with_it = InitWiring(
        wanted.state_dir / "operations", operation, actor, lambda host: build_init_node(wanted, host), wanted.own_tls
    )
    with record_init(with_it, wanted):
        met = with_it.discovery.walk(
            wanted.host, wanted.elsewhere, lambda hosts: trust_hosts(wanted, with_it, accept, hosts), wanted.etcd
        )
        found = build_draft(wanted, met, find_api_url(wanted, with_it, met))
        written = format_inventory(found.entries)
        inventory = validate_draft(written, wanted)
        copied = copy_node_files(wanted, with_it, met) if wanted.fetch else ()
        create_file(wanted.out, written.encode(), 0o644)
    return InitResult(inventory, met, copied, list_decisions(found.entries), found.findings)


@contextmanager
def record_init(with_it: InitWiring, wanted: InitOptions) -> Iterator[None]:
    """Record the outcome and seal the audit trail, also after a failure, if anything was recorded."""
    outcome = "failed"
    try:
        yield
        outcome = "written"
    finally:
        with_it.hosts.close()
        if with_it.home.exists():
            said = {"operation": with_it.operation, "cluster": wanted.cluster.value, "outcome": outcome}
            create_file(with_it.home / "outcome.json", json.dumps(said).encode(), 0o644)
            with_it.journals.at(with_it.operation).seal()


def build_init_node(wanted: InitOptions, host: str) -> Node:
    return Node(host, host, wanted.ssh, "/var/lib/quorate", wanted.cluster.value)


def trust_hosts(wanted: InitOptions, with_it: InitWiring, accept: AcceptHostKeys, hosts: tuple[str, ...]) -> None:
    """Ask about the host keys of all hosts without a pinned one, together. Connections check the pinned ones.

    The jump host comes first: without it no other host can be reached or identified.
    """
    jump = get_jump_host(build_init_node(wanted, wanted.host))
    if jump:
        confirm_host_keys(wanted, with_it, accept, (jump,), None)
    confirm_host_keys(wanted, with_it, accept, tuple(build_init_node(wanted, host) for host in hosts), jump)


def confirm_host_keys(
    wanted: InitOptions, with_it: InitWiring, accept: AcceptHostKeys, nodes: tuple[Node, ...], jump: Node | None
) -> None:
    unknown = {each.host: each for each in nodes if not is_pinned(wanted, each)}

    def shown_by(each: Node) -> tuple[HostKey, ...] | NoAnswer:
        return try_asking(with_it.hosts.shown, each.host, each.ssh.port, jump)

    with ThreadPoolExecutor(PARALLEL) as pool:
        shown = dict(zip(unknown, pool.map(shown_by, unknown.values()), strict=True))
    answered = {host: keys for host, keys in shown.items() if not isinstance(keys, NoAnswer)}
    for host, keys in (accept(answered) if answered else {}).items():
        for key in keys:
            line = f"{format_known_host_name(host, unknown[host].ssh.port)} {key.type} {key.base64}"
            with_it.record(host, ("pin", key.type, key.fingerprint), partial(append_line, wanted.known_hosts, line))


def is_pinned(wanted: InitOptions, each: Node) -> bool:
    """Whether the host is pinned by its own key or by a certificate authority."""
    try:
        there = read_known_hosts(wanted.known_hosts)
    except OSError as error:
        raise BadInput(f"{wanted.known_hosts} cannot be read as known_hosts: {error}; nothing was done") from error
    known = find_pinned_keys(there, format_known_host_name(each.host, each.ssh.port))
    return bool(known.keys or known.authorities)


def find_api_url(wanted: InitOptions, with_it: InitWiring, met: tuple[VisitedNode, ...]) -> str:
    """Return the API server URL of our own kubeconfig, if no API server runs on the nodes."""
    beside = any(find_supervisor(each, API_SERVER_PROGRAM) for each in met)
    return (
        find_server_url(with_it.borrowed.resolve(wanted.own_kubeconfig))
        if wanted.own_kubeconfig and not beside
        else ""
    )


def build_draft(wanted: InitOptions, met: tuple[VisitedNode, ...], api_url: str) -> InventoryDraft:
    folder, own = str(wanted.pki), wanted.own_tls
    kubeconfig = build_kubeconfig_value(met, folder, fetched=wanted.fetch)
    given = DraftInput(
        cluster=wanted.cluster,
        state_dir=str(wanted.state_dir),
        store=str(wanted.out.parent / "backups"),
        ssh=wanted.ssh,
        tls=(DraftValue(own[0]), DraftValue(own[1]), DraftValue(own[2]))
        if own
        else build_tls_values(met, folder, fetched=wanted.fetch),
        kubeconfig=DraftValue(wanted.own_kubeconfig) if wanted.own_kubeconfig else kubeconfig,
        api_url=api_url,
        id=f"{wanted.cluster.value[:50]}-{secrets.token_hex(3)}",
    )
    return draft_inventory(given, met)


def validate_draft(written: str, wanted: InitOptions) -> Inventory:
    """Validate the draft by the rules of every inventory, before the file is written."""
    try:
        return parse_inventory(written, wanted.out.name)
    except BadInput as error:
        raise Refusal(f"the nodes cannot be described in an inventory, so none was written:\n{error}") from error


def copy_node_files(wanted: InitOptions, with_it: InitWiring, met: tuple[VisitedNode, ...]) -> tuple[Path, ...]:
    """Copy files from a node. They include private keys, so only the owner may read them."""
    tls = () if wanted.own_tls else list_tls_copies(met)
    kubeconfig = () if wanted.own_kubeconfig else list_kubeconfig_copies(met)
    paths = {wanted.pki / each.name: each for each in (*tls, *kubeconfig)}
    for path, each in paths.items():
        content = with_it.borrowed.resolve(format_node_reference(each.host, each.path))
        make_private_directory(wanted.pki)
        with_it.record(each.host, ("copy", each.path, str(path)), partial(create_file, path, content, 0o600))
    return tuple(paths)


def create_file(path: Path, content: bytes, mode: int) -> None:
    """Create the file completely or not at all. A hard link, unlike a rename, never overwrites a file."""
    part = path.with_name(f".{path.name}.{os.getpid()}.part")
    try:
        with os.fdopen(os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        path.hardlink_to(part)
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error
    finally:
        part.unlink(missing_ok=True)


def append_line(path: Path, line: str) -> None:
    """Append a line, also if the last line of the file has no newline."""
    try:
        there = path.read_bytes() if path.exists() else b""
        if b"\0" in there[:4]:
            raise BadInput(f"{path} is not UTF-8, so no key can be added: save it as UTF-8")
        with path.open("a") as file:
            file.write("\n" if there and not there.endswith(b"\n") else "")
            file.write(f"{line}\n")
    except OSError as error:
        raise BadInput(f"{path}: {error.strerror}") from error
