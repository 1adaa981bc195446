"""Measure a snapshot's revision on the members while the snapshot is read back."""

from dataclasses import dataclass

from activities.attempt import AttemptThreads
from activities.backup.key_counts import count_keys
from activities.cluster.queries import try_asking
from activities.engine.services import Services
from quorate.converge import Heartbeat
from quorate.errors import NoAnswer, QuorateError
from quorate.etcd.hash_comparison import MemberAgreement, compare_member_hashes
from quorate.etcd.members import HashKV
from quorate.link import SURVEY_ROUND_TRIPS
from quorate.ports import EtcdClient
from quorate.remote.command import Ticket
from quorate.runbooks.backup import (
    KUBERNETES_PREFIX,
    BackupStepInput,
    SnapshotMeasurements,
    StreamedSnapshot,
)

COMPARE_S = 10.0  # for all members, so that a hash does not delay a backup


@dataclass(frozen=True, slots=True)
class RevisionMeasurement:
    services: Services

    def of(
        self, task: BackupStepInput, ticket: Ticket, put: StreamedSnapshot, tick: Heartbeat
    ) -> SnapshotMeasurements:
        """Count keys and compare hashes at the snapshot's revision. A failure is a finding, and prevents no backup.

        Keys are read from the source while the other members compute their hashes, one at a time.
        """
        choice = task.choice
        assert choice is not None, "measured before it was chosen"
        try:
            with self.services.etcds.at(choice.target, ticket) as etcd, AttemptThreads(1, "compare") as pool:
                keys, hash_kv, found = measure_revision(etcd, put.revision)
                comparing = pool.submit(MemberHashReader(self.services).of, task, ticket, put, hash_kv, tick)
                link = self.services.links.find_farthest(each.host for each in task.request.nodes)
                counted = count_keys(
                    etcd, put.revision, keys.get("", 0), put.size_bytes, self.services.clock, tick, link=link
                )
                alike = comparing.result()
        except QuorateError as error:
            return SnapshotMeasurements(findings=(format_unmeasured(put.revision, error),))
        return SnapshotMeasurements(
            keys=keys,
            hash_kv=hash_kv,
            live=counted.live,
            findings=(*found, *alike.findings),
            notes=(*alike.notes, *counted.notes),
        )


def measure_revision(etcd: EtcdClient, revision: int) -> tuple[dict[str, int], HashKV | None, tuple[str, ...]]:
    """Measure one member. There is no result if the cluster compacts the revision before."""
    keys: dict[str, int] = {}
    hash_kv = None
    try:
        keys = {prefix: etcd.count(prefix, revision) for prefix in ("", KUBERNETES_PREFIX)}
        hash_kv = etcd.hash_kv(revision)
    except QuorateError as error:
        return keys, hash_kv, (format_unmeasured(revision, error),)
    return keys, hash_kv, ()


def format_unmeasured(revision: int, error: QuorateError) -> str:
    return f"some measurements at revision {revision} failed: {error}"


@dataclass(frozen=True, slots=True)
class MemberHashReader:
    services: Services

    def of(
        self, task: BackupStepInput, ticket: Ticket, put: StreamedSnapshot, mine: HashKV | None, tick: Heartbeat
    ) -> MemberAgreement:
        """Compare the members that the choice names with the source, at the revision of its snapshot."""
        choice, most_bytes = task.choice, task.request.compare_bytes
        if not choice or not choice.others or mine is None:
            return MemberAgreement()
        if put.size_bytes > most_bytes:
            allowed = f"at most {most_bytes >> 20} MiB are compared (backup.compare_mib)"
            return MemberAgreement(notes=(f"the members were not compared: {put.size_bytes >> 20} MiB, {allowed}",))
        said: dict[str, HashKV | NoAnswer] = {}
        limit_s = self.services.links.extend_wait(COMPARE_S, SURVEY_ROUND_TRIPS)
        limit = self.services.clock.monotonic() + limit_s
        for name in choice.others:
            tick(f"comparing {name}")
            late = self.services.clock.monotonic() > limit
            said[name] = (
                NoAnswer(f"the time limit of {limit_s:.0f} s was reached")
                if late
                else try_asking(self._hash, task, ticket, name, put.revision)
            )
        return compare_member_hashes(choice.target.name, mine, said)

    def _hash(self, task: BackupStepInput, ticket: Ticket, name: str, revision: int) -> HashKV:
        target = next(each for each in task.request.targets if each.name == name)
        with self.services.etcds.at(target, ticket) as etcd:
            return etcd.hash_kv(revision)
