"""Warn until backups are scheduled, encrypted, off this machine, pruned and proved, and their keys are safe."""

import shlex
from collections.abc import Iterator
from itertools import count
from pathlib import Path

from activities.adapters.stores.location import locate_store
from quorate.advice import advise
from quorate.backup.encryption_consent import UNENCRYPTED_LINE
from quorate.backup.site_loss import get_token_path
from quorate.backup.untrusted_backups import list_untrusted_backups
from quorate.cluster.state import ClusterState
from quorate.inventory.backup_policy import INTERVAL_S_MAX, INTERVAL_S_MIN
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.models import Cluster
from quorate.inventory.writer import format_scalar
from quorate.ssh_signatures import parse_public_key
from worker.inventory_file import Settings
from worker.key_checks import advise_chmod, describe_readable_key
from worker.runtime.daemon_status import is_daemon_running
from worker.runtime.namespace_ownership import read_ownership
from worker.service.doctor.check import DoctorCheck, InventoryLine, build_warning
from worker.service.server_query import query_server_or_none
from worker.service.threads import start_thread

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
    from worker.service.schedules.schedule_status import describe_schedule  # loads Temporal's client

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
