"""Checks of this machine: daemon, state directory and Temporal."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring

from worker.service.doctor.check import DoctorCheck, build_warning, run_check


def check_own_machine(wiring: "Wiring") -> Iterator[DoctorCheck]:
    """Check what the daemon needs on this machine."""
    from worker.runtime.health_file import read_daemon_obstacles

    yield from check_temporal(wiring)
    yield check_daemon(wiring)
    for each in read_daemon_obstacles(wiring.settings):
        yield DoctorCheck("daemon", "backups", ok=False, said=each.message, next=each.next)
    yield check_state_directory(wiring)


def check_daemon(wiring: "Wiring") -> DoctorCheck:
    """Check the daemon. A missing one is only a warning, because `doctor` also runs before the first `quorate up`."""
    from worker.runtime.daemon_status import is_daemon_running
    from worker.service.server_query import ask_server_or_none

    settings, about = wiring.settings, str(wiring.settings.state)
    if is_daemon_running(settings):
        return run_check("daemon", about, lambda: describe_running_daemon(wiring), "")
    message = "no daemon runs here, so no backup is taken"
    if settings.inventory.temporal.address:
        pollers = ask_server_or_none(settings, lambda client: client.pollers(client.names))
        if pollers:
            return DoctorCheck("daemon", about, ok=True, said="a daemon elsewhere is connected to Temporal")
        if pollers is None:
            message = "no daemon runs here, and it is unknown whether one runs on another machine"
    return replace(build_warning("daemon", about, message), next="quorate up --detach")


def describe_running_daemon(wiring: "Wiring") -> str:
    """Describe the daemon and its embedded server."""
    from worker.runtime import daemon_status

    settings = wiring.settings
    message = f"the daemon runs (pid {daemon_status.read_status_file(settings.state / 'daemon.json').get('pid')})"
    if settings.inventory.temporal.address:  # an external server has a line of its own
        return message
    from worker.runtime.operations_client import get_server_address

    where = get_server_address(settings)
    describe_temporal(wiring, where)
    return f"{message}, and Temporal at {where} answers"


def check_temporal(wiring: "Wiring") -> Iterator[DoctorCheck]:
    """Check the Temporal server. The embedded one is started from a binary; an external one must already run."""
    from worker.runtime import temporal_server

    address = wiring.settings.inventory.temporal.address
    if address:
        yield run_check(
            "temporal",
            address,
            lambda: describe_temporal(wiring, address),
            "start it, or remove temporal.address from the inventory",
        )
        return
    yield run_check(
        "temporal",
        "binary",
        lambda: temporal_server.describe_binary(temporal_server.find_binary(wiring.settings)),
        "",
    )
    yield check_server_access(wiring)


def check_server_access(wiring: "Wiring") -> DoctorCheck:
    """Check who can reach our server. It has no authentication: any client can start and cancel operations."""
    from worker.service.doctor import accounts as doctor_accounts

    if doctor_accounts.is_server_private(wiring.settings):
        return DoctorCheck("temporal", "access", ok=True, said="only this account and root can reach the server")
    if not (others := doctor_accounts.list_other_accounts()):
        message = "every local account can reach the server, but at present no other account can log in"
        return DoctorCheck("temporal", "access", ok=True, said=message, note=True)
    said = f"these local accounts can reach the server, and start and cancel operations: {', '.join(others)}"
    return DoctorCheck(
        "temporal", "access", ok=False, said=said, next=doctor_accounts.format_privacy_remedy(wiring.settings)
    )


def check_state_directory(wiring: "Wiring") -> DoctorCheck:
    """Check the state directory. No operation starts if it cannot be recorded."""
    from quorate.text.quantities import format_size
    from worker.state import state_disk
    from worker.state.state_directory import is_open_to_others

    home = wiring.settings.state
    if home.is_dir() and is_open_to_others(home.stat()):
        said = (
            "other accounts can read the state directory; Quorate has left its mode, because it has other files too"
        )
        return DoctorCheck(
            "state", str(home), ok=False, said=said, next=f"chmod 0700 {home}  # or set another state_dir"
        )
    free = state_disk.get_free_bytes(home)
    ok = free >= state_disk.LOW_BYTES
    said = (
        state_disk.explain_full_disk(home)
        or f"{format_size(free)} free for the audit trail and the embedded Temporal server"
    )
    return DoctorCheck("state", str(home), ok=ok, said=said, next="" if ok else state_disk.format_disk_remedy(home))


def describe_temporal(wiring: "Wiring", address: str) -> str:
    """Connect to the server with our certificate, in our namespace, and describe it."""
    import asyncio

    from worker.runtime.operations_client import get_silent_runtime
    from worker.runtime.temporal_connection import connect_temporal, read_retention_s

    async def ask() -> float:
        return await read_retention_s(
            wiring.settings, await connect_temporal(wiring.settings, address, get_silent_runtime())
        )

    kept_s = asyncio.run(ask())
    return (
        f"the server answers; its namespace {wiring.settings.inventory.temporal.namespace} keeps finished "
        f"operations for {kept_s / 86400:.0f} d"
    )
