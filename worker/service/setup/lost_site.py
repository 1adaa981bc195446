"""The work of `quorate init --from OLD`: describe blank machines by the entry that a lost cluster's bundle has."""

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.local.local_secrets import LocalSecrets
from activities.cluster.bundle_reader import read_bundle
from quorate.backup.recovery_kit import explain_missing_keys
from quorate.cluster.discovery.backup_settings import Protection, build_trust_entries
from quorate.cluster.discovery.credential_files import TLS_FILES
from quorate.cluster.discovery.inventory_draft import InventoryDraft, build_inventory_entries
from quorate.common.advice import advise
from quorate.common.errors import BadInput, Denied, Refusal
from quorate.inventory.fields import format_setting_duration, list_repeated, parse_duration_s
from quorate.inventory.models import Cluster
from quorate.inventory.writer import InventoryEntry, build_entry
from quorate.node.facts.diagnostics import DiagnosticsRequest
from quorate.node.facts.needed_programs import MissingPackage, list_missing_packages
from quorate.node.facts.probe import Probe
from quorate.restore.site.bundle_contents import BundleContents, find_older_backup, has_usable_bundle, parse_bundle
from quorate.restore.site.followups import find_old_endpoint, parse_endpoint_address
from quorate.restore.site.new_entry import BlankMachine, build_new_entry, list_left_out_fields, list_usable_addresses
from quorate.restore.site.node_files import HOSTNAME_FILE
from quorate.restore.site.plan import SITE_PAGE, require_supported
from worker.inventory_file import Settings
from worker.runtime.partial_wiring import InitWiring
from worker.service.setup.access import NodeAccess
from worker.service.setup.destinations import Destinations
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.discovery import (
    InitOptions,
    InitResult,
    build_protection,
    format_content,
    make_inventory_id,
    open_node_access,
    record_init,
    save_inventory,
    write_keys,
)
from worker.service.setup.files import write_secret_files
from worker.service.setup.keys import create_signing_key, record_signer
from worker.service.setup.protection import ProtectionPlan

SWITCHES = ("schedule", "continuous", "bundle")


def create_site_inventory(
    options: InitOptions, destinations: Destinations, dialog: SetupDialog, operation: str, actor: str
) -> InitResult:
    """Write the inventory. The bundle is opened before any machine is asked, and no machine is changed."""
    plan = options.plan
    assert plan, "--from needs a store"
    assert plan.newest, "--from needs a backup that counts"
    bundle = open_newest_bundle(plan)
    wiring, access = open_node_access(options, destinations, dialog, operation, actor)
    with record_init(wiring, options), write_secret_files() as files:
        machines, doubts, missing = survey_machines(options, bundle.settings, wiring, access)
        entry = build_new_entry(
            bundle,
            machines,
            tls=options.own_tls or [f"file:{options.pki / name}" for name in TLS_FILES],
            kubeconfig=options.own_kubeconfig or f"file:{options.kubeconfig_copy}",
        )
        use_new_ssh(entry, access, bundle.settings)
        protection = build_protection(plan, options.pki, ())
        content = format_content(draft_site_inventory(options, entry, protection), options)  # before a key is made
        signing_key = create_signing_key(Settings(options.inventory_path, content.inventory))
        write_keys(options, plan, signing_key, files)
        protection = replace(protection, trust=choose_trust(signing_key, plan, bundle.settings))
        content = format_content(draft_site_inventory(options, entry, protection), options)
        save_inventory(options, content, files)
    settings = content.inventory.clusters[options.cluster.value]
    findings = (*doubts, *list_unreadable_secrets(settings), explain_missing_keys(settings, plan.newest))
    notes = (
        *describe_left_out_fields(plan.cluster, bundle.settings),
        *describe_old_endpoint(bundle),
        *access.list_notes(),
    )
    key_advice = record_signer(plan.keys[0], signing_key)
    result = InitResult(content, (), (), tuple(filter(None, findings)), notes, protection, key_advice=key_advice)
    return replace(result, missing_packages=missing)


def open_newest_bundle(plan: ProtectionPlan) -> BundleContents:
    """Open the bundle of the backup that a restore would choose. A signer that the person trusts has signed it."""
    manifest = plan.newest
    assert manifest
    if not has_usable_bundle(manifest, damaged := plan.earlier.damaged_bundles):
        sound = (each for each in plan.trusted_backups if each.id not in plan.earlier.quarantined)
        manifest = find_older_backup(manifest, sound, damaged) or manifest
    if manifest.bundle is None:
        raise Refusal(
            f"{manifest.id} has no bundle with the files that new machines need; nothing was written",
            next=advise("page", SITE_PAGE),
        )
    identities = tuple(key.reference for key in plan.keys)
    chunks = read_bundle(plan.store.objects, PyrageCipher(LocalSecrets({})), manifest, identities)
    bundle = parse_bundle(b"".join(chunks), manifest.bundle.key)
    require_supported(bundle.settings)
    return bundle


def survey_machines(
    options: InitOptions, old: Cluster, wiring: InitWiring, access: NodeAccess
) -> tuple[list[BlankMachine], list[str], tuple[MissingPackage, ...]]:
    """Log in to each machine. Return them, a finding for each guessed address, and the packages that they lack."""
    unnamed = {address: address for address in options.unnamed_addresses}
    hosts = access.locate_named_hosts({**unnamed, **options.addresses_by_member})
    names_by_host = {hosts[name]: name for name in options.addresses_by_member}
    access.open_hosts({access.first_host: ""})
    access.open_hosts({host: name for name, host in hosts.items()})
    data_dir, machines, doubts = old.etcd.data_dir, list[BlankMachine](), list[str]()
    missing_by_name: dict[str, frozenset[str]] = {}
    probe = Probe(spaces=("/",)) | Probe(
        paths=(f"{data_dir}/member/snap/db",), texts=(HOSTNAME_FILE,), signs=DiagnosticsRequest(old.etcd.process)
    )
    for host in dict.fromkeys((access.first_host, *hosts.values())):
        seen = wiring.hosts.survey(wiring.build_node(host), probe)
        if seen.has_database(data_dir):
            raise BadInput(
                f"{host} has etcd data in {data_dir}, and --from describes only blank machines; nothing was written",
                next=advise("page", SITE_PAGE),
            )
        address, *others = list_usable_addresses(host, seen.signs.addresses, old)
        name = names_by_host.get(host) or seen.texts.get(HOSTNAME_FILE, host).strip().lower()
        machines.append(BlankMachine(name, host, address))
        missing_by_name[name] = seen.missing_packages
        if others:
            doubts.append(
                f"The URLs of {name} have the address {address}, but the machine also has {', '.join(others)}. If "
                "the cluster should use one of these, correct `members` and `kubernetes.api_urls` before the restore."
            )
    if repeated := list_repeated([each.name for each in machines]):
        raise BadInput(
            f"several machines have the name {', '.join(repeated)}; nothing was written",
            next=advise_repeat(comment="after you gave each machine a host name of its own"),
        )
    return machines, doubts, tuple(list_missing_packages(missing_by_name))


def use_new_ssh(entry: dict[str, Any], access: NodeAccess, old: Cluster) -> None:
    """Replace the SSH settings. Behind a jump host, this machine reaches etcd only through SSH."""
    shared, own_by_host = access.shared_ssh, access.list_own_ssh()
    needs_forward = old.is_forwarded or not shared.is_direct
    entry["ssh"] = shared.model_copy(update={"forward": needs_forward}).model_dump(exclude_defaults=True)
    for member in entry["members"]:
        if own := own_by_host.get(member["host"]):
            member["ssh"] = own.model_dump(exclude_defaults=True)


def choose_trust(signing_key: str, plan: ProtectionPlan, old: Cluster) -> tuple[str, ...]:
    """Add the old `trust` to the accepted signers: a key without a backup may have signed the restore tool.

    A signer that the person has seen and not accepted stays out.
    """
    accepted = [each.key for each in plan.trusted_signers if each.key]
    shown = {each.key for each in plan.signers}
    return tuple(dict.fromkeys((signing_key, *accepted, *(key for key in old.trust if key not in shown))))


def draft_site_inventory(options: InitOptions, entry: Mapping[str, Any], protection: Protection) -> InventoryDraft:
    """Draft the file. The blank machines have nothing to back up, so no backup starts with the daemon."""
    assert options.plan
    assert options.plan.newest
    dropped = {"first_at_once", *(() if protection.store.can_lock else ("lock",))}
    backup = {name: value for name, value in entry["backup"].items() if name not in dropped}
    backup |= {"store": protection.store_name, "restore_from": options.plan.cluster}
    if backup.get("recipients"):
        backup["identities"] = protection.identities
    values = {**entry, "backup": backup}
    fields = [build_entry(name, format_setting(name, value)) for name, value in values.items() if name != "trust"]
    source = f"These are the settings of {options.plan.newest.id}, with the new machines."
    cluster = InventoryEntry(options.cluster.value, fields=(*fields, *build_trust_entries(protection)), source=source)
    entries = build_inventory_entries(
        cluster, inventory_id=make_inventory_id(options), state_dir=str(options.state_dir), protection=protection
    )
    return InventoryDraft(entries)


def format_setting(name: str, value: Any) -> Any:
    """Format a dumped value as a person writes it: `1h` and `on`. Every float of a cluster is a duration."""
    if name in SWITCHES and value == {}:
        return "on"
    if isinstance(value, dict):
        return {key: format_setting(key, each) for key, each in value.items()}
    if isinstance(value, tuple | list):
        return tuple(format_setting(name, each) for each in value)
    if isinstance(value, float) and value:
        with suppress(ValueError):  # a number with many digits stays a number
            if parse_duration_s(text := format_setting_duration(value)) == value:
                return text
    return value


def list_unreadable_secrets(settings: Cluster) -> Iterator[str]:
    """List the secrets that the old entry names, that no backup has, and that this machine lacks."""
    authority, auth = settings.etcd.authority, settings.etcd.auth
    references = {
        "etcd.authority.cert": authority and authority.cert,
        "etcd.authority.key": authority and authority.key,
        "etcd.auth.password": auth and auth.password,
    }
    for field, reference in references.items():
        try:
            if reference:
                LocalSecrets(os.environ).resolve(reference)
        except Denied as error:
            yield f"The restore needs `{field}`, which no backup has: {error}. Put your copy there."


def describe_left_out_fields(name: str, old: Cluster) -> Iterator[str]:
    if paths := ", ".join(f"`{each}`" for each in list_left_out_fields(old)):
        yield f"These fields of {name} belong to the lost site, and were left out: {paths}."


def describe_old_endpoint(bundle: BundleContents) -> Iterator[str]:
    if address := parse_endpoint_address(find_old_endpoint(bundle)):
        yield (
            f"The API servers were behind the address {address}. If that cannot lead to the new machines, add "
            "`--endpoint NEW_ADDRESS` to the restore. Quorate cannot change it afterwards."
        )
