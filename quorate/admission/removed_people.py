"""Find the people whose rights an edit takes away, also if the edited inventory is invalid."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from quorate.inventory.models import Inventory
from quorate.inventory.parser import as_list, get_section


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
