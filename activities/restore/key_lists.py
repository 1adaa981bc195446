"""List the keys of a cluster before a restore, and compare them afterwards.

Without a quorum nothing is listed before: the former keys come from the kept data, after clients are in.

A failure here never fails the restore; it is described in the result.

Only names are saved, because the values would be a second copy of every Secret.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache
from itertools import islice

from activities.attempt import get_attempt
from activities.cluster.outage_survey import build_database_reader
from activities.cluster.queries import ask_all, try_asking
from activities.continuous.change_log import ChangeLog, open_change_log
from activities.continuous.fold_file import open_database_copy
from activities.engine.deadlines import start_deadline
from activities.engine.services import Services
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.restore.cluster_verification import read_member_states
from activities.streams.codecs import compress_zstd, decompress_zstd, decrypt_stream, encrypt_stream
from quorate.common.converge import Receipt
from quorate.common.errors import AlreadyThere, Corrupt, Failed, NoAnswer, QuorateError, Unreachable
from quorate.common.link import SURVEY_ROUND_TRIPS
from quorate.common.quantities import format_size
from quorate.continuous.changes import has_only_heartbeats
from quorate.continuous.fold_index import KEY_BUCKET, TICK_STEPS
from quorate.continuous.log_index import BACKUP_TIME_ERROR_S, Chain, LogIndex
from quorate.continuous.moment_survey import LATER_REVISIONS_MAX
from quorate.engine.record_layout import get_record_directory
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import KeyListing
from quorate.etcd.data_loss import LossAccount, account_loss
from quorate.etcd.database.bbolt import read_meta_page
from quorate.etcd.database.last_revision import START_BYTES, ReadAt, find_last_revision
from quorate.etcd.database.records import decode_record_name, read_key_traits
from quorate.etcd.database.tree_reader import TreeReader
from quorate.etcd.key_differences import (
    KEYS_MAX,
    LISTED_KEY_BYTES,
    PAGE_KEYS,
    KeyDifference,
    KeyRecord,
    compare_keys,
    encode_key_listing,
    limit_differences,
    parse_key_listing,
)
from quorate.etcd.members import EtcdStatus, EtcdTarget
from quorate.etcd.revision_clock import DENSE_SPAN_S, RevisionSample
from quorate.ports import EtcdClient
from quorate.remote.command import Command, Node
from quorate.restore.durations import USUAL_COMPRESSION

PAGE_BYTES = 16 << 20  # approximate size of the values that a member holds in memory for one page
LIST_S, LOG_S = 20.0, 15.0
KEYS_FILE = "keys-before.zst"


@dataclass(frozen=True)
class KeyListActivities:
    services: Services
    read_samples: Callable[[str, float], tuple[RevisionSample, ...]] = lambda _cluster, _since: ()

    @define_step("members.list")
    def before(self, step: ClusterStep) -> Facts | Receipt:
        """List the keys and store the list with the operation's record, so that any daemon can end the restore.

        The first list counts. Names of keys are sensitive, so the list is encrypted for the snapshot's recipients.
        """
        return self._report_failure(step, self._keep) if step.task.saves_keys else Receipt()

    @define_step("members.differ")
    def differ(self, step: ClusterStep) -> Facts:
        """Compare by kind with the restored keys, and account for the loss. Later writes do not count."""
        has_list = step.task.saves_keys or step.task.listed_revision
        return self._report_failure(step, self._compare_saved_list if has_list else self._compare_kept_data)

    def _report_failure(self, step: ClusterStep, work: Callable[[ClusterStep], Facts]) -> Facts:
        try:
            return work(step)
        except QuorateError as error:
            return KeyListing(unlisted=str(error)).encode()

    def _keep(self, step: ClusterStep) -> Facts:
        task = step.task
        target, seen = self._furthest(step)
        with self.services.etcds.at(target, step.ticket) as etcd:
            key_count = count_listable_keys(etcd, seen.revision)
            keys = self._list_keys(step, etcd, seen.revision, key_count)
            compressed = b"".join(compress_zstd(encode_key_listing(keys)))

        def store_list(services: Services) -> Facts:
            assert task.store, "a restore always has one"
            listed = encrypt_stream(services.cipher, iter((compressed,)), task.snapshot.recipients)
            try:
                services.stores.at(task.store, step.ticket).put(build_list_key(task), listed, step.tick)
            except AlreadyThere:
                return {}
            return KeyListing(listed=key_count, listed_at=seen.revision).encode()

        return self.services.store_or_defer(store_list)

    def _compare_saved_list(self, step: ClusterStep) -> Facts:
        saved = try_asking(self._read_saved_keys, step)
        # The newest key is only a lower bound: deletions and restores raise the revision and leave no key.
        listed_revision = (
            0 if isinstance(saved, NoAnswer) else step.task.listed_revision or max(saved.values(), default=0)
        )
        lost = self._read_lost_writes(step, listed_revision)
        loss = self._account_by_clock(step.task).narrow(lost.account)
        if isinstance(saved, NoAnswer):
            return KeyListing(loss=loss, unlisted=saved.reason).encode()
        saved |= lost.late_keys
        differences = try_asking(self._compare_keys, step, saved)
        if isinstance(differences, NoAnswer):
            return KeyListing(loss=loss, unlisted=differences.reason).encode()
        return KeyListing(loss=loss, differs=differences, listed_at=lost.last_revision).encode()

    def _compare_kept_data(self, step: ClusterStep) -> Facts:
        task = step.task
        newest = try_asking(find_newest_database, self.services, task)
        kept_revision = 0 if isinstance(newest, NoAnswer) else (newest or task.snapshot).revision
        lost = self._read_lost_writes(step, kept_revision)
        loss = self._account_by_clock(task).narrow(lost.account)
        if isinstance(newest, NoAnswer):
            return KeyListing(loss=loss, unlisted=newest.reason).encode()
        compared_revision = max(kept_revision, lost.last_revision)

        def compare_kept_keys() -> tuple[KeyDifference, ...]:
            if compared_revision < task.snapshot.revision:  # newer keys would count as older ones
                raise Failed(
                    f"the newest kept database that can be read ends at revision {kept_revision}, "
                    f"before the restored revision {task.snapshot.revision}"
                )
            if newest:
                former = read_kept_keys(self.services, task, newest)
                former |= lost.late_keys
                return self._compare_keys(step, former)
            return self._compare_keys(step, lost.late_keys, is_partial=True) if lost.late_keys else ()

        differences = try_asking(compare_kept_keys)
        if isinstance(differences, NoAnswer):
            return KeyListing(loss=loss, unlisted=differences.reason).encode()
        return KeyListing(loss=loss, differs=differences, listed_at=compared_revision).encode()

    def _read_lost_writes(self, step: ClusterStep, listed_revision: int) -> LostWrites:
        """Read the change log. If it is slow or damaged, the bounds of the loss only stay wider."""
        task = step.task
        assert task.store, "a restore always has one"
        log = open_change_log(self.services, task.store, task.cluster, task.snapshot.identities, step.ticket)
        log = replace(log, store=self.services.stores.stores.at(task.store))  # a late read must not follow the seal
        limit_s = self.services.links.extend_wait(LOG_S, SURVEY_ROUND_TRIPS)
        found = [LostWrites()]
        ask_all(("log",), lambda _: found.extend(read_lost_writes(log, task, listed_revision)), limit_s)
        return found[-1]

    def _account_by_clock(self, task: ClusterStepInput) -> LossAccount:
        """Take the last write from the revision clock, and for a member's data also the first lost one."""
        snapshot, now = task.snapshot, self.services.clock.time()
        samples = try_asking(self.read_samples, task.cluster, now - DENSE_SPAN_S)
        if isinstance(samples, NoAnswer):
            return LossAccount(0.0)
        account = account_loss(samples, snapshot.cluster_id, snapshot.revision, 0.0, now)
        return LossAccount(
            account.began_after if task.source else 0.0, ended_after=account.ended_after, revisions=account.revisions
        )

    def _read_saved_keys(self, step: ClusterStep) -> dict[str, int]:
        task = step.task
        assert task.store, "a restore always has one"
        snapshot, stored = task.snapshot, self.services.stores.at(task.store, step.ticket).get(build_list_key(task))
        clear = decrypt_stream(
            self.services.cipher, stored, snapshot.recipients, snapshot.identities, build_list_key(task)
        )
        return parse_key_listing(b"".join(decompress_zstd(clear, build_list_key(task))))

    def _compare_keys(
        self, step: ClusterStep, former: dict[str, int], *, is_partial: bool = False
    ) -> tuple[KeyDifference, ...]:
        """Compare with the former keys, of which the deleted ones have revision 0. Equal keys leave the memory.

        With `is_partial`, the keys that `former` does not name are unchanged.
        """
        task = step.task
        changed = {}
        with self.services.etcds.at(task.shares[0].target, step.ticket) as etcd:
            revision = 0 if task.mark else min(task.snapshot.revision + task.bump, etcd.linearizable_revision())
            for each in self._list_keys(step, etcd, revision, count_listable_keys(etcd, revision)):
                if former.get(each.name) == each.revision:
                    del former[each.name]
                elif each.name in former or not is_partial:
                    changed[each.name] = each.revision
        return limit_differences(compare_keys({name: last for name, last in former.items() if last}, changed))

    def _furthest(self, step: ClusterStep) -> tuple[EtcdTarget, EtcdStatus]:
        """Return the member with the highest revision. Unreachable quotes all members if none answers."""
        seen = read_member_states(self.services.etcds, step.task.shares, step.ticket)
        answers = [(node_plan.target, each) for node_plan, each in seen if isinstance(each, EtcdStatus)]
        if not answers:
            errors = "; ".join(str(error) for _, error in seen)
            raise Unreachable(f"no member answered before the restore: {errors}")
        return max(answers, key=lambda each: each[1].revision)

    def _list_keys(self, step: ClusterStep, etcd: EtcdClient, revision: int, key_count: int) -> Iterator[KeyRecord]:
        limit_s = self.services.links.extend_wait(LIST_S, SURVEY_ROUND_TRIPS)
        listed_count, limit = 0, self.services.clock.monotonic() + limit_s
        # Before 3.7, etcd loads the values of a whole page, although it sends only the keys.
        page_keys = choose_page_keys(key_count, etcd.look().db_in_use_bytes)
        began = get_attempt().read_clock()
        for page in etcd.key_pages(revision, page_keys):
            yield from page
            listed_count += len(page)
            # The limit of the attempt would fail the restore, and the one below only leaves the keys unlisted.
            get_attempt().note_position("keys", listed_count * LISTED_KEY_BYTES, began)
            limit += self.services.links.extend_wait(0.0)  # each page is a request of its own
            step.tick(f"{listed_count} keys listed")
            if listed_count > KEYS_MAX:
                raise Failed(f"more than {KEYS_MAX} keys are not listed")
            if self.services.clock.monotonic() > limit:
                raise Failed(f"{listed_count} keys took longer than {limit_s:.0f} s to list")


def count_listable_keys(etcd: EtcdClient, revision: int) -> int:
    if (key_count := etcd.count("", revision)) > KEYS_MAX:
        raise Failed(f"more than {KEYS_MAX} keys are not listed")
    return key_count


def build_list_key(task: ClusterStepInput) -> str:
    suffix = ".age" if task.snapshot.recipients else ""
    return f"{get_record_directory(task.cluster, task.operation)}/{KEYS_FILE}{suffix}"


def choose_page_keys(keys: int, size_bytes: int) -> int:
    """Choose the page size by the memory that a member can spare."""
    return max(16, min(PAGE_KEYS, PAGE_BYTES * keys // max(1, size_bytes)))


# Read the names of the former keys from a database that a restore has kept on a node. The file is only read.

SEARCH_S = 10.0  # to read the last revision of every kept database
TRANSFER_S = 10.0  # a transfer that is expected to take longer is not begun: the next backup needs the link
READ_S = 30.0  # for the transfer and the reading of its records together


@dataclass(frozen=True, slots=True)
class KeptDatabase:
    """A kept database. Its revision can be lower than that of its log, if its member was killed."""

    node: Node
    path: str
    revision: int
    size_bytes: int


def find_newest_database(services: Services, task: ClusterStepInput) -> KeptDatabase | None:
    """Find the kept database with the highest revision; None if the restored member's own data is the newest."""
    source = task.source.member if task.source and not task.source.operation else ""

    def inspect_database(name: str) -> KeptDatabase:
        node_plan = task.get_node_plan(name)
        kept = node_plan.get_data_dir(task.operation).kept
        path = f"{kept}/snap/db" if node_plan.mounted else f"{kept}/member/snap/db"
        read = cache(build_database_reader(services.hosts.hosts, node_plan.node, path))
        size_bytes = read_meta_page(read(0, START_BYTES)).db_bytes
        return KeptDatabase(node_plan.node, path, find_last_revision(read).revision, size_bytes)

    names = (each.member for each in task.shares if each.data_inode and each.member != source)
    answers = ask_all(names, inspect_database, services.links.extend_wait(SEARCH_S, SURVEY_ROUND_TRIPS))
    readable = (each for each in answers.values() if isinstance(each, KeptDatabase))
    newest = max(readable, key=lambda each: each.revision, default=None)
    if source:
        return newest if newest and newest.revision > task.snapshot.revision else None
    if newest is None:
        errors = "; ".join(f"{name}: {each.reason}" for name, each in answers.items() if isinstance(each, NoAnswer))
        raise Failed(
            f"no kept database can be read: {errors}" if errors else "no node had a database to compare with"
        )
    return newest


def read_kept_keys(services: Services, task: ClusterStepInput, database: KeptDatabase) -> dict[str, int]:
    """Return the revision of each key's last write. The database is copied into an encrypted temporary file."""
    node, snapshot = database.node, task.snapshot
    subject = f"the kept database of {node.name} ({format_size(database.size_bytes)})"
    link = services.links.get_link(node.host)
    compression = snapshot.stored_bytes / snapshot.size_bytes if snapshot.stored_bytes else USUAL_COMPRESSION
    sent_bytes = database.size_bytes * (compression if link.is_slower_than_gzip else 1)
    if (transfer_s := link.compute_transfer_s(sent_bytes)) > TRANSFER_S:
        raise Failed(f"{subject} was not read, because it would occupy the link for {transfer_s:.0f} s")
    deadline = start_deadline(services.clock, READ_S)

    def note_progress() -> None:
        services.tick(f"reading {subject}")
        if deadline.is_over:
            raise Failed(f"{subject} took longer than {READ_S:.0f} s to read")

    def fetch_database() -> Iterator[bytes]:
        for chunk in services.hosts.read(
            node, Command(("cat", "--", database.path), prints_much=True, is_secret=True)
        ):
            note_progress()
            yield chunk

    try:
        with open_database_copy(fetch_database(), services.fold_directory, services.tick) as copy:
            return list_key_revisions(copy.read, note_progress)
    except Corrupt as error:
        raise Corrupt(f"{subject} is damaged: {error}") from error


def list_key_revisions(read: ReadAt, note_progress: Callable[[], None]) -> dict[str, int]:
    reader, revisions = TreeReader(read), dict[str, int]()
    began = get_attempt().read_clock()
    for count, leaf in enumerate(reader.read_leaves(reader.read_buckets()[KEY_BUCKET])):
        if not count % TICK_STEPS:
            # The limit of the attempt would fail the restore, and that of `note_progress` does not.
            get_attempt().note_position("kept keys", count * reader.meta.page_bytes, began)
            note_progress()
        for name, record, _ in leaf:
            if not record:  # it has raised the revision in an earlier restore
                continue
            revision, _, is_tombstone = decode_record_name(name)
            key = read_key_traits(record)[0].decode(errors="backslashreplace")
            if is_tombstone:
                revisions.pop(key, None)
            else:
                revisions[key] = revision
        if len(revisions) > KEYS_MAX:
            raise Failed(f"more than {KEYS_MAX} keys are not listed")
    return revisions


# Read from the change log which writes a restore has taken back, up to the stop of etcd.


@dataclass(frozen=True, slots=True)
class LostWrites:
    account: LossAccount = field(default_factory=lambda: LossAccount(0.0))
    late_keys: dict[str, int] = field(default_factory=dict)  # the last revision of each; 0 after a deletion
    last_revision: int = 0  # up to which `late_keys` complete the former keys


def read_lost_writes(log: ChangeLog, task: ClusterStepInput, listed_revision: int) -> Iterator[LostWrites]:
    """Bound the loss, and then add the keys that were written after `listed_revision`.

    The bounds come first, so that a caller has them even if the keys take too long.
    """
    index = log.read_index()
    chain = find_source_chain(index, task)
    if chain is None:
        return
    account = account_chain_loss(log, index, chain, task.snapshot.revision)
    yield LostWrites(account)
    later_chains = index.chains[index.chains.index(chain) + 1 :]
    was_replaced = any(each.base_revision < task.lowest_revision for each in later_chains)
    if was_replaced or not chain.base_revision <= listed_revision < chain.last_revision:
        return
    late_keys = {
        change.key.decode(errors="backslashreplace"): 0 if change.is_deletion else each.revision
        for each in log.read_transactions(chain.id, after=listed_revision, index=index)
        for change in each.changes
    }
    yield LostWrites(account, late_keys, chain.last_revision)


def find_source_chain(index: LogIndex, task: ClusterStepInput) -> Chain | None:
    """Find the chain of the restored data. A later one with the same revisions is that of a wiped cluster."""
    if task.moment and task.moment.moment.chain:
        return index.find_chain(task.moment.moment.chain)
    snapshot = task.snapshot
    if not index.chains or (task.source and task.source.operation):  # kept data is older than its snapshot
        return None
    taken_at = datetime.fromisoformat(snapshot.created_at).timestamp() + BACKUP_TIME_ERROR_S
    own = (
        each
        for each in reversed(index.chains)
        if each.cluster_id == snapshot.cluster_id
        and (each.beginning.at <= taken_at or snapshot.id in each.named_backups)
    )
    return next((each for each in own if each.base_revision <= snapshot.revision <= each.last_revision), None)


def account_chain_loss(log: ChangeLog, index: LogIndex, chain: Chain, revision: int) -> LossAccount:
    if not chain.cover:
        return LossAccount(0.0)
    (last,) = log.read_transactions(chain.id, after=chain.last_revision - 1, index=index)
    account = LossAccount(last.not_before, ended_after=last.not_before, revisions=last.revision - revision)
    for each in islice(log.read_transactions(chain.id, after=revision, index=index), LATER_REVISIONS_MAX):
        account = replace(account, began_after=each.not_before)
        if not has_only_heartbeats(each.changes):
            return replace(account, began_before=each.not_after)
    return account
