"""The change log gives back what was written, and a damaged segment ends right or with a named gap."""

import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path

import pytest

from activities.adapters.stores.directory_store import DirectoryStore
from activities.continuous.change_log import ChangeLog
from quorate.backup.store_listing import list_cluster_objects
from quorate.common.errors import Corrupt, Denied
from quorate.continuous.changes import Change, Transaction
from quorate.continuous.log_index import select_cover
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import (
    LOG_FOLDER,
    LogPosition,
    RecordEncoder,
    SegmentName,
    compute_first_hash,
    decode_records,
)
from tests.fakes.store import MemoryStore
from tests.support.backup.age_key_file import AgeKeyFile
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.backup.signing import FOREIGN_KEY, OWN_SIGNERS, SIGNING_KEY
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log

BACKUP = prod_manifest()
START = BACKUP_TIME.timestamp()
TRANSACTIONS = make_transactions(100, 40, start=START)
TRUSTING = replace(OWN_SIGNERS, trust=(SIGNING_KEY.public_key,))


class StoredLog:
    """The revisions 101 to 140 in four segments, after a backup of revision 100."""

    def __init__(self, key: AgeKeyFile | None = None) -> None:
        self.store = store_with(BACKUP)
        self.log = replace(build_change_log(self.store, "prod", key), signers=TRUSTING)
        self.end = write_log(self.log, BACKUP, TRANSACTIONS, per_segment=10)
        self.keys = [key for key in sorted(self.store.objects) if key.endswith(".seg")]

    def find_position(self, revision: int) -> LogPosition:
        start = replace(self.end, revision=100, chain_hash=compute_first_hash(self.end.chain))
        return self.log.encode_segment(start, TRANSACTIONS[: revision - 100]).position

    def read(self) -> Iterator[Transaction]:
        return self.log.read_transactions(self.end.chain, after=100, until=140)

    def write_as_stranger(self, after: int, transactions: list[Transaction]) -> None:
        segment = replace(self.log, load_key=lambda: FOREIGN_KEY).encode_segment(
            self.find_position(after), transactions
        )
        self.store.objects[segment.key] = segment.data


def change_values(transactions: list[Transaction]) -> list[Transaction]:
    return [replace(each, changes=(replace(each.changes[0], value=b"other"),)) for each in transactions]


def remove_third(stored: StoredLog) -> None:
    del stored.store.objects[stored.keys[2]]


def swap_third(stored: StoredLog) -> None:
    objects, (third, fourth) = stored.store.objects, stored.keys[2:]
    objects[third], objects[fourth] = objects[fourth], objects[third]


def edit_third(stored: StoredLog) -> None:
    data = stored.store.objects[stored.keys[2]]
    stored.store.objects[stored.keys[2]] = data[:-1] + bytes([data[-1] ^ 1])


def cut_third(stored: StoredLog) -> None:
    stored.store.objects[stored.keys[2]] = stored.store.objects[stored.keys[2]][:-9]


def forge_third(stored: StoredLog) -> None:
    stored.write_as_stranger(120, change_values(TRANSACTIONS[20:30]))


def fork_third(stored: StoredLog) -> None:
    """A trusted key has written it, but after other changes."""
    segment = stored.log.encode_segment(replace(stored.find_position(120), chain_hash="0" * 64), TRANSACTIONS[20:30])
    stored.store.objects[segment.key] = segment.data


DAMAGE = [
    (remove_third, "no segment has these revisions"),
    (swap_third, "is a misplaced copy"),
    (edit_third, "was changed after it was written"),
    (cut_third, "bytes after its header"),
    (forge_third, "not listed in `trust`"),
    (fork_third, "does not continue the changes up to revision 120"),
]


def test_encrypted_log_returns_large_values_many_changes_and_leases(tmp_path: Path) -> None:
    log = build_change_log(DirectoryStore(str(tmp_path / "store")), "prod", AgeKeyFile(tmp_path))
    many = tuple(Change(b"\xff\n%d" % number, b"", 102, 1, -7) for number in range(500))
    written = [
        Transaction(101, (Change(b"/secret-name", b"secret" * 500_000, 101, 1),), START, START + 1),
        Transaction(102, many, START, START + 2, ((-7, 60), (2**62, 5))),
        Transaction(103, (Change(b"/secret-name"),), START + 2, START + 3),
    ]
    end = write_log(log, BACKUP, written, per_segment=2)
    assert list(log.read_transactions(end.chain, after=100)) == written
    assert not any(b"secret" in each.read_bytes() for each in (tmp_path / "store").rglob("*.seg"))


def test_end_of_the_log_is_known_without_the_age_key(tmp_path: Path) -> None:
    stored = StoredLog(AgeKeyFile(tmp_path))
    log = replace(stored.log, identities=())
    position, newest = log.find_position(), log.read_index().newest
    assert position == stored.end
    assert (position.matches(TRANSACTIONS[-1].changes), position.matches(TRANSACTIONS[0].changes)) == (True, False)
    assert newest
    assert (newest.last, newest.not_after) == (140, START + 40)
    with pytest.raises(Denied, match="no identity is configured"):
        next(log.read_transactions(position.chain, after=100))


def test_ended_chain_is_not_continued() -> None:
    stored = StoredLog()
    stored.log.end_chain(stored.end, now=START + 50, reason="the cluster was wiped")
    assert stored.log.find_position() is None
    assert [each.reason for each in stored.log.read_index().list_gaps()] == ["the cluster was wiped"]


def test_listings_of_backups_do_not_see_the_log() -> None:
    store = StoredLog().store
    listings = (store.ls("prod/"), list_cluster_objects(store, "prod"), store.ls("", skip=LOG_FOLDER))
    assert [{each.key for each in listing} for listing in listings] == [set(BACKUP.keys_stored)] * 3


def test_spooled_segment_can_be_stored_again_after_a_lost_answer(tmp_path: Path) -> None:
    stored = StoredLog(AgeKeyFile(tmp_path))
    later = make_transactions(140, 3, start=START + 40)
    segment = stored.log.encode_segment(stored.end, later)
    stored.log.store_segment(segment)
    stored.log.store_segment(stored.log.load_segment(segment.data))
    assert stored.log.find_position() == segment.position
    with pytest.raises(Corrupt, match="with other changes"):
        stored.log.store_segment(stored.log.encode_segment(stored.end, change_values(later)))
    with pytest.raises(Corrupt):
        stored.log.load_segment(segment.data[:-1])


def test_writer_cannot_skip_a_revision() -> None:
    stored = StoredLog()
    with pytest.raises(Corrupt, match="revision 142 cannot follow revision 140"):
        stored.log.encode_segment(stored.end, make_transactions(141, 1, start=START))


def test_overlapping_segments_give_each_revision_once() -> None:
    stored = StoredLog()
    append_log(stored.log, stored.find_position(105), TRANSACTIONS[5:], per_segment=13)
    assert list(stored.read()) == TRANSACTIONS


@pytest.mark.parametrize(("damage", "reason"), DAMAGE)
def test_damaged_segment_is_a_named_gap(damage: Callable[[StoredLog], None], reason: str) -> None:
    stored = StoredLog()
    damage(stored)
    reader = stored.read()
    assert list(islice(reader, 20)) == TRANSACTIONS[:20]
    with pytest.raises(Corrupt, match=f"gap from revision 121 to 130: .*{reason}.* before the gap is 120"):
        next(reader)


@pytest.mark.parametrize("damage", [each for each, _ in DAMAGE])
def test_segments_of_a_second_writer_replace_a_damaged_one(damage: Callable[[StoredLog], None]) -> None:
    stored = StoredLog()
    damage(stored)
    append_log(stored.log, stored.find_position(117), TRANSACTIONS[17:], per_segment=4)
    assert list(stored.read()) == TRANSACTIONS


def test_segments_of_a_stranger_neither_replace_nor_extend_the_log() -> None:
    stored = StoredLog()
    stored.write_as_stranger(105, change_values(make_transactions(105, 50, start=START + 5)))
    found = stored.log.resolve_moment(MomentChoice(), [BACKUP])
    assert (found.moment.revision, stored.log.find_position()) == (140, stored.end)
    assert "not listed in `trust`" in found.notes[0]
    assert list(stored.log.build_reader(found.moment, 100)()) == TRANSACTIONS


def test_chain_of_a_stranger_counts_only_if_trust_lists_its_key() -> None:
    stored = StoredLog()
    write_log(replace(stored.log, load_key=lambda: FOREIGN_KEY), BACKUP, TRANSACTIONS[:5])
    index = stored.log.read_index()
    assert [each.id for each in index.chains] == [stored.end.chain]
    assert any("not listed in `trust`" in each for each in index.problems.values())
    assert replace(stored.log, signers=OWN_SIGNERS).read_index().chains == index.chains
    both = replace(OWN_SIGNERS, trust=(OWN_SIGNERS.own, FOREIGN_KEY.public_key))
    assert len(replace(stored.log, signers=both).read_index().chains) == 2


def test_reader_refuses_other_changes_than_those_of_the_moment() -> None:
    stored = StoredLog()
    moment = stored.log.resolve_moment(MomentChoice(revision=135), [BACKUP]).moment
    del stored.store.objects[stored.keys[3]]
    append_log(stored.log, stored.find_position(130), change_values(TRANSACTIONS[30:]))
    with pytest.raises(Corrupt, match="up to revision 135 has changed"):
        list(stored.log.build_reader(moment, 100)())


def test_reader_goes_on_if_its_segments_are_merged_meanwhile() -> None:
    store = MemoryStore()
    log, written = build_change_log(store, "prod"), make_transactions(100, 150, start=START)
    end = write_log(log, BACKUP, written, per_segment=1)
    reader = log.read_transactions(end.chain, after=100)
    first = next(reader)
    small = [key for key in store.objects if key.endswith(".seg")]
    append_log(log, replace(end, revision=100, chain_hash=compute_first_hash(end.chain)), written, per_segment=150)
    for key in small:
        store.remove(key)
    assert [first, *reader] == written


def damage_bytes(data: bytes, draw: random.Random) -> bytes:
    at, length = draw.randrange(len(data)), draw.choice((1, 1, 4, 60))
    return draw.choice(
        (
            data[:at] + bytes([data[at] ^ 1 << draw.randrange(8)]) + data[at + 1 :],
            data[:at] + draw.randbytes(length) + data[at + length :],
            data[:at] + b"\xff" * length + data[at + length :],
            data[:at] + draw.randbytes(length) + data[at:],
            data[:at] + data[at + length :],
            data[:at],
        )
    )


def read_until_error(log: ChangeLog, chain: str) -> tuple[list[Transaction], bool]:
    found: list[Transaction] = []
    try:
        for each in log.read_transactions(chain, after=100, until=140):
            found.append(each)  # noqa: PERF402 - the part before the error is wanted
    except Corrupt:
        return found, True
    return found, False


@pytest.mark.parametrize("has_trust", [True, False])
def test_randomly_damaged_objects_never_give_wrong_changes(*, has_trust: bool) -> None:
    stored, draw, errors = StoredLog(), random.Random(36), 0
    log = stored.log if has_trust else replace(stored.log, signers=OWN_SIGNERS)
    for _ in range(150):
        key = draw.choice([key for key in sorted(stored.store.objects) if key.startswith(LOG_FOLDER)])
        sound = stored.store.objects[key]
        stored.store.objects[key] = damage_bytes(sound, draw)
        found, has_failed = read_until_error(log, stored.end.chain)
        assert found == (TRANSACTIONS[: len(found)] if has_failed else TRANSACTIONS)
        stored.store.objects[key], errors = sound, errors + has_failed
    assert errors > 115  # a chain outlives the record of its beginning


def test_randomly_damaged_records_are_an_error_also_behind_a_right_signature() -> None:
    draw, encoder = random.Random(36), RecordEncoder(StoredLog().find_position(110))
    written = [replace(each, leases=((1, 2),) * (each.revision % 2)) for each in TRANSACTIONS[10:15]]
    records = b"".join(encoder.encode_records(written))
    header, errors = encoder.build_header("prod", b"", encrypted=False), 0
    for _ in range(3000):
        data, cut = damage_bytes(records, draw), draw.randrange(len(records))
        try:
            found = [each.changes for each, _ in decode_records((data[:cut], data[cut:]), header)]
        except Corrupt:
            errors += 1
        else:  # the hash of a chain covers neither times nor leases
            assert found == [each.changes for each in written]
    assert errors > 2000


def test_cover_has_every_revision_of_random_segments() -> None:
    draw = random.Random(36)
    for _ in range(300):
        spans = sorted((first := draw.randrange(1, 30), first + draw.randrange(6)) for _ in range(draw.randrange(12)))
        cover = select_cover([SegmentName("prod", "chain", first, last, 0, 0) for first, last in spans], 5)
        covered = {revision for each in cover for revision in range(max(6, each.first), each.last + 1)}
        assert covered == {revision for first, last in spans for revision in range(max(6, first), last + 1)}
        assert [each.last for each in cover] == sorted({each.last for each in cover})
