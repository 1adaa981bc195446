"""Run the command of a check on this machine (subprocess): it has no shell, and its children end with it."""

import os
import secrets
import signal
import subprocess
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO

from quorate.common.control_characters import show_on_one_line
from quorate.drill.own_checks import CheckTry

FIXED_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
OUTPUT_BYTES_MAX = 2000
POLL_S = 0.05
RUN_VARIABLE = "QUORATE_CHECK_RUN"  # by it, a child is found that has left the process group


def run_check_command(
    argv: Sequence[str], folder: Path, variables: Mapping[str, str], timeout_s: float, is_over: Callable[[], bool]
) -> CheckTry | None:
    """Run the command in `folder`. Return None if `is_over` has ended it before its time."""
    run_id, tail = secrets.token_hex(12), deque[int](maxlen=OUTPUT_BYTES_MAX)
    # An empty home keeps `kubectl` and other clients from finding the account's credentials by themselves.
    with TemporaryDirectory(prefix="quorate-check-", ignore_cleanup_errors=True) as home:
        try:
            process = subprocess.Popen(
                argv,
                cwd=folder,
                env={"PATH": FIXED_PATH, "HOME": home, "LANG": "C.UTF-8", RUN_VARIABLE: run_id, **variables},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                bufsize=0,
                start_new_session=True,
            )
        except OSError as error:
            return CheckTry(f"{show_on_one_line(str(error.filename or argv[0]))}: {error.strerror}", has_run=False)
        reader = threading.Thread(target=keep_tail, args=(process.stdout, tail), name="check output", daemon=True)
        reader.start()
        deadline = time.monotonic() + timeout_s
        try:
            while process.returncode is None and time.monotonic() < deadline and not is_over():
                with suppress(subprocess.TimeoutExpired):
                    process.wait(POLL_S)
        finally:
            code = process.returncode
            kill_children(process.pid, run_id)
            process.wait()
            reader.join(1.0)
    if code is None and time.monotonic() < deadline:
        return None
    output = show_on_one_line(" ".join(bytes(tail.copy()).decode(errors="replace").split()))
    return CheckTry(describe_exit(code, timeout_s), output=output)


def describe_exit(code: int | None, timeout_s: float) -> str:
    if code is None:
        return f"it did not end within {timeout_s:g} s"
    if code < 0:
        return f"it was ended by signal {-code}"
    return f"exit code {code}" if code else ""


def keep_tail(pipe: IO[bytes], tail: deque[int]) -> None:
    with pipe:
        while chunk := pipe.read(1 << 16):
            tail.extend(chunk[-OUTPUT_BYTES_MAX:])


def kill_children(group: int, run_id: str) -> None:
    with suppress(OSError):
        os.killpg(group, signal.SIGKILL)
    killed = set[int]()
    while found := set(list_marked_processes(run_id)) - killed:  # one of them may just have started another
        for pid in found:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        killed |= found


def list_marked_processes(run_id: str) -> Iterator[int]:
    mark = f"{RUN_VARIABLE}={run_id}".encode()
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if mark in (path / "environ").read_bytes():
                yield int(path.name)
