"""The work of `quorate init`: read the nodes, draft the inventory, then write keys, certificates and the file."""

import json
import os
import secrets
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from activities.adapters.local.credential_files import read_kubeconfig
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.config import parse_address
from activities.adapters.stores.kinds import create_store
from activities.cluster.discovery import format_node_reference
from activities.path_checks import is_directory, path_exists
from quorate.backup.catalogue import find_newest_backup
from quorate.cluster.discovery.backup_settings import Protection
from quorate.cluster.discovery.credential_files import (
    KUBECONFIG_FILE,
    TLS_FILES,
    DraftValue,
    build_kubeconfig_value,
    build_tls_values,
    lacks_kubeconfig,
    list_kubeconfig_copies,
    list_tls_copies,
)
from quorate.cluster.discovery.earlier_backups import explain_lost_data, has_stored_tool, is_broken
from quorate.cluster.discovery.inventory_addition import InventoryContent, add_cluster, follow_rules, keep_discovered
from quorate.cluster.discovery.inventory_draft import DraftInput, InventoryDraft, draft_inventory
from quorate.cluster.discovery.node_survey import VisitedNode, find_supervisor
from quorate.common.errors import NOTHING_DONE, BadInput, Denied, QuorateError, Refusal
from quorate.common.input_files import decode_file_text
from quorate.common.yaml_reader import read_yaml
from quorate.etcd.members import EtcdTarget
from quorate.inventory.machines import Ssh
from quorate.inventory.models import Cluster
from quorate.inventory.parser import parse_inventory
from quorate.inventory.writer import format_inventory, list_decisions
from quorate.kubernetes.kubeconfig import (
    Kubeconfig,
    find_server_url,
    format_kubeconfig,
    has_authority,
    read_token_expiry,
)
from quorate.node.facts.needed_programs import MissingPackage, list_missing_packages
from quorate.node.facts.processes import API_SERVER_PROGRAM
from quorate.node.tls.leaf_files import API_CLIENT_AUTHORITY
from quorate.ports import SecretResolver
from quorate.remote.command import Node
from worker.inventory_file import Settings, read_included
from worker.runtime.partial_wiring import InitWiring
from worker.service.setup.access import HostKeyPins, NodeAccess
from worker.service.setup.destinations import Destinations
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.etcd_user import EtcdUser
from worker.service.setup.files import (
    SecretFiles,
    create_readable_file,
    expand_path,
    replace_inventory,
    write_secret_files,
)
from worker.service.setup.keys import choose_ca_keys, create_signing_key, record_signer
from worker.service.setup.protection import ProtectionPlan, ProtectionQuestions
from worker.service.setup.store import LOCAL_DIRECTORY, build_local_store


@dataclass(frozen=True, slots=True)
class InitOptions:
    """The options of `quorate init` and the answers to its questions. Every path is absolute."""

    cluster: DraftValue
    inventory_path: Path
    state_dir: Path
    pki: Path
    known_hosts: Path
    copies_from_node: bool = False
    fingerprints: frozenset[str] = frozenset()
    addresses_by_member: Mapping[str, str] = field(default_factory=dict)
    own_tls: tuple[str, str, str] | None = None
    own_kubeconfig: str = ""
    etcd: str = ""  # systemd unit or manifest of etcd, if nodes run several
    existing: bytes | None = None  # the inventory to which the cluster is added
    plan: ProtectionPlan | None = None  # None without a store
    ca_keys: bool | None = None  # None if no flag has answered the question
    is_lost_site: bool = False  # the machines are blank, and `plan` is about the backups of the lost cluster
    unnamed_addresses: tuple[str, ...] = ()  # of further blank machines, which are named after their host names
    etcd_user: EtcdUser = field(default_factory=EtcdUser)

    @property
    def kubeconfig_copy(self) -> Path:
        return self.pki / KUBECONFIG_FILE


@dataclass(frozen=True, slots=True)
class InitResult:
    content: InventoryContent
    nodes: tuple[VisitedNode, ...]
    copied_paths: tuple[Path, ...]  # from a node
    findings: tuple[str, ...]
    notes: tuple[str, ...] = ()
    protection: Protection | None = None
    lacks_kubeconfig: bool = False
    key_advice: str = ""  # what to do so that the copy of the age key names the signer of this machine
    silences: tuple[str, ...] = ()  # findings about a cluster that does not answer or cannot be used
    is_empty: bool = False  # etcd serves, and Kubernetes has nothing but what it creates by itself
    missing_packages: tuple[MissingPackage, ...] = ()

    @property
    def is_incident(self) -> bool:
        """Whether the cluster is broken, or has less data than its backups."""
        return is_broken(self.nodes) or bool(self.protection and self.protection.why_unscheduled)


def check_new_files(inventory_path: Path | None, fetch_pki: Path | None) -> None:
    """Check the paths before any question is asked. An existing file is never overwritten."""
    if inventory_path and path_exists(inventory_path):
        raise BadInput(
            f"{inventory_path} already exists, and init does not overwrite files",
            outcome=NOTHING_DONE,
            next=advise_repeat("--add", comment="to add a cluster to that inventory"),
        )
    for path in (fetch_pki / name for name in (*TLS_FILES, KUBECONFIG_FILE)) if fetch_pki else ():
        if path_exists(path):
            raise BadInput(f"{path} already exists, and init does not overwrite files", outcome=NOTHING_DONE)
    if inventory_path and not is_directory(inventory_path.parent):
        raise BadInput(f"{inventory_path.parent} is not a directory", outcome=NOTHING_DONE)


def create_inventory(
    options: InitOptions, destinations: Destinations, dialog: SetupDialog, operation: str, actor: str
) -> tuple[InitOptions, InitResult]:
    """Write the inventory. After an error there are at most pinned host keys, a record and the signing key."""
    wiring, access = open_node_access(options, destinations, dialog, operation, actor)
    with record_init(wiring, options), write_secret_files() as files:
        hosts_by_member = access.locate_named_hosts(options.addresses_by_member)
        nodes = replace(wiring.discovery, require_log_consent=access.require_log_consent).walk(
            access.first_host, hosts_by_member, access.open_hosts, options.etcd, partial(ask_for_member_hosts, dialog)
        )
        if options.plan is None and is_broken(nodes):
            options = add_local_store(options, dialog)
        draft_input = replace(
            build_draft_input(options, access.shared_ssh, nodes),
            own_ssh=access.list_own_ssh(),
            api_url=find_api_url(options, wiring, nodes),
        )
        draft = draft_inventory(draft_input, nodes)
        content = format_content(draft, options)  # what an inventory cannot hold is refused before a key is made
        is_lacking = (
            lacks_kubeconfig(nodes) and not options.own_kubeconfig and not path_exists(options.kubeconfig_copy)
        )
        if is_lacking and dialog.may_ask and copy_own_kubeconfig(options, wiring, nodes, files, dialog):
            copy = DraftValue(draft_input.kubeconfig.value, "Copied from the current context of your kubeconfig.")
            draft_input, is_lacking = replace(draft_input, kubeconfig=copy), False
            content = format_content(draft_inventory(draft_input, nodes), options)
        has_store = options.plan is not None and not options.plan.store.is_default
        newest = options.plan.newest if options.plan else None
        if not choose_ca_keys(nodes, dialog, flag=options.ca_keys, has_store=has_store, newest=newest):
            draft_input = replace(draft_input, ca_keys=False)
            content = format_content(draft_inventory(draft_input, nodes), options)
        if options.plan and draft_input.protection:
            protection = create_keys(options, draft_input.protection, content, files)
            draft_input = replace(draft_input, protection=protection)
            content = format_content(draft_inventory(draft_input, nodes), options)
            create_store(options.plan.store.settings)
        copied_paths = copy_node_files(options, wiring, nodes, files) if options.copies_from_node else ()
        copies = options.etcd_user.save_password(options.pki, files)
        save_inventory(options, content, files)
    result = InitResult(
        content,
        nodes,
        copied_paths,
        draft.findings,
        (*copies, *access.list_notes()),
        draft_input.protection,
        is_lacking,
        silences=draft.silences,
        missing_packages=tuple(
            list_missing_packages({each.name: each.there.missing_packages for each in nodes if each.there})
        ),
    )
    if options.plan and draft_input.protection:  # last, so that an init that fails leaves the key file as it was
        result = replace(result, key_advice=record_signer(options.plan.keys[0], draft_input.protection.trust[0]))
    return options, result


def create_keys(
    options: InitOptions, protection: Protection, content: InventoryContent, files: SecretFiles
) -> Protection:
    """Write the keys, and return the protection that trusts this machine."""
    assert options.plan
    signing_key = create_signing_key(Settings(options.inventory_path, content.inventory))
    write_keys(options, options.plan, signing_key, files)
    return replace(protection, trust=tuple(dict.fromkeys((signing_key, *protection.trust))))


def add_local_store(options: InitOptions, dialog: SetupDialog) -> InitOptions:
    """Complete the options of a draft, so that a restore needs no edit of the inventory."""
    folder = options.inventory_path.parent
    questions = ProtectionQuestions(build_local_store(folder), folder, options.state_dir, (), dialog)
    plan = questions.settle_plan("" if options.cluster.decide else options.cluster.value, (), ())
    return replace(options, cluster=DraftValue(plan.cluster), plan=plan, copies_from_node=True)


def open_node_access(
    options: InitOptions, destinations: Destinations, dialog: SetupDialog, operation: str, actor: str
) -> tuple[InitWiring, NodeAccess]:
    def build_node(host: str) -> Node:
        return access.pins.require_scanned(access.build_node(host))

    user, operations = options.etcd_user, options.state_dir / "operations"
    wiring = InitWiring(operations, operation, actor, build_node, options.own_tls, user.add_login, user.variables)
    access: NodeAccess = NodeAccess(
        destinations, HostKeyPins(wiring, options.known_hosts, options.fingerprints, dialog), options.cluster.value
    )
    return wiring, access


def save_inventory(options: InitOptions, content: InventoryContent, files: SecretFiles) -> None:
    """Write the files. A new store comes before the cluster that needs it, so the inventory is always valid."""
    main = options.inventory_path
    if content.data != options.existing:
        files.keep_with(main, content.data)
        if options.existing is None:
            create_readable_file(main, content.data)
        else:
            replace_inventory(main, options.existing, content.data)
    if content.cluster_file:
        path, data = content.cluster_file
        if content.data == options.existing:
            files.keep_with(Path(path), data)
        create_readable_file(Path(path), data)


def make_inventory_id(options: InitOptions) -> str:
    return f"{options.cluster.value[:50]}-{secrets.token_hex(3)}"


@contextmanager
def record_init(wiring: InitWiring, options: InitOptions) -> Iterator[None]:
    """Record the outcome and seal the audit trail, also after a failure, if anything was recorded."""
    outcome = "failed"
    try:
        yield
        outcome = "written"
    finally:
        wiring.hosts.close()
        if path_exists(wiring.record_directory):
            record = {"operation": wiring.operation, "cluster": options.cluster.value, "outcome": outcome}
            create_readable_file(wiring.record_directory / "outcome.json", json.dumps(record).encode())
            wiring.journals.at(wiring.operation).seal()


def find_api_url(options: InitOptions, wiring: InitWiring, nodes: tuple[VisitedNode, ...]) -> str:
    """Return the API server URL of our own kubeconfig, if no API server runs on the nodes."""
    if not options.own_kubeconfig or any(find_supervisor(each, API_SERVER_PROGRAM) for each in nodes):
        return ""
    return find_server_url(wiring.node_file_secrets.resolve(options.own_kubeconfig))


def build_draft_input(options: InitOptions, ssh: Ssh, nodes: tuple[VisitedNode, ...]) -> DraftInput:
    folder, own = str(options.pki), options.own_tls
    kubeconfig = build_kubeconfig_value(nodes, folder, fetched=options.copies_from_node)
    return DraftInput(
        cluster=options.cluster,
        state_dir=str(options.state_dir),
        store=str(options.inventory_path.parent / LOCAL_DIRECTORY),
        ssh=ssh,
        tls=(DraftValue(own[0]), DraftValue(own[1]), DraftValue(own[2]))
        if own
        else build_tls_values(nodes, folder, fetched=options.copies_from_node),
        kubeconfig=DraftValue(options.own_kubeconfig) if options.own_kubeconfig else kubeconfig,
        id=make_inventory_id(options),
        protection=build_protection(options.plan, options.pki, nodes) if options.plan else None,
        login=options.etcd_user.add_login(EtcdTarget("", ""), options.pki),
    )


def build_protection(plan: ProtectionPlan, pki: Path, nodes: tuple[VisitedNode, ...]) -> Protection:
    """Build the protection without the signing key of this machine, which may not exist yet."""
    newest = plan.newest or find_newest_backup(plan.earlier.manifests, ())
    return Protection(
        store_name=plan.store.name,
        store=plan.store.refer_to_key_files(pki)[0],
        recipient=plan.keys[0].recipients[0],
        identities=tuple(key.reference for key in plan.keys),
        trust=tuple(each.key for each in plan.trusted_signers if each.key),
        has_backups=plan.has_backups,
        has_stored_tool=bool(newest and has_stored_tool([each.key for each in plan.store.listing], newest, nodes)),
        why_unscheduled=explain_lost_data(newest, nodes, plan.store.list_restored_ids(plan.cluster))
        if newest
        else "",
    )


def format_content(draft: InventoryDraft, options: InitOptions) -> InventoryContent:
    """Format the file, and validate it by the rules of every inventory."""
    text = format_inventory(draft.entries)
    try:
        inventory = parse_inventory(text, options.inventory_path.name)
    except BadInput as error:
        raise Refusal(f"the nodes cannot be described in an inventory, so none was written:\n{error}") from error
    if options.existing is None:
        return InventoryContent(text.encode(), inventory, list_decisions(draft.entries))
    return extend_inventory(options.existing, draft, inventory.cluster(options.cluster.value), options)


def extend_inventory(
    existing: bytes, draft: InventoryDraft, found: Cluster, options: InitOptions
) -> InventoryContent:
    """Add the cluster of the draft. One that replaces a lost cluster keeps the rules of that one."""
    path = options.inventory_path
    defaults = read_yaml(decode_file_text(existing, str(path))).data.get("defaults", {})
    cluster = keep_discovered(draft.get_only_entry("clusters"), found, defaults)
    if not options.is_lost_site:
        cluster = follow_rules(cluster, defaults, demands_ca_keys=options.ca_keys is True)
    store = draft.get_only_entry("stores") if options.plan and options.plan.store.is_new else None
    content = add_cluster(existing, str(path), cluster, store, partial(read_included, path))
    if content.cluster_file and path_exists(Path(content.cluster_file[0])):
        raise BadInput(
            f"{content.cluster_file[0]} already exists, and init does not overwrite files; the cluster was not added",
            next=advise_repeat("--cluster", "NAME"),
        )
    if not found.has_nodes and content.inventory.cluster(options.cluster.value).etcd.tls != found.etcd.tls:
        raise BadInput(
            f"`defaults.etcd.tls` in {path} would give this cluster certificates that it does not use; move them to "
            "the clusters that do. The cluster was not added"
        )
    return replace(content, has_defaults=bool(defaults))


def write_keys(options: InitOptions, plan: ProtectionPlan, signing_key: str, files: SecretFiles) -> None:
    for key in plan.keys:
        if key.is_new:
            files.write(key.path, key.format_file(signing_key))
    for path, value in plan.store.refer_to_key_files(options.pki)[1].items():
        files.write(path, f"{value}\n".encode())


def copy_own_kubeconfig(
    options: InitOptions, wiring: InitWiring, nodes: tuple[VisitedNode, ...], files: SecretFiles, dialog: SetupDialog
) -> bool:
    """Ask for a kubeconfig and copy it. False if the person names none."""
    if content := ask_for_kubeconfig(read_cluster_authority(nodes, wiring.node_file_secrets), dialog):
        files.write(options.kubeconfig_copy, content)
    return bool(content)


def copy_node_files(
    options: InitOptions, wiring: InitWiring, nodes: tuple[VisitedNode, ...], files: SecretFiles
) -> tuple[Path, ...]:
    """Copy files from a node. They include private keys, so only the owner may read them."""
    tls = () if options.own_tls else list_tls_copies(nodes)
    kubeconfig = () if options.own_kubeconfig else list_kubeconfig_copies(nodes)
    paths = {options.pki / each.name: each for each in (*tls, *kubeconfig)}
    for path, each in paths.items():
        content = wiring.node_file_secrets.resolve(format_node_reference(each.host, each.path))
        wiring.record_action(each.host, ("copy", each.path, str(path)), partial(files.write, path, content))
    return tuple(paths)


# Ask for the members that no node can name, because all databases are lost.


def ask_for_member_hosts(dialog: SetupDialog, known: tuple[str, ...]) -> tuple[str, ...] | None:
    """Return the hosts that the person names; None if nobody can be asked."""
    if not dialog.may_ask:
        return None
    dialog.show_notice(f"No database lists the members, so only these are known: {', '.join(known)}.")
    return dialog.ask_value(
        "Addresses of all other members, or Enter if there are none:",
        lambda answer: tuple(parse_address(each).host for each in answer.replace(",", " ").split()),
    )


# Ask for a kubeconfig if the nodes have none that `quorate init` can copy. A restore is refused without one.


def read_cluster_authority(nodes: tuple[VisitedNode, ...], node_files: SecretResolver) -> bytes:
    """Read the CA of Kubernetes from a node; empty if that is impossible. This works while the API is down."""
    for each in nodes:
        if path := each.read_host_flags(API_SERVER_PROGRAM).get(API_CLIENT_AUTHORITY):
            with suppress(QuorateError):
                return node_files.resolve(format_node_reference(each.host, path))
    return b""


def ask_for_kubeconfig(authority: bytes, dialog: SetupDialog) -> bytes:
    """Return a copy of the current context of the chosen kubeconfig; empty if the person decides later.

    It is a copy, because the current context of the person's own file may later be that of another cluster.
    """

    def parse_answer(answer: str) -> bytes:
        if not answer:
            return b""
        kubeconfig = read_lasting_kubeconfig(expand_path(answer))
        question = f"It is for {kubeconfig.server}, and its CA was not found on the nodes. Is that this cluster?"
        if not has_authority(kubeconfig, authority) and not dialog.ask_yes(question):
            raise BadInput("name the kubeconfig of this cluster, or press Enter")
        return format_kubeconfig(kubeconfig)

    dialog.show_notice(
        "A restore needs the kubeconfig of an administrator, and the nodes have none that can be copied."
    )
    for path, kubeconfig in list_own_kubeconfigs():
        question = f"{path} is for {kubeconfig.server} and has the CA of this cluster. Copy its current context?"
        if has_authority(kubeconfig, authority) and dialog.ask_yes(question):
            return format_kubeconfig(kubeconfig)
    return dialog.ask_value("Path of a kubeconfig, or Enter to add it later:", parse_answer)


def list_own_kubeconfigs() -> Iterator[tuple[Path, Kubeconfig]]:
    """List the files that kubectl reads, if Quorate can use them."""
    for text in dict.fromkeys(filter(None, (*os.environ.get("KUBECONFIG", "").split(os.pathsep), "~/.kube/config"))):
        with suppress(BadInput):
            path = expand_path(text)
            yield path, read_lasting_kubeconfig(path)


def read_lasting_kubeconfig(path: Path) -> Kubeconfig:
    try:
        kubeconfig = read_kubeconfig(LocalSecrets({}), f"file:{path}")
    except Denied as error:
        raise BadInput(str(error)) from error
    if not kubeconfig.certificate and read_token_expiry(kubeconfig.token.data):
        raise BadInput(
            f"the token in {path} expires, so a copy would stop working: use one with a client certificate"
        )
    return kubeconfig
