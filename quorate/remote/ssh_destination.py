"""What ssh would do for one destination, and the settings of an inventory that do the same.

`activities.adapters.ssh.config` reads the value, and its docstring shows how these functions are used together.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from pydantic import ValidationError

from quorate.common.advice import Advice
from quorate.common.errors import BadInput, Denied, HostKeyChanged, HostKeyUnknown
from quorate.inventory.machines import Jump, OwnSsh, Ssh
from quorate.inventory.mistakes import format_path, list_field_mistakes
from quorate.remote.command import JUMP_HOST_PREFIX, Node

PROXY_CONNECT_S = 20.0  # a proxy command may have to start an interpreter and ask a cloud's API first


@dataclass(frozen=True, slots=True)
class SshIdentity:
    """A key and its certificate, as an inventory writes them: `file:/path`, `agent`, `agent:SHA256:…`."""

    key: str
    certificate: str | None = None


@dataclass(frozen=True, slots=True)
class SshDestination:
    """One machine as the configuration of ssh describes it."""

    host: str  # as it was typed, without the user: the `host` of an inventory
    host_name: str  # the name or address to which ssh connects
    user: str
    port: int
    identities: tuple[SshIdentity, ...]  # those that exist, in the order in which they are to be tried
    known_hosts_files: tuple[str, ...]  # at least one; a file that knows the machine comes first
    host_key_alias: str | None = None
    hops: tuple[SshDestination, ...] = ()  # all jump hosts, the nearest first; they have no route of their own
    proxy_command: str | None = None  # with its tokens; it leads to the first jump host, or else to the machine
    connect_timeout_s: float | None = None
    warnings: tuple[str, ...] = ()  # sentences about settings that Quorate does not follow, also those of the hops
    identity_files: tuple[str, ...] = field(default=(), compare=False)  # all that ssh tries, also missing ones


def build_ssh_settings(destination: SshDestination, known_hosts: str = "") -> Ssh:
    """Build the settings of this one machine, with its first identity. BadInput if an inventory cannot hold them.

    With `known_hosts` all host keys are pinned in that file. Without it each machine keeps the file that ssh uses.
    """
    login = list_login_fields(destination, known_hosts)
    hops = [build_hop_fields(hop, known_hosts, login) for hop in destination.hops]
    timeout_s = destination.connect_timeout_s or (PROXY_CONNECT_S if destination.proxy_command else None)
    fields = {
        **login,
        "sudo": destination.user != "root",
        "jump": hops[0] if len(hops) == 1 else hops or None,
        "proxy_command": destination.proxy_command,
        **({"connect_timeout_s": timeout_s} if timeout_s else {}),
    }
    try:
        return Ssh.model_validate(fields)
    except ValidationError as error:
        mistakes = "; ".join(f"{format_path(path)}: {message}" for path, message in list_field_mistakes(error, Ssh))
        raise BadInput(f"invalid SSH settings for {destination.host}: {mistakes}") from error


def list_login_fields(machine: SshDestination, known_hosts: str) -> dict[str, object]:
    if not machine.identities:
        raise BadInput(
            f"there is no key to log in to {machine.host}: no identity file exists, and no SSH agent is set",
            next=Advice(f"ssh -v {machine.host} true", comment="shows the key that ssh uses"),
        )
    return {
        "user": machine.user,
        "identity": machine.identities[0].key,
        "certificate": machine.identities[0].certificate,
        "known_hosts": known_hosts or machine.known_hosts_files[0],
        "port": machine.port,
        "host_name": machine.host_name if machine.host_name.lower() != machine.host.lower() else None,
        "host_key_alias": machine.host_key_alias,
    }


def build_hop_fields(hop: SshDestination, known_hosts: str, node_login: dict[str, object]) -> dict[str, object]:
    """Build a jump host. It names its user and key even if the node has the same, since other nodes may not."""
    fields = {"host": hop.host, **list_login_fields(hop, known_hosts)}
    return {**fields, "known_hosts": None} if fields["known_hosts"] == node_login["known_hosts"] else fields


def build_shared_ssh(machine: Ssh) -> Ssh:
    """Build a cluster's settings from those of one member, without what describes only that machine."""
    return machine.model_copy(update={"host_name": None, "host_key_alias": None})


def build_own_ssh(shared: Ssh, machine: Ssh) -> OwnSsh | None:
    """Build the `ssh` of a member: the settings in which it differs from its cluster. None if there are none."""
    names = OwnSsh.model_fields.keys() - {"jump", "proxy_command"}
    own = {name: getattr(machine, name) for name in names if getattr(machine, name) != getattr(shared, name)}
    if "identity" in own:
        own["certificate"] = machine.certificate
    if describe_route(shared) != describe_route(machine):
        own |= {
            "jump": machine.jump or (None if machine.proxy_command else ()),
            "proxy_command": machine.proxy_command,
        }
    return OwnSsh.model_validate(own) if any(value is not None for value in own.values()) else None


def describe_route(ssh: Ssh) -> tuple[str | None, tuple[Jump, ...]]:
    return ssh.proxy_command, tuple(map(ssh.complete_hop, ssh.hops))


def select_identities(
    destination: SshDestination, log_in: Callable[[Node], object], known_hosts: str = ""
) -> SshDestination:
    """Keep for each machine, the nearest jump host first, the first identity with which `log_in` succeeds.

    ssh offers all its keys, but an inventory names one. `log_in` raises Denied for a key that is unusable or refused.
    """
    passed: tuple[SshDestination, ...] = ()
    for hop in destination.hops:
        routed = replace(
            hop, hops=passed, proxy_command=destination.proxy_command, connect_timeout_s=destination.connect_timeout_s
        )
        identity = find_accepted_identity(routed, f"{JUMP_HOST_PREFIX}{hop.host}", log_in, known_hosts)
        passed += (replace(hop, identities=(identity,)),)
    routed = replace(destination, hops=passed)
    return replace(routed, identities=(find_accepted_identity(routed, routed.host, log_in, known_hosts),))


def find_accepted_identity(
    machine: SshDestination, name: str, log_in: Callable[[Node], object], known_hosts: str
) -> SshIdentity:
    build_ssh_settings(machine, known_hosts)  # raises if there is no identity
    refusals: list[Denied] = []
    for identity in machine.identities:
        ssh = build_ssh_settings(replace(machine, identities=(identity,)), known_hosts)
        try:
            log_in(Node(name, machine.host, ssh, "/var/lib/quorate", ""))
        except HostKeyChanged, HostKeyUnknown:
            raise
        except Denied as error:
            refusals.append(error)
        else:
            return identity
    raise Denied("\n".join(dict.fromkeys(map(str, refusals))), next=refusals[0].advice) from refusals[0]
