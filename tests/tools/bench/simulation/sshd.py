"""One SSH server for all simulated nodes. The address that a client has dialled selects the node."""

import logging
import socket
import threading
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

import paramiko
from paramiko.common import AUTH_FAILED, AUTH_SUCCESSFUL, OPEN_SUCCEEDED

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tests.tools.bench.simulation.node import ReplayingNode

BACKLOG = 1024


class NodeLogin(paramiko.ServerInterface):
    """One connection to one node."""

    def __init__(self, node: ReplayingNode, client_key: paramiko.PKey) -> None:
        self.node, self.client_key = node, client_key

    def check_auth_publickey(self, _username: str, key: paramiko.PKey) -> int:
        return AUTH_SUCCESSFUL if key == self.client_key else AUTH_FAILED

    def check_channel_request(self, _kind: str, _chanid: int) -> int:
        return OPEN_SUCCEEDED

    def check_channel_exec_request(self, channel: paramiko.Channel, command: bytes) -> bool:
        if not self.node.member.is_frozen:
            threading.Thread(target=self._send_answer, args=(channel, command), daemon=True).start()
        return True

    def _send_answer(self, channel: paramiko.Channel, command: bytes) -> None:
        """Leave it to the client to close the channel: the request may not be confirmed yet."""
        exit_code, output = self.node.answer_command(command)
        with suppress(OSError, EOFError, paramiko.SSHException):
            channel.sendall(output)
            channel.send_exit_status(exit_code)
            channel.shutdown_write()


@contextmanager
def run_sshd(
    nodes: Mapping[str, ReplayingNode], *, host_key: paramiko.PKey, client_key: paramiko.PKey
) -> Iterator[int]:
    """Serve the nodes, which are given by address, and yield the port. Any other address never answers."""

    def accept_clients() -> None:
        with suppress(OSError):
            while True:
                client, _ = listener.accept()
                node = nodes.get(client.getsockname()[0])
                if node is None or node.member.is_frozen:
                    threading.Thread(target=ignore_client, args=(client,), daemon=True).start()
                    continue
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                transport = paramiko.Transport(client)
                transport.add_server_key(host_key)
                transport.start_server(threading.Event(), NodeLogin(node, client_key))

    logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # it reports every client that hangs up
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")  # all of 127.0.0.0/8, and nothing else
        listener.bind(("", 0))
        listener.listen(BACKLOG)
        threading.Thread(target=accept_clients, daemon=True).start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def ignore_client(client: socket.socket) -> None:
    with client, suppress(OSError):
        while client.recv(4096):
            pass
