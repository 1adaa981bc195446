"""Connect to machines over SSH (paramiko): verify their host keys, log in, pass jump hosts, keep connections."""

import re
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from activities.adapters.ssh_forwarding import FORBIDDEN
from activities.adapters.ssh_host_keys import check_host_key, prefer_pinned_types, read_pins
from activities.adapters.ssh_identity import open_keys
from activities.adapters.ssh_login import log_in
from quorate.errors import Denied, HostKeyChanged, QuorateError, Unreachable
from quorate.inventory.machines import Ssh
from quorate.ports import SecretResolver
from quorate.remote.command import JUMP_HOST_PREFIX, Node, format_ssh_address, get_jump_host
from quorate.remote.known_hosts import HostKey

NEVER_REKEY_BYTES = 2**40  # paramiko#822: its own rekey at 512 MiB drops pooled connections
CONNECT_S = 5.0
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
CHANNEL_TIMEOUT_ERROR = "Timeout opening channel"


@dataclass(slots=True)
class SshConnections:
    """Connections to all nodes: one for commands and one for bulk data each, opened when first needed."""

    secrets: SecretResolver
    agent: str = ""  # the socket of an SSH agent
    timeout_s: float = 0.0  # the least wait for each answer of a machine that has accepted the connection
    pool: dict[ConnectionKey, paramiko.Transport] = field(default_factory=dict)
    lock: threading.Lock = field(default_factory=threading.Lock)
    locks: dict[ConnectionKey, threading.Lock] = field(default_factory=dict)
    failed: dict[ConnectionKey, tuple[float, Exception]] = field(default_factory=dict)

    def transport(self, node: Node, purpose: str) -> paramiko.Transport:
        """Return a connection for the purpose. A jump host has one for all nodes behind it."""
        key, asked = (node.host, node.ssh, purpose), time.monotonic()
        with self.lock:
            lock = self.locks.setdefault(key, threading.Lock())
        with lock:
            there = self.pool.get(key)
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
            return there

    def reach(self, node: Node) -> str:
        """Log in without running a command, and return the user name."""
        with map_ssh_errors(node):
            self.transport(node, "jump" if node.name.startswith(JUMP_HOST_PREFIX) else "commands")
        return format_ssh_address(node)

    def is_logged_in(self, node: Node) -> bool:
        """Tell whether a login has succeeded and its connection is still open. Nothing is sent."""
        transport = self.pool.get((node.host, node.ssh, "commands"))
        return transport is not None and transport.is_active()

    def get_answer_timeout_s(self, node: Node) -> float:
        return max(node.ssh.connect_timeout_s, self.timeout_s)

    def close(self) -> None:
        for transport in self.pool.values():
            transport.close()
        self.pool.clear()

    def authority(self, node: Node) -> HostKey | None:
        """Return the pinned authority that signed the host key.

        None if the key itself is pinned, an error if neither is.
        """
        with map_ssh_errors(node):
            transport, found = self._greeted(node)
            transport.close()
        return found

    def shown(self, host: str, port: int = 22, jump: Node | None = None) -> tuple[HostKey, ...]:
        """Return every host key that a machine shows, one of each type, without a login."""
        with ThreadPoolExecutor(len(KEY_TYPES)) as pool:
            asked = [pool.submit(self._shown, host, port, types, jump) for types in KEY_TYPES]
        found = tuple(key for each in asked if (key := each.result()))
        if not found:
            raise Unreachable(f"{host}:{port} has no host key of a supported type")
        return found

    def _shown(self, host: str, port: int, types: tuple[str, ...], jump: Node | None) -> HostKey | None:
        """Return a host key of one of these types, or None; a handshake shows only one key."""
        try:
            transport = self._begun(host, port, jump, CONNECT_S)
        except OSError as error:
            raise Unreachable(f"{host}:{port} does not answer: {error}") from error
        transport.get_security_options().key_types = types
        try:
            transport.start_client(timeout=CONNECT_S)
            key = transport.get_remote_server_key()
        except IncompatiblePeer:
            return None
        except (paramiko.SSHException, OSError, EOFError) as error:
            raise Unreachable(
                f"{host}:{port} does not answer like an SSH server: {explain_ssh_error(error)}"
            ) from error
        finally:
            transport.close()
        return HostKey(key.get_name(), key.get_base64())

    def _connect(self, node: Node) -> paramiko.Transport:
        transport, _ = self._greeted(node)
        try:
            with open_keys(node, self.secrets, self.agent) as keys:
                log_in(transport, node, keys)
        except BaseException:
            transport.close()
            raise
        transport.set_keepalive(5)
        if node.name.startswith(JUMP_HOST_PREFIX):
            disable_send_delay(transport)
        return transport

    def _greeted(self, node: Node) -> tuple[paramiko.Transport, HostKey | None]:
        """Connect, and verify the host key against pinned keys and authorities. There is no login yet."""
        settings, known = node.ssh, read_pins(node)
        transport = self._begun(node.host, settings.port, get_jump_host(node), settings.connect_timeout_s)
        began, timeout_s = time.monotonic(), self.get_answer_timeout_s(node)
        try:
            prefer_pinned_types(transport, known)
            transport.start_client(timeout=timeout_s)
            return transport, check_host_key(node, known, transport.get_remote_server_key())
        except BaseException as error:
            transport.close()
            # Paramiko has the same errors for a time-out and for a connection that the machine has closed.
            if isinstance(error, paramiko.SSHException | EOFError) and time.monotonic() - began >= timeout_s:
                silence = f"it accepts the connection but sends nothing within {timeout_s:g} s"
                raise Unreachable(f"{describe_node(node)} does not answer: {silence}", late=True) from error
            raise

    def _begun(self, host: str, port: int, jump: Node | None, timeout_s: float) -> paramiko.Transport:
        """Open a connection on which no SSH message was sent yet."""
        if jump:
            transport = paramiko.Transport(
                self._through(jump, host, port, timeout_s), disabled_algorithms=WEAK_ALGORITHMS
            )
        else:
            raw = socket.create_connection((host, port), timeout_s)
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 15_000)
            transport = paramiko.Transport(raw, disabled_algorithms=WEAK_ALGORITHMS)
        answer_s = max(timeout_s, self.timeout_s)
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
                    next="quorate doctor  # after you allowed it in sshd_config there: AllowTcpForwarding, "
                    "PermitOpen",
                ) from error
            raise Unreachable(f"{jump.name} answers, but cannot reach {host}:{port}: {error.text}") from error
        except (paramiko.SSHException, OSError, EOFError) as error:
            if has_answered(transport):
                raise Unreachable(
                    f"{jump.name} answers, but did not reach {host}:{port} within {timeout_s:.0f} s"
                ) from error
            transport.close()
            raise Unreachable(f"{jump.name} no longer answers: {error}") from error


def disable_send_delay(transport: paramiko.Transport) -> None:
    """Run a command, because sshd turns Nagle's algorithm off with the first one. It need not succeed.

    Through a jump host that has run none, a connection to etcd takes 45 ms instead of 14.
    """
    with suppress(paramiko.SSHException, OSError, EOFError):
        channel = transport.open_session(timeout=2.0)
        channel.exec_command("true")
        channel.close()


def has_answered(transport: paramiko.Transport) -> bool:
    """Whether the machine answers a request; a refusal counts too."""
    try:
        transport.open_session(timeout=2.0).close()
    except paramiko.ChannelException:
        return True
    except (paramiko.SSHException, OSError, EOFError):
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
    return f"{node.name} ({node.host}:{node.ssh.port}){behind}"


def explain_ssh_error(error: Exception) -> str:
    """Explain why a connection failed.

    Paramiko has two messages for a machine that accepts one and then stays silent.
    """
    said = str(error)
    if said.startswith(SILENT_MACHINE_ERRORS):
        return "it accepts the connection but sends nothing"
    return said or ("the connection broke" if isinstance(error, EOFError) else type(error).__name__)
