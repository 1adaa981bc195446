"""Commands for a node, the tickets that they carry, and how to reach the node."""

import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorate.inventory.machines import ApiServer, Member, Ssh
from quorate.inventory.models import Cluster

JUMP_HOST_PREFIX = "jump host "
SYSTEM_KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts"  # the default of ssh, which needs no option


@dataclass(frozen=True, slots=True)
class Command:
    """An argv with its preconditions: paths in `given` must exist, those with `!` must not.

    They are tested in the same remote call, under the node's lock.
    """

    argv: tuple[str, ...]
    given: tuple[str, ...] = ()
    stdin: str = ""
    silence_s: float = 0.0  # how long one that is only read may print nothing, if longer than a connection may take

    def __str__(self) -> str:
        return shlex.join(self.argv)


@dataclass(frozen=True, slots=True)
class Ticket:
    """The fencing token of an act: with it the node refuses an attempt that a later one has replaced.

    `verb` tells doing from undoing. `holder` is the claim's name if only a part of the operation holds the node; once
    that claim is released it is not taken again.
    """

    operation: str
    turn: int
    attempt: int
    step: str
    actor: str = ""
    verb: str = ""
    holder: str = ""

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


def build_node(cluster: str, settings: Cluster, member: Member | ApiServer) -> Node:
    """Build the node of a member or an API server from the inventory."""
    return Node(member.name, member.host, settings.ssh, settings.lock_dir, cluster)


def get_jump_host(node: Node) -> Node | None:
    """Return the jump host of a node as a node of its own; None if there is none."""
    ssh, jump = node.ssh, node.ssh.jump
    if jump is None:
        return None
    same_key = jump.identity in {None, ssh.identity}
    reached = Ssh(
        user=jump.user or ssh.user,
        identity=jump.identity or ssh.identity,
        certificate=jump.certificate or (ssh.certificate if same_key else None),
        known_hosts=jump.known_hosts or ssh.known_hosts,
        port=jump.port,
        sudo=False,
        connect_timeout_s=ssh.connect_timeout_s,
    )
    return Node(f"{JUMP_HOST_PREFIX}{jump.host}", jump.host, reached, node.lock_dir, node.cluster)


def list_machines(cluster: str, settings: Cluster) -> tuple[Node, ...]:
    """List every machine that Quorate logs in to, the jump host first."""
    members = tuple(build_node(cluster, settings, member) for member in settings.members)
    members += tuple(build_node(cluster, settings, each) for each in settings.api_servers)
    jump = get_jump_host(members[0])
    return (jump, *members) if jump else members


def format_ssh_command(node: Node, *, terminal: bool = False) -> str:
    """Format an ssh command to type on this machine, with the inventory's key and known hosts."""
    jump = get_jump_host(node)
    through = (
        (
            "-o",
            f"ProxyCommand={shlex.join(('ssh', *list_ssh_options(jump), '-W', '%h:%p', format_ssh_address(jump)))}",
        )
        if jump
        else ()
    )
    return shlex.join(
        ("ssh", *(("-t",) if terminal else ()), *list_ssh_options(node), *through, format_ssh_address(node))
    )


def list_ssh_options(node: Node) -> tuple[str, ...]:
    """List ssh's options for one machine; a key from an agent or the environment needs none."""
    ssh = node.ssh
    identity, certificate = (get_reference_path(each) for each in (ssh.identity, ssh.certificate))
    known_hosts = ssh.known_hosts if ssh.known_hosts != SYSTEM_KNOWN_HOSTS else ""
    return (
        *(("-i", identity, "-o", "IdentitiesOnly=yes") if identity else ()),
        *(("-o", f"CertificateFile={quote_path(certificate)}") if certificate else ()),
        *(("-o", f"UserKnownHostsFile={quote_path(known_hosts)}") if known_hosts else ()),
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


def build_write_commands(path: str, text: str, given: tuple[str, ...] = ()) -> tuple[Command, ...]:
    """Write a small file for root alone, atomically; without `given` it replaces an existing file."""
    part = f"{path}.part"
    return (
        Command(("install", "-m", "0600", "/dev/stdin", part), stdin=text),
        Command(("sync", part)),
        Command(("mv", "-T", part, path), given=(part, *given)),
        Command(("sync", str(PurePosixPath(path).parent))),
    )


def build_rename_command(source: str, target: str) -> Command:
    """Build a rename that cannot overwrite anything: its preconditions forbid an existing target."""
    return Command(("mv", "-T", source, target), given=(source, f"!{target}"))
