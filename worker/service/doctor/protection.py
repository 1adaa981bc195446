"""Warn until backups are scheduled, encrypted, off this machine, pruned and proved, and their keys are safe."""

import shlex
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path

from activities.adapters.stores.location import locate_store
from activities.cluster.bundle_reader import open_bundle
from activities.cluster.queries import ask_all, read_node_text
from quorate.backup import recovery_kit
from quorate.backup.bundle import UNLISTED_API_SERVERS
from quorate.backup.catalogue import Manifest, find_newest_backup
from quorate.backup.encryption_consent import UNENCRYPTED_LINE
from quorate.backup.recovery_kit import get_token_path
from quorate.backup.signatures import list_untrusted_backups
from quorate.cluster.state import ClusterState
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import Corrupt, QuorateError
from quorate.common.ssh_signatures import parse_public_key
from quorate.diagnosis.change_log import describe_change_log, diagnose_change_log
from quorate.inventory.backup_policy import INTERVAL_S_MAX, INTERVAL_S_MIN
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.models import Cluster
from quorate.inventory.writer import format_scalar
from quorate.kubernetes.kubeconfig import find_server_url
from quorate.node.distributions.server_state import parse_token_password
from quorate.node.programs.restore_tool import advise_fetch, describe_missing_tool, find_restore_tool
from quorate.ports import SecretResolver
from quorate.remote.command import Command, build_node
from quorate.restore.runbook import build_snapshot_ref
from quorate.restore.site.followups import find_endpoint, find_old_endpoint, parse_endpoint_address
from quorate.restore.site.server_files import list_bundled_tokens
from worker.inventory_file import Settings
from worker.key_checks import advise_chmod, describe_readable_key
from worker.runtime.boot_unit import find_boot_unit
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.namespace_ownership import read_ownership
from worker.runtime.server_access import is_in_container
from worker.runtime.wiring import Wiring
from worker.service.doctor.check import DoctorCheck, InventoryLine, build_warning
from worker.service.server_query import query_server_or_none
from worker.service.threads import start_thread
from worker.state.daemon_notes import read_follower_states
lazy from worker.service.schedules.schedule_status import describe_schedule

SCHEDULE_LINE = "schedule: on"
RETENTION_LINE = "retention: {keep_within: 2d, daily: 14, weekly: 8}"


async def check_protection(settings: Settings, name: str) -> list[DoctorCheck]:
    """Check everything except encryption, which is checked together with the keys."""
    return [
        await check_pause(settings, name, check_schedule(settings, name)),
        await start_thread(lambda: check_offsite_store(settings, name)),  # a mount may not answer
        check_retention(settings, name),
        check_proofs(settings, name),
    ]


def build_backup_lines(name: str, *lines: str) -> tuple[InventoryLine, ...]:
    return tuple(InventoryLine(f"clusters.{name}.backup", each) for each in lines)


def list_schedule_lines(settings: Settings, name: str) -> tuple[InventoryLine, ...]:
    """Return the lines that give the cluster a schedule that runs; none if it has one."""
    policy = settings.get_cluster(name).backup
    if policy.schedule and policy.schedule.is_usable(policy.expected_s):
        return ()
    has_usable_interval = INTERVAL_S_MIN <= policy.every <= INTERVAL_S_MAX
    return build_backup_lines(name, SCHEDULE_LINE if has_usable_interval else "schedule: {every: 1h}")


def check_schedule(settings: Settings, name: str) -> DoctorCheck:
    policy = settings.get_cluster(name).backup
    if lines := list_schedule_lines(settings, name):
        return build_warning(
            "schedule", name, "backups are not scheduled: none is taken automatically", additions=lines
        )
    cron = policy.schedule.cron if policy.schedule else None
    timing = f"by the cron expression {cron}" if cron else f"every {format_setting_duration(policy.expected_s)}"
    return DoctorCheck("schedule", name, ok=True, evidence=f"backups are scheduled {timing}")


async def check_pause(settings: Settings, name: str, schedule_check: DoctorCheck) -> DoctorCheck:
    """Turn a good check into a warning if the schedule is paused. Other checks report a server that is silent."""
    if schedule_check.is_warning or not (settings.inventory.temporal.address or is_daemon_running(settings)):
        return schedule_check
    description = await query_server_or_none(
        settings, lambda server: describe_schedule(server.client, read_ownership(settings).names.schedule(name))
    )
    if description is None or not description.schedule.state.paused:
        return schedule_check
    reason = description.schedule.state.note or "no reason is recorded"
    message = f"the schedule is paused, so no backup is taken ({reason})"
    return build_warning("schedule", name, message, advise("schedule resume", name))


def warn_of_no_encryption(settings: Settings, name: str) -> DoctorCheck:
    """Name the lines for a key beside the inventory. The public key is a placeholder until that key exists."""
    key_file = settings.path.absolute().with_name(f"{name}-backup.key")
    recipient = read_public_key(key_file.with_name(f"{key_file.name}.pub"))
    identities = dict.fromkeys((*settings.get_cluster(name).backup.identities, f"file:{key_file}"))
    create = f"ssh-keygen -q -t ed25519 -N '' -f {shlex.quote(str(key_file))}"
    lines = build_backup_lines(
        name,
        *(() if recipient else (f"# Create a key, then run doctor again to get PUBLIC_KEY: {create}",)),
        "# Keep a copy of the key file on another machine. Without it, no backup can be restored.",
        f"recipients: {format_scalar((recipient or 'PUBLIC_KEY',))}",
        f"identities: {format_scalar(tuple(identities))}",
    )
    if (bundle := settings.get_cluster(name).backup.bundle) and bundle.unencrypted:  # not allowed with recipients
        kept_settings = f"ca_keys: {format_scalar(bool(bundle.ca_keys))}, paths: {format_scalar(bundle.paths)}"
        lines += build_backup_lines(name, f"bundle: {{{kept_settings}}}")
    message = "backups are not encrypted: everyone who can read the store can read every Secret"
    if settings.get_cluster(name).backup.is_encryption_undecided:
        lines += build_backup_lines(name, f"# To store them unencrypted, write this instead: {UNENCRYPTED_LINE}")
        message = (
            "the inventory makes no choice about encryption: a first backup is refused, and later ones are "
            "unencrypted and degraded"
        )
    return build_warning("encryption", name, message, additions=lines)


def read_public_key(path: Path) -> str:
    try:
        return parse_public_key(path.read_text().strip())
    except OSError, ValueError:
        return ""


def check_offsite_store(settings: Settings, name: str) -> DoctorCheck:
    """Pass if the first store or any copy is on another machine."""
    policy, stores = settings.get_cluster(name).backup, settings.inventory.stores
    locations = {each: locate_store(stores[each]) for each in policy.stores}
    if remote := next((each for each, location in locations.items() if location.is_remote), None):
        return DoctorCheck(
            "offsite", name, ok=True, evidence=f"the store {remote} is {locations[remote].description}"
        )
    places = " and ".join(f"the store {each} is {location.description}" for each, location in locations.items())
    verb = "may be" if any(each.is_remote is None for each in locations.values()) else "are"
    names = ("offsite" if number == 1 else f"offsite-{number}" for number in count(1))
    new_store = next(each for each in names if each not in stores)
    lines = (
        InventoryLine("stores", f"{new_store}: {{s3: {{bucket: BUCKET, region: REGION}}}}"),
        *build_backup_lines(name, f"copies: {format_scalar((*policy.copies, new_store))}"),
    )
    return build_warning(
        "offsite", name, f"if this machine is lost, all backups {verb} lost: {places}", additions=lines
    )


def check_retention(settings: Settings, name: str) -> DoctorCheck:
    retention, schedule_lines = settings.get_cluster(name).backup.retention, list_schedule_lines(settings, name)
    if retention is None or retention.why_nothing_is_removed:
        lines = build_backup_lines(
            name, "# This removes older backups, also those that exist now. Choose your numbers.", RETENTION_LINE
        )
        message = "old backups are never removed, so the store grows without limit"
        return build_warning("retention", name, message, additions=(*schedule_lines, *lines))
    if schedule_lines:
        message = "old backups are not removed automatically, because backups are not scheduled"
        return build_warning("retention", name, message, additions=schedule_lines)
    return DoctorCheck("retention", name, ok=True, evidence="a prune follows each scheduled backup")


def check_proofs(settings: Settings, name: str) -> DoctorCheck:
    cluster, lines = settings.get_cluster(name), list_schedule_lines(settings, name)
    within_s = cluster.backup.restore_within
    if within_s and not lines:
        interval = format_setting_duration(within_s)
        message = f"a new backup is restored in the sandbox whenever the last proof is older than {interval}"
        return DoctorCheck("proof", name, ok=True, evidence=message)
    drills = cluster.drills.scenarios if cluster.drills and cluster.sandbox else {}
    if drill := next(
        (each for each in ("restore-sandbox", "site-loss") if each in drills and drills[each].schedule), ""
    ):
        return DoctorCheck("proof", name, ok=True, evidence=f"the scheduled drill {drill} restores a backup")
    if not (cluster.has_nodes or cluster.sandbox):
        message = "backups are verified but never restored: that needs a `sandbox` with an `ssh` of its own"
        return DoctorCheck("proof", name, ok=True, evidence=message, is_note=True)
    has_programs = not cluster.distribution or (get_token_path(cluster) and cluster.etcd.programs)
    if cluster.sandbox is None and cluster.has_spare_member and has_programs:
        lines += (InventoryLine(f"clusters.{name}", "sandbox: member"),)
    elif cluster.sandbox is None:
        hint = "# SANDBOX_ADDRESS is a machine with SSH and systemd that belongs to no cluster."
        lines += tuple(InventoryLine(f"clusters.{name}", each) for each in (hint, "sandbox: {host: SANDBOX_ADDRESS}"))
    if not within_s:
        lines += build_backup_lines(name, "restore_within: 1d")
    message = "backups are not restored regularly in a sandbox, so it is unknown whether a restore works"
    return build_warning("proof", name, message, additions=lines)


def check_key_files(name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    paths = (Path(each.removeprefix("file:")) for each in cluster.backup.identities if each.startswith("file:"))
    for path in paths:
        if message := describe_readable_key(path):
            yield build_warning("key-file", name, message, advise_chmod(path))


def check_other_signers(name: str, cluster: Cluster, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Warn of an untrusted backup that is newer than all that count. An older one is a note.

    The line for `trust` is not among the lines to add, because a forger may own that key.
    """
    newer, trust = survey.list_passed_over(None), cluster.trust or survey.backups.trusted_keys
    for each in list_untrusted_backups(survey.manifests, survey.backups.untrusted):
        message = ". ".join(filter(None, (each.describe(survey.now), each.format_trust_advice(trust))))
        if each in newer:
            yield build_warning("trust", name, f"the newer backup {message}")
        elif each.signer_key:
            yield DoctorCheck("trust", name, ok=True, evidence=f"the older backup {message}", is_note=True)


# Check that the change log of a cluster reaches the store.

LOG_CHECK_ID = "change-log"
DEFAULT_SOURCE_NOTE = (
    "a restore without a source takes the newest moment; if a script needs the newest backup, write "
    "`default_source: backup` under `backup`"
)


def check_change_log(settings: Settings, name: str) -> Iterator[DoctorCheck]:
    """Check what the daemon reports about its follower. A cluster without `continuous` has no such check."""
    if (policy := settings.get_cluster(name).backup.continuous) is None:
        return
    if settings.get_cluster(name).backup.default_source is None:
        yield DoctorCheck(LOG_CHECK_ID, name, ok=True, evidence=DEFAULT_SOURCE_NOTE, is_note=True)
    follower, now = read_follower_states(settings.state).get(name), time.time()
    evidence = f"change log: {describe_change_log(follower, now)}"
    if follower is None:  # as before the first start of the daemon, which another check reports
        yield DoctorCheck(LOG_CHECK_ID, name, ok=True, evidence=evidence, is_note=True)
    elif findings := [each for each in diagnose_change_log(policy, follower, now) if each.level != "NOTE"]:
        for each in findings:
            is_circular = each.advice == advise("doctor", name)
            advice = advise("page", each.id) if is_circular else each.advice
            yield build_warning(LOG_CHECK_ID, name, f"{each.message}: {each.evidence}", advice)
    else:
        yield DoctorCheck(
            LOG_CHECK_ID, name, ok=True, evidence=evidence, is_note=follower.compute_behind_s(now) is None
        )


# Check that the backups continue after a reboot, and that somebody is notified when they stop.


def check_unattended(settings: Settings) -> Iterator[DoctorCheck]:
    """Yield only what is missing. Without a schedule, a person starts each backup and sees its result."""
    if not has_scheduled_backups(settings):
        return
    subject, inventory = str(settings.path), settings.inventory
    if is_daemon_running(settings) and (message := describe_reboot_gap(settings)):
        yield build_warning("reboot", str(settings.state), message)
    if inventory.metrics:  # the rules for Prometheus cover both cases
        return
    if not inventory.notify.webhooks:
        message = "if a backup fails, nobody is notified: the inventory has no `notify.webhooks` and no `metrics`"
        yield build_warning("notify", subject, message, advise("page", "checks/notify"))
    elif not inventory.notify.deadman:
        message = "if this machine is gone, nobody is notified: the inventory has no `notify.deadman`"
        yield DoctorCheck("notify", subject, ok=True, evidence=message, is_note=True)


def describe_reboot_gap(settings: Settings) -> str:
    """Say why scheduled backups would stop at a reboot; "" if they would not. A container's runtime decides that."""
    unit = find_boot_unit(settings)
    if unit is None or not has_scheduled_backups(settings) or is_in_container():
        return ""
    reason = unit.explain_gap(sys.executable)
    return reason and f"the backups stop when this machine reboots: {reason}"


def has_scheduled_backups(settings: Settings) -> bool:
    return any(each.backup.schedule for each in settings.inventory.clusters.values())


# The check that says whether a cluster would survive the loss of all its machines.

SITE_LOSS_CHECK_ID = "site-loss"
EVENT = "the loss of all its machines"


def check_site_loss(name: str, cluster: Cluster, survey: ClusterState) -> DoctorCheck:
    """Judge the inventory first, then the files of the newest backup."""

    def warn_of_loss(reason: str, advice: Advice, lines: tuple[InventoryLine, ...] = ()) -> DoctorCheck:
        return build_warning(
            SITE_LOSS_CHECK_ID, name, f"this cluster would NOT survive {EVENT}: {reason}", advice, lines
        )

    def warn_of_doubt(reason: str) -> DoctorCheck:
        message = f"it is unknown whether this cluster would survive {EVENT}: {reason}"
        return build_warning(SITE_LOSS_CHECK_ID, name, message, advise("page", SITE_LOSS_CHECK_ID))

    if gap := find_inventory_gap(name, cluster, survey):
        return warn_of_loss(*gap)
    if survey.store_error:
        return warn_of_doubt("the store cannot be read")
    if (newest := find_newest_backup(survey.counting, ())) is None:
        return warn_of_loss("the store has no backup that counts", advise("backup", name))
    damage = f"the bundle of {newest.id} is missing or damaged" if newest.id in survey.backups.damaged_bundles else ""
    if reason := damage or recovery_kit.explain_missing_keys(cluster, newest):
        advice = advise("backup", name, comment="if the warning stays", then=advise("page", SITE_LOSS_CHECK_ID))
        return warn_of_loss(reason, advice)
    if keyless := recovery_kit.list_keyless_authorities(cluster, newest):
        return warn_of_doubt(f"the bundle of {newest.id} has no key beside {', '.join(keyless)}")
    return describe_survival(name, cluster, survey, newest)


def find_inventory_gap(
    name: str, cluster: Cluster, survey: ClusterState
) -> tuple[str, Advice, tuple[InventoryLine, ...]] | None:
    """Return why the inventory keeps needed files out of every backup, with the remedy."""
    if reason := recovery_kit.explain_left_out_keys(cluster):
        lines = list_bundle_lines(name, cluster)
        return reason, NO_ADVICE if lines else advise("page", "encryption"), lines
    if recovery_kit.is_ca_key_choice_open(cluster, survey.manifests):
        reason = "backup.bundle.ca_keys is not set, and earlier bundles lack the keys of the certificate authorities"
        return reason, NO_ADVICE, list_bundle_lines(name, cluster)
    return (
        (UNLISTED_API_SERVERS, advise("page", SITE_LOSS_CHECK_ID), ()) if cluster.has_unlisted_api_servers else None
    )


def check_site_endpoint(secrets: SecretResolver, name: str, cluster: Cluster) -> Iterator[DoctorCheck]:
    """Note an endpoint that is tied to its network. kubeadm writes it into the kubeconfig that Quorate has."""
    if not (cluster.kubernetes and cluster.control_plane):
        return
    with suppress(QuorateError):  # another check reports the kubeconfig
        url = find_endpoint(cluster, [find_server_url(secrets.resolve(cluster.kubernetes.kubeconfig))])
        yield from note_endpoint_address(name, url)


def note_endpoint_address(name: str, url: str) -> Iterator[DoctorCheck]:
    if address := parse_endpoint_address(url):
        message = f"the endpoint {address} is an IP address: a restore into another network needs --endpoint"
        yield DoctorCheck(SITE_LOSS_CHECK_ID, name, True, message, is_note=True)


def describe_survival(name: str, cluster: Cluster, survey: ClusterState, newest: Manifest) -> DoctorCheck:
    """Describe a backup that has the keys, and what new machines need beside it."""
    condition = "the store and a key of `backup.identities` survive" if newest.encryption else "the store survives"
    contents = f"{newest.id} has the data and {recovery_kit.name_needed_files(cluster)}"
    if cluster.etcd.authority:
        contents += ". New machines also need the key of `etcd.authority`"
    distribution = cluster.own_distribution
    is_by_hand = distribution is not None and not distribution.has_site_restore
    if names := ", ".join(each.name for each in cluster.api_servers):
        contents += f". You copy the files of {names} from the bundle by hand"
    elif newest.keys.get("/registry/") and not (cluster.control_plane or distribution):
        contents += ". The inventory names no API server, so you need a copy of its keys from elsewhere"
    if distribution and is_by_hand:
        contents += f". Quorate does not restore {distribution.title} onto new machines, so that is work by hand"
    elif distribution and (problem := find_missing_tool(cluster, survey)):
        message = f"after {EVENT}, this cluster would come back only if the new ones have etcdutl: {problem}"
        return build_warning(SITE_LOSS_CHECK_ID, name, message, advise_fetch(name))
    message = f"this cluster would survive {EVENT} if {condition}: {contents}"
    return DoctorCheck(SITE_LOSS_CHECK_ID, name, True, message, is_note=is_by_hand)


def find_missing_tool(cluster: Cluster, survey: ClusterState) -> str:
    """Say why new servers would get no restore tool, which no distribution ships; "" if a backup stores one."""
    for node in (each for each in survey.reachable.values() if each.architecture):
        tool = find_restore_tool(cluster.etcd, node)
        if not tool.version:
            return describe_missing_tool(cluster.etcd, node)
        if tool.stored and tool.stored.is_local:
            return f"only {tool.stored.key} on this machine has it, and the store does not"
    return ""


def check_server_bundle(wiring: Wiring, name: str, cluster: Cluster, survey: ClusterState) -> Iterator[DoctorCheck]:
    """Warn if a server uses another token than the newest backup has, and note the endpoint in its settings."""
    newest = find_newest_backup(survey.counting, ())
    if not (cluster.has_server_token and newest) or recovery_kit.explain_missing_keys(cluster, newest):
        return
    read_token = Command(("cat", "--", recovery_kit.get_token_path(cluster)), is_secret=True)

    def read_password(member: str) -> str:
        node = build_node(name, cluster, cluster.member(member, name))
        return parse_token_password(read_node_text(wiring.hosts, node, read_token).strip())

    assert newest.bundle
    unknown = f"it is unknown whether the token was rotated after {newest.id}"
    store, snapshot = wiring.settings.get_store(name), build_snapshot_ref(newest, cluster.backup.identities)
    try:
        contents = open_bundle(wiring.joined_stores.at(store), wiring.cipher, newest.bundle, snapshot)
    except Corrupt as error:
        yield build_warning(SITE_LOSS_CHECK_ID, name, f"{unknown}: {error}", advise("snapshots verify", newest.id))
        return
    except QuorateError as error:
        yield DoctorCheck(SITE_LOSS_CHECK_ID, name, True, f"{unknown}: {error}", is_note=True)
        return
    if cluster.own_distribution and cluster.own_distribution.has_site_restore:
        yield from note_endpoint_address(name, find_old_endpoint(contents))
    bundled_passwords = {parse_token_password(each) for each in list_bundled_tokens(contents)}
    passwords = ask_all(survey.reachable, read_password)
    if rotated := sorted(
        member for member, each in passwords.items() if isinstance(each, str) and each not in bundled_passwords
    ):
        message = (
            f"the token of {', '.join(rotated)} is newer than that of {newest.id}: after {EVENT}, no write since its "
            "rotation could be restored, and the old token would be valid again"
        )
        yield build_warning(SITE_LOSS_CHECK_ID, name, message, advise("backup", name))
    elif unread := [each.name for each in cluster.members if not isinstance(passwords.get(each.name), str)]:
        yield DoctorCheck(
            SITE_LOSS_CHECK_ID, name, True, f"{unknown}: it cannot be read on {', '.join(unread)}", is_note=True
        )


def list_bundle_lines(name: str, cluster: Cluster) -> tuple[InventoryLine, ...]:
    """List the line that puts the keys into the bundle; none if only encryption is missing."""
    bundle, needs_keys = cluster.backup.bundle, recovery_kit.needs_ca_keys(cluster)
    if bundle is None and not needs_keys:
        return build_backup_lines(name, "bundle: on")
    if not needs_keys or not cluster.backup.recipients or (bundle and bundle.ca_keys):
        return ()
    paths = f", paths: {format_scalar(bundle.paths)}" if bundle and bundle.paths else ""
    risk = "# With ca_keys, whoever can decrypt a backup can issue certificates for this cluster."
    decline = ("# To decline, write false instead.",) if bundle and bundle.ca_keys is None else ()
    return build_backup_lines(name, risk, *decline, f"bundle: {{ca_keys: true{paths}}}")
