"""Detect that a machine behind a jump host or a proxy command is gone (paramiko).

Our TCP connection ends at the jump host, which would wait for a quarter of an hour. So a waiting command sends sshd a
request. Without an answer it tests whether the machine accepts a new connection: a busy machine does, one without
power does not.
"""

import threading
import time
from collections.abc import Callable
from contextlib import suppress

import paramiko
from paramiko.common import cMSG_GLOBAL_REQUEST

from quorate.errors import Unreachable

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
