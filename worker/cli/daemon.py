"""`quorate up`, `down` and `reload`: start the daemon, stop it, and put its inventory in force."""

from collections.abc import Sequence
from typing import Annotated
lazy import asyncio

import typer

from quorate.common.advice import NO_ADVICE, advise
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.options import ActorOption, OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.cli.common.questions import ask_about_other_users
from worker.cli.views.terminal import format_next, join_lines
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
lazy from worker.cli.views.daemon import describe_first_backup, format_daemon_state, render_reload
lazy from worker.cli.views.status import render_overview
lazy from worker.daemon.main import run_daemon
lazy from worker.inventory_file import Settings
lazy from worker.key_checks import list_trust_warnings
lazy from worker.runtime.daemon_status import (
    RESTART_ADVICE,
    FirstBackup,
    describe_missing_console,
    get_log_path,
    read_daemon_state,
)
lazy from worker.service.daemon.restore_warnings import list_restore_warnings
lazy from worker.service.daemon.start import (
    check_standby_possible,
    ensure_daemon,
    find_missing_backups,
    wait_for_first_backups,
)
lazy from worker.service.daemon.stop import (
    check_reload_succeeded,
    find_settings_for_stop,
    request_reload,
    stop_daemon,
)
lazy from worker.service.diagnosis.fleet import FEW_CLUSTERS
lazy from worker.service.doctor.check import DoctorCheck
lazy from worker.service.doctor.diagnosis import choose_next_command, diagnose_clusters, has_outage
lazy from worker.service.doctor.protection import describe_reboot_gap
lazy from worker.service.json.setup import DaemonAnswer, ReloadAnswer, build_daemon_answer, build_first_backup_answers

DetachOption = Annotated[
    bool,
    typer.Option(
        "--detach",
        "-d",
        help="Run the daemon in the background, also after a reboot. Its log is daemon.log in the state directory.",
    ),
]
StandbyOption = Annotated[
    bool,
    typer.Option("--standby", help="Wait while another daemon uses this inventory, and take over when it ends."),
]


def up(
    ctx: typer.Context,
    *,
    detach: DetachOption = False,
    standby: StandbyOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Start the daemon, which runs all operations.

    It also takes the scheduled backups. Without --detach, it runs in the foreground until you press Ctrl-C.
    """
    cli = get_cli_context(ctx, output)
    settings = cli.open_settings()
    if standby:
        check_standby_possible(settings)
    ask_about_other_users(settings)
    if not detach:
        run_daemon(settings, standby=standby)
        return 0
    with cli.open_answer(DaemonAnswer, log=get_log_path(settings)):
        summary = ensure_daemon(settings, standby=standby)
    return print_running_daemon(cli, settings, summary)


def print_running_daemon(cli: CliContext, settings: Settings, summary: str) -> int:
    """Print the daemon's state, its warnings and the results of first backups. Return the exit code."""
    warnings = (
        *filter(None, (describe_reboot_gap(settings), describe_missing_console(settings))),
        *list_trust_warnings(settings),
    )
    if cli.is_json:
        first_backups = wait_for_first_backups(settings, print_warning)
        missing = find_missing_backups(settings, cli.build_wiring, first_backups)
        warnings += tuple(missing.values())
        warnings += tuple(each.evidence for each in check_scheduled_clusters(cli, settings, first_backups))
        answer = build_daemon_answer(read_daemon_state(settings, summary))
        answer.warnings, answer.first_backups = warnings, build_first_backup_answers(first_backups)
        print_json(answer.to_json())
        return FINDINGS if missing else 0
    print_text(format_daemon_state(read_daemon_state(settings, summary)))
    for warning in warnings:
        print_text(f"warning: {warning}")
    first_backups = wait_for_first_backups(settings, print_text)
    for backup in first_backups:
        print_text(describe_first_backup(backup))
    missing = find_missing_backups(settings, cli.build_wiring, first_backups)
    for name in sorted(missing.keys() - {each.cluster for each in first_backups if not each.snapshot}):
        print_text(join_lines([f"warning: {missing[name]}"]))
    print_diagnosis(cli, settings, first_backups)
    return FINDINGS if missing else 0


def print_diagnosis(cli: CliContext, settings: Settings, first_backups: Sequence[FirstBackup]) -> None:
    """Print the overview if a cluster is down. Otherwise print what would refuse a restore, and the next command."""
    names = sorted(settings.inventory.clusters)
    overview = asyncio.run(diagnose_clusters(cli.build_wiring(), names)) if len(names) <= FEW_CLUSTERS else None
    if overview and has_outage(overview):
        print_text(f"\n{render_overview(overview, cli.style)}")
        return
    checks = check_scheduled_clusters(cli, settings, first_backups)
    for check in checks:
        print_text(join_lines([f"warning: {check.evidence}"]))
    advice = choose_next_command(overview, checks) if overview else NO_ADVICE
    doctor = advise("doctor", comment="checks the rest of the set-up")
    print_text(cli.style.format_next(advice or (doctor if first_backups or checks else advise("status")), 0))


def check_scheduled_clusters(
    cli: CliContext, settings: Settings, first_backups: Sequence[FirstBackup]
) -> list[DoctorCheck]:
    """Warn of clusters that could not be restored. One without its first backup has a message already."""
    reported = {each.cluster for each in first_backups if not each.snapshot}
    clusters = settings.inventory.clusters
    if not (names := [name for name in clusters if clusters[name].backup.schedule and name not in reported]):
        return []
    return list_restore_warnings(cli.build_wiring(), names)


def down(ctx: typer.Context, output: OutputOption = OutputForm.TABLE) -> int:
    """Stop the daemon.

    A daemon of `quorate up --detach` then also stays down after a reboot.

    Running operations stay where they are, and continue when the daemon runs again.

    The clusters keep running. To stop a cluster, use `quorate freeze`.
    """
    cli = get_cli_context(ctx, output)
    settings = find_settings_for_stop(cli.config, print_warning)
    with cli.open_answer(DaemonAnswer):
        daemon = asyncio.run(stop_daemon(settings, print_warning))
    cli.print_answer(build_daemon_answer(daemon), lambda: format_daemon_state(daemon))
    return 0


def reload(ctx: typer.Context, *, actor_option: ActorOption = "", output: OutputOption = OutputForm.TABLE) -> int:
    """Make the daemon read its inventory now.

    The daemon applies most edits by itself. You need this command to confirm an edit that shortens a retention, drops
    a recipient or lowers the approval.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(ReloadAnswer) as answer:
        status = request_reload(cli.open_settings(), get_actor(actor_option))
        answer.outcome, answer.config = status.outcome, status.config
        answer.changed, answer.weakening = status.changed, status.weakening
        answer.findings = [status.problem] if status.problem and not status.error else []
        check_reload_succeeded(status)
    cli.print_answer(answer, lambda: render_reload(status))
    if status.needs_restart:
        cli.show_text(lambda: format_next(cli.format_advice(RESTART_ADVICE)))
    return FINDINGS if status.problem else 0
