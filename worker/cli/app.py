"""The command tree. Each command imports its heavy modules lazily, so that `--help` answers at once."""

import os
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from quorate.runbooks.table import NODE_COMMANDS, get_runbook
from worker.cli import status, version
from worker.cli.common.command_classes import install_help_screens
from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_text
from worker.cli.views.help_screen import render_help
from worker.service.inputs import parse_duration_option

COMMANDS = (
    "status", "init", "inspect", "backup", "changes", "plan", *sorted(NODE_COMMANDS), "defrag", "preflight",
    "approve", "watch", "retry", "skip", "rollback", "abort", "cancel", "adopt", "accept", "operations", "snapshots",
    "drill", "keys", "kit", "schedule", "audit", "report", "hosts", "config", "page", "doctor", "console", "up",
    "reload", "down", "help", "version", "fetch-etcd",
)  # fmt: skip
COMMANDS_BY_FILE = {
    "daemon": ("up", "reload", "down"),
    "steering": ("watch", "retry", "skip", "rollback", "abort", "cancel", "adopt", "accept"),
}
TIMEOUT_S_MAX = 120.0  # a node that needs longer fails the steps of every operation
OUTPUT_PARAMETERS = ("output", "form")  # names of the parameters that select a command's output format


def build_app(words: Sequence[str] = ("help",)) -> typer.Typer:
    """Build the tree with the commands that a command line needs; without one, with all commands."""
    app = typer.Typer(
        name="quorate",
        help="Quorate backs up, restores and repairs etcd and the Kubernetes control plane.\n\n"
        "Without a command, it shows the state of every cluster and what to do next.",
        epilog="Run `quorate help COMMAND` to see the options and examples of a command.",
        subcommand_metavar="[COMMAND]",
        invoke_without_command=True,
        context_settings={"help_option_names": ["-h", "--help"]},
        rich_markup_mode=None,
        pretty_exceptions_enable=False,
    )
    app.callback()(quorate)
    for name in select_commands(words):
        add_command(app, name)
    install_help_screens(app)
    return app


def select_commands(words: Sequence[str]) -> Sequence[str]:
    """Select only the typed command if at most `--config FILE` and `--verbose` precede it. `help` needs all."""
    words = [word for word in words if word != "--verbose"]
    match words:
        case ["--config" | "-c", _, name, *_] | [name, *_] if name in COMMANDS and name != "help":
            return (name,)
    is_completing = "_QUORATE_COMPLETE" in os.environ  # the shell passes its words in variables
    return ("status",) if is_overview(words) and not is_completing else COMMANDS


def is_overview(words: Sequence[str]) -> bool:
    """Tell whether the words are only options of `quorate` without a command."""
    remaining = iter(words)
    for word in remaining:
        if word in ("--config", "-c", "--output", "-o", "--state", "--env", "--label", "-l", "--name"):
            next(remaining, None)
        elif word != "--all":
            return False
    return True


def add_command(app: typer.Typer, name: str) -> None:
    """Add the function of that name, or the group `app` of its file."""
    python_name = name.replace("-", "_")
    module = import_module(f"worker.cli.{find_shared_file(name) or python_name}")
    if group := getattr(module, "app", None):
        app.add_typer(group, name=name)
    else:
        app.command(name)(getattr(module, "show_help" if name == "help" else python_name))


def find_shared_file(name: str) -> str:
    """Return the file that a command shares with others of its subject; "" if it has a file of its name."""
    if name in NODE_COMMANDS:
        return get_runbook(name).subject
    return next((file for file, names in COMMANDS_BY_FILE.items() if name in names), "")


def print_full_help_and_exit(ctx: typer.Context, is_requested: bool) -> None:
    if is_requested and not ctx.resilient_parsing:  # the shell's completion parses the words too
        print_text(render_help(ctx))
        raise typer.Exit


def quorate(
    ctx: typer.Context,
    config: Annotated[
        Path | None,
        typer.Option(
            "--config",
            "-c",
            metavar="FILE",
            help="Read this inventory. The default is the file in QUORATE_CONFIG, else ./quorate.yaml, else "
            "/etc/quorate/quorate.yaml.",
        ),
    ] = None,
    output: OutputOption = OutputForm.TABLE,
    timeout: Annotated[
        str,
        typer.Option(
            "--timeout",
            metavar="DURATION",
            help="Wait this long for each answer of a slow node or member, such as 60s. The maximum is 120s.",
        ),
    ] = "",
    show_version: Annotated[  # noqa: ARG001 - its callback has printed it
        bool,
        typer.Option(
            "--version", callback=version.print_version_and_exit, is_eager=True, help="Print the version of Quorate."
        ),
    ] = False,
    *,
    states: status.StateOption = None,
    environments: status.EnvironmentOption = None,
    labels: status.LabelOption = None,
    name: status.NameOption = "",
    show_all: status.AllOption = False,
    fresh: status.FreshOption = False,
    help_all: Annotated[  # noqa: ARG001 - its callback has printed it
        bool,
        typer.Option(
            "--help-all",
            callback=print_full_help_and_exit,
            is_eager=True,
            help="Show all commands and the global options.",
        ),
    ] = False,
) -> int:
    get_cli_context(ctx).config = config
    get_cli_context(ctx).timeout_s = parse_timeout_option(timeout)
    if ctx.invoked_subcommand is None:
        return status.status(
            ctx,
            states=states,
            environments=environments,
            labels=labels,
            name=name,
            show_all=show_all,
            fresh=fresh,
            output=output,
        )
    if any((states, environments, labels, name, show_all, fresh)):
        raise BadInput(
            "--state, --env, --label, --name, --all and --fresh belong to the overview, and cannot precede a command",
            next=advise("help", "status"),
        )
    if output is not OutputForm.TABLE:
        ctx.default_map = build_defaults(ctx.command, output)
    return 0


def parse_timeout_option(text: str) -> float:
    timeout_s = parse_duration_option(text) if text else 0.0
    if timeout_s > TIMEOUT_S_MAX:
        raise BadInput(f"--timeout is {text}, but at most {TIMEOUT_S_MAX:g}s are allowed")
    return timeout_s


def build_defaults(command: Any, output: OutputForm) -> dict[str, Any]:
    """Make the output format that was given before the command the default of every command."""
    if subcommands := getattr(command, "commands", None):
        return {name: build_defaults(each, output) for name, each in subcommands.items()}
    return {each.name: str(output) for each in command.params if each.name in OUTPUT_PARAMETERS}
