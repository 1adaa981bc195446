"""The upkeep merges, copies and shortens a change log, and neither it nor a prune takes away a kept moment."""

import time
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from activities.backup.backup_removal import PruneActivities
from activities.continuous import log_upkeep
from activities.continuous.change_log import ChangeLog
from activities.continuous.log_upkeep import TIDY_EVERY_S, LogUpkeep, UpkeepResult
from activities.engine.store_wrappers import StoreWrapper
from deploy.lab import s3 as lab_s3
from deploy.lab.binaries import VERSITYGW, make_recipe
from quorate.backup.catalogue import BackupIndex, load_backup_index
from quorate.backup_runbooks.prune import PruneRequest
from quorate.common.converge import Heartbeat
from quorate.common.errors import BadInput, Denied, Unreachable
from quorate.continuous import pacing
from quorate.continuous.changes import Transaction
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import LOG_FOLDER, LogPosition, SegmentName, compute_first_hash
from quorate.inventory.backup_policy import Lock, Retention
from quorate.inventory.stores import Store
from quorate.ports import ObjectStore, StoredObject
from tests.fakes.store import MemoryStore, MemoryStores
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.s3_stores import open_s3_store
from tests.support.backup.signing import FOREIGN_KEY
from tests.support.clock import ManualClock
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log
from tests.support.daemon.edited_inventory import format_inventory
from tests.support.journal import MemoryJournal
from tests.support.services import memory_services
from worker.inventory_file import load_settings
from worker.runtime.wiring import Wiring

HOUR_S, WEEK_S = 3600.0, 7 * 86400.0
START = BACKUP_TIME.timestamp()  # 10:45
NOW = START + 4 * HOUR_S + 60
# One write in ten minutes for four hours, and a backup each hour.
TRANSACTIONS = make_transactions(100, 24, start=START - 1, every_s=600)
BACKUPS = [prod_manifest(minutes=60 * hour, revision=100 + 6 * hour) for hour in range(5)]
SMALL = [(revision, revision) for revision in range(101, 125)]
MERGED = [(101, 101), (102, 107), (108, 113), *SMALL[13:]]


@dataclass
class KeepingStore(MemoryStore):
    def remove(self, key: str) -> None:
        raise Denied(f"remove {key}: access denied")


@dataclass(frozen=True)
class CountingStore(StoreWrapper):
    """Counts requests as S3 needs them: a page has 1,000 names, and a removal lists the versions first."""

    requests: list[int] = field(default_factory=list)

    def put(self, key: str, chunks: Iterable[bytes], tick: Heartbeat) -> StoredObject:
        self.requests.append(1)
        return self.store.put(key, chunks, tick)

    def get(self, key: str) -> Iterator[bytes]:
        self.requests.append(1)
        return self.store.get(key)

    def ls(self, prefix: str, *, skip: str = "") -> tuple[StoredObject, ...]:
        listing = self.store.ls(prefix, skip=skip)
        self.requests.append(1 + len(listing) // 1000)
        return listing

    def remove(self, key: str) -> None:
        self.requests.append(2)
        self.store.remove(key)

    def remove_many(self, keys: Collection[str]) -> None:
        self.requests.append(2)
        self.store.remove_many(keys)


def build_log(store: MemoryStore | None = None, key: AgeKeyFile | None = None) -> ChangeLog:
    store = store or MemoryStore()
    store.objects |= store_with(*BACKUPS).objects
    log = build_change_log(store, "prod", key)
    write_log(log, BACKUPS[0], TRANSACTIONS, per_segment=1)
    return log


def maintain(log: ChangeLog, *, keep_s: float = WEEK_S, now: float = NOW, **copies: ChangeLog) -> UpkeepResult:
    return LogUpkeep().maintain_log(log, copies, keep_s=keep_s, now=now)


def list_spans(log: ChangeLog) -> list[tuple[int, int]]:
    return [(each.first, each.last) for chain in log.read_index().chains for each in chain.segments]


def read_log(log: ChangeLog, after: int = 100) -> list[Transaction]:
    return list(log.read_transactions(log.read_index().chains[0].id, after=after))


def list_kept_backups(log: ChangeLog, folder: Path, keep_s: float) -> dict[int, tuple[str, ...]]:
    """By revision, why a prune that would otherwise leave one backup keeps it."""
    assert isinstance(log.store, MemoryStore)
    services = memory_services(lambda _: MemoryJournal(), stores=MemoryStores(log.store), clock=ManualClock(NOW))
    policy = Retention(last=1, min_verified=1)
    request = PruneRequest("prune-1", "prod", Store(directory="/backups"), "ada", policy, keep_s=keep_s)
    rows, strays, _ = PruneActivities(services, folder).look(log.store, request)
    assert strays == ()
    return {row.manifest.revision: row.stays for row in rows if row.stays}


def test_hours_that_ended_an_hour_ago_are_merged_and_keep_their_moments(tmp_path: Path) -> None:
    log = build_log(key=AgeKeyFile(tmp_path))
    before = log.resolve_moment(MomentChoice(time=START + 2000))
    assert maintain(log) == UpkeepResult(merged=12, removed=12)
    assert (list_spans(log), read_log(log)) == (MERGED, TRANSACTIONS)
    assert log.resolve_moment(MomentChoice(time=START + 2000)) == before
    assert maintain(log) == UpkeepResult()


def test_idle_cluster_with_a_week_of_log_costs_under_two_requests_a_minute() -> None:
    """Each hour has 60 segments of heartbeats, a backup that releases an hour, and the follower's own listing."""
    week_minutes, minutes, store = 7 * 24 * 60, 120, MemoryStore()
    backups = [prod_manifest(minutes=each, revision=100 + each) for each in range(0, week_minutes + minutes + 1, 60)]
    store.objects |= store_with(*backups[:-2]).objects
    counted = CountingStore(store)

    def read_backup_index(_: ObjectStore, cluster: str) -> BackupIndex:
        counted.ls(f"{cluster}/")  # the daemon has the manifests in its cache
        return load_backup_index(store, cluster)

    log, upkeep = replace(build_change_log(counted, "prod"), read_backup_index=read_backup_index), LogUpkeep()
    chain = write_log(log, backups[0], ()).chain

    def store_heartbeats(minute: int) -> None:
        end_ms = int(START + 60 * minute) * 1000
        name = SegmentName("prod", chain, 100 + minute, 100 + minute, end_ms - 59_000, end_ms - 1000)
        log.store.put(name.key, [b"never read"], lambda _: None)

    for minute in range(1, week_minutes + 1):
        store_heartbeats(minute)
    counted.requests.clear()
    results = []
    for minute in range(week_minutes + 1, week_minutes + minutes + 1):
        store_heartbeats(minute)
        if minute % 60 == 1:
            store.objects |= store_with(backups[minute // 60 + 1]).objects
            assert log.read_index().list_ranges(log.read_backups())
        results.append(upkeep.maintain_log(log, {}, keep_s=WEEK_S, now=START + 60 * minute + 3600))
    assert (sum(each.removed for each in results), {each.findings for each in results}) == (minutes, {()})
    assert 1 < sum(counted.requests) / minutes < 1.6


def test_merging_waits_for_its_own_interval() -> None:
    log, upkeep = build_log(), LogUpkeep()
    due = START + 2.25 * HOUR_S
    merged = [
        upkeep.maintain_log(log, {}, keep_s=WEEK_S, now=now).merged for now in (due - 1, due, due + TIDY_EVERY_S)
    ]
    assert merged == [0, 0, 12]


@pytest.mark.parametrize("change", ["no identities", "no recipients", "other recipient"])
def test_nothing_is_merged_without_the_keys(tmp_path: Path, change: str) -> None:
    log = build_log(key=AgeKeyFile(tmp_path))
    changed = {
        "no identities": replace(log, identities=()),
        "no recipients": replace(log, recipients=()),
        "other recipient": replace(log, recipients=(AgeKeyFile(tmp_path, "other.key").recipient,)),
    }
    assert (maintain(changed[change]), list_spans(log)) == (UpkeepResult(), SMALL)


def test_log_of_another_signer_is_reported_and_not_merged(tmp_path: Path) -> None:
    log = build_log(key=AgeKeyFile(tmp_path))
    result = maintain(replace(log, signers=replace(log.signers, own=FOREIGN_KEY.public_key)))
    assert (replace(result, findings=()), list_spans(log)) == (UpkeepResult(), SMALL)
    assert "not listed in `trust`" in result.findings[0]


def test_nothing_is_merged_or_reported_without_the_right_to_delete() -> None:
    log = build_log(KeepingStore())
    assert (maintain(log, keep_s=HOUR_S), maintain(log), list_spans(log)) == (UpkeepResult(), UpkeepResult(), SMALL)


def test_store_that_refuses_deletes_is_listed_more_rarely_as_it_grows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pacing, "SEGMENTS_AN_HOUR", len(SMALL) // 8)
    monkeypatch.setattr(log_upkeep, "PILE_OBJECTS", 10)
    log, upkeep = build_log(KeepingStore()), LogUpkeep()
    log, busy_hours = replace(log, store=(counted := CountingStore(log.store))), []
    for hour in range(17):
        counted.requests.clear()
        (finding,) = upkeep.maintain_log(log, {}, keep_s=HOUR_S, now=NOW + hour * HOUR_S).findings
        busy_hours += [hour] if counted.requests else []
    assert busy_hours == [0, 8, 16]
    assert "let a rule of the bucket remove them" in finding


def test_small_segments_stay_until_the_merged_one_was_read_back() -> None:
    log = build_log(store := MemoryStore())
    small = set(store.objects)
    store.gives_back = lambda key, data: data if key in small else data[:-1]
    result = maintain(log)
    assert (result.removed, read_log(log)) == (0, TRANSACTIONS)
    assert "a merged segment is unusable" in result.findings[0]
    store.gives_back = lambda key, data: data
    assert (maintain(log).removed, list_spans(log)) == (12, MERGED)


def test_segment_of_a_stranger_replaces_none_even_without_trust() -> None:
    log = build_log()
    chain = log.read_index().chains[0]
    start = LogPosition(chain.id, chain.cluster_id, 100, compute_first_hash(chain.id))
    append_log(replace(log, load_key=lambda: FOREIGN_KEY), start, TRANSACTIONS)
    assert (maintain(log).removed, set(list_spans(log))) == (0, {(101, 124), *SMALL})


def test_daemon_maintains_the_stores_of_its_inventory(tmp_path: Path) -> None:
    key = AgeKeyFile(tmp_path)
    backup = {"continuous": True, "recipients": [key.recipient], "identities": [key.reference]}
    stores = {name: {"directory": str(tmp_path / name)} for name in ("here", "second")}
    inventory = format_inventory({"state_dir": str(tmp_path / "state"), "stores": stores}, "prod", backup=backup)
    (tmp_path / "quorate.yaml").write_text(inventory)
    wiring = Wiring(load_settings(tmp_path / "quorate.yaml"), "daemon")
    written = make_transactions(100, 24, start=time.time() - 4 * HOUR_S, every_s=600)
    write_log(wiring.open_change_log("prod"), BACKUPS[0], written, per_segment=1)
    result, copy = wiring.maintain_change_log("prod"), wiring.open_change_log("prod", "second")
    assert (result.findings, result.merged > 10, read_log(copy)) == ((), True, written)
    assert list_spans(copy) == list_spans(wiring.open_change_log("prod"))


def test_damaged_segment_is_reported_and_other_hours_are_merged() -> None:
    log = build_log(store := MemoryStore())
    store.objects[log.read_index().chains[0].segments[3].key] = b"damaged"
    (finding,) = maintain(log).findings
    assert "gap from revision 104 to 104" in finding
    assert list_spans(log) == [*SMALL[:7], *MERGED[2:]]


def test_damaged_segment_before_a_backup_is_reported_by_one_run_only() -> None:
    log, upkeep = build_log(store := MemoryStore()), LogUpkeep()
    store.objects[log.read_index().chains[0].segments[3].key] = b"damaged"
    runs = (upkeep.maintain_log(log, {}, keep_s=WEEK_S, now=NOW + each) for each in (0, 1000))
    assert [len(each.findings) for each in runs] == [1, 0]


def test_revision_between_a_gap_and_the_next_backup_is_refused_with_that_reason() -> None:
    log = build_log(store := MemoryStore())
    del store.objects[log.read_index().chains[0].segments[3].key]
    with pytest.raises(BadInput, match="After a gap, moments begin with the next full backup"):
        log.resolve_moment(MomentChoice(revision=105))


def test_keep_leaves_the_backup_and_the_segments_of_the_oldest_kept_moment(tmp_path: Path) -> None:
    log, keep_s = build_log(), 1.5 * HOUR_S
    kept = list_kept_backups(log, tmp_path, keep_s)
    assert sorted(kept) == [112, 118, 124]
    assert kept[112] == ("the change log needs it for the moments of the last 1.5 h (backup.continuous.keep)",)
    assert (maintain(log, keep_s=keep_s).findings, list_spans(log)) == ((), SMALL[12:])
    assert (read_log(log, 112), log.read_index().list_gaps()) == (TRANSACTIONS[12:], ())
    assert log.resolve_moment(MomentChoice(time=NOW - 60 - keep_s)).manifest == BACKUPS[2]
    with pytest.raises(BadInput, match=r"nearest that can be restored: .*revision 112"):
        log.resolve_moment(MomentChoice(revision=110))


def test_prune_without_continuous_backup_keeps_no_backup_for_the_log(tmp_path: Path) -> None:
    assert list(list_kept_backups(build_log(), tmp_path, 0)) == [124]


def test_quarantine_releases_no_backup(tmp_path: Path) -> None:
    log = build_log()
    log.quarantine(log.read_index().chains[0].id, first=101, last=124, now=NOW, reason="a key differs")
    assert sorted(list_kept_backups(log, tmp_path, WEEK_S)) == [100, 106, 112, 118, 124]


def test_cluster_without_writes_keeps_one_backup_for_all_its_moments(tmp_path: Path) -> None:
    backups = [prod_manifest(minutes=60 * hour) for hour in range(5)]
    log = build_change_log(store_with(*backups), "prod")
    write_log(log, backups[0], ())
    services = memory_services(lambda _: MemoryJournal(), clock=ManualClock(NOW))
    policy = Retention(last=1, min_verified=1)
    request = PruneRequest("prune-1", "prod", Store(directory="/backups"), "ada", policy, keep_s=HOUR_S)
    rows, _, _ = PruneActivities(services, tmp_path).look(log.store, request)
    assert [row.manifest for row in rows if row.stays] == [backups[4], backups[0]]


def test_clock_that_is_a_year_ahead_removes_no_moment() -> None:
    log = build_log()
    maintain(log, now=NOW + 365 * 86400)
    assert read_log(log) == TRANSACTIONS


def test_segments_of_an_open_restore_stay() -> None:
    log = build_log(store := MemoryStore())
    plan = b'{"chosen": {"snapshot": {"id": "%s"}}}' % BACKUPS[1].id.encode()
    store.objects["prod/operations/restore-1/plan.json"] = plan
    maintain(log, keep_s=HOUR_S)
    assert (list_spans(log)[0], read_log(log, 106)) == ((107, 107), TRANSACTIONS[6:])


def test_old_chain_goes_with_its_records() -> None:
    log = build_log(store := MemoryStore())
    newer = prod_manifest(minutes=60 * 24 * 9, revision=900)
    store.objects |= store_with(newer).objects
    end = write_log(log, newer, make_transactions(900, 1, start=newer.created_at.timestamp()))
    for _ in range(2):
        maintain(log, keep_s=HOUR_S / 2, now=newer.created_at.timestamp())
    assert {key.split("/")[2] for key in store.objects if key.startswith(LOG_FOLDER)} == {end.chain}


def test_copy_follows_the_first_store_through_merging_and_keep(tmp_path: Path) -> None:
    key = AgeKeyFile(tmp_path)
    log, copy = build_log(key=key), build_change_log(store_with(*BACKUPS), "prod", key)
    assert (maintain(log, now=START, second=copy), read_log(copy)) == (UpkeepResult(copied=25), TRANSACTIONS)
    assert (maintain(log, second=copy).findings, list_spans(copy)) == ((), MERGED)
    maintain(log, keep_s=HOUR_S, second=copy)
    assert list_spans(copy) == list_spans(log) == SMALL[18:]
    assert maintain(log, keep_s=HOUR_S, second=copy) == UpkeepResult()


def test_store_that_is_away_is_a_finding_and_the_other_copy_is_made() -> None:
    away = build_change_log(MemoryStore(refuses=lambda key, size_bytes: Unreachable("no answer")), "prod")
    copy = build_change_log(MemoryStore(), "prod")
    result = maintain(build_log(), away=away, second=copy)
    assert (result.findings, read_log(copy)) == (("the change log was not copied to away: no answer",), TRANSACTIONS)


def test_damaged_segment_is_not_copied() -> None:
    log, copy = build_log(store := MemoryStore()), build_change_log(MemoryStore(), "prod")
    store.objects[log.read_index().chains[0].segments[20].key] = b"damaged"
    (finding,) = maintain(log, now=START, second=copy).findings
    assert ("a segment was not copied to second" in finding, list_spans(copy)) == (True, SMALL[:20] + SMALL[21:])


@pytest.fixture
def s3_server(tmp_path: Path) -> Iterator[lab_s3.S3]:
    make_recipe(VERSITYGW, print)
    yield lab_s3.start_store(tmp_path / "s3", "log")
    lab_s3.stop_store(tmp_path / "s3")


@pytest.mark.server
@pytest.mark.long
def test_log_in_s3_is_merged_and_its_locked_copy_is_complete(s3_server: lab_s3.S3, tmp_path: Path) -> None:
    key, now = AgeKeyFile(tmp_path), time.time()
    log = build_change_log(open_s3_store(s3_server, "first"), "prod", key)
    copy = replace(log, store=open_s3_store(s3_server, "second"), lock=Lock(keep=6 * HOUR_S, mode="governance"))
    written = make_transactions(100, 24, start=now - 4 * HOUR_S, every_s=600)
    position = log.begin_chain(cluster_id="c1", revision=100, now=now - 4 * HOUR_S)
    for transaction in written:
        log.store_segment(segment := log.encode_segment(position, [transaction]))
        position = segment.position
    assert maintain(log, now=now - 4 * HOUR_S, second=copy).findings == ()
    result = maintain(log, now=now, second=copy)
    assert (result.findings, result.merged > 10, result.removed) == ((), True, result.merged)
    assert read_log(log) == read_log(copy) == written
    assert set(list_spans(copy)) == {*SMALL, *list_spans(log)}
    assert all(copy.store.describe_lock(each.key) for each in copy.store.ls(LOG_FOLDER))
    assert log.store.ls("", skip=LOG_FOLDER) == ()
