"""Find what is valid in an inventory, but probably not what its author meant."""

import math
import re
from collections.abc import Iterator, Sequence
from functools import cache

from pydantic import BaseModel

from quorate.inventory.assembly import AssembledInventory
from quorate.inventory.backup_policy import RETENTION_S_MIN, Backup
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.mistakes import KEEPS_QUOTES, Mistake, has_curly_quotes
from quorate.inventory.models import Cluster, Inventory
from quorate.ssh_signatures import parse_public_key
from quorate.text.yaml_reader import FieldPath

# A fraction, as in `900.0`, is how Quorate itself writes seconds into the inventory of a bundle.
BARE_NUMBER = re.compile(r"[-+]?(0x[0-9a-fA-F_]+|[0-9_]+(:[0-9]+)*)")
POSITIVE_DURATIONS = frozenset({"every", "expires", "connect_timeout_s"})
# These are usually days or months. The other such fields have a minimum or a warning of their own.
LONG_DURATIONS = frozenset({"keep", "within", "verify_within", "restore_within", "restore_proof"})
LEFT_OUT = "the daemon leaves this schedule out: write every and jitter as durations below 100 years"
K0S_LOOPBACK = (
    "the etcd of k0s usually hears clients only on loopback: give each member "
    "`client_urls: [https://127.0.0.1:2379]`, and set `ssh.forward: true`"
)
BECH32_ALPHABET = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
BECH32_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)


def list_warnings(
    inventory: Inventory, document: AssembledInventory, same_clusters: Sequence[tuple[str, ...]]
) -> Iterator[Mistake]:
    yield from document.warnings
    for path, value in list_written_values(inventory, ()):
        spelling = document.find_spelling(path)
        if has_curly_quotes(value):
            yield path, KEEPS_QUOTES
        elif spelling is not None and (warning := judge_number(str(path[-1]), value, spelling)):
            yield path, warning
    yield from list_store_warnings(inventory)
    for name, cluster in inventory.clusters.items():
        yield from list_backup_warnings(cluster.backup, ("clusters", name, "backup"), document)
        yield from ((("clusters", name, *each, "schedule"), LEFT_OUT) for each in list_unusable_schedules(cluster))
        yield from ((("clusters", name, "members"), each) for each in list_member_warnings(cluster))
        for index, approver in enumerate(cluster.approval.approvers):
            if re.search("[,;]", approver.name):
                warning = f"{approver.name!r} is one person: list several as [kim, lee], without quotes around both"
                yield ("clusters", name, "approval", "approvers", index), warning
    for first, *others in same_clusters:
        for name in others:
            warning = (
                f"has members of {first}, so they are one cluster, and the stricter environment, approval, drills "
                "and remedies count for both, which may turn off `maintenance`; `quorate config show` prints them"
            )
            yield ("clusters", name, "members"), warning


def list_store_warnings(inventory: Inventory) -> Iterator[Mistake]:
    for name, store in inventory.stores.items():
        yield from ((("stores", name, *path), warning) for path, warning in store.list_warnings())


def list_member_warnings(cluster: Cluster) -> Iterator[str]:
    if cluster.distribution == "k0s" and any(each.remote_client_urls for each in cluster.members):
        yield K0S_LOOPBACK


def list_unusable_schedules(cluster: Cluster) -> Iterator[FieldPath]:
    """List the sections of a cluster whose schedule cannot run."""
    if (schedule := cluster.backup.schedule) and not schedule.is_usable(cluster.backup.expected_s):
        yield ("backup",)
    if cluster.maintenance and not (schedule := cluster.maintenance.schedule).is_usable(schedule.longest_s):
        yield ("maintenance",)
    for scenario, policy in (cluster.drills.scenarios if cluster.drills else {}).items():
        if (schedule := policy.schedule) and not schedule.is_usable(schedule.longest_s):
            yield "drills", "scenarios", scenario


def list_written_values(value: object, path: FieldPath) -> Iterator[tuple[FieldPath, object]]:
    """List the numbers and the texts in curly quotes of the fields that are set, each with its path."""
    if isinstance(value, BaseModel):
        value = {name: getattr(value, name) for name in value.model_fields_set}
    if isinstance(value, dict | tuple):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from list_written_values(inner, (*path, key))
    elif isinstance(value, int | float) or has_curly_quotes(value):
        yield path, value


def judge_number(field: str, value: object, spelling: str) -> str:
    """Return the warning about a count or a duration, or "". Every number with a fraction is a duration."""
    if type(value) is int and (spelling.isalpha() or ":" in spelling):
        return f"{spelling} is read as {value}: write a number"
    if not isinstance(value, float):
        return ""
    if not math.isfinite(value) or value < 0 or (value == 0 and field in POSITIVE_DURATIONS):
        return f"{spelling} is no usable duration: write one above 0, such as 30m or 7d"
    if value and BARE_NUMBER.fullmatch(spelling) and not field.endswith("_s"):
        return f"{spelling} has no unit and is read as {value:.0f} seconds: add s, m, h, d or w"
    if field in LONG_DURATIONS and 0 < value < RETENTION_S_MIN and re.fullmatch(r"[0-9.]+\s?m", spelling):
        count = value / 60
        return f"{spelling} is read as minutes: write {30 * count:g}d for months, or {count:g}min for minutes"
    return ""


def list_backup_warnings(backup: Backup, path: FieldPath, document: AssembledInventory) -> Iterator[Mistake]:
    is_null = document.data["clusters"][path[1]]["backup"].get("bundle", {}) is None
    if is_null and document.find_spelling((*path, "bundle")) == "":
        yield (*path, "bundle"), "is empty, which switches the bundle off: write on or off"
    if (retention := backup.retention) and retention.why_nothing_is_removed:
        yield (*path, "retention", "keep_within"), retention.why_nothing_is_removed
    elif retention and 0 < retention.keep_within < backup.expected_s:
        warning = (
            f"is shorter than the {format_setting_duration(backup.expected_s)} between two backups, so this rule "
            "keeps only the newest: write days, such as 90d"
        )
        yield (*path, "retention", "keep_within"), warning
    for index, recipient in enumerate(backup.recipients):
        if not is_whole_recipient(recipient):
            yield (*path, "recipients", index), "this key is cut short or mistyped, so every backup fails"


@cache
def is_whole_recipient(recipient: str) -> bool:
    if recipient.startswith("age1"):
        return has_bech32_checksum(recipient)
    try:
        parse_public_key(recipient)
    except ValueError:
        return False
    return True


def has_bech32_checksum(text: str) -> bool:
    """Verify the checksum of BIP 173, which the recipients of age and of all its plugins have."""
    prefix, _, data = text.rpartition("1")
    if not set(data) <= set(BECH32_ALPHABET):
        return False
    checksum = 1
    high, low = (ord(each) >> 5 for each in prefix), (ord(each) & 31 for each in prefix)
    for value in (*high, 0, *low, *map(BECH32_ALPHABET.index, data)):
        overflow, checksum = checksum >> 25, (checksum & 0x1FFFFFF) << 5 ^ value
        for bit, term in enumerate(BECH32_GENERATOR):
            checksum ^= term if overflow >> bit & 1 else 0
    return checksum == 1
