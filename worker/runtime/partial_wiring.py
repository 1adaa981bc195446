"""Connect the ports with their adapters for work that needs only a part: `init`, a rehearsal, and one survey."""

import os
import time
import weakref
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.crypto.signatures import SshSignatures, generate_signing_key
from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.etcd.client import GrpcEtcds
from activities.adapters.etcd.connection import detect_scheme
from activities.adapters.etcd.metrics import EtcdMetrics
from activities.adapters.local.audit_files import FileJournals
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.release_files import LocalReleases
from activities.adapters.ssh.commands import SshHosts
from activities.attempt import report_progress
from activities.backup.store_rehearsal import NoJournal
from activities.cluster.discovery import AddressDiscovery, ClusterDiscovery, NodeFileSecrets
from activities.engine.audited import AuditedHosts, AuditWriter
from activities.engine.services import Services, build_services
from activities.engine.store_wrappers import ANSWER_S
from quorate.backup.signers import TrustedSigners
from quorate.common.errors import Unreachable
from quorate.etcd.members import EtcdTarget
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, ObjectStores
from quorate.remote.command import Node, Ticket
from worker.runtime.store_wiring import CLI_CHAIN
from worker.runtime.wiring import Wiring, build_etcds, build_ssh_hosts

# Connect the ports with their adapters for `quorate init`.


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


# The services of the rehearsal in a store. It needs no inventory, because `quorate init` has none yet.


def build_rehearsal_services(stores: ObjectStores) -> Services:
    """Build services without any secret. Their signing key is new, so a sample can never pass for a backup."""
    secrets, key, signatures = LocalSecrets({}), generate_signing_key(), SshSignatures()
    hosts = build_ssh_hosts(secrets, lambda _command: False)
    return build_services(
        hosts=hosts,
        etcds=build_etcds(hosts),
        stores=stores,
        journals=lambda _operation: NoJournal(),
        cipher=PyrageCipher(secrets),
        signatures=signatures,
        certificates=X509Reader(),
        releases=LocalReleases(),
        tick=report_progress,
        load_key=lambda: key,
        find_signers=lambda _cluster: TrustedSigners(signatures, (), key.public_key),
    )


# The services of one survey among many: SSH connections of its own, which end with it.


@contextmanager
def open_survey_wiring(shared: Wiring, store_error: str = "") -> Iterator[Wiring]:
    """Yield services with the short time limits of a command. With `store_error` the store is not asked.

    Each SSH connection has a thread, so thousands cannot stay open. Those of `shared` may serve an operation.
    """
    wiring = Wiring(shared.settings, CLI_CHAIN, timeout_s=shared.timeout_s)
    wiring.store_cache, wiring.links = shared.store_cache, shared.links
    wiring.revision_samples, wiring.left_out_records = shared.revision_samples, shared.left_out_records
    open_adapter = partial(refuse_store, store_error) if store_error else shared.stores.open_adapter
    wiring.stores = replace(shared.stores, open_adapter=open_adapter, answer_s=ANSWER_S)
    wiring.hosts = hosts = replace(shared.hosts, pool={}, locks={}, failed={}, used_at={})
    weakref.finalize(hosts, replace(hosts, failed={}).close)  # a slow login may succeed after the survey has ended
    try:
        yield wiring
    finally:
        hosts.close()


def refuse_store(error: str, _settings: Store) -> ObjectStore:
    """Fail without asking the store: a dead file server would keep one thread of every survey."""
    raise Unreachable(error)
