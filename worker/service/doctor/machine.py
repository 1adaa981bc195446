"""Checks of this machine: daemon, state directory, Temporal, and the other accounts that could reach it."""

import asyncio
import os

from activities.path_checks import is_directory, path_exists
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.errors import QuorateError
from quorate.common.quantities import format_size
from worker.inventory_file import Settings
from worker.runtime import daemon_status, server_access, temporal_server
from worker.runtime.health_file import read_daemon_obstacles
from worker.service.doctor.check import DoctorCheck, build_failure, build_warning, run_check
from worker.service.server_query import query_server_or_none
from worker.state import state_directory
from worker.state.state_directory import is_open_to_others
lazy from worker.runtime.operations_client import get_server_address, get_silent_runtime
lazy from worker.runtime.temporal_connection import connect_temporal, read_retention_s


async def check_own_machine(settings: Settings) -> list[DoctorCheck]:
    """Check what the daemon needs on this machine."""
    if address := settings.inventory.temporal.address:
        checks = [await check_external_server(settings, address)]
    else:
        checks = await asyncio.to_thread(check_embedded_server, settings)
    checks.append(await check_daemon(settings))
    if problem := daemon_status.describe_missing_console(settings):
        checks.append(build_warning("daemon", "console", problem, advise("page", "checks/daemon")))
    for each in read_daemon_obstacles(settings):
        checks.append(DoctorCheck("daemon", "backups", ok=False, evidence=each.message, advice=each.advice))
    return [*checks, check_state_directory(settings)]


async def check_daemon(settings: Settings) -> DoctorCheck:
    """Check the daemon. A missing one is only a warning, because `doctor` also runs before the first `quorate up`."""
    subject = str(settings.state)
    if daemon_status.is_daemon_running(settings):
        try:
            return DoctorCheck("daemon", subject, ok=True, evidence=await describe_running_daemon(settings))
        except QuorateError as error:
            return build_failure("daemon", subject, error, NO_ADVICE)
    message = "no daemon runs here, so no backup is taken"
    if settings.inventory.temporal.address:
        pollers = await query_server_or_none(settings, lambda client: client.list_pollers(client.names))
        if pollers:
            return DoctorCheck("daemon", subject, ok=True, evidence="a daemon elsewhere is connected to Temporal")
        if pollers is None:
            message = "no daemon runs here, and it is unknown whether one runs on another machine"
    return build_warning("daemon", subject, message, advise("up", "--detach"))


async def describe_running_daemon(settings: Settings) -> str:
    """Describe the daemon and its embedded server."""
    message = f"the daemon runs (pid {daemon_status.read_daemon_record(settings).get('pid')})"
    if settings.inventory.temporal.address:  # an external server has a line of its own
        return message
    address = get_server_address(settings)
    await describe_temporal(settings, address)
    return f"{message}, and Temporal at {address} answers"


async def check_external_server(settings: Settings, address: str) -> DoctorCheck:
    try:
        return DoctorCheck("temporal", address, ok=True, evidence=await describe_temporal(settings, address))
    except QuorateError as error:
        remedy = Advice("start it, or remove temporal.address from the inventory")
        return build_failure("temporal", address, error, remedy)


def check_embedded_server(settings: Settings) -> list[DoctorCheck]:
    """Check the binary from which the daemon starts its Temporal server, and who can reach that server."""
    return [
        run_check(
            "temporal", "binary", lambda: temporal_server.describe_binary(temporal_server.find_binary(settings))
        ),
        check_server_access(settings),
    ]


def check_server_access(settings: Settings) -> DoctorCheck:
    """Check who can reach our server. It has no authentication: any client can start and cancel operations."""
    server = temporal_server.read_last_server(settings.state)
    is_running = bool(server and server.is_alive)
    if (server and is_running and server.private) or (not is_running and can_daemon_be_private(settings)):
        return DoctorCheck("temporal", "access", ok=True, evidence="only this account and root can reach the server")
    if reason := server_access.explain_no_other_users(settings.state):
        message = f"the server listens on the loopback address without a login, and {reason}"
        return DoctorCheck(
            "temporal", "access", ok=True, evidence=message, is_note=not server_access.is_in_container()
        )
    if can_daemon_be_private(settings):
        message = "every account of this machine can order and read operations until the daemon is restarted"
        return DoctorCheck("temporal", "access", ok=False, evidence=message, advice=daemon_status.RESTART_ADVICE)
    consequence = "the daemon that runs will not start again" if is_running else "the daemon does not start"
    message = f"{consequence}: {server_access.describe_open_server(settings.state)}"
    start = daemon_status.RESTART_ADVICE if is_running else advise("up", "--detach")
    advice = server_access.advise_private_server(start)
    return DoctorCheck("temporal", "access", ok=False, evidence=message, advice=advice)


def can_daemon_be_private(settings: Settings) -> bool:
    """Tell whether the daemon gets a namespace. Root gets one even where the account of the daemon does not."""
    is_foreign = path_exists(settings.state) and settings.state.stat().st_uid != os.geteuid()
    return not (is_foreign and server_access.list_needed_settings()) and server_access.can_be_private()


def check_state_directory(settings: Settings) -> DoctorCheck:
    """Check the state directory. No operation starts if it cannot be recorded."""
    directory = settings.state
    if is_directory(directory) and is_open_to_others(directory.stat()):
        message = (
            "other accounts can list the state directory; Quorate has left its mode, because it has other files too"
        )
        return DoctorCheck(
            "state",
            str(directory),
            ok=False,
            evidence=message,
            advice=Advice(f"chmod 0700 {directory}", comment="or set another state_dir"),
        )
    free_bytes = state_directory.get_free_bytes(directory)
    ok = free_bytes >= state_directory.LOW_BYTES
    message = (
        state_directory.explain_full_disk(directory)
        or f"{format_size(free_bytes)} free for the audit trail and the embedded Temporal server"
    )
    return DoctorCheck(
        "state",
        str(directory),
        ok=ok,
        evidence=message,
        advice=NO_ADVICE if ok else state_directory.advise_freeing_disk(directory),
    )


async def describe_temporal(settings: Settings, address: str) -> str:
    """Connect to the server with our certificate, in our namespace, and describe it."""
    retention_s = await read_retention_s(settings, await connect_temporal(settings, address, get_silent_runtime()))
    return (
        f"the server answers; its namespace {settings.inventory.temporal.namespace} keeps finished "
        f"operations for {retention_s / 86400:.0f} d"
    )
