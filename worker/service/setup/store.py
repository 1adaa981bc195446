"""The store of `quorate init`: find its settings and credentials, try it, and read the backups that it has."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.stores.environment import describe_store_variables
from activities.adapters.stores.kinds import StoreAdapters, check_bucket, open_for_trial
from activities.cluster.cached_backup_index import read_manifests
from quorate.backup.catalogue import BackupIndex, Manifest, build_backup_index, select_manifests
from quorate.cluster.discovery.backup_settings import (
    ADDRESS_FORMS,
    choose_store_name,
    find_same_store,
    is_azure_address,
    is_s3_address,
    parse_azure_address,
    parse_directory_address,
    parse_s3_address,
)
from quorate.cluster.discovery.earlier_backups import list_cluster_names
from quorate.common.errors import NOTHING_DONE, BadInput, QuorateError
from quorate.common.times import format_utc_minute
from quorate.continuous.segment import LOG_FOLDER, format_log_prefix, parse_segment_key
from quorate.engine.operation_records import load_lineages
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, StoredObject
from worker.runtime.credential_expiry import read_sas_end
from worker.runtime.store_wiring import load_azure_stores
from worker.service.doctor.store import rehearse_store
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.files import expand_path
lazy from activities.adapters.stores.environment import read_aws_defaults

# The settings of a new store in Azure, from the flags of `quorate init` and the variables of the program `az`.

SECRET_VARIABLES = {"sas": "AZURE_STORAGE_SAS_TOKEN", "account_key": "AZURE_STORAGE_KEY"}  # the first that is set


def read_azure_secret(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the one secret of the environment by its field. The machine's identity is never a fallback."""
    for name, variable in SECRET_VARIABLES.items():
        if secret := environment.get(variable):
            return {name: secret}
    raise BadInput(
        f"a store in Azure needs a credential: set {' or '.join(SECRET_VARIABLES.values())}, or ask for the "
        "identity of this machine",
        outcome=NOTHING_DONE,
        next=advise_repeat("--azure-identity", "system", comment="only on a machine in Azure"),
    )


def build_azure_values(environment: Mapping[str, str], *, endpoint: str, identity: str) -> dict[str, str]:
    """Build the fields of `azure` that the address does not give."""
    ca = environment.get("REQUESTS_CA_BUNDLE", "")
    endpoint = endpoint or environment.get("AZURE_STORAGE_SERVICE_ENDPOINT", "")
    values = {"endpoint": endpoint, "ca": endpoint and ca and str(expand_path(ca)), "managed_identity": identity}
    if not identity:
        name = "sas" if environment.get(SECRET_VARIABLES["sas"]) else "account_key"
        values[name] = f"env:{SECRET_VARIABLES[name]}"
    return {name: value for name, value in values.items() if value}


def describe_sas_end(sas: str) -> str:
    """Say when the SAS ends; "" if it names no end."""
    if (end := read_sas_end(sas)) is None:
        return ""
    return f"The SAS ends at {format_utc_minute(end)}. Write a new one into its file before that, or backups fail."


# The work for every kind of store.

KEY_VARIABLES = {"access_key": "AWS_ACCESS_KEY_ID", "secret_key": "AWS_SECRET_ACCESS_KEY"}
CREDENTIAL_VARIABLES = (
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_CONFIG_FILE",
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
)
S3_RETRY_CONDITION = (
    "after you checked the bucket, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or AWS_PROFILE, --s3-region, "
    "--s3-endpoint, and AWS_CA_BUNDLE for an authority of your own"
)
LOCAL_STORE_NAME, LOCAL_DIRECTORY = "local", "backups"
AZURE_RETRY_CONDITION = f"after you checked the container, {' or '.join(SECRET_VARIABLES.values())}, and the flags"


@dataclass(frozen=True, slots=True)
class StoreFlags:
    """`--store`, and the flags that begin with `--s3-` and `--azure-`; each is "" if it was not given."""

    address: str = ""
    endpoint: str = ""
    region: str = ""
    azure_endpoint: str = ""
    azure_identity: str = ""

    def check_address(self) -> None:
        """Refuse flags that belong to another kind of store."""
        if (self.endpoint or self.region) and not is_s3_address(self.address):
            raise BadInput("--s3-endpoint and --s3-region need --store s3://BUCKET/PREFIX", outcome=NOTHING_DONE)
        if (self.azure_endpoint or self.azure_identity) and not is_azure_address(self.address):
            raise BadInput(
                "--azure-endpoint and --azure-identity need --store azure://ACCOUNT/CONTAINER/PREFIX",
                outcome=NOTHING_DONE,
            )


@dataclass(frozen=True)
class ChosenStore:
    """The store for the backups of the new cluster."""

    name: str
    settings: Store
    is_new: bool  # the inventory does not have it yet
    keys: Mapping[str, str] = field(default_factory=dict, repr=False)  # lasting keys of the environment, by field
    note: str = ""  # what the daemon needs to use the store, beside the inventory
    finding: str = ""  # why the store does not protect the cluster for long
    is_default: bool = False  # nobody has named a store, so it is the directory beside the inventory
    retry_condition: str = "after you corrected the store"  # if its first use fails

    @cached_property
    def objects(self) -> ObjectStore:
        return StoreAdapters(LocalSecrets(os.environ), load_azure_stores).open_store(self.settings)

    @cached_property
    def listing(self) -> tuple[StoredObject, ...]:
        check_bucket(self.settings, self.objects)
        return self.objects.ls("", skip=LOG_FOLDER)

    def list_cluster_names(self) -> tuple[str, ...]:
        return list_cluster_names(each.key for each in self.listing)

    def read_backups(self, cluster: str) -> BackupIndex:
        listing = [each for each in self.listing if each.key.startswith(f"{cluster}/")]
        entries = read_manifests(self.objects, select_manifests(listing))
        return build_backup_index(listing, {each.stored.key: each.manifest for each in entries if each.manifest})

    def has_change_log(self, backup: Manifest) -> bool:
        """Tell whether a segment continues the backup. Only names are read."""
        try:
            listing = self.objects.ls(format_log_prefix(backup.cluster))
        except QuorateError:
            return False
        names = filter(None, (parse_segment_key(each.key) for each in listing))
        return any(
            each.chain.endswith(backup.cluster_id) and each.first <= backup.revision + 1 <= each.last
            for each in names
        )

    def list_restored_ids(self, cluster: str) -> frozenset[str]:
        """List the cluster ids that restores have made."""
        return frozenset(link.after for link in load_lineages(self.objects, cluster))

    def rehearse(self, cluster: str) -> QuorateError | None:
        """Do the store's jobs on a sample, and return the error of the prune. No directory is created yet."""
        with open_for_trial(self.settings, self.objects) as objects:
            return rehearse_store(objects, self.settings, cluster, has_log=True).prune_error

    def refer_to_key_files(self, folder: Path) -> tuple[Store, Mapping[Path, str]]:
        """Return settings that read the keys from files, and those files. A daemon then needs no variables."""
        paths = {name: folder / self.settings.name_key_file(name) for name in self.keys}
        if not paths:
            return self.settings, {}
        settings = self.settings.change_service({name: f"file:{path}" for name, path in paths.items()})
        return settings, {paths[name]: key for name, key in self.keys.items()}

    def explain_error(self, error: QuorateError) -> QuorateError:
        """Name the store in an error of its first use, and say what to change."""
        message = f"the store {self.settings.place} cannot be used, so nothing was written: {error}"
        message += describe_store_variables(self.settings, os.environ)
        return type(error)(message, next=error.advice or advise_repeat(comment=self.retry_condition))


def choose_store(flags: StoreFlags, stores: Mapping[str, Store], dialog: SetupDialog) -> ChosenStore | None:
    """Choose the store by the flag, or ask. `stores` are the stores of the inventory to which a cluster is added."""
    if flags.address:
        return build_store(flags, stores)
    if len(stores) == 1 and flags == StoreFlags():
        return build_store(StoreFlags(next(iter(stores))), stores)
    if dialog.may_ask:
        return ask_for_store(flags, stores, dialog)
    if stores:
        raise BadInput(
            f"name the store with --store; the inventory has: {', '.join(stores)}",
            outcome=NOTHING_DONE,
            next=advise_repeat("--store", next(iter(stores)), comment="or another one"),
        )
    flags.check_address()
    return None


def ask_for_store(flags: StoreFlags, stores: Mapping[str, Store], dialog: SetupDialog) -> ChosenStore | None:
    def parse_answer(answer: str) -> ChosenStore | None:
        if not answer and not stores:
            return None
        if answer not in stores and not set(answer) & set("/:"):  # a stray word must not become a directory
            raise BadInput(f"type {ADDRESS_FORMS}, or the path of a directory such as /mnt/backups")
        return build_store(replace(flags, address=answer), stores)

    otherwise = (
        f"The inventory has these stores: {', '.join(stores)}."
        if stores
        else "Press Enter for a directory beside the inventory."
    )
    dialog.show_notice(f"Where do the backups go? Type {ADDRESS_FORMS} or the path of a directory. {otherwise}")
    return dialog.ask_value("Store:", parse_answer)


def build_local_store(folder: Path) -> ChosenStore:
    """Build the store for an inventory in `folder`, if nobody has named one."""
    finding = "The store is not off site: its backups are lost with this machine. Later, see `quorate page offsite`."
    settings = Store(directory=str(folder / LOCAL_DIRECTORY))
    return ChosenStore(LOCAL_STORE_NAME, settings, is_new=True, finding=finding, is_default=True)


def build_store(flags: StoreFlags, stores: Mapping[str, Store]) -> ChosenStore:
    flags.check_address()
    if flags.address in stores:
        return ChosenStore(flags.address, stores[flags.address], is_new=False)
    if stores and not set(flags.address) & set("/:"):
        raise BadInput(
            f"the inventory has no store {flags.address!r}; it has: {', '.join(stores)}", outcome=NOTHING_DONE
        )
    if is_azure_address(flags.address):
        return build_azure_store(flags, stores)
    if is_s3_address(flags.address):
        settings = build_s3_settings(flags)
    else:
        settings = Store(directory=str(expand_path(parse_directory_address(flags.address))))
    if name := find_same_store(settings, stores):
        return ChosenStore(name, stores[name], is_new=False)
    if not is_s3_address(flags.address):
        note = "If this directory is on a disk of this machine, the backups are lost together with the machine."
        return ChosenStore(choose_store_name(stores), settings, is_new=True, note=note)
    store = ChosenStore(choose_store_name(stores), settings, is_new=True, retry_condition=S3_RETRY_CONDITION)
    if finding := explain_expiring_credentials():
        return replace(store, finding=finding)
    keys = {name: os.environ.get(variable, "") for name, variable in KEY_VARIABLES.items()}
    return replace(store, keys=keys) if all(keys.values()) else replace(store, note=describe_credentials(os.environ))


def build_azure_store(flags: StoreFlags, stores: Mapping[str, Store]) -> ChosenStore:
    """Choose a store in Azure. One that the inventory has keeps its credential, so the environment needs none."""
    values = build_azure_values(os.environ, endpoint=flags.azure_endpoint, identity=flags.azure_identity)
    settings = parse_azure_address(flags.address, values)
    if name := find_same_store(settings, stores):
        return ChosenStore(name, stores[name], is_new=False)
    store = ChosenStore(choose_store_name(stores), settings, is_new=True, retry_condition=AZURE_RETRY_CONDITION)
    if flags.azure_identity:
        note = "The store uses the identity of this machine. Run the daemon on a machine that has the same identity."
        return replace(store, note=note)
    keys = read_azure_secret(os.environ)
    note = describe_sas_end(keys.get("sas", ""))
    return replace(store, keys=keys, note=note)


def build_s3_settings(flags: StoreFlags) -> Store:
    """Build settings that name endpoint, region and authority themselves, wherever these were found."""
    defaults = read_aws_defaults(os.environ)
    endpoint = flags.endpoint or defaults.endpoint
    values = {
        "endpoint": endpoint,
        "path_style": bool(endpoint),
        "region": flags.region or defaults.region,
        "ca": defaults.ca and str(expand_path(defaults.ca)),
    }
    return parse_s3_address(flags.address, {name: value for name, value in values.items() if value})


def explain_expiring_credentials() -> str:
    """Say that the credentials of this command will expire; "" if nothing shows that."""
    setting = read_aws_defaults(os.environ).expiring_setting
    return setting and (
        f"Your S3 credentials are temporary, because {setting} is set. Backups fail when they expire. Give the "
        "daemon lasting keys or a role; see `quorate page stores`."
    )


def describe_credentials(environment: Mapping[str, str]) -> str:
    """Say what the daemon needs to find the same credentials as this command."""
    if assignments := [f"{name}={environment[name]}" for name in CREDENTIAL_VARIABLES if environment.get(name)]:
        return f"To find the S3 credentials, the daemon needs this in its environment: {' '.join(assignments)}"
    return "The S3 credentials come from ~/.aws or from the role of this machine. Run the daemon under this account."
