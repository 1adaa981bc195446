"""A snapshot tells the counts and the hash that its member would answer."""

import subprocess
from random import Random

import pytest

import quorate.etcd.database.page_check
from activities.backup.snapshot_examination import SnapshotExamination
from activities.streams.pipeline import drain_stream
from quorate.backup_runbooks.backup import SnapshotMeasurements
from quorate.etcd.database.bbolt import COUNTED_MAX, OTHER_PREFIXES, PREFIXES_MAX
from quorate.etcd.database.snapshot_check import join_blobs
from quorate.etcd.key_differences import LiveKeys
from tests.fakes import database
from tests.fakes.database import key, key_value
from tests.support.etcd.etcd_processes import MINORS, make_programs, run_etcd
from tests.support.etcd.etcd_writer import EtcdWriter

KEYS = [b"/registry/%s/%d" % (kind, n) for kind in (b"pods", b"events") for n in range(40)] + [b"flat", b"\xff/a/b"]


def count_keys(blobs) -> SnapshotMeasurements:
    found = SnapshotExamination(0)
    drain_stream(found.check_pages(found.check_bytes(join_blobs(blobs, 8192))))
    return found.count_keys()


def count_rows(rows) -> SnapshotMeasurements:
    return count_keys([database.snapshot(database.database([rows]))])


def assert_same_as_member(member) -> None:
    with member.at() as etcd:
        found, revision = count_keys(etcd.snapshot()), etcd.linearizable_revision()
        assert found.hash_kv == etcd.hash_kv(revision)
        assert found.keys == {prefix: etcd.count(prefix) for prefix in ("", "/registry/")}
        records = etcd.read_records(etcd.list_keys(b""))
        leased = sum(bool(each.lease) for each in records.values())
        assert sum(each.leased for each in found.live.values()) == leased


@pytest.mark.parametrize("minor", MINORS)
def test_snapshot_has_the_counts_and_the_hash_of_its_member_after_any_history(minor, tmp_path) -> None:
    random = Random(1)
    with run_etcd(minor, tmp_path) as cluster:
        writer = EtcdWriter(cluster.first)
        writer.grant_lease(7, 3600)
        assert_same_as_member(cluster.first)
        for turn in range(12):
            for _ in range(8):
                keys = random.sample(KEYS, random.choice((1, 3, 30)))
                values = (random.choice((None, b"", b"0" * 90, random.randbytes(9000))) for _ in keys)
                revision = writer.write(dict(zip(keys, values, strict=True)), random.choice((0, 7)))
            if turn % 4 == 3:  # no key is left
                revision = writer.write(dict.fromkeys(KEYS))
            if turn % 3 == 2:
                writer.compact(revision - turn // 3 % 2)
                cluster.kill()  # so that it does not answer the hash from before the compaction
                cluster.start()
            assert_same_as_member(cluster.first)


@pytest.mark.server
def test_record_that_raised_the_revision_is_hashed_and_not_counted(tmp_path) -> None:
    with run_etcd("3.6", tmp_path / "old") as cluster, cluster.first.at() as etcd:
        EtcdWriter(cluster.first).write_keys(3)
        (tmp_path / "snapshot").write_bytes(b"".join(etcd.snapshot()))
    argv = [make_programs("3.6") / "etcdutl", "snapshot", "restore", tmp_path / "snapshot", "--name", "a"]
    argv += ["--data-dir", tmp_path / "data", "--bump-revision", "1000000000", "--mark-compacted"]
    argv += ["--initial-cluster", "a=http://127.0.0.1:1", "--initial-advertise-peer-urls", "http://127.0.0.1:1"]
    subprocess.run(argv, check=True, capture_output=True)
    with run_etcd("3.6", tmp_path / "new", data=tmp_path / "data") as cluster:
        assert_same_as_member(cluster.first)
        EtcdWriter(cluster.first).write({b"/key/0": None, b"/key/1": b"new"})
        assert_same_as_member(cluster.first)


@pytest.mark.parametrize("minor", MINORS)
def test_member_recalls_only_a_hash_that_it_need_not_compute(minor, tmp_path) -> None:
    with run_etcd(minor, tmp_path) as cluster:
        writer, compactions = EtcdWriter(cluster.first), []
        for _ in range(2):
            compactions.append(writer.write_keys(3))
            writer.compact(compactions[-1])
        with cluster.first.at() as etcd:
            earlier, last = map(etcd.recall_hash, compactions)
        assert (earlier and earlier.revision, last) == (None if minor == "3.4" else compactions[0], None)
        cluster.kill()
        cluster.start()
        with cluster.first.at() as etcd:
            assert [etcd.recall_hash(each) for each in compactions] == [None, None]


def test_order_of_pages_and_free_pages_change_neither_counts_nor_hash() -> None:
    rows = [(key(at), key_value(b"/a/%d/x" % (at % 7), b"v", at, 1 + (at > 8), at % 2)) for at in range(2, 30)]
    whole = count_rows(rows)
    assert whole.keys == {"": 7, "/registry/": 0}
    pages = database.Pages(database.PAGE)
    middle, _, last, first = map(pages.leaf, (rows[9:20], rows[3:12], rows[20:], rows[:9]))
    top = pages.branch([(rows[0][0], first), (rows[9][0], middle), (rows[20][0], last)])
    root = pages.leaf([(b"key", database.bucket(top)), (b"meta", database.inline([]))], bucket=1)
    start = b"".join(database.meta(number, root, pages.next, number) for number in range(2)) + bytes(database.PAGE)
    assert count_keys([database.snapshot(start + b"".join(pages.made))]) == whole


def test_record_that_is_not_understood_makes_the_counts_unknown() -> None:
    found = count_rows([(key(2), key_value(b"a", b"v")), (key(3), b"odd")])
    assert found == SnapshotMeasurements(
        findings=("the keys were not counted: the record of revision 3 is not understood",)
    )


def test_keys_are_not_counted_beyond_the_limit_of_records(monkeypatch) -> None:
    monkeypatch.setattr(quorate.etcd.database.page_check, "ROWS_MAX", 20)
    found = count_rows([(key(at), key_value(b"%d" % at, b"v")) for at in range(2, 30)])
    assert (found.keys, found.hash_kv) == ({}, None)
    assert "the limit is 20" in found.findings[0]


@pytest.mark.parametrize("numbered", [1 << 16, 100])
def test_prefixes_with_few_keys_are_counted_together(monkeypatch, numbered) -> None:
    monkeypatch.setattr(quorate.etcd.database.page_check, "PREFIXES_NUMBERED_MAX", numbered)
    names = [b"/%s/%04d/x" % (top, n) for n in range(COUNTED_MAX) for top in (b"many", b"registry")] + [
        b"/many/0007/y"
    ]
    found = count_rows([(key(at), key_value(name, b"", lease=1)) for at, name in enumerate(names, 2)])
    assert found.keys == {"": len(names), "/registry/": COUNTED_MAX}
    assert (len(found.live), found.live["/many/0007"]) == (PREFIXES_MAX + 1, LiveKeys(2, 2))
    assert found.live[OTHER_PREFIXES] == LiveKeys(len(names) - PREFIXES_MAX - 1, len(names) - PREFIXES_MAX - 1)
