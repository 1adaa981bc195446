"""Compare the pinned SSH host keys with those that the machines show, and pin a changed one."""

import re
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from activities.cluster.host_key_trust import HostKeyComparison, PinnedHostKeys
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput
from quorate.drill.sandbox.etcd_server import build_sandbox_node
from quorate.remote.command import JUMP_HOST_PREFIX, Node, Ticket, get_node_argument, list_jump_hosts, list_machines
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.answer import Answer
from worker.service.inputs import make_operation_id
from worker.service.records.record_lookup import record_outcome

MACHINES_AT_ONCE = 16
FINGERPRINT = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")


class ComparedHost(Answer):
    cluster: str
    node: str
    host: str
    port: int
    """Its port for SSH."""
    known_hosts: str
    equal: bool
    """True if this machine shows a pinned key."""
    said: str | None
    """Why the keys could not be compared, for example because the machine does not answer."""
    keys: Sequence[Mapping[str, Any]]
    """One object for each `type` of key. It has the `pinned` fingerprints, the fingerprint that is `shown` now, and
    the result of the comparison as `standing`."""


class HostList(Answer, heading="quorate hosts ls"):
    equal: bool
    """True if every machine shows the key that is pinned for it."""
    hosts: Sequence[ComparedHost]
    """One object for each node and jump host."""


class TrustedKey(Answer, heading="quorate hosts trust"):
    operation: str | None
    """The id under which the change is recorded. It is null if nothing has changed."""
    cluster: str
    node: str
    host: str
    type: str
    """The type of the key that is pinned now."""
    fingerprint: str
    """The fingerprint of that key."""
    was: Sequence[str]
    """The fingerprints that were pinned before."""
    changed: bool
    """False if this key was pinned already."""
    known_hosts: str
    kept: str | None
    """The path of a copy of the old file."""


def compare_host_keys(wiring: Wiring, cluster: str = "") -> list[HostKeyComparison]:
    """Compare the keys of the machines of one cluster, or of all. No login is made."""
    machines = list_ssh_machines(wiring.settings, cluster)
    with ThreadPoolExecutor(MACHINES_AT_ONCE) as pool:
        return list(pool.map(wiring.host_key_trust.compare, machines))


def build_host_list(comparisons: list[HostKeyComparison]) -> HostList:
    hosts = [
        ComparedHost(
            cluster=each.node.cluster,
            node=format_node_name(each.node),
            host=each.node.host,
            port=each.node.ssh.port,
            known_hosts=each.node.ssh.known_hosts,
            equal=each.equal,
            said=each.error or None,
            keys=[
                {"type": row.type, "pinned": row.pinned, "shown": row.shown or None, "standing": row.standing}
                for row in each.rows
            ],
        )
        for each in comparisons
    ]
    return HostList(equal=all(each.equal for each in hosts), hosts=hosts)


def advise_trust(comparisons: list[HostKeyComparison]) -> list[Advice]:
    """Advise a command for each machine that answers with another key than the pinned one."""
    return [
        advise(
            f"hosts trust {get_node_argument(each.node)} --fingerprint SHA256:…",
            comment="with the fingerprint from its console",
        )
        for each in comparisons
        if not each.equal and not each.error
    ]


def parse_fingerprint(text: str) -> str:
    """Return the fingerprint without padding. BadInput if it is none."""
    fingerprint = text.rstrip("=")
    if not FINGERPRINT.fullmatch(fingerprint):
        raise BadInput(
            f"{text!r} is not a fingerprint: expected SHA256: and 43 letters",
            next=Advice("ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub", comment="on the console of the machine"),
        )
    return fingerprint


def trust_host_key(
    wiring: Wiring, node: Node, *, fingerprint: str, actor: str, reason: str, answer: TrustedKey
) -> PinnedHostKeys:
    """Pin the key that a machine shows, if it has this fingerprint. The answer is filled in and recorded."""
    ticket = Ticket(make_operation_id("hosts-trust"), 1, 1, "trust", actor)
    with record_outcome(wiring, ticket.operation, "trusted", answer):
        pin = wiring.host_key_trust.pin(node, fingerprint, ticket, reason)
        answer.update(
            operation=ticket.operation if pin.changed else None,
            cluster=node.cluster,
            node=format_node_name(node),
            host=node.host,
            type=pin.key.type,
            fingerprint=pin.key.fingerprint,
            was=[each.fingerprint for each in pin.was],
            changed=pin.changed,
            known_hosts=node.ssh.known_hosts,
            kept=pin.kept or None,
        )
    return pin


def list_ssh_machines(settings: Settings, cluster: str) -> tuple[Node, ...]:
    """List every machine once, because clusters may share a sandbox."""
    machines: list[Node] = []
    for name in [cluster] if cluster else sorted(settings.inventory.clusters):
        cluster_settings = settings.get_cluster(name)
        machines += list_machines(name, cluster_settings)
        if cluster_settings.sandbox and cluster_settings.sandbox.host:
            sandbox = build_sandbox_node(cluster_settings, cluster_settings.sandbox)
            logins = {(node.host, node.ssh) for node in machines}
            machines += [*(hop for hop in list_jump_hosts(sandbox) if (hop.host, hop.ssh) not in logins), sandbox]
    return tuple(dict.fromkeys(machines))


def find_machine(settings: Settings, name: str, cluster: str = "") -> Node:
    """Find a machine by name. BadInput lists the machines, or the clusters that have one of that name."""
    machines = list_ssh_machines(settings, cluster)
    matches = [node for node in machines if name in list_node_names(node)]
    if not matches:
        raise BadInput(f"there is no node {name!r}; nodes: {', '.join(map(get_node_argument, machines))}")
    if len({(node.address, node.known_host_name, node.ssh.known_hosts) for node in matches}) > 1:
        if len({node.cluster for node in matches}) == 1:
            choices = ", ".join(map(format_unique_name, matches))
            raise BadInput(f"{name!r} is the name of several machines; select one of {choices}")
        clusters = ", ".join(node.cluster for node in matches)
        raise BadInput(f"several clusters have a node {name!r}: {clusters}; select one with --cluster")
    return matches[0]


def list_node_names(node: Node) -> set[str]:
    """List the names that select a machine."""
    return {node.name, node.host, node.address, format_unique_name(node)}


def format_node_name(node: Node) -> str:
    return "jump host" if node.name.startswith(JUMP_HOST_PREFIX) else node.name


def format_unique_name(node: Node) -> str:
    """Name a jump host with its port. A member needs no port, because its own name is unique."""
    return f"{node.host}:{node.ssh.port}" if node.name.startswith(JUMP_HOST_PREFIX) else node.name
