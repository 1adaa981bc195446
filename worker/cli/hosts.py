"""`quorate hosts`: compare pinned host keys with those that the nodes show, and pin a changed one."""

from typing import Annotated

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ActorOption, OptionalCluster, OutputOption
from worker.cli.common.output import OutputForm
from worker.service.exit_codes import FINDINGS, UNREACHABLE
from worker.service.inputs import get_actor
lazy from worker.cli.views.host_keys import render_host_keys, render_trust_result
lazy from worker.service.host_keys import (
    TrustedKey,
    advise_trust,
    build_host_list,
    compare_host_keys,
    find_machine,
    parse_fingerprint,
    trust_host_key,
)

app = typer.Typer(help="List and pin the SSH host keys of the nodes.", no_args_is_help=True, rich_markup_mode=None)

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
    cli = get_cli_context(ctx, output)
    comparisons = compare_host_keys(cli.build_wiring(), cluster)
    cli.print_answer(build_host_list(comparisons), lambda: render_host_keys(comparisons, cli.style, cluster))
    if advise_trust(comparisons):
        return FINDINGS
    return UNREACHABLE if any(each.error for each in comparisons) else 0


@app.command()
def trust(
    ctx: typer.Context,
    node: NodeName,
    *,
    fingerprint: FingerprintOption,
    cluster: ClusterOption = "",
    reason: TrustReasonOption = "",
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Pin the key that a machine shows now.

    The key is pinned only if it has the fingerprint that you give. The change is recorded.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(TrustedKey, node=node) as answer:
        fingerprint, wiring = parse_fingerprint(fingerprint), cli.build_wiring()
        machine = find_machine(wiring.settings, node, cluster)
        pin = trust_host_key(
            wiring, machine, fingerprint=fingerprint, actor=get_actor(actor_option), reason=reason, answer=answer
        )
    cli.print_answer(answer, lambda: render_trust_result(machine, pin, answer.operation, cli.format_advice))
    return 0
