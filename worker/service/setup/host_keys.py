"""Pin the host keys of `quorate init` in the inventory's own known_hosts file."""

from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from activities.adapters.known_hosts_files import read_known_hosts
from activities.cluster.queries import try_asking
from quorate.errors import BadInput, Denied, HostKeyChanged, HostKeyUnknown, NoAnswer, Unreachable
from quorate.remote.command import Node
from quorate.remote.known_hosts import HostKey, PinnedKeys, find_pinned_keys
from worker.cli.common.init_questions import accept_host_keys
from worker.cli.common.options import print_warning
from worker.runtime.wiring import InitWiring
from worker.service.setup.files import append_line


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

    def is_pinned(self, node: Node) -> bool:
        """Whether the machine is pinned by its own key or by a certificate authority."""
        try:
            pinned = find_pinned_keys(read_known_hosts(self.file), node.known_host_name)
        except OSError as error:
            raise BadInput(f"{self.file} cannot be read as known_hosts: {error}; nothing was done") from error
        return bool(pinned.keys or pinned.authorities)

    def scan(self, node: Node, user_files: tuple[str, ...]) -> ShownKeys | None:
        """Ask a machine for its keys without a login; None if it does not answer."""
        keys = try_asking(self.wiring.hosts.scan_host_keys, node)
        return None if isinstance(keys, NoAnswer) else ShownKeys(node, keys, user_files)

    def confirm(self, machines: list[ShownKeys]) -> None:
        """Pin what the user's own files confirm, and ask about all other machines together."""
        unknown = {
            each.node.known_host_name: each
            for each in machines
            if not self.is_pinned(each.node) and not self._copy_user_pins(each)
        }
        accepted = accept_host_keys({name: each.keys for name, each in unknown.items()}, self.fingerprints)
        for name, keys in accepted.items():
            self._pin(unknown[name].node, keys)

    def _copy_user_pins(self, shown: ShownKeys) -> bool:
        """Copy the lines by which ssh trusts this machine. The daemon then needs no file of the user."""
        node = shown.node
        pinned_by_file = {path: read_user_pins(path, node.known_host_name) for path in shown.user_files}
        revoked = tuple(key for pinned in pinned_by_file.values() for key in pinned.revoked)
        for path, pinned in pinned_by_file.items():
            if keys := tuple(key for key in shown.keys if key in pinned.keys and key not in revoked):
                self._pin(node, keys)
                return True
            if pinned.authorities and self._is_certified(node, path):
                self._pin(node, revoked, "@revoked ")
                self._pin(node, pinned.authorities, "@cert-authority ")
                return True
            if pinned.keys or pinned.revoked:
                print_warning(f"Warning: {path} has another host key for {node.known_host_name}, or has revoked it.")
        return False

    def _is_certified(self, node: Node, path: str) -> bool:
        """Whether an authority of this file has signed the machine's key. A login checks that first."""
        checked = replace(node, ssh=node.ssh.model_copy(update={"known_hosts": path}))
        try:
            self.wiring.hosts.reach(checked)
        except (HostKeyChanged, HostKeyUnknown):
            return False
        except Unreachable as error:
            return isinstance(error, Denied)  # a refused user key; another one is tried later
        return True

    def _pin(self, node: Node, keys: tuple[HostKey, ...], marker: str = "") -> None:
        for key in keys:
            line = f"{marker}{node.known_host_name} {key.type} {key.base64}"
            argv = ("pin", *marker.split(), key.type, key.fingerprint)
            self.wiring.record(node.host, argv, partial(append_line, self.file, line))


def read_user_pins(path: str, name: str) -> PinnedKeys:
    """Read the user's pins for a name. A file that cannot be read pins nothing, as for ssh."""
    try:
        return find_pinned_keys(read_known_hosts(Path(path)), name)
    except (OSError, BadInput):
        return PinnedKeys()
