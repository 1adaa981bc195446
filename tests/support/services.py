"""The services of activities: whatever a test does not name is in memory and empty."""

import time

from activities.adapters.crypto.age import PyrageCipher
from activities.adapters.crypto.signatures import SshSignatures
from activities.adapters.crypto.x509 import X509Reader
from activities.adapters.local.local_secrets import LocalSecrets
from activities.adapters.local.release_files import LocalReleases
from activities.engine.audited import OpenJournal
from activities.engine.services import Services, build_services
from quorate.common.converge import Clock, Heartbeat
from quorate.ports import EtcdClients, ObjectStores, RemoteNodes, SignatureVerifier
from tests.fakes.etcd import FakeCluster
from tests.fakes.machine import FakeHosts
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.signing import OWN_SIGNERS, SIGNING_KEY


def memory_services(
    journals: OpenJournal,
    *,
    hosts: RemoteNodes | None = None,
    etcds: EtcdClients | None = None,
    stores: ObjectStores | None = None,
    signatures: SignatureVerifier | None = None,
    clock: Clock = time,
    tick: Heartbeat = lambda _: None,
) -> Services:
    return build_services(
        hosts=hosts or FakeHosts({}),
        etcds=etcds or FakeCluster(),
        stores=stores or MemoryStores(MemoryStore()),
        journals=journals,
        releases=LocalReleases(),
        cipher=PyrageCipher(LocalSecrets({})),
        signatures=signatures or SshSignatures(),
        certificates=X509Reader(),
        tick=tick,
        load_key=lambda: SIGNING_KEY,
        find_signers=lambda _cluster: OWN_SIGNERS,
        clock=clock,
    )
