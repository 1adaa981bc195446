"""Forward TCP connections through sshd (paramiko), each over its own channel."""

import select
import socket
import threading
from contextlib import suppress

import paramiko

from quorate.advice import Advice
from quorate.errors import NotForwarded
from quorate.remote.command import Node, format_ssh_command

FORBIDDEN = 1  # SSH_OPEN_ADMINISTRATIVELY_PROHIBITED
CHUNK_BYTES = 256 * 1024


def open_first_channel(transport: paramiko.Transport, node: Node, to: tuple[str, int]) -> paramiko.Channel | None:
    """Open a channel for the first connection; None if no process listens at the target yet."""
    try:
        return transport.open_channel("direct-tcpip", to, ("127.0.0.1", 0))
    except paramiko.ChannelException as error:
        if error.code != FORBIDDEN:
            return None
        where = f"{to[0]}:{to[1]}"
        raise NotForwarded(
            f"{node.name}: its sshd does not forward to {where} ({error.text})",
            next=Advice(
                format_ssh_command(node),
                comment=f"and allow it in sshd_config there: AllowTcpForwarding local, PermitOpen {where}; "
                "and in authorized_keys: port-forwarding",
            ),
        ) from error
    except paramiko.SSHException:
        return None


def accept_connections(
    server: socket.socket, transport: paramiko.Transport, to: tuple[str, int], first: paramiko.Channel | None
) -> None:
    """Accept connections until the server socket is closed. Each has its own channel; `first` is already open."""
    with suppress(OSError):
        while True:
            client, address = server.accept()
            # Otherwise an answer in two parts waits 40 ms.
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(
                target=forward_connection, args=(client, transport, to, address, first), daemon=True
            ).start()
            first = None


def forward_connection(
    client: socket.socket,
    transport: paramiko.Transport,
    to: tuple[str, int],
    source: tuple[str, int],
    ready_channel: paramiko.Channel | None,
) -> None:
    """Copy data in both directions until either side closes."""
    with client, suppress(OSError, EOFError, paramiko.SSHException):
        channel = ready_channel or transport.open_channel("direct-tcpip", to, source)
        try:
            poller = select.poll()  # `select` fails for descriptors from 1024 on, and each proxy command takes three
            poller.register(client, select.POLLIN)
            poller.register(channel, select.POLLIN)
            while True:
                ready = {descriptor for descriptor, _ in poller.poll()}
                for one, other in ((client, channel), (channel, client)):
                    if one.fileno() in ready:
                        data = one.recv(CHUNK_BYTES)
                        if not data:
                            return
                        other.sendall(data)
        finally:
            channel.close()
