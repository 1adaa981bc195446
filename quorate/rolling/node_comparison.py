"""Compare a new node with the present ones, flag by flag and file by file.

The plan compares what the node will run, and the step `prove` what it runs. A setting fits if any present node has
it too, apart from the node's own name and addresses.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from quorate.node.facts.flag_values import is_same_value
from quorate.node.flags.flag_comparison import (
    BOOTSTRAP_FLAGS,
    DISCOVERY_PREFIX,
    INVENTORY_FLAGS,
    UNSET_TEXT,
    mask_flag_value,
)
from quorate.node.process_setup import NamedFile, ProcessSetup

DIFFERS_GATE = "node-differs"
# Other gates compare these with the inventory, or the plan sets them.
OWN_FLAGS = frozenset(
    {
        *INVENTORY_FLAGS,
        *BOOTSTRAP_FLAGS,
        *("listen-peer-urls", "listen-client-urls", "advertise-client-urls", "advertise-address", "etcd-servers"),
    }
)
# Each node has its own pairs and kubeconfigs, so these only have to exist. Keys that sign are shared.
IDENTITY_FLAGS = re.compile(
    r"^(?!service-account|cluster-signing).*((cert|key)-?file|client-(certificate|key)|cert-key|kubeconfig)$"
)


@dataclass(frozen=True, slots=True)
class NodeSetup:
    name: str
    hosts: tuple[str, ...]
    processes: Mapping[str, ProcessSetup]  # by role

    def hide_identity(self, value: str) -> str:
        """Replace the node's own name and addresses by one placeholder."""
        words = "|".join(map(re.escape, sorted({self.name, *self.hosts}, key=len, reverse=True)))
        return re.sub(rf"(?<![A-Za-z0-9.])({words})(?![A-Za-z0-9])", "node", value)


@dataclass(frozen=True, slots=True)
class NodeDifference:
    role: str
    setting: str  # "" if nothing is known of the process
    text: str

    @property
    def key(self) -> str:
        """Its name in a plan in which a person has accepted it."""
        return f"{self.role} {self.setting}".strip()

    def is_among(self, accepted: Sequence[str]) -> bool:
        return self.key in accepted or self.role in accepted


def compare_nodes(new: NodeSetup, present: Sequence[NodeSetup]) -> Iterator[NodeDifference]:
    """List how the new node differs from all present ones."""
    for role, mine in new.processes.items():
        others = [each for each in present if role in each.processes and not each.processes[role].unknown]
        if not others:
            continue
        if mine.unknown:
            yield NodeDifference(role, "", f"{new.name}: {role} cannot be compared: {mine.unknown}")
            continue
        for setting, text in compare_process(role, new, others):
            yield NodeDifference(role, setting, f"{new.name}: {role} {text}")


def compare_process(role: str, new: NodeSetup, others: Sequence[NodeSetup]) -> Iterator[tuple[str, str]]:
    """List each setting that differs, with a description that names the first present node."""
    mine, theirs, first = new.processes[role], [each.processes[role] for each in others], others[0].name
    if mine.version and all(each.version not in {"", mine.version} for each in theirs):
        yield "version", f"has version {mine.version}, on {first} {theirs[0].version}"
    for flag in sorted({flag for each in (mine, *theirs) for flag in each.flags} - OWN_FLAGS):
        if flag.startswith(DISCOVERY_PREFIX):
            continue
        found = [compare_flag(role, flag, new, each) for each in others]
        if all(found) and not is_different_everywhere(role, flag, new, others):
            yield f"--{flag}", f"--{flag} {found[0]}"
    for path in sorted(frozenset.intersection(*(each.mounts for each in theirs)) - mine.mounts):
        yield path, f"does not mount {path}, on {first} it does"


def compare_flag(role: str, flag: str, new: NodeSetup, other: NodeSetup) -> str:
    """Describe how a flag differs between two nodes; "" if it does not. A file counts, and not its path."""
    mine, theirs = new.processes[role], other.processes[role]
    my_files, their_files = mine.files.get(flag, ()), theirs.files.get(flag, ())
    if my_files and len(my_files) == len(their_files) and all(each.usable for each in their_files):
        return compare_files(flag, my_files, their_files, other.name)
    my_value, their_value = mine.flags.get(flag, ""), theirs.flags.get(flag, "")
    if is_same_value(my_value, their_value) or is_same_value(
        new.hide_identity(my_value), other.hide_identity(their_value)
    ):
        return ""
    here, there = (mask_flag_value(flag, value) if value else UNSET_TEXT for value in (my_value, their_value))
    return f"is {here}, on {other.name} it is {there}"


def compare_files(flag: str, mine: Sequence[NamedFile], theirs: Sequence[NamedFile], other: str) -> str:
    for each in mine:
        if not each.usable:
            return f"names {each.path}, which {each.sha256}"
        if not IDENTITY_FLAGS.match(flag) and all(each.sha256 != there.sha256 for there in theirs):
            return f"names {each.path}, whose contents differ from those on {other}"
    return ""


def is_different_everywhere(role: str, flag: str, new: NodeSetup, others: Sequence[NodeSetup]) -> bool:
    """Tell whether three or more present nodes all have values of their own. Then the new one may have one too."""
    mine = new.processes[role]
    if len(others) < 3 or flag not in mine.flags or not all(each.usable for each in mine.files.get(flag, ())):
        return False
    return all(compare_flag(role, flag, one, other) for one in others for other in others if one is not other)
