"""The channels of one SSH connection (paramiko): sessions, forwarded connections, and the keepalive."""

import math
import select
import socket
import struct
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from ipaddress import ip_address

import paramiko
from paramiko.common import DEFAULT_WINDOW_SIZE, cMSG_CHANNEL_REQUEST, cMSG_GLOBAL_REQUEST

from quorate.common.advice import Advice
from quorate.common.errors import NotForwarded, Unreachable
from quorate.common.link import Link
from quorate.remote.command import Node, format_ssh_command

# The sessions of one SSH connection (paramiko). On a distant link, a command takes one round trip.

SPARE_VALID_S = 10.0  # the opening of a session shows that sshd answers, so an older one is not used
TCP_MIN_RTT = struct.Struct("148xI")  # microseconds, in Linux's `struct tcp_info`


class SshConnection(paramiko.Transport):
    """A connection that measures its round trip. If that is long, it opens the next session in advance."""

    quickest_answer_s, answer_count = math.inf, 0
    spare: Future[paramiko.Channel | None] | None = None
    spare_asked_at = -math.inf
    spare_lock = threading.Lock()

    @property
    def link(self) -> Link:
        """The kernel's figure has no time of a busy node in it, but it ends at a jump host or a local proxy."""
        stream: object = self.sock
        with suppress(OSError, struct.error):
            if isinstance(stream, socket.socket) and not ip_address(stream.getpeername()[0]).is_loopback:
                info = stream.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_MIN_RTT.size)
                return Link(TCP_MIN_RTT.unpack(info)[0] / 1e6)
        # The first session also waits for the end of the login, such as a slow PAM module.
        return Link(self.quickest_answer_s if self.answer_count > 1 else 0.0)

    @property
    def has_fresh_spare(self) -> bool:
        return time.monotonic() - self.spare_asked_at < SPARE_VALID_S

    def take_session(self, timeout_s: float) -> paramiko.Channel:
        link = self.link
        self.default_window_size = link.compute_window_bytes(DEFAULT_WINDOW_SIZE)
        with self.spare_lock:
            spare, is_fresh, self.spare = self.spare, self.has_fresh_spare, None
        channel = spare.result() if spare else None
        if channel and not is_fresh:
            channel.close()
        if channel is None or channel.closed:
            channel = self._open_timed_session(timeout_s)
        with self.spare_lock:
            if link.is_distant and self.spare is None:
                self.spare, self.spare_asked_at = Future(), time.monotonic()
                threading.Thread(target=self._open_spare, args=(self.spare, timeout_s), daemon=True).start()
        return channel

    def has_used_channels(self) -> bool:
        unused = spare.result() if (spare := self.spare) and spare.done() else None
        channels = vars(self)["_channels"].values()  # paramiko has no public list
        return any(not each.closed and each is not unused for each in channels)

    def _open_timed_session(self, timeout_s: float) -> paramiko.Channel:
        began = time.monotonic()
        channel = self.open_session(timeout=timeout_s)
        self.quickest_answer_s = min(self.quickest_answer_s, time.monotonic() - began)
        self.answer_count += 1
        return channel

    def _open_spare(self, spare: Future[paramiko.Channel | None], timeout_s: float) -> None:
        channel = None
        try:
            with suppress(paramiko.SSHException, OSError, EOFError):  # sshd may allow no further session
                channel = self._open_timed_session(timeout_s)
        finally:
            spare.set_result(channel)


def start_command(channel: paramiko.Channel, line: str) -> None:
    """Start a command, and do not wait for sshd's consent. After a refusal, paramiko closes the channel."""
    request = paramiko.Message()
    request.add_byte(cMSG_CHANNEL_REQUEST)
    request.add_int(channel.remote_chanid)
    request.add_string("exec")
    request.add_boolean(True)
    request.add_string(line)
    channel.get_transport()._send_user_message(request)  # type: ignore[attr-defined]  # noqa: SLF001


# Forward TCP connections through sshd (paramiko), each over its own channel.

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


# Detect that a machine behind a jump host or a proxy command is gone (paramiko).
#
# Our TCP connection ends at the jump host, which would wait for a quarter of an hour. So a waiting command sends sshd
# a request. Without an answer it tests whether the machine accepts a new connection: a busy machine does, one without
# power does not.

SILENT_S = 4.0  # silence after which sshd is asked
ANSWER_S = 4.0
REACH_S = 4.0  # all three limits: within 15 s
KEEPALIVE = "keepalive@openssh.com"  # sshd refuses it, which is an answer


def request_answer(transport: paramiko.Transport) -> None:
    """Ask sshd for an answer, without waiting for it. paramiko's own keep-alive asks for none."""
    request = paramiko.Message()
    request.add_byte(cMSG_GLOBAL_REQUEST)
    request.add_string(KEEPALIVE)
    request.add_boolean(True)
    if transport.clear_to_send.is_set():  # not during a key exchange
        transport.packetizer.send_message(request)


class KeepaliveCheck:
    """The check of one connection while one command runs."""

    def __init__(self, transport: paramiko.Transport, reached: Callable[[float], bool]) -> None:
        """`reached` tests whether the machine accepts another connection within so many seconds."""
        self.transport, self.reached = transport, reached
        self.heard = time.monotonic()
        self.asked: threading.Thread | None = None

    def feel(self) -> None:
        """Check the connection. It is called each second without output. Unreachable if the machine is gone."""
        waited_s = time.monotonic() - self.heard
        if self.asked and not self.asked.is_alive():
            self.asked, self.heard = None, time.monotonic()
        elif self.asked is None and waited_s >= SILENT_S:
            self.asked, self.heard = self._ask(), time.monotonic()
        elif self.asked and waited_s >= ANSWER_S:
            if not self.reached(REACH_S):
                # The underlying connection may be gone as well.
                with suppress(OSError, EOFError, paramiko.SSHException):
                    self.transport.close()
                raise Unreachable(
                    "the connection through the jump host or proxy command is dead, and it accepts no new one"
                )
            self.heard = time.monotonic()

    def _ask(self) -> threading.Thread:
        """Start a thread that ends with the answer, or with the connection."""
        asked = threading.Thread(target=self.transport.global_request, args=(KEEPALIVE,), daemon=True)
        asked.start()
        return asked
