"""Run a proxy command as ssh does, and give paramiko its standard input and output as a socket.

paramiko's own ProxyCommand uses no shell, never reads standard error, and leaves a zombie.
"""

import errno
import os
import select
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from io import FileIO
from pathlib import PurePath
from typing import cast

from quorate.common.errors import Unreachable

ERRORS_BYTES = 1024  # how much of the end of standard error is kept
EXIT_S = 1.0  # how long the command may take to end, before it is killed
POLL_S = 0.005
ASK_S = 5.0  # silence after which sshd is asked for an answer
UNANSWERED_MAX = 6  # as ServerAliveCountMax of ssh
STALLED_S = ASK_S * UNANSWERED_MAX


def choose_proxy_shell(login_shell: str) -> str:
    """Choose $SHELL as ssh does, unless it runs no commands: systemd sets it to `nologin` for a service account."""
    return "/bin/sh" if PurePath(login_shell).name in {"", "nologin", "false"} else login_shell


def wait_for_pipe(pipe: FileIO, event: int, timeout_s: float | None) -> bool:
    """Wait until a pipe is ready or its other end is closed. `select` would fail for descriptors from 1024 on."""
    poller = select.poll()
    poller.register(pipe, event)
    return bool(poller.poll(None if timeout_s is None else timeout_s * 1000))


class ProxySocket:
    """The connection through one proxy command. Closing it ends the command and its children, and reaps it.

    paramiko closes it whenever a connection ends. There is no TCP here that would notice a dead peer, so reading and
    writing fail when the other side has been silent for half a minute.
    """

    def __init__(self, command: str, shell: str) -> None:
        self.request_answer: Callable[[], None] | None = (
            None  # set after the login; until then paramiko has time-outs
        )
        self._heard_at, self._unanswered = time.monotonic(), 0
        self._errors, self._stall = b"", ""
        self._exit_code: int | None = None  # only if the command ended by itself
        self._closed = False  # paramiko reads it under this name
        self._closing = threading.Lock()
        self._timeout_s: float | None = None
        try:
            # In a session of its own, so that its children can be ended with it.
            self._process = subprocess.Popen(
                [shell, "-c", f"exec {command}"],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                bufsize=0,
                start_new_session=True,
            )
        except OSError as error:
            raise Unreachable(f"the proxy command cannot be started with {shell}: {error.strerror}") from error
        self._input, self._output = cast("FileIO", self._process.stdin), cast("FileIO", self._process.stdout)
        os.set_blocking(self._input.fileno(), False)
        os.set_blocking(self._output.fileno(), False)
        self._killed = threading.Event()
        self._reader = threading.Thread(target=self._read_errors, name="proxy-command", daemon=True)
        self._reader.start()

    def settimeout(self, timeout_s: float | None) -> None:
        """Set how long `recv` waits."""
        self._timeout_s = timeout_s

    def recv(self, size_bytes: int) -> bytes:
        try:
            data = self._output.read(size_bytes)
            if data is None and wait_for_pipe(self._output, select.POLLIN, self._timeout_s):
                data = self._output.read(size_bytes)
        except ValueError:  # another thread has closed the pipe
            return b""
        if data is None:
            self._check_silence()
            raise TimeoutError
        self._heard_at, self._unanswered = time.monotonic(), 0
        return data

    def send(self, data: bytes) -> int:
        """Send some of the data. After a time-out paramiko would try again for ever, so a stall is an error."""
        deadline = time.monotonic() + STALLED_S
        try:
            while time.monotonic() < deadline:
                if count := self._input.write(data):
                    return count
                wait_for_pipe(self._input, select.POLLOUT, EXIT_S)
        except ValueError as error:
            raise OSError(errno.EPIPE, "the proxy command has ended") from error
        raise self._give_up(f"the proxy command has read nothing for {STALLED_S:g} s")

    def close(self) -> None:
        """End the command with SIGHUP, as ssh does, and kill what is left of it after two seconds."""
        with self._closing:
            if self._closed:
                return
            self._closed = True
            ended_itself = self._has_hung_up() and self._wait_for_exit()
            self._input.close()
            self._output.close()
            self._signal_group(signal.SIGHUP)
            self._reader.join(EXIT_S)  # standard error ends when the children have ended too
            self._wait_for_exit()
            self._signal_group(signal.SIGKILL)
            self._killed.set()
            reaper = threading.Thread(target=self._reap_group, name="proxy-command-end", daemon=True)
            reaper.start()
            reaper.join(EXIT_S)  # a command that runs as another user cannot be killed, and is reaped when it ends
            self._exit_code = self._process.returncode if ended_itself else None
            self._reader.join(EXIT_S)

    def has_ended(self) -> bool:
        with self._closing:
            return self._closed or self._has_hung_up()

    def describe_failure(self) -> str:
        """Describe how the closed command ended and what it printed; "" if it did not end and printed nothing."""
        text = self._errors.decode(errors="replace")
        errors = " ".join("".join(each if each.isprintable() else " " for each in text).split())
        if self._exit_code is None:
            return "; ".join(filter(None, (self._stall, errors and f"the proxy command printed: {errors}")))
        ending = f"exit code {self._exit_code}" if self._exit_code >= 0 else f"signal {-self._exit_code}"
        return f"the proxy command ended with {ending}" + (f": {errors}" if errors else " and printed nothing")

    def _give_up(self, reason: str) -> OSError:
        """End the command, and return the error to raise."""
        self._stall = reason
        self.close()
        return OSError(errno.ECONNABORTED, reason)  # paramiko's thread crashes at an error without a number

    def _check_silence(self) -> None:
        """Ask for an answer every few seconds. Requests are counted, because this process may have been paused."""
        if self.request_answer is None or time.monotonic() - self._heard_at < ASK_S:
            return
        if self._unanswered >= UNANSWERED_MAX:
            raise self._give_up(f"nothing has come through the proxy command for {STALLED_S:g} s")
        self._heard_at, self._unanswered = time.monotonic(), self._unanswered + 1
        self.request_answer()

    def _read_errors(self) -> None:
        """Keep the end of standard error. A command whose output nobody reads would block."""
        with cast("FileIO", self._process.stderr) as errors:
            while not self._killed.is_set():  # a child that has left the group may keep the pipe open
                if wait_for_pipe(errors, select.POLLIN, EXIT_S / 2):
                    if not (data := errors.read(65536)):
                        return
                    self._errors = (self._errors + data)[-ERRORS_BYTES:]

    def _has_hung_up(self) -> bool:
        return wait_for_pipe(self._output, select.POLLHUP, 0) or wait_for_pipe(self._input, select.POLLERR, 0)

    def _wait_for_exit(self) -> bool:
        """Wait a moment for the command to end, without reaping it."""
        deadline = time.monotonic() + EXIT_S
        with suppress(ChildProcessError):  # where SIGCHLD is ignored, the kernel has reaped it
            while not os.waitid(os.P_PID, self._process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                if time.monotonic() > deadline:
                    return False
                time.sleep(POLL_S)
        return True

    def _reap_group(self) -> None:
        """Reap the command, and its orphans if they have come to us: in a container Quorate may be process 1."""
        self._process.wait()  # only now may another process get the id of the group
        with suppress(ChildProcessError):
            while True:
                os.waitpid(-self._process.pid, 0)

    def _signal_group(self, number: signal.Signals) -> None:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, number)
