"""`quorate hosts`: compare pinned host keys with those that the nodes show, and pin a changed one."""

import re
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.service.exit_codes import FINDINGS, UNREACHABLE
from worker.service.inputs import get_actor, make_operation_id

if TYPE_CHECKING:
    from activities.cluster.host_key_trust import HostKeyComparison, PinnedHostKeys
    from quorate.remote.command import Node
    from worker.runtime.wiring import Wiring

PARALLEL = 16
FINGERPRINT = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")
TRUST_FIELDS = (
    "operation",
    "cluster",
    "node",
    "host",
    "type",
    "fingerprint",
    "was",
    "changed",
    "known_hosts",
    "kept",
)

app = typer.Typer(help="List and pin the SSH host keys of the nodes.", no_args_is_help=True, rich_markup_mode=None)

OptionalCluster = Annotated[
    str,
    typer.Argument(
        metavar="[CLUSTER]",
        help="Look only at this cluster. The default is all clusters.",
        autocompletion=completion.complete_clusters,
    ),
]
NodeName = Annotated[str, typer.Argument(metavar="NODE", help="A member's name, or a jump host's HOST or HOST:PORT.")]
FingerprintOption = Annotated[
    str,
    typer.Option(
        "--fingerprint",
        metavar="SHA256:…",
        help="Pin the key only if it has this fingerprint. Read it on the console of the machine.",
    ),
]
ClusterOption = Annotated[
    str,
    typer.Option(
        "--cluster", metavar="CLUSTER", help="Name the cluster if several clusters have a node with this name."
    ),
]
TrustReasonOption = Annotated[
    str, typer.Option("--reason", metavar="TEXT", help="Say why the key has changed. The reason is recorded.")
]


@app.command()
def ls(ctx: typer.Context, cluster: OptionalCluster = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Compare the pinned keys with those of the machines.

    The command does not log in. The exit code is 3 if a key differs, and 6 if a machine does not answer.
    """
    wiring = cli_context(ctx).wiring()
    asked = list_ssh_machines(wiring, cluster)
    with ThreadPoolExecutor(PARALLEL) as pool:
        found = list(pool.map(wiring.trust.compare, asked))
    if output is OutputForm.JSON:
        print_json({"equal": all(each.equal for each in found), "hosts": [host_keys_json(each) for each in found]})
    else:
        print_text(render_host_keys(found, cli_context(ctx)))
    if any(not each.equal and not each.said for each in found):
        return FINDINGS
    return UNREACHABLE if any(each.said for each in found) else 0


@app.command()
def trust(
    ctx: typer.Context,
    node: NodeName,
    *,
    fingerprint: FingerprintOption,
    cluster: ClusterOption = "",
    reason: TrustReasonOption = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Pin the key that a machine shows now.

    The key is pinned only if it has the fingerprint that you give. The change is recorded.
    """
    from quorate.remote.command import Ticket
    from worker.service.record_lookup import record_outcome

    here, wanted = cli_context(ctx), fingerprint.rstrip("=")
    with json_errors(here, output, {**dict.fromkeys(TRUST_FIELDS), "node": node}) as fields:
        if not FINGERPRINT.fullmatch(wanted):
            raise BadInput(
                f"{fingerprint!r} is not a fingerprint: expected SHA256: and 43 letters",
                next="ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub  # on the console of the machine",
            )
        wiring = here.wiring()
        there = find_machine(wiring, node, cluster)
        ticket = Ticket(make_operation_id("hosts-trust"), 1, 1, "trust", get_actor(who))
        with record_outcome(wiring, ticket.operation, "trusted", fields):
            pinned = wiring.trust.pin(there, wanted, ticket, reason)
            fields.update(pinned_key_json(there, pinned, ticket.operation if pinned.changed else None))
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        print_text(format_pinned_key(there, pinned, fields, here))
    return 0


def list_ssh_machines(wiring: "Wiring", cluster: str) -> "tuple[Node, ...]":
    """List every machine once, because clusters may share a sandbox."""
    from quorate.remote.command import list_jump_hosts, list_machines
    from quorate.sandbox.etcd_server import build_sandbox_node

    names = [cluster] if cluster else sorted(wiring.settings.inventory.clusters)
    found: dict[Node, None] = {}
    for name in names:
        settings = wiring.settings.cluster(name)
        found |= dict.fromkeys(list_machines(name, settings))
        if settings.sandbox:
            sandbox = build_sandbox_node(settings, settings.sandbox)
            known = {(node.host, node.ssh) for node in found}
            found |= dict.fromkeys(hop for hop in list_jump_hosts(sandbox) if (hop.host, hop.ssh) not in known)
            found[sandbox] = None
    return tuple(found)


def find_machine(wiring: "Wiring", name: str, cluster: str) -> "Node":
    """Find a machine by name. BadInput lists the known machines, or the clusters that have one of that name."""
    from quorate.remote.command import get_node_argument

    every = list_ssh_machines(wiring, cluster)
    found = [node for node in every if name in list_node_names(node)]
    if not found:
        raise BadInput(f"there is no node {name!r}; nodes: {', '.join(map(get_node_argument, every))}")
    if len({(node.address, node.known_host_name, node.ssh.known_hosts) for node in found}) > 1:
        if len({node.cluster for node in found}) == 1:
            choices = (
                node.name if format_node_name(node) == node.name else format_host_and_port(node) for node in found
            )
            raise BadInput(f"{name!r} is the name of several machines; select one of {', '.join(choices)}")
        where = ", ".join(node.cluster for node in found)
        raise BadInput(f"several clusters have a node {name!r}: {where}; select one with --cluster")
    return found[0]


def list_node_names(node: "Node") -> set[str]:
    """List the names that select a machine. A member needs no port, because its own name is unique."""
    is_jump_host = format_node_name(node) != node.name
    return {node.name, node.host, node.address, *([format_host_and_port(node)] if is_jump_host else [])}


def format_host_and_port(node: "Node") -> str:
    return f"{node.host}:{node.ssh.port}"


def pinned_key_json(node: "Node", pinned: "PinnedHostKeys", operation: str | None) -> dict[str, Any]:
    return {
        "operation": operation,
        "cluster": node.cluster,
        "node": format_node_name(node),
        "host": node.host,
        "type": pinned.key.type,
        "fingerprint": pinned.key.fingerprint,
        "was": [each.fingerprint for each in pinned.was],
        "changed": pinned.changed,
        "known_hosts": node.ssh.known_hosts,
        "kept": pinned.kept or None,
    }


def format_pinned_key(node: "Node", pinned: "PinnedHostKeys", said: dict[str, Any], here: CliContext) -> str:
    if not pinned.changed:
        return f"{node.name}: {pinned.key} is already pinned; nothing was changed"
    was = ", ".join(each.fingerprint for each in pinned.was) or "nothing"
    lines = [f"{node.name}: {pinned.key} is now pinned in {node.ssh.known_hosts}", f"  before     {was}"]
    if pinned.kept:
        lines.append(f"  kept       {pinned.kept}")
    return "\n".join([*lines, f"  on record  {here.format_advice('quorate audit show ' + str(said['operation']))}"])


def host_keys_json(each: "HostKeyComparison") -> dict[str, Any]:
    return {
        "cluster": each.node.cluster,
        "node": format_node_name(each.node),
        "host": each.node.host,
        "port": each.node.ssh.port,
        "known_hosts": each.node.ssh.known_hosts,
        "equal": each.equal,
        "said": each.said or None,
        "keys": [
            {"type": row.type, "pinned": list(row.pinned), "shown": row.shown or None, "standing": row.standing}
            for row in each.rows
        ],
    }


def render_host_keys(found: "list[HostKeyComparison]", here: CliContext) -> str:
    from quorate.remote.command import get_node_argument
    from worker.cli.views.format import format_table

    colour = get_colours()
    rows = [["", "CLUSTER", "NODE", "HOST", "TYPE", "PINNED", "SHOWN", ""]]
    for each in found:
        first = [
            colour.state("OK" if each.equal else "FAIL"),
            each.node.cluster,
            format_node_name(each.node),
            each.node.address,
        ]
        if not each.rows:
            rows.append([*first, "-", "-", "-", each.said])
        for row in each.rows:
            rows.append([*first, row.type, " ".join(row.pinned) or "-", row.shown or "-", each.said or row.standing])
            first = [""] * len(first)
    differing = [each.node for each in found if not each.equal and not each.said]
    commands = [f"quorate hosts trust {get_node_argument(node)} --fingerprint SHA256:…" for node in differing]
    remedies = [
        f"next: {here.format_advice(command)}  # with the fingerprint from its console" for command in commands
    ]
    return "\n".join([format_table(rows), *(["", *remedies] if remedies else [])])


def format_node_name(node: "Node") -> str:
    from quorate.remote.command import JUMP_HOST_PREFIX

    return "jump host" if node.name.startswith(JUMP_HOST_PREFIX) else node.name
