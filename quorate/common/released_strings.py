"""Read and write the sentences in which records, manifests and payloads hold a value.

Released versions have stored them, and seals cover them, so their words never change. Other modules use the values.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorate.common.actor_names import NOT_VERIFIED, PROVING_LOGINS, Actor

REQUESTED, APPROVED, CANCELLED, BREAK_GLASS, ADOPTED = "requested", "approved", "cancelled", "break-glass", "adopted"
UNDO_PREFIX = "Undo: "

_STORED_MARK = "not proved"  # people read NOT_VERIFIED in its place
_JSON_FACTS = frozenset({"answer", "differs", "items", "loss", "objects", "snapshot"})
_ACTOR = re.compile(
    rf"(?P<name>.*?)(?: \(console, (?P<login>\w+)\))?(?: with the key (?P<key>\S+))?"
    rf"(?P<mark> \((?:{_STORED_MARK}|{NOT_VERIFIED})\))?",
    re.DOTALL,
)
_DECISION = re.compile(
    rf"(?P<verb>{REQUESTED}|{APPROVED}|{CANCELLED}|{BREAK_GLASS}|\w+(?= at step ))(?: at step (?P<step>\S+))?"
    r" by (?P<actor>.+?)(?: for incident (?P<incident>.+?))?(?:: (?P<reason>.+))?",
    re.DOTALL,
)
_ACCEPTANCE = " accepts that: "
_WRITE_LOSS = re.compile(r"every write (?P<extent>.+?)(?:: at most [\w .]+? of writes(?: so far)?)?", re.DOTALL)
_OPTION_SOURCE = re.compile(
    r"revision (?P<revision>\d+)|(?P<backup>\S+/\d{8}T\d{6}Z-(?P<backup_revision>\d+)[^\s,]*)"
)


@dataclass(frozen=True, slots=True)
class RecordedDecision:
    """One decision, as the result of an operation lists it."""

    verb: str  # one of the constants above, or the choice at a hold
    actor: Actor
    step: str = ""  # at which the operation was held
    incident: str = ""
    reason: str = ""


def format_actor(actor: Actor, mark: str = NOT_VERIFIED) -> str:
    login = f" (console, {actor.login})" if actor.login else ""
    key = f" with the key {actor.key}" if actor.key else ""
    return actor.name + login + key + (f" ({mark})" if actor.is_marked else "")


def parse_actor(text: str) -> Actor:
    parts = _ACTOR.fullmatch(text)
    assert parts is not None, "any text is at least a name"
    return Actor(parts["name"], parts["login"] or "", parts["key"] or "", is_marked=bool(parts["mark"]))


def mentions_proof(name: str) -> bool:
    """Tell whether any part of a typed name could be read as a proof in a record."""
    return bool(re.search(r"\(console,|with\s+the\s+key", name))


def mark_unproved(text: str, login: str = "") -> str:
    """Return a recorded name as people read it: with the login of its record, and marked unless it is proved."""
    return format_actor((Actor(text, login) if login else parse_actor(text)).mark_if_unproved())


def format_decision(decision: RecordedDecision, mark: str = _STORED_MARK) -> str:
    step = f" at step {decision.step}" if decision.step else ""
    incident = f" for incident {decision.incident}" if decision.incident else ""
    reason = f": {decision.reason}" if decision.reason else ""
    return f"{decision.verb}{step} by {format_actor(decision.actor, mark)}{incident}{reason}"


def encode_decision(verb: str, name: str, *, login: str = "", step: str = "", reason: str = "") -> str:
    """Return a new entry for a list of decisions. It has the login only if that proves the name."""
    actor = Actor(name, login if login in PROVING_LOGINS else "")
    return format_decision(RecordedDecision(verb, actor, step, reason=reason))


def parse_decision(text: str) -> RecordedDecision | None:
    """Return None for a remark, which a list of decisions can also have."""
    if not (match := _DECISION.fullmatch(text)):
        return None
    parts = match.groupdict("")
    return RecordedDecision(actor=parse_actor(parts.pop("actor")), **parts)


def parse_decisions(texts: Iterable[str]) -> list[RecordedDecision]:
    return [decision for text in texts if (decision := parse_decision(text))]


def describe_decision(decision: RecordedDecision) -> str:
    return format_decision(replace(decision, actor=decision.actor.mark_if_unproved()), NOT_VERIFIED)


def mark_decision(text: str) -> str:
    """Return a recorded decision as people read it: its name is marked unless it is proved."""
    return describe_decision(decision) if (decision := parse_decision(text)) else text


def format_acceptance(*, name: str, reason: str) -> str:
    """Return the finding with which a manifest records that a person has accepted a suspect backup."""
    return f"{name}{_ACCEPTANCE}{reason}"


def has_acceptance(findings: Iterable[str]) -> bool:
    return any(_ACCEPTANCE in each for each in findings)


def format_write_loss(*, extent: str, bounds: str, is_growing: bool) -> str:
    """Return the first of the losses of a restore. `bounds` is "" if no time is known."""
    return f"every write {extent}" + (f": {bounds}{' so far' * is_growing}" if bounds else "")


def parse_loss_extent(text: str) -> str:
    """Return which writes a loss is about; "" for any other loss. Its figures are rounded, so they are not read."""
    return match["extent"] if (match := _WRITE_LOSS.fullmatch(text)) else ""


def parse_option_source(what: str) -> tuple[str, int]:
    """Return the backup and the revision of a recovery option of a released version, which has no such fields."""
    match = _OPTION_SOURCE.search(what)
    return (match["backup"] or "", int(match["revision"] or match["backup_revision"])) if match else ("", 0)


def encode_facts(values: Mapping[str, Any]) -> dict[str, str]:
    """Write the result of a step as its receipt holds it. None and False are left out."""
    return {
        name: "yes" if value is True else json.dumps(value) if name in _JSON_FACTS else str(value)
        for name, value in values.items()
        if value is not None and value is not False
    }


def decode_facts(facts: Mapping[str, str]) -> dict[str, Any]:
    """Read the facts of a receipt. Numbers and "yes" stay text, which pydantic converts."""
    return {name: json.loads(text) if name in _JSON_FACTS else text for name, text in facts.items()}


def encode_step_title(title: str, *, verb: str = "", place: str = "") -> str:
    """Return the title that plans and records store for a printed one. A stored title is returned as it is."""
    own_title, separator, member = title.partition(": ")
    if separator and own_title in _FORMER_TITLES_AROUND_MEMBER:
        return member.join(_FORMER_TITLES_AROUND_MEMBER[own_title])
    return _FORMER_TITLES_BY_STEP.get((title, verb, place)) or _FORMER_TITLES.get(title, title)


def reword_step_title(title: str) -> str:
    """Return the title to print. `Undo: ` before it and `: MEMBER` after it are kept; an unknown title is kept."""
    if title.startswith(UNDO_PREFIX):
        return UNDO_PREFIX + reword_step_title(title.removeprefix(UNDO_PREFIX))
    own_title, separator, member = title.partition(": ")
    if own_title in PRINTED_TITLES:
        return PRINTED_TITLES[own_title] + separator + member
    for printed, (before, after) in _FORMER_TITLES_AROUND_MEMBER.items():
        if not separator and title.startswith(before) and title.endswith(after):
            return f"{printed}: {title.removeprefix(before).removesuffix(after)}"
    return title


def is_place_in_title(place: str, title: str) -> bool:
    """Tell whether a printed title names the member or the sandbox on which its step runs.

    The progress of an operation has only the stored titles. A step's key does not show what its title names.
    """
    return title.endswith(f": {place}") or (place == "sandbox" and place in title.split())


RETIRED_GATE_IDS = ("no-crictl",)  # they refuse nothing, but `--override-gate` still accepts them
RELEASED_POD_STOP = "crictl stop "  # in the receipts of 0.5.0 and earlier, the command that stopped a static pod

# The digest covers the title of a step, so a reworded step is stored with its former title. A new step needs no row.
_FORMER_TITLES = {
    # Every operation
    "Inspect every node": "Look at every node",
    "Inspect every node again": "Look at every node again",
    "Take over the claims on the nodes": "Take over the claims",
    "Compare the cluster with its earlier state": "Compare with the state before",
    # backup, verify, prune
    "Choose a member": "Choose the member",
    "Stream the snapshot into the store": "Stream its snapshot into the store",
    "Read the snapshot back and compare it": "Read it back and compare",
    "Store the nodes' certificates and configuration": "Store the bundle of node files",
    "Copy the backup to the other stores": "Copy it to the other stores",
    "Remove these backups from the store": "Remove every version of them",
    # prove
    "Choose the newest usable backup": "Choose the newest backup that counts",
    "Restore the backup in the sandbox": "Restore the backup there",
    "Start etcd on the data and compare its hash": "Start etcd from it and compare its hash",
    "Start an API server, if one is configured": "Start an API server on it, if one is configured",
    "Empty the sandbox and check that it is empty": "Remove everything from the sandbox and verify it",
    # restore
    "Take over the nodes from the aborted operation": "Take the nodes over from who was aborted",
    "Copy the restore tools to the nodes": "Give the nodes their restore tools",
    "Start a temporary etcd on a copy of the data": "Let etcd replay a copy of the member's data",
    "Store a snapshot of the member": "Take a snapshot of the member into the store",
    "Remove the copy of the data": "Remove the copy",
    "Check that every node restored the same data": "Prove that every node staged the same content",
    "Start a temporary etcd on the restored data": "Run etcd on a copy of what is staged",
    "Test the login on the temporary etcd": "Log in to it as to the restored cluster",
    "Save the names of the current keys": "List the keys that are there",
    "Keep etcd and the control plane from starting": "Bar etcd and the control plane from starting",
    "Stop the control plane": "Stop the control plane and see it gone",
    "Stop etcd": "Stop etcd and see it gone",
    "Block the lost nodes": "Shut out who is gone",
    "Unblock the nodes that were blocked earlier": "Let in who was shut out before",
    "Remove the lost members from --etcd-servers": "Take who is gone out of the API servers' lists",
    "Let clients reach etcd again": "Admit the clients",
    "Give the new nodes their role again": "Give new nodes their role again",
    "List what the restore changed": "Compare with the keys of before",
    "Remove the restore tools from the nodes": "Take these tools away again",
    # freeze, tidy, lay, start-member
    "Record which services run": "Write down what runs",
    "Remove the old data directories": "Remove what is kept too long",
    "Restore the missing files": "Lay what is missing",
    "Start etcd on the node": "Start its etcd",
    "Start the control plane on the node": "Start its control plane",
    "Wait until the API server is ready": "Wait until its API server is ready",
    "Remove the temporary hard links": "Take the second names away",
    "Start etcd and wait until the member votes": "Start its etcd and see it vote",
    # replace-member, scale, migrate
    "Check that a new member can start on the node": "See that a new member could begin there",
    "Stop the member": "Stop its etcd and see it gone",
    "Check that the other members keep the quorum": "See that the others hold without it",
    "Remove the member from the cluster": "Remove it from the cluster",
    "Add the member as a learner": "Add it as a learner",
    "Let the learner join with an empty directory": "Let it join on an empty directory",
    "Promote the learner when it has caught up": "Give it its vote once it has caught up",
    "Test the etcd program, flags and certificates": "Try its program, flags and certificates",
    "Measure the disk": "Measure its disk",
    "Let the learner receive the data": "Let it receive the data",
    "Promote the learner": "Give it its vote",
    "Verify the new member": "Compare it with the others, and prove that it serves",
    "Stop the control plane on the node": "Stop its control plane",
    "Stop the removed member for good": "Keep its etcd from starting",
    "Restart the API server with the new member list": "Restart the API server with the new list",
    # maintain
    "Test a write through the API servers": "Write through the API servers",
    "Disarm the NOSPACE alarm": "Disarm the alarm NOSPACE",
    # rotate-certificates, rotate-authority
    "Create and sign the new certificates": "Make and sign the new pairs",
    "Install the new certificates, member by member": "Put the new pairs into place, one member after another",
    "Install the new certificates": "Put the new pairs into place",
    "Check that each member uses the new certificates": "Check that each member serves with them",
    "Check that the member uses the new certificates": "Check that it serves with them",
    "Create the new certificate authority": "Make the new authority",
    "Let Quorate trust both authorities": "Let Quorate trust both",
    "Restart and trust both authorities": "Restart, trusting both",
    "Check that every port accepts the new certificates": "Prove that every port accepts the new pairs",
    "Restart and trust only the new authority": "Restart, trusting the new one alone",
    "Check that every port refuses the old certificates": "Prove that every port refuses the old pairs",
    "Install the key of the new authority": "Put the new key into place",
    # update-member
    "Install certificates for both addresses": "Give it certificates for both addresses",
    "Restart the member with both addresses": "Restart it to listen at both addresses",
    "Connect to the member from every other node": "Connect to it from every other node",
    "Update the member's peer URLs in the cluster": "Tell the cluster its peer URLs",
    "Restart the member with only the new address": "Restart it with the new address alone",
    # upgrade
    "Copy the new version and test the flags with it": "Bring the new version and try its flags",
    "Test the new version on the backup in the sandbox": "Start it on the backup in the sandbox",
    "Cancel the enabled downgrade": "End the downgrade that is enabled",
    "Check the cluster's version": "See the cluster's version",
}
# Several steps print these titles, so their verb and their place tell them apart.
_FORMER_TITLES_BY_STEP = {
    ("Update kubeadm's configuration", "kubernetes.correct_record", "cluster"): "Correct kubeadm's record",
    ("Allow normal starts again", "nodes.unbar", "node"): "Lift the bars",
    ("Keep the member from starting", "nodes.bar", "member"): "Bar its etcd from starting",
    ("Keep the member from starting", "nodes.bar", "node"): "Bar it from starting",
    ("Swap the data directories", "nodes.swap", "member"): "Keep its data, put the new in its place",
    ("Allow normal starts again", "nodes.unbar", "member"): "Lift the bar",
    ("Update kubeadm's configuration", "kubeadm.record", "cluster"): "Record it for kubeadm",
}
# The former title has the name of the member between these two texts.
_FORMER_TITLES_AROUND_MEMBER = {
    "Install the new certificates": ("Put the new pairs into place on ", ""),
    "Check that the member uses the new certificates": ("Check that ", " serves with them"),
}
PRINTED_TITLES = {former: printed for printed, former in _FORMER_TITLES.items()} | {
    former: printed for (printed, _, _), former in _FORMER_TITLES_BY_STEP.items()
}
