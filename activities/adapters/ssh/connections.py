"""Connect to machines over SSH (paramiko): verify their host keys, log in, pass jump hosts, keep connections."""

import re
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import cast

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from activities.adapters.ssh.host_keys import check_host_key, prefer_pinned_types, read_pins
from activities.adapters.ssh.identity import log_in, open_keys
from activities.adapters.ssh.proxy import ProxySocket
from activities.adapters.ssh.sessions import FORBIDDEN, KEEPALIVE, SshConnection, request_answer
from activities.links import MeasuredLinks
from quorate.common.advice import advise
from quorate.common.errors import Denied, HostKeyChanged, QuorateError, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.inventory.machines import Ssh
from quorate.ports import SecretResolver
from quorate.remote.command import JUMP_HOST_PREFIX, Node, expand_proxy_command, format_ssh_address, get_jump_host
from quorate.remote.known_hosts import HostKey

NEVER_REKEY_BYTES = 2**40  # paramiko#822: its own rekey at 512 MiB drops pooled connections
CONNECT_S = 5.0
UNACKNOWLEDGED_S = 15.0  # after this time without an acknowledgement, the kernel ends a connection
CONNECTIONS_MAX = 8  # to one node for one purpose
FORWARDING_IDLE_S = 60.0
ConnectionKey = tuple[str, Ssh, str]  # host, SSH settings, purpose
KEY_TYPES = (  # one handshake each
    ("ssh-ed25519",),
    ("ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521"),
    ("rsa-sha2-512", "rsa-sha2-256"),
)
WEAK_ALGORITHMS = {
    "ciphers": ["aes128-cbc", "aes192-cbc", "aes256-cbc", "3des-cbc"],
    "macs": ["hmac-sha1", "hmac-md5", "hmac-sha1-96", "hmac-md5-96"],
}
SILENT_MACHINE_ERRORS = ("Error reading SSH protocol banner", "No existing session")
SILENT_MACHINE = "it accepts the connection but sends nothing"
ACCEPT_S = 1.0
CHANNEL_TIMEOUT_ERROR = "Timeout opening channel"


@dataclass(slots=True)
class SshConnections:
    """Connections to all nodes: one for commands and one for bulk data each, opened when first needed."""

    secrets: SecretResolver
    agent: str = ""  # the socket of an SSH agent
    timeout_s: float = 0.0  # the least wait for each answer of a machine that has accepted the connection
    shell: str = "/bin/sh"  # runs proxy commands
    is_own_proxy_command: Callable[[str], bool] = lambda _command: False  # no other is ever run
    shares_connections: bool = False  # one for all purposes: fewer logins, but bulk data delays commands
    pool: dict[ConnectionKey, SshConnection] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)
    locks: dict[ConnectionKey, threading.Lock] = field(default_factory=dict)
    failed: dict[ConnectionKey, tuple[float, Exception]] = field(default_factory=dict)
    used_at: dict[ConnectionKey, float] = field(default_factory=dict)  # by `time.monotonic()`
    tunnels: list[SshConnection] = field(default_factory=list)  # the connection of each open tunnel
    links: MeasuredLinks = field(default_factory=MeasuredLinks)

    def open_session(self, node: Node, purpose: str) -> paramiko.Channel:
        """Open a session. If a connection has as many as sshd allows, take a further connection."""
        for number in range(CONNECTIONS_MAX):
            transport = self.transport(node, purpose, number)
            try:
                channel = transport.take_session(self.get_answer_timeout_s(node))
            except paramiko.SSHException as error:  # of two refused threads, only one gets a ChannelException
                if not transport.is_active() or str(error).startswith(CHANNEL_TIMEOUT_ERROR):
                    raise
            else:
                self._note_round_trip(node, transport)
                return channel
        raise Unreachable(
            f"{describe_node(node)} runs and accepts the login, but refuses a session on {CONNECTIONS_MAX} "
            "connections: raise MaxSessions in its sshd_config",
            late=True,
        )

    def transport(self, node: Node, purpose: str, number: int = 0) -> SshConnection:
        """Return a connection for the purpose. A jump host has one for all nodes behind it."""
        if not node.host:
            raise Denied(f"{node.name}: the inventory has no `ssh` for its node")
        if (self.shares_connections and purpose != "jump") or (
            purpose == "survey" and self.links.get_link(node.host).is_distant  # a login takes seven round trips
        ):
            purpose = "commands"
        key, asked = (node.host, node.ssh, f"{purpose}{number or ''}"), time.monotonic()
        with self.lock:
            lock = self.locks.setdefault(key, threading.Lock())
        with lock:
            there, self.used_at[key] = self.pool.get(key), time.monotonic()
            if there and there.is_active():
                return there
            failed = self.failed.get(key)
            # Another thread has failed meanwhile, so that a dead jump host is waited for only once.
            if failed and failed[0] > asked:
                raise failed[1]
            try:
                there = self.pool[key] = self._connect(node)
            except Exception as error:
                self.failed[key] = time.monotonic(), error
                raise
            self.used_at[key] = time.monotonic()
            self.failed.pop(key, None)
            return there

    def close_idle(self, *, keep: int, idle_s: float) -> None:
        """Close connections that nothing has used for `idle_s`, but for the `keep` newest. Each has a thread.

        One through which etcd is polled stays for a minute, because the next poll would log in again.
        """
        for key in sorted(self.pool.copy(), key=self.used_at.__getitem__, reverse=True)[keep:]:
            if not self.locks[key].acquire(blocking=False):
                continue
            try:
                (_, ssh, purpose), transport = key, self.pool.get(key)
                limit_s = max(idle_s, FORWARDING_IDLE_S) if ssh.forward and purpose == "commands" else idle_s
                if transport and time.monotonic() - self.used_at[key] >= limit_s and not self._is_in_use(transport):
                    close_transport(self.pool.pop(key, transport))
            finally:
                self.locks[key].release()

    def _is_in_use(self, transport: SshConnection) -> bool:
        return transport in self.tunnels or transport.has_used_channels()

    def _note_round_trip(self, node: Node, transport: SshConnection) -> None:
        if round_trip_s := transport.link.round_trip_s:
            self.links.note_round_trip(node.host, round_trip_s)

    def reach(self, node: Node) -> str:
        """Log in without running a command, and return the user name."""
        with map_ssh_errors(node):
            self.transport(node, "jump" if node.name.startswith(JUMP_HOST_PREFIX) else "commands")
        return format_ssh_address(node)

    def measure_round_trip(self, node: Node) -> None:
        """Log in, and open sessions if the connection alone does not show the round trip."""
        with map_ssh_errors(node):
            transport = self.transport(node, "commands")
            for _ in range(0 if transport.link.round_trip_s else 2):
                self.open_session(node, "commands").close()

    def ping_node(self, node: Node) -> bool:
        """Wait for an answer of sshd, without a command. False after a time-out, or if the connection breaks.

        An sshd that hangs still accepts connections. That says nothing against the link, so its error is raised.
        """
        try:
            with map_ssh_errors(node):
                transport = self.transport(node, "survey")
                transport.global_request(KEEPALIVE)
                return transport.is_active()
        except Unreachable as error:
            if (error.late or isinstance(error.__cause__, TimeoutError)) and not self._accepts_connection(node):
                return False
            raise

    def _accepts_connection(self, node: Node) -> bool:
        try:
            self._open_stream(node, self.links.get_link(node.host).extend_wait(ACCEPT_S)).close()
        except QuorateError, paramiko.SSHException, OSError:
            return False
        return node.ssh.is_direct or bool(node.ssh.hops)  # a proxy command starts even if the link is down

    def is_logged_in(self, node: Node) -> bool:
        """Tell whether a login has succeeded and its connection is still open. Nothing is sent."""
        transport = self.pool.get((node.host, node.ssh, "commands"))
        return transport is not None and transport.is_active()

    def get_answer_timeout_s(self, node: Node) -> float:
        return self.links.get_link(node.host).extend_wait(max(node.ssh.connect_timeout_s, self.timeout_s))

    def close(self) -> None:
        for transport in reversed(list(self.pool.values())):  # a jump host after the machines behind it
            close_transport(transport)
        self.pool.clear()

    def authority(self, node: Node) -> HostKey | None:
        """Return the pinned authority that signed the host key.

        None if the key itself is pinned, an error if neither is.
        """
        with map_ssh_errors(node):
            transport, found = self._connect_and_verify_host(node)
            close_transport(transport)
        return found

    def scan_host_keys(self, node: Node) -> tuple[HostKey, ...]:
        """Return every host key that a machine shows, one of each type, without a login to it."""
        with ThreadPoolExecutor(len(KEY_TYPES)) as pool:
            scans = [pool.submit(self._scan_host_key, node, types) for types in KEY_TYPES]
        found = tuple(key for each in scans if (key := each.result()))
        if not found:
            raise Unreachable(f"{node.address}:{node.ssh.port} has no host key of a supported type")
        return found

    def _scan_host_key(self, node: Node, types: tuple[str, ...]) -> HostKey | None:
        """Return a host key of one of these types, or None; a handshake shows only one key."""
        where, timeout_s = f"{node.address}:{node.ssh.port}", max(CONNECT_S, node.ssh.connect_timeout_s)
        try:
            transport = self._open_transport(node, timeout_s)
        except OSError as error:
            raise Unreachable(f"{where} does not answer: {error}") from error
        try:
            transport.get_security_options().key_types = types
            transport.start_client(timeout=transport.banner_timeout)
            key = transport.get_remote_server_key()
        except IncompatiblePeer:
            return None
        except (paramiko.SSHException, OSError, EOFError) as error:
            reason = explain_proxy_failure(transport) or explain_ssh_error(error)
            raise Unreachable(f"{where} does not answer like an SSH server: {reason}") from error
        finally:
            close_transport(transport)
        return HostKey(key.get_name(), key.get_base64())

    def _connect(self, node: Node) -> SshConnection:
        transport, _ = self._connect_and_verify_host(node)
        try:
            with open_keys(node, self.secrets, self.agent) as keys:
                log_in(transport, node, keys)
        except BaseException:
            close_transport(transport)
            raise
        transport.set_keepalive(5)
        if proxy := get_proxy(transport):
            proxy.request_answer = partial(request_answer, transport)
        if node.name.startswith(JUMP_HOST_PREFIX):
            disable_send_delay(transport)
        return transport

    def _connect_and_verify_host(self, node: Node) -> tuple[SshConnection, HostKey | None]:
        """Connect, and verify the host key against pinned keys and authorities. There is no login yet."""
        known = read_pins(node)
        transport = self._open_transport(node, node.ssh.connect_timeout_s)
        began, timeout_s = time.monotonic(), self.get_answer_timeout_s(node)
        try:
            prefer_pinned_types(transport, known)
            transport.start_client(timeout=timeout_s)
            return transport, check_host_key(node, known, transport.get_remote_server_key())
        except BaseException as error:
            is_late = time.monotonic() - began >= timeout_s
            close_transport(transport)
            if not isinstance(error, paramiko.SSHException | EOFError | OSError):
                raise
            failure = explain_proxy_failure(transport)
            # Paramiko has the same errors for a time-out and for a connection that the machine has closed.
            if is_late:
                silent = "nothing came through the proxy command" if get_proxy(transport) else SILENT_MACHINE
                reason = "; ".join(filter(None, (f"{silent} within {timeout_s:g} s", failure)))
                raise Unreachable(f"{describe_node(node)} does not answer: {reason}", late=True) from error
            if failure and not isinstance(error, IncompatiblePeer):
                raise Unreachable(f"{describe_node(node)} does not answer: {failure}") from error
            raise

    def _open_stream(self, node: Node, timeout_s: float) -> socket.socket | paramiko.Channel | ProxySocket:
        """Open the way to a machine's sshd: through its jump host, through its proxy command, or directly."""
        if jump := get_jump_host(node):
            return self._through(jump, node.address, node.ssh.port, timeout_s)
        if node.ssh.proxy_command:
            return self._start_proxy(node, node.ssh.proxy_command)
        raw = socket.create_connection((node.address, node.ssh.port), timeout_s)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return raw

    def _start_proxy(self, node: Node, command: str) -> ProxySocket:
        """Start a proxy command. The author of a payload or a plan must not be able to run programs here."""
        if not self.is_own_proxy_command(command):
            raise Denied(
                f"{node.name}: the operation names a proxy command that is not in this machine's inventory, so the "
                f"command was not run: {command[:200]!r}",
                next=advise("reload", comment="after you have checked that command and added it to the inventory"),
            )
        return ProxySocket(expand_proxy_command(node), self.shell)

    def _open_transport(self, node: Node, timeout_s: float) -> SshConnection:
        """Open a connection on which no SSH message was sent yet."""
        stream = cast("socket.socket", self._open_stream(node, self.links.get_link(node.host).extend_wait(timeout_s)))
        transport = SshConnection(stream, disabled_algorithms=WEAK_ALGORITHMS)
        self._note_round_trip(node, transport)
        if node.ssh.is_direct:
            limit_s = transport.link.extend_wait(UNACKNOWLEDGED_S, SURVEY_ROUND_TRIPS)
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(1000 * limit_s))
        answer_s = self.links.get_link(node.host).extend_wait(max(timeout_s, self.timeout_s))
        transport.banner_timeout = transport.auth_timeout = transport.channel_timeout = answer_s
        transport.handshake_timeout = max(transport.handshake_timeout, answer_s)
        options = transport.get_security_options()  # the quickest of the authenticated ciphers
        options.ciphers = tuple(sorted(options.ciphers, key=lambda cipher: "gcm" not in cipher))
        transport.packetizer.REKEY_BYTES = NEVER_REKEY_BYTES
        transport.packetizer.REKEY_PACKETS = NEVER_REKEY_BYTES
        return transport

    def _through(self, jump: Node, host: str, port: int, timeout_s: float) -> paramiko.Channel:
        """Open a channel to `host:port` through the jump host. Errors tell which of the two hops failed."""
        with map_ssh_errors(jump):
            transport = self.transport(jump, "jump")
        try:
            return transport.open_channel("direct-tcpip", (host, port), ("127.0.0.1", 0), timeout=timeout_s)
        except paramiko.ChannelException as error:
            if error.code == FORBIDDEN:
                raise Denied(
                    f"{jump.name} does not forward to {host}:{port}: {error.text}",
                    next=advise(
                        "doctor", comment="after you allowed it in sshd_config there: AllowTcpForwarding, PermitOpen"
                    ),
                ) from error
            raise Unreachable(f"{jump.name} answers, but cannot reach {host}:{port}: {error.text}") from error
        except (paramiko.SSHException, OSError, EOFError) as error:
            if has_answered(transport):
                raise Unreachable(
                    f"{jump.name} answers, but did not reach {host}:{port} within {timeout_s:.0f} s"
                ) from error
            close_transport(transport)
            reason = explain_proxy_failure(transport) or error
            raise Unreachable(f"{jump.name} no longer answers: {reason}") from error


def get_proxy(transport: paramiko.Transport) -> ProxySocket | None:
    stream: object = transport.sock
    return stream if isinstance(stream, ProxySocket) else None


def close_transport(transport: paramiko.Transport) -> None:
    """Close a connection and wait for the end of its proxy command. paramiko closes only one that is active."""
    with suppress(OSError, EOFError, paramiko.SSHException):  # the connection to its jump host may be gone
        transport.close()
    if proxy := get_proxy(transport):
        proxy.close()


def explain_proxy_failure(transport: paramiko.Transport) -> str:
    """End the proxy command of a failed connection, and describe what it reported; "" if there is nothing."""
    proxy = get_proxy(transport)
    if proxy is None:
        return ""
    proxy.close()
    return proxy.describe_failure()


def disable_send_delay(transport: paramiko.Transport) -> None:
    """Run a command, because sshd turns Nagle's algorithm off with the first one. It need not succeed.

    Through a jump host that has run none, a connection to etcd takes 45 ms instead of 14.
    """
    with suppress(paramiko.SSHException, OSError, EOFError):
        channel = transport.open_session(timeout=2.0)
        channel.exec_command("true")
        channel.close()


def has_answered(transport: SshConnection) -> bool:
    """Whether the machine answers a request; a refusal counts too."""
    try:
        transport.open_session(timeout=transport.link.extend_wait(2.0)).close()
    except paramiko.ChannelException:
        return True
    except paramiko.SSHException, OSError, EOFError:
        return False
    return True


@contextmanager
def map_ssh_errors(node: Node) -> Iterator[None]:
    """Map every exception of paramiko to an error of Quorate."""
    try:
        yield
    except QuorateError as error:
        if type(error) is Unreachable and not re.match(rf"{re.escape(node.name)}\b", str(error)):
            raise Unreachable(f"{node.name}: {error}", late=error.late) from error
        raise
    except paramiko.BadHostKeyException as error:
        raise HostKeyChanged(f"{node.name}: {error}") from error
    except paramiko.AuthenticationException as error:
        raise Denied(f"{node.name} refuses {node.ssh.user} with {node.ssh.identity}: {error}") from error
    except (paramiko.SSHException, OSError, EOFError) as error:
        if str(error).startswith(CHANNEL_TIMEOUT_ERROR):
            late = f"{describe_node(node)} accepted the login, but did not open a session in time"
            raise Unreachable(late, late=True) from error
        raise Unreachable(f"{describe_node(node)} does not answer: {explain_ssh_error(error)}") from error


def describe_node(node: Node) -> str:
    behind = f" behind {jump.name}" if (jump := get_jump_host(node)) else ""
    return f"{node.name} ({node.address}:{node.ssh.port}){behind}"


def explain_ssh_error(error: Exception) -> str:
    """Explain why a connection failed.

    Paramiko has two messages for a machine that accepts one and then stays silent.
    """
    said = str(error)
    if said.startswith(SILENT_MACHINE_ERRORS):
        return SILENT_MACHINE
    return said or ("the connection broke" if isinstance(error, EOFError) else type(error).__name__)
