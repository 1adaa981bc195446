"""Draft what protects a cluster in an inventory: store, schedule, change log, encryption, retention and trust."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from pydantic import ValidationError

from quorate.cluster.discovery.credential_files import get_kubeconfig_path, has_tls
from quorate.cluster.discovery.node_survey import NO_SUPERVISOR, VisitedNode, find_installation
from quorate.common.errors import NOTHING_DONE, BadInput
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT
from quorate.inventory.stores import S3, Azure, Store, find_prefix_problem
from quorate.inventory.writer import InventoryEntry, build_entry

DEFAULT_STORE_NAME = "offsite"
RETENTION_RULES = (InventoryEntry("keep_within", "7d"), InventoryEntry("daily", 14), InventoryEntry("weekly", 8))
RETENTION_TEXT = "the backups of 7 days, and one backup of each of the last 14 days and 8 weeks"
SANDBOX_ENTRY = InventoryEntry(
    "sandbox",
    "member",
    source="Open backups on a member's node. For a spare machine, write {host: ADDRESS}. See `quorate page prove`.",
    commented_out=True,
)
# The servers of a distribution have no etcd and no kube-apiserver that a sandbox could start by themselves.
MACHINE_SANDBOX_ENTRY = InventoryEntry(
    "sandbox",
    fields=(InventoryEntry("host", "ADDRESS"),),
    source="Open backups on a spare machine. It can take etcd from `etcd.programs`. See `quorate page prove`.",
    commented_out=True,
)
# With 7d, each hourly backup would be downloaded for a verification in the hour before it is removed.
VERIFY_WITHIN_ENTRY = InventoryEntry("verify_within", "8d", "Verify the backups that stay longer than 7 days again.")
RESTORE_WITHIN_ENTRY = InventoryEntry(
    "restore_within", "7d", "Restore a backup in the sandbox every 7 days. This needs `sandbox`.", commented_out=True
)


@dataclass(frozen=True, slots=True)
class Protection:
    """What `init` has found out and created for the backups of a cluster."""

    store_name: str
    store: Store
    recipient: str
    identities: tuple[str, ...]
    trust: tuple[str, ...]  # the key of this machine is the first
    has_backups: bool = False  # the store had backups under this name before
    why_unscheduled: str = ""  # why a backup of the cluster as it is now must not become the newest one
    has_stored_tool: bool = False  # the store has a restore tool for every node


def build_store_entry(protection: Protection | None, directory: str) -> InventoryEntry:
    """Build the entry of the store. Without a protection it is a directory, until a person decides."""
    if protection:
        return build_entry(protection.store_name, protection.store.model_dump(exclude_none=True, exclude_unset=True))
    return InventoryEntry(
        DEFAULT_STORE_NAME,
        fields=(InventoryEntry("directory", directory),),
        decide="Choose a store that survives the loss of this machine, such as s3: {bucket: NAME, region: REGION}.",
    )


def build_backup_entries(protection: Protection | None) -> tuple[InventoryEntry, ...]:
    """Build the fields of `backup`."""
    if protection is None:
        return build_undecided_entries()
    why = protection.why_unscheduled
    return (
        InventoryEntry("store", protection.store_name),
        InventoryEntry("every", "1h", "The time between two backups."),
        InventoryEntry(
            "schedule", "off", decide="Write `on` after the restore, or if the cluster has the right data."
        )
        if why
        else InventoryEntry("schedule", "on", "The daemon takes the backups by itself."),
        InventoryEntry(
            "first_at_once", value=True, source="If the store has no backup, the daemon takes one at once."
        ),
        InventoryEntry(
            "continuous",
            "on",
            "The daemon also stores every write, so that any moment of 7 days can be restored.",
            commented_out=bool(why),
        ),
        InventoryEntry("default_source", "moment", "A restore takes the newest moment. Or: backup."),
        InventoryEntry("recipients", (protection.recipient,), "Backups are encrypted for these public keys."),
        InventoryEntry("identities", protection.identities, "The private keys. Keep a copy on another machine."),
        build_retention_entry(is_written=not protection.has_backups),
        VERIFY_WITHIN_ENTRY,
        RESTORE_WITHIN_ENTRY,
    )


def build_undecided_entries() -> tuple[InventoryEntry, ...]:
    return (
        InventoryEntry("store", DEFAULT_STORE_NAME),
        InventoryEntry("every", "1h", decide="Set the time between two backups."),
        InventoryEntry("schedule", "off", decide="Write `on`, and the daemon takes the backups by itself."),
        InventoryEntry(
            "recipients",
            (),
            decide="Add an age public key; `quorate keys new` makes one. Or turn on `unencrypted`.",
        ),
        InventoryEntry("unencrypted", UNENCRYPTED_BACKUP_CONSENT, commented_out=True),
        InventoryEntry("identities", (), decide="Add the private key of a recipient, as file:/path."),
        build_retention_entry(is_written=False),
        RESTORE_WITHIN_ENTRY,
    )


def has_server_token(met: tuple[VisitedNode, ...]) -> bool:
    """Tell whether the snapshot has the authorities' keys, encrypted with a token that the bundle takes."""
    installation = find_installation(met[0])
    return bool(installation and installation.files.token)


def has_ca_key_choice(met: tuple[VisitedNode, ...]) -> bool:
    """Tell whether `ca_keys` decides if this cluster can be restored onto new machines."""
    return not has_server_token(met) and (has_tls(met) or any(map(get_kubeconfig_path, met)))


def build_bundle_entries(met: tuple[VisitedNode, ...], *, ca_keys: bool) -> tuple[InventoryEntry, ...]:
    if any(each.chosen == NO_SUPERVISOR for each in met):
        return (InventoryEntry("bundle", "off", "No unit runs etcd, so this inventory is for backups only."),)
    if has_server_token(met):
        return (InventoryEntry("bundle", "on", "It has the server token, which opens the CA keys in the snapshot."),)
    comment = "Only with the keys of the authorities can a backup be restored onto new machines."
    return (InventoryEntry("bundle", fields=(InventoryEntry("ca_keys", ca_keys, comment),)),)


def build_retention_entry(*, is_written: bool) -> InventoryEntry:
    comment = f"Keep {RETENTION_TEXT}." + ("" if is_written else " Without these lines, no backup is removed.")
    return InventoryEntry("retention", fields=RETENTION_RULES, source=comment, commented_out=not is_written)


def build_trust_entries(protection: Protection | None) -> tuple[InventoryEntry, ...]:
    comment = "Only backups that these keys have signed count. Add the key of every standby machine."
    return (InventoryEntry("trust", protection.trust, comment),) if protection else ()


# Turn the address of a store, as a person types it, into the settings of an inventory.

S3_SCHEME, AZURE_SCHEME = "s3://", "azure://"
ADDRESS_FORMS = "s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX"
FIELD_RULES = {
    "bucket": "the name of a bucket has 3 to 63 lower-case letters, digits, dots and hyphens",
    "prefix": "the prefix may have only letters, digits and . _ - /",
}


def is_s3_address(address: str) -> bool:
    return address.lower().startswith(S3_SCHEME)


def parse_s3_address(address: str, settings: Mapping[str, object]) -> Store:
    """Parse `s3://bucket/prefix`. `settings` are further fields of `s3`, such as the region."""
    bucket, _, prefix = address[len(S3_SCHEME) :].partition("/")
    prefix = prefix.strip("/")
    if prefix and (problem := find_prefix_problem(prefix)):
        raise BadInput(f"the store is not valid: its prefix {problem}", outcome=NOTHING_DONE)
    try:
        return Store(s3=S3.model_validate({"bucket": bucket, "prefix": prefix or "quorate", **settings}))
    except ValidationError as error:
        raise explain_invalid_store(error, FIELD_RULES) from None


def is_azure_address(address: str) -> bool:
    return address.lower().startswith(AZURE_SCHEME)


def parse_azure_address(address: str, settings: Mapping[str, object]) -> Store:
    """Parse `azure://account/container/prefix`. `settings` are further fields of `azure`, such as the credential."""
    account, _, path = address[len(AZURE_SCHEME) :].partition("/")
    container, _, prefix = path.partition("/")
    place = {"account": account, "container": container, "prefix": prefix.strip("/") or "quorate"}
    try:
        return Store(azure=Azure.model_validate({**place, **settings}))
    except ValidationError as error:
        rules = {
            name: f"{name}: expected {Azure.model_fields[name].description}" for name in (*place, "managed_identity")
        }
        raise explain_invalid_store(error, rules) from None


def explain_invalid_store(error: ValidationError, rules: Mapping[str, str]) -> BadInput:
    """Name the first mistake by the rule of its field. No value is quoted, because it may be a secret."""
    first = error.errors()[0]
    name, message = str(first["loc"][0]) if first["loc"] else "", first["msg"].removeprefix("Value error, ")
    problem = rules.get(name) or (f"{name}: {message}" if name else message)
    return BadInput(f"the store is not valid: {problem}", outcome=NOTHING_DONE)


def parse_directory_address(address: str) -> str:
    """Return the path of a directory. A mistyped URL must not become the name of a directory."""
    path = address.removeprefix("file://")
    if not path or re.match(r"[A-Za-z][A-Za-z0-9+.@-]*:|s3//", path):
        raise BadInput(
            f"the store must be {ADDRESS_FORMS} or the path of a directory; for an S3 server other than AWS, add "
            "--s3-endpoint URL",
            outcome=NOTHING_DONE,
        )
    return path


def find_same_store(store: Store, known: Mapping[str, Store]) -> str:
    """Return the name of the known store at the same place, or "". A store without an endpoint matches any."""
    same = (
        name
        for name, each in known.items()
        if each.url.rstrip("/") == store.url and store.endpoint in {None, each.endpoint}
    )
    return next(same, "")


def choose_store_name(known: Mapping[str, Store]) -> str:
    """Return a name that no store of the inventory has."""
    names = (DEFAULT_STORE_NAME, *(f"{DEFAULT_STORE_NAME}-{number}" for number in range(2, len(known) + 2)))
    return next(name for name in names if name not in known)
