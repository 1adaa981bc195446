"""Parse an inventory and report every mistake at once, each with its line."""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from typing import Any
from urllib.parse import urlsplit
from zoneinfo import available_timezones

from pydantic import BaseModel, ValidationError

from quorate.common.errors import BadInput
from quorate.common.ssh_signatures import parse_public_key
from quorate.common.yaml_reader import FieldPath
from quorate.inventory.assembly import AssembledInventory, ReadIncluded, assemble_inventory
from quorate.inventory.backup_policy import RETENTION_S_MIN, Backup
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.inventory.fields import format_setting_duration, list_repeated
from quorate.inventory.file_schema import MainFile
from quorate.inventory.machines import is_loopback_url
from quorate.inventory.mistakes import (
    KEEPS_QUOTES,
    Mistake,
    has_curly_quotes,
    list_field_mistakes,
)
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.same_cluster import apply_stricter_rules, group_same_clusters

type FindMistakes = Callable[[Inventory], Iterator[Mistake]]


@dataclass(frozen=True, slots=True)
class ParsedInventory:
    inventory: Inventory
    list_warnings: Callable[[], tuple[str, ...]]  # what is valid but probably not meant, in the form of mistakes
    include: tuple[str, ...]
    cluster_files: Mapping[str, str]  # the file of each cluster that is not in the main file


def refuse_include(_pattern: str) -> Mapping[str, bytes]:
    raise BadInput("this inventory has to be a single file")


def parse_inventory(text: str, name: str, read_included: ReadIncluded = refuse_include) -> Inventory:
    """Parse an inventory; BadInput lists every mistake as `file:line: field: what`."""
    return parse_files(text, name, read_included).inventory


def parse_files(
    text: str, name: str, read_included: ReadIncluded = refuse_include, find_more: FindMistakes | None = None
) -> ParsedInventory:
    """Parse the main file of an inventory and the files that it includes. `find_more` judges a valid one further."""
    files = assemble_inventory(text, name, read_included)
    try:
        inventory = Inventory.model_validate(files.data)
    except ValidationError as error:
        between_fields = list(find_cross_field_mistakes(files.data))  # these have a line, unlike those of the root
        mistakes = [*drop_repeated(list_field_mistakes(error, MainFile), between_fields), *between_fields]
    else:
        mistakes = [*find_unknown_time_zones(inventory), *find_unattended_mistakes(inventory)]
    if lines := files.format_mistakes(mistakes):
        raise BadInput("\n".join(lines))
    same_clusters = group_same_clusters(inventory.clusters)
    in_force = apply_stricter_rules(inventory, same_clusters)
    if find_more and (lines := files.format_mistakes(find_more(in_force))):
        raise BadInput("\n".join(lines))

    def format_warnings() -> Iterator[str]:
        """Few commands show warnings, so look for them on demand. A generator frees the documents when it ends."""
        yield from files.format_mistakes(list_warnings(inventory, files, same_clusters))

    return ParsedInventory(
        inventory=in_force,
        list_warnings=cache(partial(tuple, format_warnings())),
        include=files.include,
        cluster_files={cluster: file for cluster, file in files.cluster_files.items() if file != name},
    )


def drop_repeated(mistakes: list[Mistake], between_fields: list[Mistake]) -> list[Mistake]:
    """Drop the mistakes of the models that are also among those between fields, which have a better line."""
    texts_below: dict[FieldPath, set[str]] = defaultdict(set)
    for path, text in between_fields:
        for length in range(len(path) + 1):
            texts_below[path[:length]].add(text if length else "")  # any of them replaces a mistake of the root
    return [(path, text) for path, text in mistakes if not text.endswith(tuple(texts_below[path]))]


def find_cross_field_mistakes(document: object) -> Iterator[Mistake]:
    """Find mistakes between fields; the models check these only once every single field is valid."""
    stores = get_section(document, "stores")
    known, clusters = ", ".join(sorted(stores)) or "none", get_section(document, "clusters")
    owners = {host: name for name, cluster in reversed(clusters.items()) for host in list_member_hosts(cluster)}
    for name, cluster in clusters.items():
        store = get_section(cluster, "backup").get("store")
        if isinstance(store, str) and store not in stores:
            yield ("clusters", name, "backup", "store"), f"is {store!r}; stores that exist: {known}"
        for copy in as_list(get_section(cluster, "backup").get("copies")):
            if isinstance(copy, str) and copy not in stores:
                yield ("clusters", name, "backup", "copies"), f"has {copy!r}; stores that exist: {known}"
        if get_section(cluster, "backup").get("lock") and "directory" in get_section(stores, str(store)):
            yield ("clusters", name, "backup", "lock"), f"needs a store in S3 or Azure: {store} is a directory"
        if get_section(cluster, "backup").get("restore_within") and not get_section(cluster).get("sandbox"):
            yield ("clusters", name, "backup", "restore_within"), "needs a sandbox, where the backup is restored"
        host = get_section(cluster, "sandbox").get("host")
        if isinstance(host, str) and (owner := owners.get(host)):
            yield (
                ("clusters", name, "sandbox", "host"),
                f"{host} belongs to a member of {owner}; a sandbox must not be part of a cluster",
            )
        for message in describe_shared_addresses(get_section(cluster)):
            yield ("clusters", name), message


def find_unknown_time_zones(inventory: Inventory) -> Iterator[Mistake]:
    """Find unknown time zones.

    The list of zones depends on the machine, so it is checked only for files: the validation of a payload must not
    vary.
    """
    wanted = {
        (name, part): policy.schedule.time_zone
        for name, each in inventory.clusters.items()
        for part, policy in (("backup", each.backup), ("maintenance", each.maintenance))
        if policy and policy.schedule and policy.schedule.time_zone != "UTC"
    }
    known = available_timezones() if wanted else set()
    for (name, part), zone in wanted.items():
        if zone not in known:
            allowed = "must be the name of a time zone, such as Europe/Zurich"
            yield ("clusters", name, part, "schedule", "time_zone"), f"{allowed}, found {zone!r}"


def find_unattended_mistakes(inventory: Inventory) -> Iterator[Mistake]:
    """Find schedules of a maintenance that could never run without a person."""
    for name, cluster in inventory.clusters.items():
        if cluster.maintenance and (why_not := explain_attended_maintenance(name, cluster)):
            yield ("clusters", name, "maintenance", "schedule"), why_not


def explain_attended_maintenance(name: str, cluster: Cluster) -> str:
    """Explain why a maintenance needs a person, and name the way out; "" if the schedule suffices."""
    if cluster.distribution:
        title = DISTRIBUTION_BY_ID[cluster.distribution].title
        return f"{title} starts and stops etcd itself, so Quorate does not maintain it; remove `maintenance`"
    command = f"remove `maintenance` and run `quorate maintain {name}`"
    if cluster.approval.people > 1:
        return f"a second person has to approve each maintenance (approval.people: 2); {command}"
    if len(cluster.members) == 1:
        return f"nobody reads or writes while the only member is defragmented; {command} at a quiet hour"
    return ""


def describe_shared_addresses(cluster: dict[str, Any]) -> Iterator[str]:
    """Describe values that two members share but must not. With `ssh.forward`, loopback is each member's own node."""
    members = cluster.get("members")
    all_of = [member for member in members if isinstance(member, dict)] if isinstance(members, list) else []
    for key, what in (("name", "name"), ("host", "host"), ("peer_urls", "peer URL"), ("client_urls", "client URL")):
        twice = list_repeated(str(value) for member in all_of for value in as_list(member.get(key)))
        local = [url for url in twice if key == "client_urls" and is_loopback_url(url)]
        if others := [value for value in twice if value not in local]:
            yield f"two members have the {what} {', '.join(others)}"
        if local and not get_section(cluster, "ssh").get("forward"):
            yield (
                f"two members have the {what} {', '.join(local)}. If etcd hears clients only on loopback, set "
                "`ssh.forward: true`: Quorate then reaches each member through its own node"
            )


def list_member_hosts(cluster: object) -> Iterator[str]:
    """List all names and addresses of a cluster's members."""
    for member in filter(None, map(get_section, as_list(get_section(cluster).get("members")))):
        yield str(member.get("host"))
        for url in (*as_list(member.get("peer_urls")), *as_list(member.get("client_urls"))):
            with suppress(ValueError):  # invalid URLs are reported elsewhere
                yield urlsplit(str(url)).hostname or ""


def as_list(value: object) -> list[Any]:
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def get_section(value: object, key: str = "") -> dict[str, Any]:
    """Return a mapping, or the one under `key`; {} if it is something else."""
    inner = get_section(value).get(key) if key else value
    return inner if isinstance(inner, dict) else {}


# Find what is valid in an inventory, but probably not what its author meant.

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
