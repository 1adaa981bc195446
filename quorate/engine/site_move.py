"""The part of a node's plan that only a restore onto new machines has."""

from dataclasses import dataclass
from typing import Annotated
from urllib.parse import urlsplit

from quorate.digest_fields import Added, Coverage, InnerFields
from quorate.inventory.same_cluster import is_loopback
from quorate.node.supervision.supervised_processes import SupervisedProcess


@dataclass(frozen=True, slots=True)
class SiteMachine:
    """A member of the lost cluster or of the new one, with its names and addresses."""

    name: str
    host: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    node_name: str = ""  # of a new machine: the name under which its kubelet registers
    template: str = ""  # of a new machine: the old member whose files it gets

    @property
    def hosts(self) -> tuple[str, ...]:
        """The names and addresses at which others reach it; those of its clients come first."""
        hosts = (*(urlsplit(url).hostname or "" for url in self.client_urls + self.peer_urls), self.host)
        return tuple(dict.fromkeys(each for each in hosts if not is_loopback(each)))

    @property
    def names(self) -> tuple[str, ...]:
        """Everything that a certificate or a Node may call it."""
        return tuple(dict.fromkeys(filter(None, (self.name, self.node_name, *self.hosts))))


@dataclass(frozen=True, slots=True)
class SiteMove:
    """The machines before and after, and what one node gets beside its files."""

    old: tuple[SiteMachine, ...]
    new: tuple[SiteMachine, ...]
    authority: tuple[str, ...] = ()  # references to the certificate and the key in `etcd.authority`
    # They stay stopped until a thaw.
    controllers: Annotated[tuple[SupervisedProcess, ...], InnerFields(Coverage.ALWAYS, "moved_root")] = ()
    enables: tuple[str, ...] = ()  # units that start at boot on the old machine, and not yet on this one
    has_kubelet: bool = False
    # The fields below are only for a distribution, whose one process runs etcd and the controllers.
    held: Added[tuple[str, ...]] = ()  # the controllers that its settings switch off until a thaw
    # Missing credentials of Quorate: the reference, and the server's file.
    fetches: Added[tuple[tuple[str, str], ...]] = ()
    # Paths that do not exist yet, that the server writes, and that an undo removes.
    leftovers: Added[tuple[str, ...]] = ()
    # The fields below are only for a cluster with a load balancer or a virtual IP.
    endpoint: Added[tuple[str, ...]] = ()  # its old host and its new one, if it changes
    endpoint_pods: Added[tuple[str, ...]] = ()  # the manifests that serve it, which the restore starts
    endpoint_url: Added[str] = ""  # at which they answer then

    @property
    def stopped_controllers(self) -> tuple[str, ...]:
        return (*(each.unit for each in self.controllers), *self.held)

    def get_new_machine(self, name: str) -> SiteMachine:
        return next(each for each in self.new if each.name == name)

    def find_successor(self, old: SiteMachine, own: SiteMachine) -> SiteMachine:
        """Return the machine that takes the place of an old one in the files of `own`; `own` if none does.

        If the backup lacks the files of some old machines, several new ones have the same template. The further ones
        take the places of those old machines.
        """
        successors = {each.template: each for each in reversed((own, *self.new))}
        further = [each for each in self.new if each not in successors.values()]
        vacant = [each.name for each in self.old if each.name not in successors]
        return (successors | dict(zip(vacant, further, strict=False))).get(old.name, own)

    def list_added_machines(self) -> tuple[SiteMachine, ...]:
        """List the new machines that take the place of no old one in the files of the others."""
        successors = [self.find_successor(old, self.new[0]) for old in self.old]
        return tuple(each for each in self.new if each not in successors)

    def list_former_names(self) -> tuple[str, ...]:
        """List the names and addresses that only the old machines have."""
        present = {name for each in self.new for name in each.names}
        return tuple(sorted({name for each in self.old for name in each.names} - present))
