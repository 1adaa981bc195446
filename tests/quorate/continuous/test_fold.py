"""Folding a backup and a log into a snapshot, on values. `tests/contracts/test_fold_on_etcd.py` asks etcd."""

from random import Random

import pytest

from quorate.common.errors import BadInput, Corrupt
from quorate.continuous.changes import Change
from quorate.continuous.fold import Fold, LiveRecords, collect_live_records, describe_differences
from quorate.continuous.fold_index import BLOCK_ROWS, KeyIndex, KeyTable
from quorate.etcd.database.bbolt import BRANCH_PAGE, PAGE_HEADER, read_meta_page
from quorate.etcd.database.records import decode_key_value, encode_key_value, measure_key_value
from tests.fakes import database
from tests.support.continuous.folds import (
    build_put,
    build_tombstone,
    build_transaction,
    check_snapshot,
    fold_in_memory,
    ignore_progress,
    open_bytes,
    read_buckets,
    write_snapshot,
)

RECORDS = [
    build_put(2, b"a", b"old"),
    build_put(3, b"gone"),
    build_put(4, b"a", b"new", created=2, version=2),
    build_tombstone(5, b"gone"),
    build_put(6, b"b", b""),
]
BACKUP = database.snapshot(database.database([RECORDS[:2], RECORDS[2:]], free=[[build_put(9, b"free page")]]))
LOG = [
    build_transaction(7, Change(b"a", b"newer", 2, 3)),
    build_transaction(8, Change(b"c", b"x" * 9000, 8, 1)),
    build_transaction(9, Change(b"b")),
    build_transaction(10, Change(b"b", b"again", 10, 1)),
]
BUMP = (database.key(1000), b"")


def build_backup(*records: tuple[bytes, bytes], compacted: int = 0) -> bytes:
    return database.snapshot(database.database([list(records)], compacted))


def read_live(backup: bytes, log=(), revision: int = 0) -> LiveRecords:
    index = KeyIndex(open_bytes(backup), ignore_progress, hash_values=True)
    index.apply_log(lambda: iter(log), revision or index.revision)
    return collect_live_records(index)


def test_fold_keeps_only_the_last_record_of_each_live_key() -> None:
    assert list(read_buckets(fold_in_memory(BACKUP, LOG, 10))[b"key"].items()) == [
        build_put(7, b"a", b"newer", created=2, version=3),
        build_put(8, b"c", b"x" * 9000),
        build_put(10, b"b", b"again"),
    ]


def test_fold_at_the_revision_of_the_backup_does_not_read_the_log() -> None:
    fold = Fold(open_bytes(BACKUP), lambda: pytest.fail("the log was read"), 6, ignore_progress)
    assert read_buckets(b"".join(fold.read_chunks()))[b"key"] == dict([RECORDS[2], RECORDS[4]])


def test_tombstone_of_the_last_revision_stays_and_is_no_live_key() -> None:
    assert list(read_buckets(fold_in_memory(BACKUP, LOG, 9))[b"key"].items())[-1] == build_tombstone(9, b"b")
    fold = Fold(open_bytes(BACKUP), lambda: iter(LOG), 9, ignore_progress)
    assert (list(fold.list_keys()), fold.count_keys(b"c")) == ([b"a", b"c"], 1)


def test_key_that_is_deleted_and_created_in_one_revision_lives() -> None:
    log = [build_transaction(7, Change(b"a"), Change(b"a", b"v", 7, 1))]
    records = read_buckets(fold_in_memory(BACKUP, log, 7))[b"key"]
    assert records == {**dict([RECORDS[4]]), database.key(7, 1): build_put(7, b"a")[1]}


def test_fold_marks_the_moment_as_compacted_and_keeps_all_other_buckets() -> None:
    others = {
        b"alarm": {b"\x08\x01\x10\x01": b""},
        b"auth": {b"authEnabled": b"\1"},
        b"authUsers": {b"user %d" % number: bytes(200) for number in range(100)},
        b"members_removed": {},
    }
    meta = {b"consistent_index": b"12345678", b"finishedCompactRev": database.key(3), b"term": bytes(8)}
    buckets = read_buckets(fold_in_memory(write_snapshot({b"key": dict(RECORDS), b"meta": meta, **others}), LOG, 8))
    assert buckets.pop(b"meta") == meta | dict.fromkeys(
        (b"finishedCompactRev", b"scheduledCompactRev"), database.key(8)
    )
    assert {name: each for name, each in buckets.items() if name != b"key"} == others


def test_fold_gives_each_lease_of_a_live_key_its_last_known_time() -> None:
    known = {(1).to_bytes(8): b"\x08\x01\x10\x64"}
    backup = write_snapshot({b"key": dict(RECORDS), b"meta": {b"term": bytes(8)}, b"lease": known})
    puts = [Change(b"lease %d" % lease, b"", 7, 1, lease) for lease in (1, 2, 3, 4, -1)]
    log = [
        build_transaction(7, *puts, leases=((1, 5), (2, 1), (3, 60), (-1, 7))),
        build_transaction(8, Change(b"lease 3"), leases=((2, 60), (-1, 1))),
    ]
    assert read_buckets(fold_in_memory(backup, log, 8))[b"lease"] == {
        (1).to_bytes(8): b"\x08\x01\x10\x05",  # its id was used again after the backup
        (2).to_bytes(8): b"\x08\x02\x10\x3c",
        (4).to_bytes(8): b"\x08\x04\x10\x01",  # its time is unknown, so it gets the shortest
        b"\xff" * 8: b"\x08" + b"\xff" * 9 + b"\x01\x10\x07",
    }


def test_record_of_a_bump_stays_only_while_it_carries_the_revision() -> None:
    backup = build_backup(RECORDS[0], BUMP, compacted=1000)
    assert read_buckets(fold_in_memory(backup, [], 1000))[b"key"] == dict([RECORDS[0], BUMP])
    log = [build_transaction(1001, Change(b"b", b"v", 1001, 1))]
    assert read_buckets(fold_in_memory(backup, log, 1001))[b"key"] == dict([RECORDS[0], build_put(1001, b"b")])
    assert [key for key, _ in read_live(backup).rows] == [b"a"]


def test_log_continues_at_the_compaction_that_removed_the_last_records_of_the_backup() -> None:
    backup = build_backup(RECORDS[0], compacted=20)
    assert read_buckets(fold_in_memory(backup, [], 20))[b"key"] == dict([RECORDS[0]])
    assert not read_live(fold_in_memory(backup, [build_transaction(21, Change(b"a"))], 21)).rows


def test_empty_database_folds() -> None:
    assert read_buckets(fold_in_memory(build_backup(), [], 1))[b"key"] == {}


def test_bytes_do_not_depend_on_the_backup_or_on_where_the_log_begins_and_ends() -> None:
    earlier = [build_transaction(6, Change(b"b", b"", 6, 1))]
    snapshot = fold_in_memory(BACKUP, LOG[:3], 9)
    assert fold_in_memory(BACKUP, earlier + LOG, 9) == snapshot
    assert fold_in_memory(fold_in_memory(BACKUP, LOG, 8), LOG, 9) == snapshot


@pytest.mark.parametrize(
    ("log", "message"),
    [
        ([], "revision 7 is missing"),
        (LOG[1:], "revision 7 is missing"),
        (LOG[:1], "revision 8 is missing"),
        ([LOG[0], *LOG[2:]], "revision 8 is missing"),
        ([build_transaction(7), LOG[1]], "revision 7 is missing"),
        ([LOG[0], *LOG], "has revision 7 again"),
        ([build_transaction(7, Change(b"gone"))], "the key gone is deleted, but it does not exist"),
        ([build_transaction(7, Change(b"a", b"", 2, 4))], "the key a has version 4, but it must have 3"),
        ([build_transaction(7, Change(b"a", b"", 3, 3))], "has the create revision 3, but it must have 2"),
        ([build_transaction(7, Change(b"x\n\xff", b"", 2, 2))], r"the key x\\u000a\\xff has version 2"),
    ],
)
def test_log_that_does_not_fit_is_refused_before_any_byte(log, message) -> None:
    with pytest.raises(Corrupt, match=message):
        Fold(open_bytes(BACKUP), lambda: iter(log), 8, ignore_progress)


def test_revision_before_the_backup_is_bad_input() -> None:
    with pytest.raises(BadInput, match="revision 5 is earlier than the backup, which has revision 6"):
        fold_in_memory(BACKUP, LOG, 5)


@pytest.mark.parametrize("change", [Change(b"other", b"newer", 2, 3), Change(b"a", b"longer", 2, 3), Change(b"a")])
def test_log_that_changes_between_its_two_readings_is_refused(change) -> None:
    readings = iter([LOG, [build_transaction(7, change), *LOG[1:]]])
    fold = Fold(open_bytes(BACKUP), lambda: iter(next(readings)), 8, ignore_progress)
    with pytest.raises(Corrupt, match="revision 7 of the change log has changed"):
        next(fold.read_chunks())


@pytest.mark.parametrize("failing_reading", [1, 2])
def test_error_at_the_very_end_of_the_log_prevents_the_snapshot(failing_reading) -> None:
    readings = iter((1, 2))

    def read_transactions():
        yield from LOG
        if next(readings) == failing_reading:
            raise Corrupt("wrong chain hash")

    with pytest.raises(Corrupt, match="wrong chain hash"):
        next(Fold(open_bytes(BACKUP), read_transactions, 10, ignore_progress).read_chunks())


@pytest.mark.parametrize("seed", range(20))
def test_written_buckets_read_back_and_every_branch_has_two_children(seed) -> None:
    random = Random(seed)
    page_bytes = random.choice((1024, 4096, 65536))
    sizes = random.choice(((0, 10), (900, 2100), (0, 70_000)))
    users = {random.randbytes(random.choice((5, 700, 3000))): b"" for _ in range(random.randrange(60))}
    count = random.randrange(30 if sizes[1] > 9000 else 900)
    records = dict(build_put(2 + at, b"%d" % at, bytes(random.randint(*sizes))) for at in range(count))
    buckets = {b"authUsers": users, b"key": records, b"meta": {b"term": bytes(8)}}
    snapshot = write_snapshot(buckets, page_bytes)
    assert (read_buckets(snapshot), check_snapshot(snapshot)) == (buckets, count + 1)
    number = 2
    while number < read_meta_page(snapshot).pages:
        _, flags, children, overflow = PAGE_HEADER.unpack_from(snapshot, number * page_bytes)
        assert flags != BRANCH_PAGE or children >= 2
        number += overflow + 1


def test_records_of_awkward_size_waste_little_room() -> None:
    records = dict(build_put(2 + at, b"%d" % at, bytes(2100)) for at in range(1000))
    assert len(write_snapshot({b"key": records, b"meta": {}})) < 1.2 * sum(map(len, records.values()))


@pytest.mark.parametrize("number", [1, 127, 128, 16_383, 16_384, 1 << 35, (1 << 63) - 1, (1 << 64) - 1])
def test_record_has_its_measured_size_and_decodes_to_its_fields(number) -> None:
    key, value = b"k" * (number % 20_000 + 1), bytes(number % 20_000)
    record = encode_key_value(key, number, number, number, number, value)
    *fields, start, stop = decode_key_value(record)
    assert (fields, record[start:stop]) == ([key, number, number, number, number], value)
    assert len(record) == measure_key_value(len(key), number, number, number, number, len(value))


def test_live_records_of_a_log_equal_those_of_the_next_backup_with_another_history() -> None:
    later = build_backup(*RECORDS, build_put(7, b"a", b"newer", created=2, version=3))
    assert describe_differences(read_live(BACKUP, LOG, 7), read_live(later)) == ()


@pytest.mark.parametrize(
    ("record", "differences"),
    [
        (
            build_put(7, b"a", b"secret", created=2, version=3),
            ("a has another value in the change log than in the backup",),
        ),
        (
            build_put(7, b"a", b"newer", created=2, version=4),
            ("a has version 3 in the change log, but 4 in the backup",),
        ),
        (
            build_put(7, b"a", b"newer", created=2, version=3, lease=1),
            ("a has another lease in the change log than in the backup",),
        ),
        (build_tombstone(7, b"a"), ("a is in the change log, but not in the backup",)),
        (
            build_put(7, b"z"),
            (
                "a has revision 7 in the change log, but 4 in the backup",
                "z is in the backup, but not in the change log",
            ),
        ),
        (build_put(8, b"z"), ("the change log ends at revision 7, but the backup has revision 8",)),
    ],
)
def test_differences_name_the_key_and_never_a_value(record, differences) -> None:
    assert describe_differences(read_live(BACKUP, LOG, 7), read_live(build_backup(*RECORDS, record))) == differences


def test_only_the_first_differences_are_listed() -> None:
    many = read_live(build_backup(*(build_put(2 + at, b"%02d" % at) for at in range(19))))
    differences = describe_differences(many, read_live(build_backup(compacted=20)))
    assert [each.split()[0] for each in differences[:5]] == ["00", "01", "02", "03", "04"]
    assert differences[5:] == ("14 more keys differ",)


@pytest.mark.parametrize("keys", [3, 3000])
def test_key_table_behaves_like_a_dictionary_in_the_order_of_the_last_puts(keys: int) -> None:
    random, table, model = Random(keys), KeyTable(), {}
    for number in range(10 * BLOCK_ROWS):
        key = b"/key/%d" % random.randrange(keys)
        assert (key in table) == (key in model)
        former = model.pop(key, None)
        if random.random() < 0.3:
            assert table.pop_key(key) == (None if former is None else (former, former + 1))
        else:
            table.put_key(key, b"%d" % number, number, number + 1)
            model[key] = number
    assert list(table.rows) == [(key, b"%d" % number) for key, number in model.items()]
    assert len(table.rows) == len(model)
