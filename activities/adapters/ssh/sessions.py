"""The sessions of one SSH connection (paramiko). On a distant link, a command takes one round trip."""

import math
import socket
import struct
import threading
import time
from concurrent.futures import Future
from contextlib import suppress
from ipaddress import ip_address

import paramiko
from paramiko.common import DEFAULT_WINDOW_SIZE, cMSG_CHANNEL_REQUEST

from quorate.link import Link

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
