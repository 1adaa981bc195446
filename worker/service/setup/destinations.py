"""Find out how ssh would reach each node. The flags of `quorate init` win over the configuration of ssh."""

import os
import pwd
import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from activities.adapters.ssh.config import SshConfig, list_aliases, parse_address
from activities.cluster.queries import PARALLEL
from quorate.common.errors import BadInput
from quorate.inventory.same_cluster import is_loopback
from quorate.remote.ssh_destination import SshDestination, SshIdentity, build_ssh_settings
from worker.service.setup.dialog import advise_repeat

IDENTITY_FILES = ("id_ed25519", "id_ecdsa", "id_rsa")


@dataclass(frozen=True, slots=True)
class SshFlags:
    """What the person has typed about SSH. An empty value leaves the choice to the configuration of ssh."""

    destination: str
    port: int = 0
    jump: str = ""
    identity: str = ""  # as in an inventory
    certificate: str = ""
    config_file: Path | None = None
    allows_sudo_log: bool = False


@dataclass(frozen=True)
class Destinations:
    flags: SshFlags

    @cached_property
    def config(self) -> SshConfig:
        """The configuration that ssh reads. Only if the account has none, that below $HOME is taken."""
        own, at_home = get_account_folder() / "config", Path.home() / ".ssh/config"
        fallback = at_home if os.access(at_home, os.R_OK) and not os.access(own, os.F_OK) else None
        return SshConfig(os.environ, self.flags.config_file or fallback)

    @cached_property
    def first(self) -> SshDestination:
        """The node that the person has named."""
        machine = self.resolve(self.flags.destination)
        if not machine.identities:
            file_list = ", ".join(machine.identity_files)
            files = f"init found none at {file_list}" if file_list else "the SSH configuration names no key file"
            raise BadInput(
                f"there is no private key to log in to {machine.host} with: {files}, and no SSH agent offers one",
                next=advise_repeat("--identity", "FILE"),
            )
        return machine

    def check_first(self) -> None:
        """Raise BadInput if an inventory cannot hold the way to the first node. No machine is contacted."""
        build_ssh_settings(self.first)

    def resolve(self, destination: str) -> SshDestination:
        typed = parse_address(self.flags.destination)
        user = parse_address(destination).user or typed.user
        port = self.flags.port if destination == self.flags.destination else parse_address(destination).port
        machine = self.config.resolve(destination, user=user, port=port or self.flags.port, jump=self.flags.jump)
        machine = self._add_home_files(machine)
        if self.flags.identity:
            machine = replace(machine, identities=(SshIdentity(self.flags.identity),))
        if certificate := self.flags.certificate:
            keys = dict.fromkeys(each.key for each in machine.identities)
            machine = replace(machine, identities=tuple(SshIdentity(key, certificate) for key in keys))
        return replace(machine, hops=tuple(self._complete_hop(hop, machine) for hop in machine.hops))

    def list_routes(self, host: str, member: str, first_route: SshDestination) -> tuple[SshDestination, ...]:
        """List the routes to a further member, the most likely first.

        They are an alias with the peer address and the first node's jump hosts, the settings for the peer address,
        those for the member's name, and the peer address with the first node's settings. The last one comes first
        if the configuration says nothing about the first node.
        """
        same_way = reuse_route(first_route, host)
        names = [*self._find_aliases(host), *filter(self._has_settings, dict.fromkeys((host, member)))]
        configured = [rename_host(self.resolve(name), host) for name in dict.fromkeys(names)]
        usable = [each for each in configured if each.identities]
        is_typed_out = not self._has_settings(self.first.host)
        return tuple(dict.fromkeys((same_way, *usable) if is_typed_out else (*usable, same_way)))

    def resolve_named(self, address: str, first_route: SshDestination) -> SshDestination:
        """Resolve the address that `--host` gives for a member."""
        typed = parse_address(address)
        if self._has_settings(typed.host):
            return self.resolve(address)
        return replace(
            reuse_route(first_route, typed.host),
            user=typed.user or first_route.user,
            port=typed.port or first_route.port,
        )

    def _add_home_files(self, machine: SshDestination) -> SshDestination:
        """Add the usual files below $HOME, which ssh ignores if the account has another home directory."""
        folder = Path.home() / ".ssh"
        usual = [SshIdentity(f"file:{folder / name}") for name in IDENTITY_FILES if os.access(folder / name, os.R_OK)]
        known_hosts = () if folder == get_account_folder() else (str(folder / "known_hosts"),)
        return replace(
            machine,
            identities=tuple(dict.fromkeys((*machine.identities, *usual))),
            known_hosts_files=(*machine.known_hosts_files, *known_hosts),
        )

    def _complete_hop(self, hop: SshDestination, node: SshDestination) -> SshDestination:
        """Give a jump host the node's account and keys, unless the flag or the configuration names its own."""
        hop = self._add_home_files(hop)
        if not self.flags.jump or self._has_settings(hop.host):
            return replace(hop, identities=tuple(dict.fromkeys((*hop.identities, *node.identities))))
        typed_users = {each.host: each.user for each in map(parse_address, self.flags.jump.split(","))}
        return replace(hop, user=typed_users.get(hop.host) or node.user, identities=node.identities)

    def _has_settings(self, host: str) -> bool:
        try:
            return self.config.has_settings(host)
        except BadInput:
            return False  # the name of a member need not be a valid host name

    def _find_aliases(self, host: str) -> list[str]:
        """Find aliases for an address. Another network may use it too, so the route must be the first node's."""
        route = describe_route(self.first)
        return [
            each.host for each in self._aliases if each.host_name == host.lower() and describe_route(each) == route
        ]

    @cached_property
    def _aliases(self) -> list[SshDestination]:
        def try_resolving(name: str) -> SshDestination | None:
            try:
                return self.resolve(name)
            except BadInput:
                return None

        names = dict.fromkeys(list_aliases(self.config.file or get_account_folder() / "config", get_account_folder()))
        with ThreadPoolExecutor(PARALLEL) as pool:
            return list(filter(None, pool.map(try_resolving, names)))


def get_account_folder() -> Path:
    return Path(pwd.getpwuid(os.getuid()).pw_dir, ".ssh")


def describe_route(machine: SshDestination) -> tuple[object, ...]:
    """Describe the way into a network. Of a proxy command that leads to one machine, only the program counts."""
    command = machine.proxy_command or ""
    way = command.split()[:1] if has_fixed_proxy(machine) else command
    return way, tuple((hop.host_name, hop.port) for hop in machine.hops)


def has_fixed_proxy(machine: SshDestination) -> bool:
    """Whether the proxy command has no token for the host, so that it always leads to the same node."""
    tokens = set(re.findall("%.", machine.proxy_command or ""))
    return bool(machine.proxy_command) and not machine.hops and not tokens & {"%h", "%n", "%k"}


def reuse_route(machine: SshDestination, host: str) -> SshDestination:
    """Use the settings of one node for another one, without those that lead only to the first."""
    command = None if has_fixed_proxy(machine) else machine.proxy_command
    return replace(machine, host=host, host_name=host, host_key_alias=None, proxy_command=command, warnings=())


def choose_inventory_host(machine: SshDestination) -> str:
    """Choose the `host` of a node that was named by hand. URLs are built from it, so an alias is the last choice."""
    is_alias = machine.host_name.lower() != machine.host.lower()
    return machine.host_name if is_alias and not is_loopback(machine.host_name) else machine.host


def rename_host(machine: SshDestination, host: str) -> SshDestination:
    """Give a machine another `host`. Its proxy command keeps the alias where it has a token for that."""
    command = machine.proxy_command
    if command and not machine.hops and host != machine.host:
        aliases = {"%n": machine.host} | ({} if machine.host_key_alias else {"%k": machine.host})
        command = re.sub("%.", lambda token: aliases.get(token[0], token[0]), command)
    return replace(machine, host=host, proxy_command=command)
