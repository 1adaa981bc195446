"""Settle the options of `quorate init` before any node is asked: the files, the store, the name and the keys."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from activities.path_checks import is_directory
from activities.user_files import read_user_file
from quorate.cluster.discovery.credential_files import DraftValue
from quorate.cluster.discovery.inventory_addition import check_extensible
from quorate.common.errors import NOTHING_DONE, BadInput, QuorateError
from quorate.etcd.published_release import ReleaseSource
from quorate.inventory.models import Inventory
from worker.inventory_file import find_inventory_path, parse_edited_inventory
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.discovery import InitOptions, check_new_files
from worker.service.setup.etcd_user import EtcdUser
from worker.service.setup.files import map_file_errors
from worker.service.setup.protection import (
    DEFAULT_NAME,
    SIGNER_PLACEHOLDER,
    ProtectionPlan,
    ProtectionQuestions,
    check_cluster_name,
    is_decryptable,
)
from worker.service.setup.store import LOCAL_DIRECTORY, ChosenStore, StoreFlags, build_local_store, choose_store
from worker.state.state_directory import enter_state_directory

NEW_NAME_SUFFIX = "-new"  # of the cluster on new machines, if no flag names it
NAME_DECISION = "Name the cluster. You type the name to confirm a restore, and it is part of every backup's name."


@dataclass(frozen=True, slots=True)
class InitFlags:
    """The flags as they were typed, without those about SSH."""

    store: StoreFlags
    cluster: str
    add: bool
    age_keys: tuple[str, ...]
    trust: tuple[str, ...]
    config: Path | None
    out: Path | None
    state_dir: Path | None
    known_hosts: Path | None
    fetch_pki: Path | None
    fingerprints: frozenset[str]
    addresses_by_member: Mapping[str, str]
    own_tls: tuple[str, str, str] | None
    own_kubeconfig: str
    etcd: str
    ca_keys: bool | None = None
    lost_cluster: str = ""  # `--from`
    unnamed_addresses: tuple[str, ...] = ()  # `--host` without the name of a member
    release: ReleaseSource | None = None  # None if no flag allows a download
    etcd_user: EtcdUser = field(default_factory=EtcdUser)


def settle_options(
    flags: InitFlags, dialog: SetupDialog, list_node_questions: Callable[[InitOptions], list[tuple[str, list[str]]]]
) -> InitOptions:
    """Check the flags, ask for what is missing, and try the store."""
    check_lost_site_flags(flags)
    inventory_path = find_target(flags)
    check_new_files(None if flags.add else inventory_path, flags.fetch_pki)
    existing, inventory = read_existing_inventory(inventory_path) if flags.add else (None, None)
    taken_names = tuple(inventory.clusters) if inventory else ()
    name = flags.cluster or (flags.lost_cluster and f"{flags.lost_cluster}{NEW_NAME_SUFFIX}")
    if name:
        check_cluster_name(name, taken_names)
    state_dir = choose_state_dir(flags, inventory_path, inventory)
    store = choose_store(flags.store, inventory.stores if inventory else {}, dialog)
    if flags.lost_cluster:
        check_lost_cluster(store, old=flags.lost_cluster, new=name)
    store = store or choose_local_store(flags, inventory_path.parent, dialog)
    if existing and store and store.is_new:
        check_extensible(existing, str(inventory_path), "stores")
    options = InitOptions(
        cluster=DraftValue(name) if name else DraftValue(DEFAULT_NAME, decide=NAME_DECISION),
        inventory_path=inventory_path,
        state_dir=state_dir,
        pki=choose_pki(flags, inventory_path, name),
        known_hosts=(flags.known_hosts or inventory_path.parent / "known_hosts").resolve(),
        copies_from_node=flags.fetch_pki is not None or store is not None,
        fingerprints=flags.fingerprints,
        addresses_by_member=flags.addresses_by_member,
        own_tls=flags.own_tls,
        own_kubeconfig=flags.own_kubeconfig,
        etcd=flags.etcd,
        existing=existing,
        ca_keys=flags.ca_keys,
        is_lost_site=bool(flags.lost_cluster),
        unnamed_addresses=flags.unnamed_addresses,
        etcd_user=flags.etcd_user,
    )
    if store is None:
        return options
    enter_state_directory(state_dir, inventory_path)
    questions = ProtectionQuestions(
        store, inventory_path.parent, state_dir, taken_names, dialog, partial(list_node_questions, options)
    )
    plan = questions.settle_plan(flags.lost_cluster or flags.cluster, flags.age_keys, flags.trust)
    if flags.lost_cluster:
        require_usable_backup(plan)
    name = name or plan.cluster
    return replace(options, cluster=DraftValue(name), pki=choose_pki(flags, inventory_path, name), plan=plan)


def choose_pki(flags: InitFlags, inventory_path: Path, name: str) -> Path:
    return (flags.fetch_pki or inventory_path.parent / "pki" / (name if flags.add else "")).resolve()


def choose_local_store(flags: InitFlags, folder: Path, dialog: SetupDialog) -> ChosenStore | None:
    """Choose the directory beside the inventory. None if that depends on whether the cluster is broken."""
    has_earlier_keys = bool(flags.age_keys or flags.trust)
    if has_earlier_keys and not is_directory(folder / LOCAL_DIRECTORY):
        raise BadInput("--age-key and --trust need --store", outcome=NOTHING_DONE)
    return build_local_store(folder) if dialog.may_ask or flags.release or has_earlier_keys else None


def check_lost_site_flags(flags: InitFlags) -> None:
    if flags.unnamed_addresses and not flags.lost_cluster:
        raise BadInput(f"--host {flags.unnamed_addresses[0]!r} is not MEMBER=ADDRESS")
    if flags.lost_cluster and (flags.etcd or flags.fetch_pki or flags.ca_keys is not None):
        raise BadInput(
            "--from takes the settings from the backup, so it cannot be combined with --etcd, --fetch-pki, --ca-keys "
            "or --no-ca-keys",
            outcome=NOTHING_DONE,
        )


def check_lost_cluster(store: ChosenStore | None, *, old: str, new: str) -> None:
    """Raise BadInput unless the store has backups under the old name, and none under the new one."""
    if store is None:
        raise BadInput("--from needs --store", outcome=NOTHING_DONE, next=advise_repeat("--store", "ADDRESS"))
    try:
        stored_names = store.list_cluster_names()
    except QuorateError as error:
        raise store.explain_error(error) from error
    if old not in stored_names:
        raise BadInput(
            f"{store.settings.url} has no backup of a cluster {old}; it has backups of: "
            f"{', '.join(stored_names) or 'no cluster'}",
            outcome=NOTHING_DONE,
        )
    if new in stored_names:
        raise BadInput(
            f"the new machines need a name of their own, but the store has backups of {new}",
            outcome=NOTHING_DONE,
            next=advise_repeat("--cluster", "NAME"),
        )


def require_usable_backup(plan: ProtectionPlan) -> None:
    if plan.newest is None:
        signers = "".join(f"\n  {each}" for each in plan.signers)
        raise BadInput(
            f"no backup of {plan.cluster} counts with the signers that you trust; nothing was done{signers}",
            next=advise_repeat("--trust", SIGNER_PLACEHOLDER, comment="if that is the key of one of your machines"),
        )
    if not is_decryptable(plan.newest, plan.keys):
        raise BadInput(
            f"a new key does not decrypt {plan.newest.id}",
            outcome=NOTHING_DONE,
            next=advise_repeat("--age-key", "FILE"),
        )


def find_target(flags: InitFlags) -> Path:
    """Return the file to write. With --add it is found as for every other command."""
    if flags.add and flags.config and flags.out:
        raise BadInput("name the inventory with --config or with --out, not with both")
    if flags.add:
        return find_inventory_path(flags.out or flags.config).resolve()
    if flags.config:
        raise BadInput("init writes a new inventory: set its path with --out, not with --config; or use --add")
    return (flags.out or Path("quorate.yaml")).resolve()


def read_existing_inventory(path: Path) -> tuple[bytes, Inventory]:
    with map_file_errors(path):
        data = read_user_file(path)
    inventory = parse_edited_inventory(path, {path: data})
    check_extensible(data, str(path), "clusters")
    return data, inventory


def choose_state_dir(flags: InitFlags, inventory_path: Path, inventory: Inventory | None) -> Path:
    if inventory is None:
        return (flags.state_dir or inventory_path.parent / "state").resolve()
    if flags.state_dir and flags.state_dir.resolve() != Path(inventory.state_dir).resolve():
        raise BadInput(
            f"--state-dir differs from {inventory.state_dir}, which {inventory_path} names", outcome=NOTHING_DONE
        )
    return Path(inventory.state_dir)
