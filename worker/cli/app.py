"""The command tree. Each command imports its heavy modules itself, so that `--help` answers at once."""

from pathlib import Path
from typing import Annotated, Any

import typer

from quorate.errors import BadInput
from worker.cli import (
    abort,
    accept,
    adopt,
    approve,
    audit,
    backup,
    cancel,
    changes,
    config,
    defrag,
    doctor,
    down,
    drill,
    freeze,
    hosts,
    init,
    inspect,
    keys,
    kit,
    lay,
    maintain,
    migrate,
    operations,
    page,
    plan,
    preflight,
    reload,
    replace_member,
    report,
    restore,
    retry,
    rollback,
    rotate_authority,
    rotate_certificates,
    scale,
    schedule,
    skip,
    snapshots,
    start_member,
    status,
    thaw,
    tidy,
    undelete,
    up,
    update_member,
    upgrade,
    version,
    watch,
)
from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.help import show_help
from worker.cli.views.help_screen import install_help_screens
from worker.service.inputs import parse_duration_option

app = typer.Typer(
    name="quorate",
    help="Quorate backs up, restores and repairs etcd and the Kubernetes control plane that runs on it.\n\n"
    "Without a command, it shows the state of every cluster and what to do next.",
    epilog="Run `quorate help COMMAND` to see the options and examples of a command.",
    subcommand_metavar="[COMMAND]",
    invoke_without_command=True,
    context_settings={"help_option_names": ["-h", "--help"]},
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


TIMEOUT_S_MAX = 120.0  # a node that needs longer fails the steps of every operation
OUTPUT_PARAMETERS = ("output", "form")  # names of the parameters that select a command's output format


@app.callback()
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
) -> int:
    get_cli_context(ctx).config = config
    get_cli_context(ctx).timeout_s = parse_timeout_option(timeout)
    if ctx.invoked_subcommand is None:
        return status.show_status(ctx, output)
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


app.command()(status.status)
app.command()(init.init)
app.command()(inspect.inspect)
app.command()(backup.backup)
app.command()(changes.changes)
app.command()(restore.restore)
app.add_typer(plan.app, name="plan")
app.command()(freeze.freeze)
app.command()(thaw.thaw)
app.command()(replace_member.replace_member)
app.command()(defrag.defrag)
app.command()(tidy.tidy)
app.command()(lay.lay)
app.command()(maintain.maintain)
app.command()(rotate_certificates.rotate_certificates)
app.command()(rotate_authority.rotate_authority)
app.command()(preflight.preflight)
app.command()(scale.scale)
app.command()(update_member.update_member)
app.command()(migrate.migrate)
app.command()(upgrade.upgrade)
app.command()(start_member.start_member)
app.command()(undelete.undelete)
app.command()(approve.approve)
app.command()(watch.watch)
app.command()(retry.retry)
app.command()(skip.skip)
app.command()(rollback.rollback)
app.command()(abort.abort)
app.command()(cancel.cancel)
app.command()(adopt.adopt)
app.command()(accept.accept)
app.add_typer(operations.app, name="operations")
app.add_typer(snapshots.app, name="snapshots")
app.add_typer(drill.app, name="drill")
app.add_typer(keys.app, name="keys")
app.add_typer(kit.app, name="kit")
app.add_typer(schedule.app, name="schedule")
app.add_typer(audit.app, name="audit")
app.add_typer(report.app, name="report")
app.add_typer(hosts.app, name="hosts")
app.add_typer(config.app, name="config")
app.command()(page.page)
app.command()(doctor.doctor)
app.command()(up.up)
app.command()(reload.reload)
app.command()(down.down)
app.command("help")(show_help)
app.command()(version.version)
install_help_screens(app)
