"""Compare the host keys that machines show with the pinned ones, and pin another key."""

from dataclasses import dataclass

from activities.engine.audited import AuditWriter, OpenJournal
from quorate.common.advice import advise
from quorate.common.converge import Clock
from quorate.common.errors import HostKeyChanged, HostKeyUnknown, QuorateError, Refusal
from quorate.ports import HostKeyReader, KnownHosts
from quorate.remote.command import Node, Ticket
from quorate.remote.known_hosts import (
    HostKey,
    HostKeyRow,
    PinnedKeys,
    compare_host_authorities,
    compare_host_keys,
    find_pinned_keys,
    is_host_trusted,
    replace_host_key,
)


@dataclass(frozen=True, slots=True)
class HostKeyComparison:
    """The comparison for one machine; `said` is the error if it shows no key."""

    node: Node
    rows: tuple[HostKeyRow, ...]
    error: str = ""

    @property
    def equal(self) -> bool:
        return is_host_trusted(self.rows)


@dataclass(frozen=True, slots=True)
class PinnedHostKeys:
    """The present and the former pins, and the path of the former file. Without a path nothing was changed."""

    key: HostKey
    was: tuple[HostKey, ...]
    kept: str = ""
    changed: bool = True


@dataclass(frozen=True)
class HostKeyTrust:
    keys: HostKeyReader
    files: KnownHosts
    journals: OpenJournal
    clock: Clock

    def compare(self, node: Node) -> HostKeyComparison:
        """Compare the keys without a login; change nothing."""
        pinned = self._pins(node)
        try:
            rows = compare_host_keys(pinned, self.keys.scan_host_keys(node))
            vouched = self._list_certificate_rows(node, pinned) if pinned.authorities else ()
        except QuorateError as error:
            return HostKeyComparison(node, compare_host_keys(pinned, ()), str(error))
        return HostKeyComparison(node, (*vouched, *rows))

    def _list_certificate_rows(self, node: Node, pinned: PinnedKeys) -> tuple[HostKeyRow, ...]:
        """Return the certificate's rows. A machine whose own key is pinned needs none."""
        try:
            found = self.keys.authority(node)
        except HostKeyChanged, HostKeyUnknown:
            return (compare_host_authorities(pinned, None),)
        return (compare_host_authorities(pinned, found),)

    def pin(self, node: Node, fingerprint: str, ticket: Ticket, reason: str) -> PinnedHostKeys:
        """Pin the present key, if it has the fingerprint that a person has read elsewhere. Record that first."""
        pinned, shown = self._pins(node), self.keys.scan_host_keys(node)
        key = next((each for each in shown if each.fingerprint == fingerprint), None)
        if key is None:
            raise Refusal(
                f"{node.name} ({node.host}) has the host keys {format_host_keys(shown)}, none of which is "
                f"{fingerprint}; pinned is {format_host_keys(pinned.keys)}; nothing was changed",
                next=advise("hosts ls", node.cluster, comment="and compare with the fingerprint on its console"),
            )
        was = tuple(each for each in pinned.keys if each.type == key.type)
        if was == (key,) and pinned.accept(key):
            return PinnedHostKeys(key, was, changed=False)
        return PinnedHostKeys(key, was, self._replace_pinned_key(node, key, was, ticket, reason))

    def _replace_pinned_key(
        self, node: Node, key: HostKey, was: tuple[HostKey, ...], ticket: Ticket, reason: str
    ) -> str:
        name, path = node.known_host_name, node.ssh.known_hosts

        def change(text: str) -> str:
            return replace_host_key(text, name, key)

        change(self.files.read(path))  # an error here leaves no record of a change
        pen = AuditWriter(self.journals(ticket.operation), ticket, node.name, self.clock)
        argv = ("pin", name, key.type, key.fingerprint, "in", path, "instead of", *(each.fingerprint for each in was))
        because = ("because", reason) if reason else ()
        return pen.record_call((*argv, *because), lambda: self.files.rewrite(path, change, ticket.operation))

    def _pins(self, node: Node) -> PinnedKeys:
        return find_pinned_keys(self.files.read(node.ssh.known_hosts), node.known_host_name)


def format_host_keys(keys: tuple[HostKey, ...]) -> str:
    return ", ".join(map(str, keys)) or "nothing"
