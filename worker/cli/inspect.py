"""`quorate inspect`: the state of a cluster on one screen or as one JSON object, once or repeatedly."""

import signal
import time
from types import FrameType
from typing import Annotated

import typer

from quorate.common.errors import BadInput
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.options import ClusterName, OutputOption
from worker.cli.common.output import OutputForm, can_redraw, print_warning
from worker.cli.views.terminal import CLEAR_SCREEN
from worker.service.exit_codes import FINDINGS
lazy from worker.cli.views.inspect import render_cluster
lazy from worker.runtime.wiring import Wiring
lazy from worker.service.diagnosis.cluster_health import (
    add_daemon_state,
    await_starting_processes,
    read_detailed_health,
)
lazy from worker.service.diagnosis.overview import read_daemon_presence
lazy from worker.service.json.health import build_inspection_answer

EVERY_S = 5.0
EVERY_S_MIN = 1.0  # every survey queries all nodes and members

WatchOption = Annotated[bool, typer.Option("--watch", "-w", help="Repeat the command until you press Ctrl-C.")]
WaitOption = Annotated[
    bool, typer.Option("--wait", help="First wait up to 2 minutes for processes that are starting.")
]
SecondsArgument = Annotated[
    float, typer.Argument(metavar="[SECONDS]", help="With --watch, wait this many seconds between two looks.")
]


def inspect(
    ctx: typer.Context,
    cluster: ClusterName,
    seconds: SecondsArgument = 0.0,
    *,
    watch: WatchOption = False,
    wait: WaitOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Examine one cluster in detail.

    The result shows which nodes and members answer, what is wrong, and what to run next. The command needs no daemon
    and changes nothing. The exit code is 3 if there are findings.

    To see all clusters, use `quorate status`. To check that a backup and a restore would work, use `quorate doctor`.
    """
    if seconds and not watch:
        raise BadInput(f"{seconds:g} is for --watch: quorate inspect {cluster} --watch {seconds:g}")
    if watch and 0 < seconds < EVERY_S_MIN:
        raise BadInput(f"every survey asks every node and member: the minimum is {EVERY_S_MIN:g} s")
    if watch and wait:
        raise BadInput("--watch repeats until Ctrl-C and --wait ends by itself: give one of them")
    cli = get_cli_context(ctx, output)
    wiring = cli.build_wiring()
    if watch:
        return watch_cluster(cli, wiring, cluster, seconds or EVERY_S)
    return show_cluster(cli, wiring, cluster, wait=wait)


def watch_cluster(cli: CliContext, wiring: Wiring, cluster: str, every_s: float) -> int:
    """Repeat until Ctrl-C; return the exit code of the last survey."""
    exit_code, is_first, is_interrupted = 0, True, False

    def interrupt(_number: int, _frame: FrameType | None) -> None:
        nonlocal is_interrupted
        is_interrupted = True  # Python drops an exception that is raised within a destructor
        raise KeyboardInterrupt

    previous_handler = signal.signal(signal.SIGINT, interrupt)
    try:
        while not is_interrupted:
            exit_code = show_cluster(cli, wiring, cluster, separator="" if is_first else "-" * 40)
            is_first = False
            time.sleep(0.0 if is_interrupted else every_s)
    except KeyboardInterrupt:
        pass
    finally:
        signal.signal(signal.SIGINT, previous_handler)
    return exit_code


def show_cluster(
    cli: CliContext, wiring: Wiring, cluster: str, separator: str | None = None, *, wait: bool = False
) -> int:
    """Survey the cluster once and print it. `separator` separates it from the previous output, if there is one."""
    if wait:
        await_starting_processes(wiring, cluster, print_warning)
    daemon = read_daemon_presence(wiring.settings)
    health = add_daemon_state(read_detailed_health(wiring, cluster, waited=wait), daemon, None)
    cli.print_answer(
        lambda: build_inspection_answer(health),
        lambda: separate_screens(render_cluster(health, cli.style, daemon), separator),
    )
    return FINDINGS if health.findings else 0


def separate_screens(text: str, separator: str | None) -> str:
    """Clear the screen on a terminal; elsewhere print a line between two surveys."""
    if separator is None:
        return text
    if can_redraw():
        return CLEAR_SCREEN + text
    return f"{separator}\n{text}" if separator else text
