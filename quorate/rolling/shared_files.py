"""Decide what a new authority means for other processes that use the files of the present one.

A second etcd is restarted with the members, if all of it runs beside them. Any other process would be locked out.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from quorate.errors import NoAnswer
from quorate.etcd.members import EtcdStatus
from quorate.node.tls.leaf_files import NodeLeaves
from quorate.node.tls.other_etcd import LOOPBACK_HOSTS, OtherEtcd

OtherStatuses = Mapping[OtherEtcd, EtcdStatus | NoAnswer]


@dataclass(frozen=True, slots=True)
class SharedFiles:
    """The certificates on each node, the authority that is replaced, and what the other etcd processes answered."""

    found: Mapping[str, NodeLeaves]
    public_key: str
    statuses: OtherStatuses

    @property
    def restarted(self) -> tuple[OtherEtcd, ...]:
        """The other etcd processes that can be restarted one after another."""
        return tuple(
            replace(each, cluster_id=status.cluster_id)
            for name, node in sorted(self.found.items())
            for each in node.other_etcds
            if each.unit in self._list_users(name) and not explain_restart_obstacle(each, self.statuses)
            if isinstance(status := self.statuses[each], EtcdStatus)
        )

    def list_locked_out(self) -> Iterator[str]:
        """Describe each process that uses a file of the authority and cannot be restarted."""
        for name, node in sorted(self.found.items()):
            etcds = {each.unit: each for each in node.other_etcds}
            for title, paths in self._list_users(name).items():
                reason = (
                    explain_restart_obstacle(etcds[title], self.statuses)
                    if title in etcds
                    else "Quorate does not restart it"
                )
                if reason:
                    yield f"{title} on {name} uses {', '.join(paths)}, and {reason}"

    def is_restarted(self, url: str) -> bool:
        """Return whether a client URL is one of an etcd that is restarted."""
        known = [
            urlsplit(each)
            for other in self.restarted
            if isinstance(status := self.statuses[replace(other, cluster_id="")], EtcdStatus)
            for row in status.members
            for each in row.client_urls
        ]
        asked = urlsplit(url)
        return any(each.port == asked.port and asked.hostname in {each.hostname, *LOOPBACK_HOSTS} for each in known)

    def _list_users(self, name: str) -> dict[str, tuple[str, ...]]:
        node = self.found[name]
        return list_users_of(node, node.list_files_of(self.public_key))


def explain_restart_obstacle(other: OtherEtcd, statuses: OtherStatuses) -> str:
    """Say why a second etcd cannot be restarted in turn with the other members of its cluster; "" if it can."""
    status = statuses.get(other, NoAnswer("it was not asked"))
    if isinstance(status, NoAnswer):
        return f"it serves no read to Quorate: {status.reason}"
    answering = {
        each.member_id
        for each in statuses.values()
        if isinstance(each, EtcdStatus) and each.cluster_id == status.cluster_id
    }
    missing = sorted(row.name or row.id for row in status.members if row.id not in answering)
    return f"its cluster also has {', '.join(missing)}, which is down or runs elsewhere" if missing else ""


def list_users_of(node: NodeLeaves, files: Collection[str]) -> dict[str, tuple[str, ...]]:
    """List those of these files that each other unit, pod or process uses."""
    used: dict[str, tuple[str, ...]] = {}
    for user in node.users:
        if paths := [path for path in user.paths if path in files]:
            used[user.title] = tuple(dict.fromkeys((*used.get(user.title, ()), *paths)))
    return used
