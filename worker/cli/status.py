"""`quorate status`, or `quorate` alone: every cluster, its problems, and the one command to run next."""

import gc
from dataclasses import replace
from typing import Annotated
lazy import asyncio

import typer

from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.service.exit_codes import FINDINGS
from worker.service.settings import gc_disabled
lazy from worker.runtime.store_wiring import CLI_CHAIN
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.diagnosis.fleet import FEW_CLUSTERS, FleetFilter
lazy from worker.service.diagnosis.fleet_file import read_overview_without_parsing, read_published_overview
lazy from worker.service.diagnosis.fresh_overview import read_overview
lazy from worker.service.diagnosis.overview import Overview

StateOption = Annotated[
    list[str] | None,
    typer.Option("--state", metavar="STATE", help="Show only clusters in this state: FAIL, unknown, WARN or OK."),
]
EnvironmentOption = Annotated[
    list[str] | None,
    typer.Option("--env", metavar="NAME", help="Show only clusters of this environment: production or staging."),
]
LabelOption = Annotated[
    list[str] | None,
    typer.Option("--label", "-l", metavar="KEY=VALUE", help="Show only clusters with this label. You can repeat it."),
]
NameOption = Annotated[
    str, typer.Option("--name", metavar="TEXT", help="Show only clusters with this in their name.")
]
AllOption = Annotated[bool, typer.Option("--all", help="Show every row and every finding of a large fleet.")]
FreshOption = Annotated[
    bool, typer.Option("--fresh", help="Ask the nodes now, even if the daemon knows their state.")
]


def status(
    ctx: typer.Context,
    *,
    states: StateOption = None,
    environments: EnvironmentOption = None,
    labels: LabelOption = None,
    name: NameOption = "",
    show_all: AllOption = False,
    fresh: FreshOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Show the state of every cluster, and what to do next.

    The overview has the quorum, the newest backup and the running operations of each cluster. With more than 10
    clusters it shows what the daemon knows, and how old that is. `quorate` without a command shows the same. The exit
    code is 3 if there are findings, or if the state of a cluster is unknown.

    To see the nodes and members of one cluster, use `quorate inspect`. To check that a backup and a restore would
    work, use `quorate doctor`.
    """
    with gc_disabled():
        from worker.service.diagnosis.fleet import parse_fleet_filter

        cli = get_cli_context(ctx, output)
        selection = parse_fleet_filter(
            name=name, states=states or (), environments=environments or (), labels=labels or ()
        )
        overview = load_overview(cli, selection, fresh=fresh or bool(cli.timeout_s))
        if cli.is_json:
            from worker.service.json.overview import build_status_answer

            print_json(build_status_answer(overview).to_json(cli.format_advice))
        else:
            from worker.cli.views.status import render_overview

            style = replace(cli.style, console_url=cli.console_url or overview.console_url)
            print_text(render_overview(overview, style, show_all=show_all))
    return FINDINGS if overview.has_findings else 0


def load_overview(cli: CliContext, selection: FleetFilter, *, fresh: bool) -> Overview:
    """Use what the daemon knows about a large fleet. Otherwise load the adapters, and ask the nodes."""
    if not fresh and (overview := read_overview_without_parsing(cli.config, selection)):
        cli.is_inventory_valid = True
        return overview
    settings = cli.open_settings()
    if len(settings.inventory.clusters) > FEW_CLUSTERS:
        if not fresh:
            if overview := read_published_overview(settings, selection):
                return overview
            print_warning("no active daemon on this machine has recent figures, so the nodes are asked")
        gc.enable()  # many surveys leave much garbage
    return asyncio.run(read_overview(Wiring(settings, CLI_CHAIN, timeout_s=cli.timeout_s), selection, print_warning))
