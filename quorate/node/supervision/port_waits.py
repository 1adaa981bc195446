"""Commands that wait on a node for a port of a starting process.

They leave the processor to that process, unlike probes, which look at all processes for static pods. They prove
nothing: they also succeed after their time limit, and at once on a node without `ss`. The next probe decides.
"""

from quorate.remote.command import Command


def build_listener_wait(ports: tuple[int, ...], limit_s: int) -> Command:
    """Build a command that returns when one of the ports listens."""
    return _build_socket_wait("-Hltn", ports, "LISTEN", limit_s)


def build_accept_wait(ports: tuple[int, ...], limit_s: int) -> Command:
    """Build a command that returns when a connection to one of the ports is accepted: only then it has an inode."""
    return _build_socket_wait("-Htne state established", ports, "ino:[1-9]", limit_s)


def _build_socket_wait(options: str, ports: tuple[int, ...], pattern: str, limit_s: int) -> Command:
    wanted = " or ".join(f"sport = :{port}" for port in ports)
    loop = f"while found=$(ss {options} {wanted}); do case $found in *{pattern}*) break; esac; sleep 0.1; done"
    return Command(("sh", "-c", f'timeout {limit_s} sh -c "$0" || true', loop))
