"""PostgreSQL on loopback, from Debian's package: the installed one, else unpacked into the cache."""

import os
import pwd
import secrets
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from deploy.lab import apt
from deploy.lab.cache import get_cache, lock_cache
from deploy.lab.errors import LabError
from deploy.lab.process import last_line, poll_until
from worker.runtime.temporal_server import find_free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

    from deploy.lab.process import Say

PACKAGE = "postgresql-15"
PROGRAMS = Path("usr/lib/postgresql/15/bin")
ACCOUNTS = ("postgres", "nobody")  # the first that this machine has; PostgreSQL refuses to run as root
LLVM = ("libllvm", "libz3")
START_S = 30
STOP_S = 10
SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "jit": "off",  # it would want LLVM
    "timezone": "UTC",
}


@dataclass(frozen=True, slots=True)
class PostgreSql:
    """An empty server; its user may create databases."""

    port: int
    user: str = "temporal"
    password: str = field(default_factory=lambda: secrets.token_hex(16), repr=False)


@contextmanager
def run_postgresql(say: Say) -> Iterator[PostgreSql]:
    """Run a new server, and remove it with all its data at the end of the block."""
    unpacked = make_postgresql(say)
    with tempfile.TemporaryDirectory(prefix="quorate-postgresql-") as name:
        home, server = Path(name), PostgreSql(find_free_port())
        if unpacked != Path("/"):  # the cache may be readable for root alone
            unpacked = shutil.copytree(unpacked, home / "programs", symlinks=True)
        give_to_account(home)
        with run_server(server, home, unpacked):
            yield server


@contextmanager
def run_server(server: PostgreSql, home: Path, root: Path) -> Iterator[None]:
    run_initdb(server, home, root)
    settings = [word for name, value in SETTINGS.items() for word in ("-c", f"{name}={value}")]
    argv = [str(root / PROGRAMS / "postgres"), "-D", str(home / "data"), "-p", str(server.port), *settings]
    log = home / "postgresql.log"
    with log.open("ab") as sink:
        process = subprocess.Popen(
            argv, stdin=subprocess.DEVNULL, stdout=sink, stderr=sink, **build_process_options(root)
        )
    try:
        if (
            not poll_until(lambda: is_serving(home) or process.poll() is not None, START_S)
            or process.poll() is not None
        ):
            raise LabError(f"PostgreSQL does not start: {last_line(log)}")
        yield
    finally:
        stop_server(process)


def is_serving(home: Path) -> bool:
    """Read readiness from the pid file: the server listens before it accepts logins."""
    status = home / "data" / "postmaster.pid"
    return status.is_file() and status.read_text().rstrip().endswith("ready")


def stop_server(process: subprocess.Popen[bytes]) -> None:
    """Stop the server at once: at SIGTERM it would wait for its clients."""
    process.send_signal(signal.SIGINT)
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()


def run_initdb(server: PostgreSql, home: Path, root: Path) -> None:
    password = home / "password"
    password.write_text(server.password)
    argv = [str(root / PROGRAMS / "initdb"), "-D", str(home / "data"), "-U", server.user, "--pwfile", str(password)]
    argv += ["--auth", "scram-sha-256", "--encoding", "UTF8", "--locale", "C", "--no-sync"]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, cwd=home, **build_process_options(root))
    if done.returncode:
        raise LabError(f"PostgreSQL's initdb exited {done.returncode}: {done.stderr.strip()[-300:]}")


def build_process_options(root: Path) -> dict[str, Any]:
    """Return the account to run as, where we are root, and the environment."""
    own: dict[str, Any] = {}
    if not os.geteuid():
        own = {"user": find_account().pw_uid, "group": find_account().pw_gid, "extra_groups": ()}
    return {**own, "env": {**os.environ, **library_path(root)}}


def library_path(root: Path) -> dict[str, str]:
    """Return where the libraries of an unpacked package are; those of an installed one are found."""
    if root == Path("/"):
        return {}
    return {"LD_LIBRARY_PATH": ":".join(sorted({str(path.parent) for path in root.glob("**/*-linux-gnu/*.so*")}))}


def give_to_account(home: Path) -> None:
    if not os.geteuid():
        os.chown(home, find_account().pw_uid, find_account().pw_gid)


def find_account() -> pwd.struct_passwd:
    known = {each.pw_name: each for each in pwd.getpwall()}
    return next(known[name] for name in ACCOUNTS if name in known)


def make_postgresql(say: Say) -> Path:
    """Return the root directory below which its files lie; LabError says what is missing."""
    if (Path("/") / PROGRAMS / "initdb").is_file():
        return Path("/")
    unpacked = get_cache() / "postgresql"
    with lock_cache("build-postgresql"):
        if not (unpacked / PROGRAMS / "initdb").is_file():
            say(f"lab: unpacking Debian's package {PACKAGE} (usually 20 s)")
            apt.update_index()
            work = get_cache() / "work" / "postgresql"
            apt.unpack_packages((PACKAGE, *needed_libraries(apt.not_installed((PACKAGE,)))), work)
            shutil.rmtree(unpacked, ignore_errors=True)
            work.rename(unpacked)
    return unpacked


def needed_libraries(not_installed: tuple[str, ...]) -> tuple[str, ...]:
    """Leave out what a server that is installed would need, and LLVM, which is larger than all the rest."""
    return tuple(each for each in not_installed if each.startswith("lib") and not each.startswith(LLVM))
