"""An in-memory SSH server on a real port: it shows host keys, and runs commands where it has a login shell."""

import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import paramiko


@dataclass
class Sshd:
    """Its host keys may be exchanged while it runs, as by a reinstalled machine.

    `profile` is what its login shell runs before every command; without one nobody is let in.
    """

    keys: list[paramiko.PKey]
    port: int = 0
    logins: list[str] = field(default_factory=list)
    transports: list[paramiko.Transport] = field(default_factory=list)
    profile: str = ""
    drops: int = 0  # so many further connections are closed at once, as by an sshd under load


class Doorman(paramiko.ServerInterface):
    def __init__(self, sshd: Sshd) -> None:
        self.sshd = sshd

    def get_allowed_auths(self, username: str) -> str:
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        self.sshd.logins.append(username)
        return paramiko.AUTH_SUCCESSFUL if self.sshd.profile else paramiko.AUTH_FAILED

    def check_channel_request(self, kind: str, chanid: int) -> int:
        return paramiko.OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        line = f"{self.sshd.profile}\n{command.decode()}"
        channel.transport.start_after_reply(threading.Thread(target=execute, args=(channel, line), daemon=True))
        return True


class ServerTransport(paramiko.Transport):
    """Runs a command only after its request is confirmed. A quick one could close the channel before that."""

    waiting: threading.Thread | None = None

    def start_after_reply(self, command: threading.Thread) -> None:
        self.waiting = command

    def _send_user_message(self, data: paramiko.Message) -> None:
        super()._send_user_message(data)
        if threading.current_thread() is self and (command := self.waiting):
            self.waiting = None
            command.start()


def execute(channel: paramiko.Channel, line: str) -> None:
    """Standard error arrives after standard output, as it may with a real sshd."""
    with suppress(OSError, paramiko.SSHException):
        done = subprocess.run(["sh", "-c", line], stdin=subprocess.DEVNULL, capture_output=True, check=False)
        channel.sendall(done.stdout)
        channel.sendall_stderr(done.stderr)
        channel.send_exit_status(done.returncode)
        channel.close()


@contextmanager
def sshd(*keys: paramiko.PKey, profile: str = "") -> Iterator[Sshd]:
    server = socket.create_server(("127.0.0.1", 0))
    running = Sshd(list(keys), server.getsockname()[1], profile=profile)
    threading.Thread(target=serve, args=(server, running), daemon=True).start()
    try:
        yield running
    finally:
        with suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)
        server.close()
        for transport in running.transports:
            transport.close()


def serve(server: socket.socket, running: Sshd) -> None:
    with suppress(OSError):
        while True:
            client, _ = server.accept()
            if running.drops:
                running.drops -= 1
                client.close()
                continue
            transport = ServerTransport(client)
            running.transports.append(transport)
            for key in running.keys:
                transport.add_server_key(key)
            with suppress(paramiko.SSHException, EOFError):
                transport.start_server(event=threading.Event(), server=Doorman(running))
