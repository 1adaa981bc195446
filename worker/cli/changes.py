"""`quorate changes`: show what was written and deleted, to find the moment of a mistake."""

import math
import time
from typing import Annotated

import typer

from quorate.common.errors import Corrupt
from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ClusterName, OutputOption, StoreName
from worker.cli.common.output import OutputForm
lazy from quorate.common.times import parse_past_time
lazy from worker.cli.views.changes import render_changes
lazy from worker.service.changes import ChangesQuery, list_changes, list_key_versions
lazy from worker.service.json.changes import ChangesAnswer, build_changes_answer

DEFAULT_SPAN_S = 3600.0

NameArgument = Annotated[
    str,
    typer.Argument(metavar="[KIND/NAME | KEY]", help="List the versions of this object or key.", show_default=False),
]
SinceOption = Annotated[
    str | None,
    typer.Option(
        "--since",
        metavar="TIME",
        help="Begin at this time, such as 2h, 14:03 or '2026-03-01 14:03'. The default is one hour before the end.",
    ),
]
UntilOption = Annotated[
    str | None, typer.Option("--until", metavar="TIME", help="End at this time. The default is now.")
]
NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Show only this namespace and the objects in it.")
]
AllOption = Annotated[bool, typer.Option("--all", help="List the entries of controllers and of Quorate too.")]


def changes(
    ctx: typer.Context,
    cluster: ClusterName,
    name: NameArgument = "",
    *,
    since: SinceOption = None,
    until: UntilOption = None,
    namespace: NamespaceOption = "",
    shows_all: AllOption = False,
    store: StoreName = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Show what was written and deleted, to find the moment of a mistake.

    Quorate reads the change log from the store, and lists what people have done. It shows names and never a value.
    Each entry has an id, by which `quorate undelete` or `quorate revert` undoes it. No daemon is needed. The exit
    code is 7 if a segment of the log is damaged.
    """
    cli, now = get_cli_context(ctx, output), time.time()
    with cli.open_answer(ChangesAnswer):
        end = math.inf if until is None else parse_past_time(until, option="--until", now=now)
        start = min(end, now) - DEFAULT_SPAN_S if since is None else parse_past_time(since, option="--since", now=now)
        wiring, query = cli.build_wiring(), ChangesQuery(cluster, start, end, namespace, store)
        change_list = list_key_versions(wiring, query, name) if name else list_changes(wiring, query)
    cli.print_answer(
        lambda: build_changes_answer(change_list), lambda: render_changes(change_list, cli.style, shows_all=shows_all)
    )
    return Corrupt.exit_code if change_list.damaged else 0
