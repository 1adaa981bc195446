"""Connect the ports with their adapters for `quorate init`."""

import os
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.etcd.metrics import EtcdMetrics
from activities.adapters.etcd.tls_diagnosis import detect_scheme
from activities.adapters.local.audit_files import FileJournals
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.ssh.commands import SshHosts
from activities.cluster.address_discovery import AddressDiscovery
from activities.cluster.discovery import ClusterDiscovery, NodeFileSecrets
from activities.engine.audited import AuditedHosts, AuditWriter
from quorate.etcd.members import EtcdTarget
from quorate.remote.command import Node, Ticket
from worker.runtime.store_wiring import CLI_CHAIN
from worker.runtime.wiring import build_ssh_hosts


def refuse_node(host: str) -> Node:
    raise AssertionError(f"a cluster without SSH has no node {host}")


def build_address_discovery(access: EtcdTarget, variables: dict[str, str]) -> AddressDiscovery:
    secrets = LocalSecrets(variables)
    http = EtcdMetrics(secrets)
    return AddressDiscovery(
        GrpcEtcds(secrets), access, detect_scheme, http.read_client_urls_from_peer, http.has_v2_keys
    )


@dataclass(frozen=True)
class InitWiring:
    """The services of `quorate init`. There is no inventory yet, so all settings come from its options."""

    operations: Path
    operation: str
    actor: str
    build_node: Callable[[str], Node] = refuse_node  # from the address of a host
    client_certificate: tuple[str, str, str] | None = None  # the files that the person has named
    add_login: Callable[[EtcdTarget], EtcdTarget] = lambda target: target
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)  # to which that login refers

    @cached_property
    def journals(self) -> FileJournals:
        return FileJournals(root=self.operations, chain=CLI_CHAIN, now=time.time)

    @property
    def record_directory(self) -> Path:
        return self.operations / self.operation

    @cached_property
    def hosts(self) -> SshHosts:
        # Every proxy command comes from the options or the SSH configuration of the person who runs `init`.
        return build_ssh_hosts(LocalSecrets(os.environ), lambda _command: True)

    @cached_property
    def node_file_secrets(self) -> NodeFileSecrets:
        """Secrets that are read from files on the nodes. Each read is recorded."""
        hosts = AuditedHosts(hosts=self.hosts, journals=self.journals.at, clock=time)
        own = LocalSecrets({**os.environ, **self.variables})
        return NodeFileSecrets(hosts=hosts, ticket=self.ticket, node=self.build_node, own=own)

    @property
    def ticket(self) -> Ticket:
        return Ticket(operation=self.operation, turn=1, attempt=1, step="init", actor=self.actor)

    @property
    def discovery(self) -> ClusterDiscovery:
        return ClusterDiscovery(
            hosts=self.hosts,
            etcds=GrpcEtcds(self.node_file_secrets, links=self.hosts.links),
            tunnels=self.hosts,
            node=self.build_node,
            own=self.client_certificate,
            add_login=self.add_login,
        )

    def record_action[T](self, place: str, argv: tuple[str, ...], act: Callable[[], T]) -> T:
        """Run and record an action on this machine."""
        return AuditWriter(
            journal=self.journals.at(self.operation), ticket=self.ticket, place=place, clock=time
        ).record_call(argv, act)
