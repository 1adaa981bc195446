"""A small proxy command for tests, and a look at the processes that it leaves."""

import shlex
import sys
from contextlib import suppress
from pathlib import Path

PROGRAM = """
import os, socket, sys, threading
with open(sys.argv[1], "a") as log:
    print(os.getpid(), *sys.argv[2:], file=log)
peer = socket.create_connection((sys.argv[2], int(sys.argv[3])))
peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
def send():
    while data := os.read(0, 65536):
        peer.sendall(data)
    peer.shutdown(socket.SHUT_WR)
threading.Thread(target=send, daemon=True).start()
while data := peer.recv(65536):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
"""


class LoggingProxy:
    """Connects like `nc HOST PORT`, and notes its process id and its arguments at each start."""

    def __init__(self, folder: Path) -> None:
        self.script, self.log = folder / "proxy.py", folder / "proxy.log"
        self.script.write_text(PROGRAM)
        self.log.touch()

    def format_command(self, arguments: str = "%h %p") -> str:
        return f"{shlex.join((sys.executable, '-IS', str(self.script), str(self.log)))} {arguments}"

    def list_arguments(self) -> list[list[str]]:
        return [line.split()[1:] for line in self.log.read_text().splitlines()]

    def list_pids(self) -> list[int]:
        return [int(line.split()[0]) for line in self.log.read_text().splitlines()]

    def list_remaining(self) -> list[int]:
        """List the processes that still run or are zombies."""
        return [pid for pid in self.list_pids() if read_process_state(pid)]


def read_process_state(pid: int) -> str:
    """Return the letter of `ps` for the state of a process; "" if there is no such process."""
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    return ""
