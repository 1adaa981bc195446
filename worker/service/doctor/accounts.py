"""Find other accounts on this machine, and check whether they can reach our Temporal server."""

import os
import pwd
from pathlib import Path

from quorate.advice import Advice
from worker.inventory_file import Settings
from worker.runtime import temporal_server

NO_LOGIN = ("nologin", "false", "sync", "halt", "shutdown")
# Name, the value that forbids ordinary accounts a network namespace, and the value that permits it.
KERNEL_SWITCHES = (
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "10000"),
)


def list_other_accounts() -> tuple[str, ...]:
    """List accounts that can log in, except for ours and root."""
    return tuple(
        each.pw_name
        for each in pwd.getpwall()
        if each.pw_uid not in {0, os.geteuid()} and each.pw_shell and Path(each.pw_shell).name not in NO_LOGIN
    )


def is_server_private(settings: Settings) -> bool:
    """Whether other accounts cannot reach the server that runs, or the next one."""
    server = temporal_server.read_last_server(settings.state)
    if server and server.is_alive:
        return bool(server.private)
    return temporal_server.can_be_private()


def advise_private_server(settings: Settings) -> Advice:
    """Advise how the embedded server gets a network namespace of its own."""
    quorate = f"quorate --config {settings.path}"
    for name, forbidding_value, permitting_value in KERNEL_SWITCHES:
        switch = Path("/proc/sys", *name.split("."))
        if switch.is_file() and switch.read_text().strip() == forbidding_value:
            return Advice(
                f"sudo sysctl -w {name}={permitting_value}", comment=f"then {quorate} down; {quorate} up --detach"
            )
    return Advice(
        f"{quorate} down; sudo {quorate} up --detach", comment="or set a server with TLS in temporal.address"
    )
