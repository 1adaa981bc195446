"""Write a large Kubernetes cluster into any etcd, with the history that such a cluster has.

The result has exactly the wanted number of keys. Its Events have leases. Deleted applications and former versions
have left free pages, etcd has compacted twice, and there are changes and deletions after the last compaction.
Only renewals of Leases and the last changes have a revision each. Other records are written 128 at a time.
"""

from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import chain, cycle, islice
from typing import TYPE_CHECKING, Any

from deploy.lab.etcd_grpc import GrpcCaller
from deploy.lab.etcd_messages import create_message
from deploy.lab.kubernetes_records import RECORDS_AN_APPLICATION, Application, Record

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from deploy.lab.https import Identity

REGISTRY = "/registry/"
RECORDS_A_REQUEST = 128  # etcd's limit for a transaction
WRITERS = 4
EVENTS_A_LEASE = 1000  # as an API server attaches them
EVENT_TTL_S = 24 * 3600  # longer than any measurement, so that the number of keys stays
TIMEOUT_S = 600  # a compaction reads the whole database
DELETED_EVERY, CHANGED_EVERY, RECENT_EVERY = 40, 20, 200  # applications
# Renewals of Leases push the large transactions out of raft's log, which etcd keeps in memory and reads at its start.
RECORDS_A_RENEWAL, RENEWALS_MAX = 25, 16_000
FIRST_DELETED = 500_000  # the numbers of applications that are deleted again


def write_cluster(
    url: str, records: int, *, identity: Identity | None = None, prefix: str = REGISTRY, seed: int = 1
) -> None:
    """Write `records` keys under the prefix. The same seed gives the same keys and values."""
    writer = Writer(url, identity, prefix)
    applications = range(-(-records // RECORDS_AN_APPLICATION))
    deleted: list[Record] = []

    def list_records(number: int, version: int = 0) -> Iterator[Record]:
        return islice(Application(seed, number, version).list_records(), records - number * RECORDS_AN_APPLICATION)

    def list_changes(every: int, version: int) -> Iterator[Record]:
        changed = chain.from_iterable(list_records(number, version) for number in applications[::every])
        return (each for each in changed if each.key.startswith(("pods/", "leases/")))

    def list_first_versions(numbers: range) -> Iterator[Record]:
        for number in numbers:
            yield from list_records(number)
            if number % DELETED_EVERY == 0:
                for each in Application(seed, FIRST_DELETED + number).list_records():
                    deleted.append(Record(each.key, b""))
                    yield each

    try:
        writer.write(list_first_versions(applications[:1]))
        writer.compact()
        writer.write(list_first_versions(applications[1:]))
        leases = [
            each for number in applications[:10] for each in list_records(number) if each.key.startswith("leases/")
        ]
        writer.write(islice(cycle(leases), min(records // RECORDS_A_RENEWAL, RENEWALS_MAX)), 1)
        writer.write(list_changes(CHANGED_EVERY, 1))
        writer.write(deleted)
        writer.compact()
        writer.write(list_changes(RECENT_EVERY, 2), 1)
        pod = next(each for each in Application(seed, 0).list_records() if each.key.startswith("pods/"))
        for value in (pod.value, b""):
            writer.write([Record(f"{pod.key}-evicted", value)])
    finally:
        writer.caller.close()


class Writer:
    """Writes records through one member. A record without a value deletes its key."""

    def __init__(self, url: str, identity: Identity | None, prefix: str) -> None:
        self.caller, self.prefix = GrpcCaller(url, identity, TIMEOUT_S), prefix
        self.events = self.lease = 0
        self.read_revision()  # connects, before threads share the caller

    def write(self, records: Iterable[Record], records_a_request: int = RECORDS_A_REQUEST) -> None:
        """Send several requests at once, and return when all have been answered."""
        remaining, pending = iter(records), deque[Future[Any]]()
        with ThreadPoolExecutor(WRITERS) as pool:
            while batch := list(islice(remaining, records_a_request)):
                pending.append(pool.submit(self.caller.send, "KV", "Txn", self.build_request(batch)))
                if len(pending) > WRITERS:
                    pending.popleft().result()
            for each in pending:
                each.result()

    def build_request(self, records: list[Record]) -> Any:
        request: Any = create_message("TxnRequest")
        for each in records:
            key = f"{self.prefix}{each.key}".encode()
            if each.value:
                put = request.success.add().request_put
                put.key, put.value, put.lease = key, each.value, self.take_lease() if each.is_event else 0
            else:
                request.success.add().request_delete_range.key = key
        return request

    def take_lease(self) -> int:
        if self.events % EVENTS_A_LEASE == 0:
            self.lease = int(self.caller.call("POST", "/v3/lease/grant", {"TTL": EVENT_TTL_S})["ID"])
        self.events += 1
        return self.lease

    def read_revision(self) -> str:
        return str(self.caller.call("POST", "/v3/kv/range", {"key": "AA=="})["header"]["revision"])

    def compact(self) -> None:
        self.caller.call("POST", "/v3/kv/compaction", {"revision": self.read_revision(), "physical": True})
