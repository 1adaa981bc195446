"""Compare two versions of an inventory: which fields have changed, and which changes weaken a protection.

A file that is saved only in part can be valid. So the daemon applies a weakening edit only when a person says so.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from quorate.inventory.backup_policy import Retention
from quorate.inventory.models import Cluster, Inventory
from quorate.inventory.parser import as_list, get_section
from quorate.inventory.policies import Approval

# They say where the daemon keeps its state and its operations, so a running daemon cannot follow a change.
FIELDS_OF_THE_START = ("state_dir", "temporal", "id")


def list_changed_fields(old: Inventory, new: Inventory) -> tuple[str, ...]:
    """Name the fields that differ, such as `clusters.prod.backup.schedule`. No value is quoted."""
    return tuple(walk_differences("", old.model_dump(mode="json"), new.model_dump(mode="json")))


def walk_differences(path: str, old: Any, new: Any) -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key in dict.fromkeys((*old, *new)):
            yield from walk_differences(f"{path}.{key}".lstrip("."), old.get(key), new.get(key))
    elif old != new:
        yield path


def keep_start_fields(running: Inventory, edited: Inventory) -> tuple[Inventory, tuple[str, ...]]:
    """Return the edited inventory with the running values of fields that need a restart, and those that differ."""
    differing = tuple(name for name in FIELDS_OF_THE_START if getattr(running, name) != getattr(edited, name))
    return edited.model_copy(update={name: getattr(running, name) for name in differing}), differing


def merge_protections(known: Inventory, new: Inventory) -> Inventory:
    """Return what the next edit is compared with: `new`, and the clusters and retentions that only `known` has.

    A file that is cut short loses these without weakening anything. When the whole file is back, it neither has to
    wait for its own retentions, nor may it bring a cluster back with weaker rules.
    """
    clusters = dict(known.clusters)
    for name, cluster in new.clusters.items():
        retention = cluster.backup.retention or (clusters[name].backup.retention if name in clusters else None)
        clusters[name] = cluster.model_copy(
            update={"backup": cluster.backup.model_copy(update={"retention": retention})}
        )
    return new.model_copy(update={"clusters": clusters, "records": new.records or known.records})


def list_weakening_edits(old: Inventory, new: Inventory) -> tuple[str, ...]:
    """Describe every edit that shortens a retention or the change log, drops a recipient or lowers approval."""
    of_clusters = tuple(
        f"clusters.{name}.{edit}"
        for name, cluster in new.clusters.items()
        if name in old.clusters
        for edit in describe_weakened_cluster(old.clusters[name], cluster)
    )
    fewer_records = new.records and (not old.records or new.records.keep_routine < old.records.keep_routine)
    return (*of_clusters, "records.keep_routine keeps fewer records") if fewer_records else of_clusters


def describe_weakened_cluster(old: Cluster, new: Cluster) -> Iterator[str]:
    if is_retention_shorter(old.backup.retention, new.backup.retention):
        yield "backup.retention keeps fewer backups"
    if old.backup.continuous and not new.backup.continuous:
        yield "backup.continuous is switched off"
    if old.backup.continuous and new.backup.continuous and new.backup.continuous.keep < old.backup.continuous.keep:
        yield "backup.continuous.keep keeps fewer moments"
    if set(old.backup.recipients) - set(new.backup.recipients):
        yield "backup.recipients drops a recipient"
    if is_approval_lower(old.approval, new.approval):
        yield "approval demands less"


def is_retention_shorter(old: Retention | None, new: Retention | None) -> bool:
    """Tell whether any rule keeps less. Without a retention every backup is kept."""
    if old is None or new is None:
        return new is not None
    return any(getattr(new, rule) < getattr(old, rule) for rule in Retention.model_fields)


def is_approval_lower(old: Approval, new: Approval) -> bool:
    """Tell whether fewer people have to approve, anybody may, nobody has to sign, or approvals last longer."""
    return (
        new.people < old.people
        or bool(old.names and not new.names)
        or bool(old.signers and not new.signers)
        or new.expires > old.expires
    )


# Find the people whose rights an edit takes away, also if the edited inventory is invalid.


@dataclass(frozen=True, slots=True)
class ListedPerson:
    cluster: str  # of an approver; "" for an entry of `console.people`
    name: str
    key: str  # only its base64 part
    may: str = ""

    def describe_removal(self, what: str) -> str:
        return f"{what} from {'the approvers' if self.cluster else 'console.people'}"


def list_people(inventory: Inventory) -> Iterator[ListedPerson]:
    for person in inventory.console.people if inventory.console else ():
        yield ListedPerson("", person.name, person.key.split()[1] if person.key else "", person.may)
    for name, cluster in inventory.clusters.items():
        for approver in cluster.approval.approvers:
            yield ListedPerson(name, approver.name, approver.ssh_key.split()[1] if approver.ssh_key else "")


def find_removals(in_force: Inventory, edited: object) -> Iterator[str]:
    """Describe each person, key and right that the unchecked values of an edited inventory lack."""
    for person in list_people(in_force):
        cluster = get_section(get_section(edited, "clusters"), person.cluster)
        listed = (
            get_section(cluster, "approval").get("approvers")
            if person.cluster
            else get_section(edited, "console").get("people")
        )
        entries = (each if isinstance(each, dict) else {"name": each} for each in as_list(listed))
        own = [each for each in entries if str(each.get("name")) == person.name]
        if not own:
            yield person.describe_removal(person.name)
        elif person.key not in str(own):
            yield person.describe_removal(f"a key of {person.name}")
        elif person.may == "operate" and all(each.get("may", "view") == "view" for each in own):
            yield person.describe_removal(f"the right of {person.name} to operate")


def find_removals_in_text(in_force: Inventory, text: str) -> Iterator[str]:
    """Describe each person and key that stands nowhere in files that cannot be parsed, except in comments."""
    text = re.sub(r"(?<!\S)#.*", "", text)
    for person in {(bool(each.cluster), each.name, each.key): each for each in list_people(in_force)}.values():
        if not re.search(rf"(?<![\w./@-]){re.escape(person.name)}(?![\w./@-])", text):
            yield person.describe_removal(person.name)
        elif person.key not in text:
            yield person.describe_removal(f"a key of {person.name}")
