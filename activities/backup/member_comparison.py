"""Compare the members' data while a snapshot is read back, without making their clients wait.

A member that hashes its data serves nobody meanwhile, so only a small database is hashed. Otherwise the members are
asked for the hash that they noted during an earlier compaction.
"""

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from activities.cluster.queries import ask_all, try_asking
from activities.engine.services import Services
from activities.engine.step_context import StepContext
from quorate.backup.catalogue import Manifest
from quorate.backup.request import BackupRequest
from quorate.backup_runbooks.backup import BackupSource, BackupStepInput, StreamedSnapshot
from quorate.cluster.data_source import list_started_voters
from quorate.common.errors import Failed, NoAnswer, QuorateError
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.etcd.consistency_checks import (
    DIFFERS_TEXT,
    MemberAgreement,
    build_uncompared,
    choose_earlier_compaction,
    compare_with_first,
    has_hash_mismatch,
    may_remember_wrong_hash,
    remembers_hashes,
)
from quorate.etcd.members import EtcdTarget, HashKV
from quorate.etcd.routine_keys import KUBERNETES_KEY
from quorate.node.data.data_directory import build_cache_warm_up

COMPARE_S = 10.0  # for all members, so that a hash does not delay a backup
WARM_UP_BYTES_MIN = 32 << 20


def start_cache_warm_up(services: Services, request: BackupRequest, source: BackupSource, size_bytes: int) -> None:
    """Let the members that will hash their data read it into the page cache, and do not wait for that.

    A hash fetches each missing page by itself, so the member's clients would wait about twenty times as long.
    """
    if WARM_UP_BYTES_MIN <= size_bytes <= request.compare_bytes:
        command = build_cache_warm_up(f"{request.data_dir}/member/snap/db")
        nodes = {each.name: each for each in request.nodes if each.name in source.others}
        ask_all(nodes, lambda name: list(services.hosts.read(nodes[name], command)), within_s=0)


@dataclass(frozen=True)
class MemberComparison:
    services: Services
    step: StepContext[BackupStepInput]
    source: BackupSource
    snapshot: StreamedSnapshot

    def compare_members(self) -> MemberAgreement:
        """Compare the members that the choice names. A failure is a note, and prevents no backup."""
        found = self._compare_answering()
        voters = sum(not each.learner for each in self.source.members)
        is_partial = found.notes or len(self.source.others) + 1 < voters
        if is_partial and not found.findings and self._is_comparison_wanted:
            return replace(found, findings=self._recall_differences())
        return found

    @property
    def _is_comparison_wanted(self) -> bool:
        request = self.step.task.request
        return request.compares_remembered or self.snapshot.size_bytes <= request.compare_bytes

    def _compare_answering(self) -> MemberAgreement:
        request, size_bytes = self.step.task.request, self.snapshot.size_bytes
        if not self.source.others:
            return MemberAgreement()
        if size_bytes <= request.compare_bytes:
            return self._compare_by_scan()
        if request.compares_remembered:
            return self._compare_remembered()
        allowed = f"at most {request.compare_bytes >> 20} MiB are compared (backup.compare_mib)"
        return build_uncompared(f"{size_bytes >> 20} MiB, {allowed}")

    def _compare_by_scan(self) -> MemberAgreement:
        """Compare the other members with the snapshot, one at a time."""
        if (mine := self.snapshot.hash_kv) is None:
            return build_uncompared("the hash of the snapshot is unknown")
        source = self.source.target.name
        hashes: dict[str, HashKV | NoAnswer] = {source: mine}
        # For the revision of its last compaction, a member answers the hash from before that compaction.
        names = (source,) * (mine.revision == mine.compact_revision) + self.source.others
        limit_s = self.services.links.extend_wait(COMPARE_S, SURVEY_ROUND_TRIPS)
        deadline = self.step.start_deadline(limit_s)
        for name in names:
            self.step.tick(f"comparing {name}")
            hashes[name] = (
                NoAnswer(f"the time limit of {limit_s:.0f} s was reached")
                if deadline.is_over
                else try_asking(self._scan, name, mine.revision)
            )
        return compare_with_first(hashes)

    def _compare_remembered(self) -> MemberAgreement:
        if not remembers_hashes(self.source.version):
            return build_uncompared(f"etcd {self.source.version} remembers no hash, and a new one would block writes")
        if not (revision := self._find_earlier_compaction()):
            return build_uncompared("no compaction before the last one is known, and a new hash would block writes")
        names = (self.source.target.name, *self.source.others)
        hashes = ask_all(names, lambda name: self._recall_hash(name, revision))
        if has_hash_mismatch(hashes):
            return compare_with_first({name: try_asking(self._confirm_hash, name, hashes[name]) for name in names})
        return compare_with_first(hashes)

    def _recall_hash(self, name: str, revision: int) -> HashKV | NoAnswer:
        with self.services.etcds.at(self._get_target(name), self.step.ticket) as etcd:
            return etcd.recall_hash(revision) or NoAnswer(f"it remembers no hash of revision {revision}")

    def _confirm_hash(self, name: str, found: HashKV | NoAnswer) -> HashKV | NoAnswer:
        """Drop a hash that may be wrong. A member that remembers the compaction before it has not restarted since."""
        if isinstance(found, NoAnswer):
            return found
        with self.services.etcds.at(self._get_target(name), self.step.ticket) as etcd:
            version = etcd.look().version
            if not may_remember_wrong_hash(version) or etcd.recall_hash(found.compact_revision):
                return found
        return NoAnswer(f"it may have restarted during that compaction, and etcd {version} then notes a wrong hash")

    def _find_earlier_compaction(self) -> int:
        """Return the revision of a compaction before the last one; 0 if none is known."""
        if (last := self.snapshot.hash_kv.compact_revision if self.snapshot.hash_kv else 0) <= 0:
            return 0
        key, noted = KUBERNETES_KEY.encode(), b""
        try:
            with self.services.etcds.at(self.source.target, self.step.ticket) as etcd:
                noted = record.value if (record := etcd.read_records((key,), last).get(key)) else b""
        except QuorateError as error:
            if isinstance(error, Failed) and error.compacted:  # once more since the snapshot
                return last
        known = (each.hash_kv.compact_revision for each in self._earlier_backups if each.hash_kv)
        return choose_earlier_compaction(last, noted, known)

    def _recall_differences(self) -> tuple[str, ...]:
        """Repeat the differences of the previous backup. Only a complete comparison or another member ends them."""
        previous = self._earlier_backups[-1] if self._earlier_backups else None
        if previous is None or list_started_voters(previous.members) != list_started_voters(self.source.members):
            return ()
        # A stored manifest has a difference only as a sentence among its findings.
        return tuple(each for each in previous.findings if DIFFERS_TEXT in each)

    @cached_property
    def _earlier_backups(self) -> tuple[Manifest, ...]:
        request = self.step.task.request
        with suppress(QuorateError):
            store = self.services.stores.stores.at(request.store)
            index = self.services.read_backup_index(store, request.store, request.cluster)
            return tuple(each for each in index.manifests if each.cluster_id == self.source.cluster_id)
        return ()

    def _scan(self, name: str, revision: int) -> HashKV:
        with self.services.etcds.at(self._get_target(name), self.step.ticket) as etcd:
            return etcd.hash_kv(revision)

    def _get_target(self, name: str) -> EtcdTarget:
        return next(each for each in self.step.task.request.targets if each.name == name)
