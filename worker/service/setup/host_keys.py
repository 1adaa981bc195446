"""Pin the host keys of `quorate init` in the inventory's own known_hosts file."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from activities.adapters.ssh.known_hosts_files import read_known_hosts
from activities.cluster.queries import try_asking
from quorate.errors import BadInput, Denied, HostKeyChanged, HostKeyUnknown, NoAnswer, NotApproved, Unreachable
from quorate.remote.command import Node
from quorate.remote.known_hosts import HostKey, PinnedKeys, find_pinned_keys
from worker.runtime.init_wiring import InitWiring
from worker.service.setup.dialog import SetupDialog, advise_repeat
from worker.service.setup.files import append_line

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
            raise BadInput(f"{self.file} cannot be read as known_hosts: {error}; nothing was done") from error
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
