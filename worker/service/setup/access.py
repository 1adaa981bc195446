"""Open the way to each node for `quorate init`: choose its route, pin the host keys on it, and choose the SSH key."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from threading import Lock

from activities.adapters.ssh.known_hosts_files import read_known_hosts
from activities.cluster.queries import PARALLEL, try_asking
from quorate.common.errors import (
    NOTHING_DONE,
    BadInput,
    Denied,
    HostKeyChanged,
    HostKeyUnknown,
    NoAnswer,
    NotApproved,
    Refusal,
    Unreachable,
)
from quorate.inventory.machines import OwnSsh, Ssh
from quorate.remote.command import JUMP_HOST_PREFIX, Node
from quorate.remote.known_hosts import HostKey, PinnedKeys, find_pinned_keys
from quorate.remote.ssh_destination import (
    SshDestination,
    build_own_ssh,
    build_shared_ssh,
    build_ssh_settings,
    select_identities,
)
from worker.runtime.partial_wiring import InitWiring
from worker.service.setup.destinations import Destinations, choose_inventory_host, rename_host
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.files import append_line

# Pin the host keys of `quorate init` in the inventory's own known_hosts file.

HOST_KEY_COMMAND = "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"
KeysByHost = Mapping[str, tuple[HostKey, ...]]


@dataclass(frozen=True, slots=True)
class ShownKeys:
    """The keys that a machine shows, and the files in which the user's own ssh looks for them."""

    node: Node
    keys: tuple[HostKey, ...]
    user_files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class HostKeyPins:
    wiring: InitWiring
    file: Path
    fingerprints: frozenset[str]  # of `--fingerprint`
    dialog: SetupDialog
    failed_scans: dict[str, str] = field(default_factory=dict)  # the reason, by the name in known_hosts

    def is_pinned(self, node: Node) -> bool:
        """Whether the machine is pinned by its own key or by a certificate authority."""
        try:
            pinned = find_pinned_keys(read_known_hosts(self.file), node.known_host_name)
        except OSError as error:
            raise BadInput(f"{self.file} cannot be read as known_hosts: {error}", outcome=NOTHING_DONE) from error
        return bool(pinned.keys or pinned.authorities)

    def scan_keys(self, node: Node, user_files: tuple[str, ...]) -> ShownKeys | None:
        """Ask a machine for its keys without a login; None if it does not answer."""
        keys = try_asking(self.wiring.hosts.scan_host_keys, node)
        if isinstance(keys, NoAnswer):
            self.failed_scans[node.known_host_name] = keys.reason
            return None
        self.failed_scans.pop(node.known_host_name, None)
        return ShownKeys(node, keys, user_files)

    def require_scanned(self, node: Node) -> Node:
        """Raise Unreachable if the machine has shown no key to pin. A login would only say that none is pinned."""
        if (reason := self.failed_scans.get(node.known_host_name)) and not self.is_pinned(node):
            raise Unreachable(f"the host key could not be read: {reason}")
        return node

    def confirm_keys(self, machines: list[ShownKeys]) -> None:
        """Pin what the user's own files confirm, and ask about all other machines together."""
        unknown = {
            each.node.known_host_name: each
            for each in machines
            if not self.is_pinned(each.node) and not self._copy_user_pins(each)
        }
        accepted = accept_host_keys(
            {name: each.keys for name, each in unknown.items()}, self.fingerprints, self.dialog
        )
        for name, keys in accepted.items():
            self._pin_keys(unknown[name].node, keys)

    def list_missing_answers(self, machine: ShownKeys) -> list[tuple[str, list[str]]]:
        """Return the explanation and the flags for a host key that only a flag can confirm. Nothing is pinned."""
        name = machine.node.known_host_name
        pins = [read_user_pins(path, name) for path in (str(self.file), *machine.user_files)]
        is_known = any(each.authorities or set(each.keys) & set(machine.keys) for each in pins)
        if is_known or self.dialog.may_confirm_host_keys or self.fingerprints & {k.fingerprint for k in machine.keys}:
            return []
        explanation = f"{name} has the host key {machine.keys[0]}. Compare it on its console: {HOST_KEY_COMMAND}"
        return [(explanation, ["--fingerprint", machine.keys[0].fingerprint])]

    def _copy_user_pins(self, machine: ShownKeys) -> bool:
        """Copy the lines by which ssh trusts this machine. The daemon then needs no file of the user."""
        node = machine.node
        pinned_by_file = {path: read_user_pins(path, node.known_host_name) for path in machine.user_files}
        revoked = tuple(key for pinned in pinned_by_file.values() for key in pinned.revoked)
        for path, pinned in pinned_by_file.items():
            if keys := tuple(key for key in machine.keys if key in pinned.keys and key not in revoked):
                self._pin_keys(node, keys)
                return True
            if pinned.authorities and self._is_certified(node, path):
                self._pin_keys(node, revoked, "@revoked ")
                self._pin_keys(node, pinned.authorities, "@cert-authority ")
                return True
            if pinned.keys or pinned.revoked:
                self.dialog.show_notice(
                    f"Warning: {path} has another host key for {node.known_host_name}, or has revoked it."
                )
        return False

    def _is_certified(self, node: Node, path: str) -> bool:
        """Whether an authority of this file has signed the machine's key. A login checks that first."""
        node_with_file = replace(node, ssh=node.ssh.model_copy(update={"known_hosts": path}))
        try:
            self.wiring.hosts.reach(node_with_file)
        except HostKeyChanged, HostKeyUnknown:
            return False
        except Unreachable as error:
            return isinstance(error, Denied)  # a refused user key; another one is tried later
        return True

    def _pin_keys(self, node: Node, keys: tuple[HostKey, ...], marker: str = "") -> None:
        for key in keys:
            line = f"{marker}{node.known_host_name} {key.type} {key.base64}"
            argv = ("pin", *marker.split(), key.type, key.fingerprint)
            self.wiring.record_action(node.host, argv, partial(append_line, self.file, line))


def accept_host_keys(offered: KeysByHost, fingerprints: frozenset[str], dialog: SetupDialog) -> KeysByHost:
    """Accept host keys by the given fingerprints, and ask about the others."""
    confirmed = {
        host: tuple(key for key in keys if key.fingerprint in fingerprints) for host, keys in offered.items()
    }
    unknown = {host: offered[host] for host, keys in confirmed.items() if not keys}
    if unknown and not dialog.may_confirm_host_keys:
        lines = "\n".join(f"  {host} has {keys[0]}" for host, keys in unknown.items())
        flags = (word for keys in unknown.values() for word in ("--fingerprint", keys[0].fingerprint))
        raise BadInput(
            f"a host key has to be confirmed, but there is no terminal to ask on: use --fingerprint\n{lines}",
            next=advise_repeat(*flags, comment=f"if the console of each host shows the same: {HOST_KEY_COMMAND}"),
        )
    return confirmed | (ask_about_host_keys(unknown, dialog) if unknown else {})


def ask_about_host_keys(offered: KeysByHost, dialog: SetupDialog) -> dict[str, tuple[HostKey, ...]]:
    """Show the keys of all these hosts, and ask once."""
    for host, keys in offered.items():
        dialog.show_notice("\n".join([f"{host} has the host key", *(f"  {key}" for key in keys)]))
    dialog.show_notice(f"Compare it on the console of the host: {HOST_KEY_COMMAND}")
    if not dialog.ask_yes("Is it the same?" if len(offered) == 1 else "Is it the same on each host?"):
        hosts = ", ".join(offered)
        raise NotApproved(f"the host key of {hosts} was not confirmed; no login was tried, and nothing was written")
    return dict(offered)


def read_user_pins(path: str, name: str) -> PinnedKeys:
    """Read the user's pins for a name. A file that cannot be read pins nothing, as for ssh."""
    try:
        return find_pinned_keys(read_known_hosts(Path(path)), name)
    except OSError, BadInput:
        return PinnedKeys()


# Choose the route and the SSH key of each node.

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
