"""Run `quorate` as `subprocess.run` would, without a new interpreter for every command."""

import atexit
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from functools import cache
from pathlib import Path
from threading import Lock

QUORATE = Path(sys.executable).with_name("quorate")
# An interpreter reads these when it starts, so a command with others has to have one of its own.
READ_AT_START = ("PYTHONPATH", "PYTHONHOME", "LD_PRELOAD", "LD_LIBRARY_PATH", "GRPC_EXPERIMENTS")
SENDING = Lock()


def run_quorate(*words: str, timeout_s: float) -> subprocess.CompletedProcess[str]:
    """Return exit code and output of a command."""
    argv = [str(QUORATE), *words]
    requests, environment = server()
    if any(environment.get(name) != os.environ.get(name) for name in READ_AT_START):
        return subprocess.run(argv, capture_output=True, text=True, timeout=timeout_s, check=False)
    request = {"argv": argv, "folder": str(Path.cwd()), "environment": dict(os.environ)}
    ended, told = os.pipe()
    with tempfile.TemporaryFile() as stdout, tempfile.TemporaryFile() as stderr:
        try:
            with SENDING:
                files = [stdout.fileno(), stderr.fileno(), told]
                socket.send_fds(requests, [json.dumps(request).encode()], files)
        finally:
            os.close(told)
        try:
            code = exit_code(ended, time.monotonic() + timeout_s)
        except TimeoutError:
            raise subprocess.TimeoutExpired(argv, timeout_s) from None
        finally:
            os.close(ended)
        for file in (stdout, stderr):
            file.seek(0)
        return subprocess.CompletedProcess(argv, code, stdout.read().decode(), stderr.read().decode())


def exit_code(ended: int, deadline: float) -> int:
    """Read the pid of the command, and how it ended; kill it at the deadline."""
    said = b""
    while said.count(b"\n") < 2:
        if not select.select([ended], [], [], max(0.0, deadline - time.monotonic()))[0]:
            if said:
                os.kill(int(said.split()[0]), signal.SIGKILL)
            raise TimeoutError
        read = os.read(ended, 100)
        assert read, "the command's server ended"
        said += read
    return int(said.split()[1])


@cache
def server() -> tuple[socket.socket, dict[str, str]]:
    """One for each process that runs tests; it ends with it."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    environment = dict(os.environ)
    argv = [sys.executable, "-m", "tests.support.command_server", str(theirs.fileno())]
    process = subprocess.Popen(argv, pass_fds=[theirs.fileno()], cwd=QUORATE.parents[2], env=environment)
    theirs.close()
    atexit.register(process.wait)
    atexit.register(ours.close)
    return ours, environment
