"""Which machines count as private for the embedded Temporal server, and what mends the others."""

import subprocess
from pathlib import Path

import pytest

from quorate.common.advice import advise, decode_advice
from worker.runtime.server_access import (
    HOST_PID_NAMESPACE,
    SYSCTL_FILE,
    advise_private_server,
    has_own_network,
    is_in_container,
)

OTHER_PID_NAMESPACE = "pid:[4026532301]"
START = advise("up", "--detach")


def write_proc(proc: Path, pid_namespace: str, first_program: str, settings: dict[str, str]) -> Path:
    files = {"1/comm": first_program} | {f"sys/{name.replace('.', '/')}": value for name, value in settings.items()}
    for name, text in files.items():
        (proc / name).parent.mkdir(parents=True, exist_ok=True)
        (proc / name).write_text(f"{text}\n")
    (proc / "self/ns").mkdir(parents=True)
    (proc / "self/ns/pid").symlink_to(pid_namespace)
    return proc


@pytest.mark.parametrize(
    ("pid_namespace", "first_program", "is_container"),
    [
        (OTHER_PID_NAMESPACE, "tini", True),
        (OTHER_PID_NAMESPACE, "systemd", False),
        (HOST_PID_NAMESPACE, "runit", False),
    ],
)
def test_container_that_boots_an_init_system_counts_as_a_machine(
    tmp_path: Path, pid_namespace: str, first_program: str, *, is_container: bool
) -> None:
    assert is_in_container(write_proc(tmp_path, pid_namespace, first_program, {})) is is_container


@pytest.mark.parametrize(
    ("names", "is_own"), [(("somaxconn",), True), (("somaxconn", "netdev_max_backlog"), False), ((), False)]
)
def test_network_of_the_host_and_an_unknown_one_are_not_private(
    tmp_path: Path, names: tuple[str, ...], *, is_own: bool
) -> None:
    settings = {f"net.core.{name}": "1" for name in names}
    assert has_own_network(write_proc(tmp_path, OTHER_PID_NAMESPACE, "tini", settings)) is is_own


def test_advice_writes_every_forbidding_setting_into_a_file_that_is_read_at_boot(tmp_path: Path) -> None:
    settings = {
        "kernel.apparmor_restrict_unprivileged_userns": "1",
        "kernel.unprivileged_userns_clone": "1",
        "user.max_user_namespaces": "0",
    }
    advice = advise_private_server(START, write_proc(tmp_path, HOST_PID_NAMESPACE, "systemd", settings))
    printing, _, rest = advice.command.partition(" | ")
    lines = subprocess.run(["sh", "-c", printing], capture_output=True, text=True, check=True).stdout.splitlines()
    assert lines == ["kernel.apparmor_restrict_unprivileged_userns=0", "user.max_user_namespaces=10000"]
    assert rest == f"sudo tee {SYSCTL_FILE} && sudo sysctl -p {SYSCTL_FILE}"
    assert str(decode_advice(str(advice)).then) == str(START)


def test_container_is_not_advised_to_change_the_kernel(tmp_path: Path) -> None:
    proc = write_proc(tmp_path, OTHER_PID_NAMESPACE, "tini", {"user.max_user_namespaces": "0"})
    assert advise_private_server(START, proc).format_command() == "quorate page temporal"
