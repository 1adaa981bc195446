"""Open the way to each node for `quorate init`: choose its route, pin the host keys on it, and choose the SSH key."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from threading import Lock

from activities.cluster.queries import PARALLEL
from quorate.errors import Refusal, Unreachable
from quorate.inventory.machines import OwnSsh, Ssh
from quorate.remote.command import JUMP_HOST_PREFIX, Node
from quorate.remote.ssh_destination import (
    SshDestination,
    build_own_ssh,
    build_shared_ssh,
    build_ssh_settings,
    select_identities,
)
from worker.service.setup.destinations import Destinations, choose_inventory_host, rename_host
from worker.service.setup.dialog import advise_repeat
from worker.service.setup.host_keys import HostKeyPins, ShownKeys

LOCK_DIR = "/var/lib/quorate"


@dataclass(slots=True)
class NodeAccess:
    """The route to each node by its `host`; the first is the node that the person has named."""

    destinations: Destinations
    pins: HostKeyPins
    cluster: str
    routes: dict[str, SshDestination] = field(default_factory=dict)
    addresses_by_host: dict[str, str] = field(default_factory=dict)  # of `--host`
    has_log_consent: bool = False  # a person has answered that the log of sudo may get secrets
    question_lock: Lock = field(default_factory=Lock)

    @property
    def first_host(self) -> str:
        return choose_inventory_host(self.destinations.first)

    @property
    def shared_ssh(self) -> Ssh:
        return build_shared_ssh(self.build_node(self.first_host).ssh)

    def list_own_ssh(self) -> dict[str, OwnSsh]:
        """By host, the settings in which a node differs from the first one."""
        differences = {host: build_own_ssh(self.shared_ssh, self.build_node(host).ssh) for host in self.routes}
        return {host: own for host, own in differences.items() if own}

    def list_notes(self) -> tuple[str, ...]:
        """List what the daemon needs for SSH beside the inventory, and the settings that it does not follow."""
        routes = self.routes.values()
        notes = [warning for each in routes for warning in each.warnings]
        if any(machine.identities[0].key.startswith("agent") for each in routes for machine in (each, *each.hops)):
            notes.append("The SSH key is in your agent, so the daemon needs SSH_AUTH_SOCK and that agent.")
        if any(each.proxy_command for each in routes):
            notes.append("The daemon runs your ProxyCommand, so it needs the same programs and logins as your shell.")
        return tuple(dict.fromkeys(notes))

    def locate_named_hosts(self, addresses: Mapping[str, str]) -> dict[str, str]:
        """Turn the addresses of `--host`, by member, into hosts of the inventory."""
        first = self.destinations.first
        hosts = {
            member: choose_inventory_host(self.destinations.resolve_named(address, first))
            for member, address in addresses.items()
        }
        self.addresses_by_host = {hosts[member]: address for member, address in addresses.items()}
        return hosts

    def build_node(self, host: str) -> Node:
        return self._build_node(self.routes[host])

    def require_log_consent(self, host: str) -> None:
        """Ask whether keys may pass through a sudo that records them. Refusal without a yes."""
        dialog = self.pins.dialog
        with self.question_lock:
            if not self.has_log_consent and dialog.may_ask:
                dialog.show_notice(
                    f"sudo on {host} records input and output. Its log would get the keys that init copies, the keys "
                    "of the node with each backup, and the database with each restore."
                )
                self.has_log_consent = dialog.ask_yes("Let sudo record these secrets?")
        if not self.has_log_consent:
            raise Refusal(
                f"sudo on {host} records input and output, so no key was read there. Switch that log off for this "
                "account, as `quorate page needs` shows, or allow it",
                next=advise_repeat("--allow-sudo-log"),
            )

    def list_missing_answers(self) -> list[tuple[str, list[str]]]:
        """Say what the first node would ask. Behind a jump host that is unknown, because it needs a login there."""
        route = rename_host(self.destinations.first, self.first_host)
        keys = None if route.hops else self.pins.scan_keys(self._build_node(route), route.known_hosts_files)
        return self.pins.list_missing_answers(keys) if keys else []

    def open_hosts(self, members_by_host: Mapping[str, str]) -> None:
        """Prepare the login to these nodes. Only the first node must be usable; the survey reports the others."""
        is_first = not self.routes
        candidates = {
            host: (rename_host(self.destinations.first, host),) if is_first else self._list_routes(host, member)
            for host, member in members_by_host.items()
            if host not in self.routes
        }
        keys_by_host = self._choose_routes(candidates, is_first=is_first)
        self.pins.confirm_keys(list(keys_by_host.values()))
        for host in candidates:
            if len(self.routes[host].identities) > 1 and (is_first or host in keys_by_host):
                with suppress(*(() if is_first else (Unreachable,))):
                    self.routes[host] = select_identities(self.routes[host], self._log_in, str(self.pins.file))

    def _list_routes(self, host: str, member: str) -> tuple[SshDestination, ...]:
        first_route = self.routes[self.first_host]
        # The proxy command of the first node may name its alias, which must not lead the others there.
        first_route = replace(first_route, proxy_command=self.destinations.first.proxy_command)
        if host in self.addresses_by_host:
            return (rename_host(self.destinations.resolve_named(self.addresses_by_host[host], first_route), host),)
        return self.destinations.list_routes(host, member, first_route)

    def _choose_routes(
        self, candidates: Mapping[str, tuple[SshDestination, ...]], *, is_first: bool
    ) -> dict[str, ShownKeys]:
        """Keep for each node the first route on which it shows a host key, else its most likely route."""
        keys_by_host: dict[str, ShownKeys] = {}
        self.routes |= {host: routes[0] for host, routes in candidates.items()}
        for attempt in range(max(map(len, candidates.values()), default=0)):
            passable: dict[str, SshDestination] = {}
            for host, routes in candidates.items():
                if host not in keys_by_host and attempt < len(routes):
                    with suppress(*(() if is_first else (Unreachable,))):
                        passable[host] = self._pass_jump_hosts(routes[attempt])
            with ThreadPoolExecutor(PARALLEL) as pool:
                is_only_route = [len(candidates[host]) == 1 for host in passable]
                answers = list(pool.map(self._scan_keys, passable.values(), is_only_route))
            for (host, route), answer in zip(passable.items(), answers, strict=True):
                if answer or attempt == 0:
                    self.routes[host] = route
                if answer:
                    keys_by_host[host] = answer
        return keys_by_host

    def _pass_jump_hosts(self, route: SshDestination) -> SshDestination:
        """Pin each jump host and choose its key. Without them the node cannot even be identified."""
        user_files = tuple(dict.fromkeys(path for hop in route.hops for path in hop.known_hosts_files))

        def log_in_to_jump_host(node: Node) -> None:
            if not node.name.startswith(JUMP_HOST_PREFIX):
                return
            if not self.pins.is_pinned(node) and (keys := self.pins.scan_keys(node, user_files)):
                self.pins.confirm_keys([keys])
            self._log_in(node)

        return replace(route, hops=select_identities(route, log_in_to_jump_host, str(self.pins.file)).hops)

    def _scan_keys(self, route: SshDestination, is_only_route: bool) -> ShownKeys | None:  # noqa: FBT001
        node = self._build_node(route)
        if self.pins.is_pinned(node) and is_only_route:
            return ShownKeys(node, (), ())  # there is nothing to ask or to choose
        return self.pins.scan_keys(node, route.known_hosts_files)

    def _log_in(self, node: Node) -> None:
        self.pins.wiring.hosts.reach(self.pins.require_scanned(node))

    def _build_node(self, route: SshDestination) -> Node:
        ssh = build_ssh_settings(route, str(self.pins.file))
        if self.has_log_consent or self.destinations.flags.allows_sudo_log:
            ssh = ssh.model_copy(update={"allow_sudo_log": True})
        return Node(route.host, route.host, ssh, LOCK_DIR, self.cluster)
