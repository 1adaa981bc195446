"""Send the daemon's state to systemd with sd_notify(3). Without systemd nothing is sent."""

import os
import socket
from contextlib import suppress


def notify_systemd(state: str) -> None:
    if address := os.environ.get("NOTIFY_SOCKET"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.sendto(state.encode(), address.replace("@", "\0", 1) if address.startswith("@") else address)


def feed_watchdog() -> None:
    """Tell systemd that the daemon works, if the unit has `WatchdogSec`."""
    if "WATCHDOG_USEC" in os.environ:
        with suppress(OSError):  # systemd notices the silence
            notify_systemd("WATCHDOG=1")
