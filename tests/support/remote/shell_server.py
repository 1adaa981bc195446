"""An sshd that runs what a real ssh client sends it in this machine's own shell, and forwards as a jump host does."""

import os
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import paramiko
from paramiko.common import AUTH_FAILED, AUTH_SUCCESSFUL, OPEN_SUCCEEDED

from tests.fakes.sshd import ServerTransport

SUDO = """#!/bin/sh
export AS_ROOT=yes
exec "$@"
"""


@dataclass(frozen=True)
class ShellServer:
    """`sudo` there only says that it was asked: AS_ROOT is set for what it runs."""

    port: int
    host_key: paramiko.PKey

    @property
    def pinned(self) -> str:
        """Its line of known_hosts."""
        return f"[127.0.0.1]:{self.port} {self.host_key.get_name()} {self.host_key.get_base64()}\n"


class Session(paramiko.ServerInterface):
    def __init__(self, allowed: paramiko.PKey, programs: Path, transport: paramiko.Transport) -> None:
        self.allowed, self.programs, self.transport = allowed, programs, transport

    def get_allowed_auths(self, username: str) -> str:
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        right = username == "quorate" and key == self.allowed
        return AUTH_SUCCESSFUL if right else AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        return OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        running = threading.Thread(target=self.run, args=(channel, command.decode()), daemon=True)
        channel.transport.start_after_reply(running)
        return True

    def run(self, channel: paramiko.Channel, command: str) -> None:
        environment = {**os.environ, "PATH": f"{self.programs}:{os.environ['PATH']}"}
        done = subprocess.run(
            ["sh", "-c", command], env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False
        )
        channel.sendall(done.stdout)
        channel.sendall_stderr(done.stderr)
        channel.send_exit_status(done.returncode)
        channel.close()

    def check_channel_direct_tcpip_request(
        self, chanid: int, origin: tuple[str, int], destination: tuple[str, int]
    ) -> int:
        threading.Thread(target=self.forward, args=(destination,), daemon=True).start()
        return OPEN_SUCCEEDED

    def forward(self, destination: tuple[str, int]) -> None:
        channel = self.transport.accept(10)
        if channel is None:
            return
        with socket.create_connection(destination) as there, channel:
            back = threading.Thread(target=pump, args=(there.recv, channel.sendall), daemon=True)
            back.start()
            pump(channel.recv, there.sendall)
            with suppress(OSError):
                there.shutdown(socket.SHUT_WR)
            back.join(20)


def pump(receive: object, send: object) -> None:
    with suppress(OSError, EOFError):
        while data := receive(32768):  # type: ignore[operator]
            send(data)  # type: ignore[operator]


@contextmanager
def shell_server(folder: Path, allowed: paramiko.PKey) -> Iterator[ShellServer]:
    """For whoever logs in as `quorate` with this key."""
    folder.mkdir()
    (folder / "sudo").write_text(SUDO)
    (folder / "sudo").chmod(0o755)
    key, server = paramiko.ECDSAKey.generate(), socket.create_server(("127.0.0.1", 0))
    transports: list[paramiko.Transport] = []

    def serve() -> None:
        with suppress(OSError):
            while True:
                client, _ = server.accept()
                transport = ServerTransport(client)
                transports.append(transport)
                transport.add_server_key(key)
                with suppress(paramiko.SSHException, EOFError):
                    transport.start_server(event=threading.Event(), server=Session(allowed, folder, transport))

    threading.Thread(target=serve, daemon=True).start()
    try:
        yield ShellServer(server.getsockname()[1], key)
    finally:
        with suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
        server.close()
        for transport in transports:
            transport.close()
