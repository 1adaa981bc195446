"""Parse an inventory and report every mistake at once, each with its line."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from typing import Any
from urllib.parse import urlsplit
from zoneinfo import available_timezones

from pydantic import ValidationError

from quorate.errors import BadInput
from quorate.inventory.assembly import ReadIncluded, assemble_inventory
from quorate.inventory.distributions import DISTRIBUTION_BY_ID
from quorate.inventory.fields import list_repeated
from quorate.inventory.file_schema import MainFile
from quorate.inventory.machines import is_loopback_url
from quorate.inventory.mistakes import (
    Mistake,
    list_field_mistakes,
)
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.same_cluster import apply_stricter_rules, group_same_clusters
from quorate.inventory.warnings import list_warnings
from quorate.text.yaml_reader import FieldPath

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
