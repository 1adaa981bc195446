"""Commands for a node, the tickets that they carry, and how to reach the node."""

import shlex
from dataclasses import dataclass

from quorate.common.errors import Denied
from quorate.inventory.machines import ApiServer, Member, Ssh, expand_tokens
from quorate.inventory.models import Cluster, Inventory
from quorate.remote.known_hosts import format_known_host_name

JUMP_HOST_PREFIX = "jump host "
SYSTEM_KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts"  # the default of ssh, which needs no option
OUTPUT_BYTES_MAX, STREAM_BYTES_MAX = 64 << 20, 1 << 40
NO_LOGIN = Ssh(user="nobody", identity="agent", known_hosts="/dev/null")  # of a node without a host


@dataclass(frozen=True, slots=True)
class Command:
    """An argv with its preconditions: paths in `given` must exist, those with `!` must not.

    They are tested in the same remote call, under the node's lock.
    """

    argv: tuple[str, ...]
    given: tuple[str, ...] = ()
    stdin: str = ""
    silence_s: float = 0.0  # how long one that is only read may print nothing, if longer than a connection may take
    prints_much: bool = False  # if it is read over a slow link, the node compresses its output
    limit_bytes: int = 0  # of its output if it is read, where `output_bytes_max` would not fit
    is_secret: bool = False  # if it is read, its output has keys or data, and no confirmed plan names that

    @property
    def output_bytes_max(self) -> int:
        """A command that prints much, such as a database, has a reader that holds only a part of it."""
        return self.limit_bytes or (STREAM_BYTES_MAX if self.prints_much else OUTPUT_BYTES_MAX)

    def __str__(self) -> str:
        return shlex.join(self.argv)


@dataclass(frozen=True, slots=True)
class Ticket:
    """The fencing token of an act: with it the node refuses an attempt that a later one has replaced.

    `verb` tells doing from undoing. `holder` is the claim's name if only a part of the operation holds the node; once
    that claim is released it is not taken again. The node also refuses while the disk of one of `directories` is not
    mounted.
    """

    operation: str
    turn: int
    attempt: int
    step: str
    actor: str = ""
    verb: str = ""
    holder: str = ""
    directories: tuple[str, ...] = ()

    @property
    def order(self) -> tuple[int, int]:
        return self.turn, self.attempt


@dataclass(frozen=True, slots=True)
class Node:
    """A machine and how to reach it; secrets are references only."""

    name: str
    host: str
    ssh: Ssh
    lock_dir: str
    cluster: str

    @property
    def address(self) -> str:
        """The name or address to which SSH connects."""
        return self.ssh.host_name or self.host

    @property
    def known_host_name(self) -> str:
        """The name under which its host keys are pinned. As in ssh, an alias is used without the port."""
        return self.ssh.host_key_alias or format_known_host_name(self.address, self.ssh.port)


def build_node(cluster: str, settings: Cluster, member: Member | ApiServer) -> Node:
    """Build the node of a member or an API server. Without `ssh` it has no host, and no login is tried."""
    ssh = settings.ssh.apply_own(member.ssh) if settings.ssh else NO_LOGIN
    return Node(member.name, member.host, ssh, settings.lock_dir, cluster)


def list_member_nodes(cluster: str, settings: Cluster) -> tuple[Node, ...]:
    """List the nodes of the members; none for a cluster without SSH."""
    return tuple(build_node(cluster, settings, each) for each in settings.members if each.host)


def get_jump_host(node: Node) -> Node | None:
    """Return the last jump host before a node, as a node that lies behind the others; None if there is none."""
    if not node.ssh.hops:
        return None
    *earlier, last = map(node.ssh.complete_hop, node.ssh.hops)
    reached = Ssh(
        **last.model_dump(exclude={"host"}),
        sudo=False,
        connect_timeout_s=node.ssh.connect_timeout_s,
        jump=tuple(earlier) or None,
        proxy_command=node.ssh.proxy_command,
    )
    return Node(f"{JUMP_HOST_PREFIX}{last.host}", last.host, reached, node.lock_dir, node.cluster)


def list_jump_hosts(node: Node) -> tuple[Node, ...]:
    """List the jump hosts before a node, the nearest first."""
    jump = get_jump_host(node)
    return (*list_jump_hosts(jump), jump) if jump else ()


def list_machines(cluster: str, settings: Cluster) -> tuple[Node, ...]:
    """List every machine that Quorate logs in to, the jump hosts first."""
    machines: tuple[Member | ApiServer, ...] = (*settings.members, *settings.api_servers)
    nodes = tuple(build_node(cluster, settings, each) for each in machines if each.host)
    return (*dict.fromkeys(jump for node in nodes for jump in list_jump_hosts(node)), *nodes)


def list_ssh_settings(settings: Cluster) -> tuple[Ssh, ...]:
    """List the SSH settings of a cluster and of each of its machines, with the jump hosts and the sandbox."""
    found = [settings.ssh, *(node.ssh for node in list_machines("", settings))]
    if settings.sandbox and settings.sandbox.host and settings.sandbox.ssh:
        sandbox = Node(settings.sandbox.name, settings.sandbox.host, settings.sandbox.ssh, "", "")
        found += [node.ssh for node in (*list_jump_hosts(sandbox), sandbox)]
    return tuple(dict.fromkeys(filter(None, found)))


def list_ssh_certificates(settings: Cluster) -> tuple[str, ...]:
    """List the references to all SSH certificates with which Quorate logs in for a cluster."""
    return tuple(dict.fromkeys(ssh.certificate for ssh in list_ssh_settings(settings) if ssh.certificate))


def has_proxy_command(inventory: Inventory, command: str) -> bool:
    """Tell whether exactly this proxy command stands in the inventory."""
    clusters = inventory.clusters.values()
    return any(ssh.proxy_command == command for cluster in clusters for ssh in list_ssh_settings(cluster))


def expand_proxy_command(node: Node) -> str:
    """Return the proxy command of a node without a jump host, with the node's names in place of the tokens."""
    ssh = node.ssh
    names = {
        "h": node.address,
        "k": ssh.host_key_alias or node.host,
        "n": node.host,
        "p": str(ssh.port),
        "r": ssh.user,
    }
    try:
        return expand_tokens(ssh.proxy_command or "", names)
    except ValueError as error:
        raise Denied(f"{node.name}: the proxy command was not run: {error}") from error


def format_ssh_command(node: Node, *, terminal: bool = False) -> str:
    """Format an ssh command to type on this machine, with the inventory's key, known hosts and route."""
    options = (*list_ssh_options(node), *list_route_options(node))
    return shlex.join(("ssh", *(("-t",) if terminal else ()), *options, format_ssh_address(node)))


def list_route_options(node: Node) -> tuple[str, ...]:
    """List ssh's option for the way to a machine. Commands are nested, since `-J` takes no key for a hop."""
    jump = get_jump_host(node)
    if jump is None:
        return ("-o", f"ProxyCommand={node.ssh.proxy_command}") if node.ssh.proxy_command else ()
    # Each ssh replaces the tokens once, so those for an inner ssh are doubled.
    *options, address = (
        word.replace("%", "%%")
        for word in (*list_ssh_options(jump), *list_route_options(jump), format_ssh_address(jump))
    )
    target = "[%h]:%p" if ":" in node.address else "%h:%p"
    return "-o", f"ProxyCommand={shlex.join(('ssh', *options, '-W', target, address))}"


def list_ssh_options(node: Node) -> tuple[str, ...]:
    """List ssh's options for one machine; a key from an agent or the environment needs none."""
    ssh = node.ssh
    identity, certificate = (get_reference_path(each) for each in (ssh.identity, ssh.certificate))
    known_hosts = ssh.known_hosts if ssh.known_hosts != SYSTEM_KNOWN_HOSTS else ""
    return (
        *(("-i", identity, "-o", "IdentitiesOnly=yes") if identity else ()),
        *(("-o", f"CertificateFile={quote_path(certificate)}") if certificate else ()),
        *(("-o", f"UserKnownHostsFile={quote_path(known_hosts)}") if known_hosts else ()),
        *(("-o", f"HostName={ssh.host_name}") if ssh.host_name else ()),
        *(("-o", f"HostKeyAlias={ssh.host_key_alias}") if ssh.host_key_alias else ()),
        *(("-p", str(ssh.port)) if ssh.port != 22 else ()),
    )


def quote_path(path: str) -> str:
    """Quote a path for an option of ssh that takes several: a space would end the first."""
    return f'"{path}"' if " " in path else path


def get_reference_path(reference: str | None) -> str:
    """Return the path in a `file:` reference; "" for any other reference."""
    return reference.removeprefix("file:") if reference and reference.startswith("file:") else ""


def format_ssh_address(node: Node) -> str:
    return f"{node.ssh.user}@{node.host}"


def get_node_argument(node: Node) -> str:
    """Return the name that commands take for a node: a member's name or a jump host's address."""
    return node.name.removeprefix(JUMP_HOST_PREFIX)


def format_root_shell(settings: Cluster, name: str, *, terminal: bool = False) -> str:
    """Format the beginning of a command that runs as root on a member's node; an editor needs a terminal."""
    member = next(member for member in settings.members if member.name == name)
    return format_root_ssh(build_node("", settings, member), terminal=terminal)


def format_root_ssh(node: Node, *, terminal: bool = False) -> str:
    """Format the beginning of a command that runs as root on a node."""
    return format_ssh_command(node, terminal=terminal) + (" sudo" if node.ssh.sudo else "")


def quote_script(text: str) -> str:
    """Quote a script for `format_root_ssh`, twice: ssh joins its words, and the remote shell parses them again."""
    once = shlex.quote(text)
    plain = once.startswith("'") and not set(text) & set("'\"$`\\!")
    return f'sh -c "{once}"' if plain else f"sh -c {shlex.quote(once)}"
