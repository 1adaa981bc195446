"""Decide whether the embedded Temporal server may run. It has no login, so no other account may reach its ports."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

from activities.durable_files import make_private_directory, replace_file
from activities.path_checks import path_exists
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, Refusal
from worker import private_network

STATEMENT_FILE = "temporal.no-other-users"  # in the state directory
STATEMENT_VARIABLE = "QUORATE_NO_OTHER_USERS"
OPEN_SERVER_RISK = (
    "every account of this machine could order and read operations, because Quorate gets no network namespace for "
    "its Temporal server"
)
PROC = Path("/proc")
# Name, the value that forbids ordinary accounts a network namespace, and the value that permits it.
KERNEL_SWITCHES = (
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "10000"),
    ("user.max_net_namespaces", "0", "10000"),
)
SYSCTL_FILE = "/etc/sysctl.d/zz-quorate.conf"  # of all files, the last one by name counts
HOST_PID_NAMESPACE = "pid:[4026531836]"  # PROC_PID_INIT_INO in linux/proc_ns.h
INIT_SYSTEMS = ("systemd", "init")


def choose_private_network(state: Path) -> bool:
    """Return whether the server gets a network namespace. Raise Refusal if it needs one and cannot have one."""
    if can_be_private():
        return True
    if os.environ.get(STATEMENT_VARIABLE) == "1":
        record_statement(state)
    if not explain_no_other_users(state):
        raise Refusal(describe_open_server(state), next=advise_private_server(advise("up", "--detach")))
    return False


def needs_statement(state: Path) -> bool:
    """Tell whether the server would be refused unless a person states that this machine has no other users."""
    return not (explain_no_other_users(state) or can_be_private())


def can_be_private() -> bool:
    """Try a namespace in a process of its own. Under AppArmor, a failed attempt leaves it without any network."""
    trial = [sys.executable, "-I", "-S", private_network.__file__]
    return subprocess.run(trial, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0


def explain_no_other_users(state: Path) -> str:
    """Say why no other account uses the loopback device of this process; "" if one may."""
    if is_in_container() and has_own_network():
        return "this container has a network of its own"
    if path_exists(state / STATEMENT_FILE) or os.environ.get(STATEMENT_VARIABLE) == "1":
        return "you have stated that this machine has no other users"
    return ""


def record_statement(state: Path) -> None:
    try:
        make_private_directory(state)
        replace_file(state / STATEMENT_FILE, b"")
    except OSError as error:
        raise BadInput(f"{state}: {error.strerror}") from error


def is_in_container(proc: Path = PROC) -> bool:
    """Tell whether this is the container of one program. One that boots an init system has users, like a machine."""
    try:
        is_apart = str((proc / "self/ns/pid").readlink()) != HOST_PID_NAMESPACE
        return is_apart and (proc / "1/comm").read_text().strip() not in INIT_SYSTEMS
    except OSError:
        return False


def has_own_network(proc: Path = PROC) -> bool:
    """Linux shows the first of these settings in every network namespace, and the second only in that of the host."""
    return path_exists(proc / "sys/net/core/somaxconn") and not path_exists(proc / "sys/net/core/netdev_max_backlog")


def list_needed_settings(proc: Path = PROC) -> list[str]:
    """List the settings of the kernel that have to change, as `NAME=VALUE`."""
    return [
        f"{name}={permitting}"
        for name, forbidding, permitting in KERNEL_SWITCHES
        if os.access(switch := proc.joinpath("sys", *name.split(".")), os.R_OK)
        and switch.read_text().strip() == forbidding
    ]


def describe_open_server(state: Path) -> str:
    statement = f"touch {shlex.quote(str(state / STATEMENT_FILE))}"
    return (
        f"{OPEN_SERVER_RISK}. If no other person and no other service uses this machine, state that with "
        f"`{statement}`, or start the daemon with the variable {STATEMENT_VARIABLE}=1"
    )


def advise_private_server(start: Advice, proc: Path = PROC) -> Advice:
    """Advise what closes the server, also after a reboot. `start` starts the daemon afterwards."""
    if is_in_container(proc):
        return advise("page", "temporal", comment="run this container without the host's network")
    if settings := list_needed_settings(proc):
        write = f"printf '%s\\n' {' '.join(settings)} | sudo tee {SYSCTL_FILE} && sudo sysctl -p {SYSCTL_FILE}"
        return Advice(write, comment="permits user namespaces for all accounts; then", then=start)
    return advise("page", "temporal", comment="shows how to permit the namespace, or to use a server of your own")
