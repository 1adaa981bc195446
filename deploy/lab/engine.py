"""The Docker engine: the one that answers, else one that is started here."""

import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

import docker
from docker.errors import DockerException

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import is_running, last_line, poll_until, run_program, start_detached

if TYPE_CHECKING:
    from docker import DockerClient

    from deploy.lab.process import Say

PACKAGES = {"dockerd": "docker.io", "iptables": "iptables"}
PID_FILE = Path("/var/run/docker.pid")
CONTAINERD_PID_FILE = Path("/var/run/docker/containerd/containerd.pid")
START_S = 60


def connect_engine(say: Say) -> DockerClient:
    """A client of an engine that answers; starts one when none does, and says so."""
    with lock_cache("engine"):
        if client := find_engine():
            return client
        if os.geteuid():
            raise LabError("no Docker engine answers; start one (Debian: apt install docker.io), or run this as root")
        install_missing(say)
        start_engine(say)
    if client := find_engine():
        return client
    raise LabError("the Docker engine stopped right after its start; see " + str(get_log_path()))


def find_engine() -> DockerClient | None:
    """A client, or None when no engine answers."""
    try:
        client = docker.from_env(timeout=120)
        client.ping()
    except DockerException:
        return None
    return client


def is_installed() -> bool:
    """Tell whether Docker is installed; without it there is no lab to remove."""
    return find_engine() is not None or bool(shutil.which("dockerd"))


def install_missing(say: Say) -> None:
    """Install Debian's packages of the programs that are not there."""
    if packages := apt.missing_packages(PACKAGES):
        apt.install_packages(packages, say)


def start_engine(say: Say) -> None:
    """Start Docker through systemd where that is process 1, else as a detached dockerd."""
    say("lab: starting the Docker engine on this machine (a few seconds); it stays up after the lab")
    if Path("/run/systemd/system").is_dir():
        run_program(["systemctl", "start", "docker"], get_log_path(), say)
    elif not is_starting():
        for left, program in ((PID_FILE, "dockerd"), (CONTAINERD_PID_FILE, "containerd")):
            if not is_alive(left, program):  # of an engine that was killed: a new one would refuse, or wait for it
                left.unlink(missing_ok=True)
        start_detached(["dockerd"], get_log_path())
    if not poll_until(lambda: find_engine() is not None, START_S):
        raise LabError(
            f"the Docker engine did not answer within {START_S} s: {last_line(get_log_path())}; see {get_log_path()}"
        )


def is_starting() -> bool:
    """Whether the engine of the pid file still lives, only too busy to answer."""
    return is_alive(PID_FILE, "dockerd")


def is_alive(pid_file: Path, program: str) -> bool:
    try:
        return is_running(int(pid_file.read_text()), program)
    except OSError, ValueError:
        return False


def get_log_path() -> Path:
    return get_cache() / "logs" / "dockerd.log"
