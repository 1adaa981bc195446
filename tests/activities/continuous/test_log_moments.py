"""A time, a revision or `latest` leads to the right moment and backup, or to an error that names the nearest."""

from dataclasses import replace

import pytest

from activities.continuous.backup_keeper import survey_chain
from activities.continuous.change_log import ChangeLog
from activities.continuous.spool import Spool, StoreWithSpool
from quorate.backup.catalogue import Manifest
from quorate.common.errors import BadInput, Corrupt
from quorate.continuous.changes import RestoredState
from quorate.continuous.log_moments import ResolvedMoment
from quorate.continuous.log_retention import find_backups_for_moments, list_expired_segments
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.segment import LogPosition
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import BACKUP_TIME, prod_manifest, store_with
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log

START = BACKUP_TIME.timestamp()
FIRST, SECOND = prod_manifest(), prod_manifest(minutes=1, revision=160)
LATEST = MomentChoice()


class History:
    """One write a second for two minutes, the revisions 101 to 220, with a backup at its start and in its middle."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self.log: ChangeLog = build_change_log(self.store, "prod")
        self.backups = [FIRST, SECOND]
        self.end = write_log(self.log, FIRST, make_transactions(100, 120, start=START), per_segment=10)

    def resolve(self, choice: MomentChoice, *lineage: str) -> ResolvedMoment:
        return self.log.resolve_moment(choice, self.backups, lineage)

    def find(self, choice: MomentChoice, *lineage: str) -> tuple[int, Manifest]:
        found = self.resolve(choice, *lineage)
        return found.moment.revision, found.manifest

    def begin_again(self, backup: Manifest, reason: str) -> LogPosition:
        """End the chain, and begin another as the follower does: first the chain, then its backup."""
        began = backup.created_at.timestamp()
        self.log.end_chain(self.end, now=began - 1, reason=reason)
        start = self.log.begin_chain(cluster_id=backup.cluster_id, revision=backup.revision, now=began - 1)
        self.backups.append(backup)
        return append_log(self.log, start, make_transactions(backup.revision, 100, start=began), per_segment=10)

    def remove_segment(self, first: int) -> None:
        self.store.remove(next(key for key in self.store.objects if f"/{first:012d}-" in key))


def at(seconds: float) -> MomentChoice:
    return MomentChoice(time=START + seconds)


@pytest.fixture
def history() -> History:
    return History()


@pytest.mark.parametrize(
    ("choice", "revision", "backup"),
    [
        (LATEST, 220, SECOND),
        (at(0.5), 100, FIRST),
        (at(10), 110, FIRST),
        (at(10.5), 110, FIRST),
        (at(59.999), 159, FIRST),
        (at(75.2), 175, SECOND),
        (MomentChoice(revision=100), 100, FIRST),
        (MomentChoice(revision=159), 159, FIRST),
        (MomentChoice(revision=160), 160, SECOND),
    ],
)
def test_moment_is_folded_from_the_newest_backup_before_it(
    history: History, choice: MomentChoice, revision: int, backup: Manifest
) -> None:
    found = history.resolve(choice)
    assert (found.moment.revision, found.moment.backup, found.notes) == (revision, backup.id, ())
    changes = history.log.build_reader(found.moment, backup.revision)()
    assert [each.revision for each in changes] == list(range(backup.revision + 1, revision + 1))


def test_suspect_backup_is_passed_over(history: History) -> None:
    history.backups[1] = SECOND.model_copy(update={"outcome": "suspect"})
    assert history.find(LATEST) == (220, FIRST)


@pytest.mark.parametrize(
    ("choice", "message"),
    [
        (at(-5), r"does not reach back that far.*revision 100 \(2026-11-21 10:45:00Z\)"),
        (MomentChoice(revision=99), "does not reach back that far.*revision 100"),
        (MomentChoice(revision=221), r"ends with revision 220.*revision 220 \(2026-11-21 10:47:00Z\)"),
    ],
)
def test_moment_outside_the_log_is_refused(history: History, choice: MomentChoice, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        history.resolve(choice)


def test_store_without_a_log_says_how_to_get_one() -> None:
    with pytest.raises(BadInput, match="continuous: on"):
        build_change_log(MemoryStore(), "prod").resolve_moment(LATEST, [FIRST])


def test_time_after_the_last_write_says_where_the_log_ends(history: History) -> None:
    history.backups.append(prod_manifest(minutes=60, revision=220))
    found = history.resolve(at(500))
    assert found.moment.revision == 220
    assert "ends at 2026-11-21 10:47:00Z" in found.notes[0]


def test_backup_beyond_the_log_is_the_latest_moment(history: History) -> None:
    history.backups.append(newer := prod_manifest(minutes=60, revision=900))
    assert history.find(LATEST) == history.find(MomentChoice(revision=900)) == (900, newer)
    with pytest.raises(BadInput, match=f"revision 220 .* and the backup {newer.id}"):
        history.resolve(at(4000))


def test_time_inside_an_interval_takes_the_last_revision_that_is_surely_earlier(history: History) -> None:
    late = [replace(each, not_before=START + 121) for each in make_transactions(220, 30, start=START + 400)]
    append_log(history.log, history.end, late, per_segment=10)
    found = history.resolve(at(300))
    assert found.moment.revision == 220
    assert "Revision 220 is the last one that was surely written before 2026-11-21 10:50:00Z" in found.notes[0]


def test_time_that_occurs_twice_is_refused_with_both_revisions(history: History) -> None:
    append_log(history.log, history.end, make_transactions(220, 120, start=START + 30), per_segment=10)
    with pytest.raises(BadInput, match="at the revisions 180 and 270") as refused:
        history.resolve(at(80))
    assert "--revision 270" in str(refused.value.advice)
    assert history.find(at(140))[0] == 330


def test_clock_that_was_a_year_ahead_does_not_hide_later_moments(history: History) -> None:
    end = append_log(history.log, history.end, make_transactions(220, 10, start=START + 3e7))
    append_log(history.log, end, make_transactions(230, 100, start=START + 1000), per_segment=10)
    assert history.find(at(1050))[0] == 280


def test_removed_segment_is_a_gap_until_the_next_backup(history: History) -> None:
    history.remove_segment(131)
    ranges = history.log.read_index().list_ranges(history.backups)
    assert [(each.first, each.last) for each in ranges] == [(100, 130), (160, 220)]
    for choice in (at(35), at(50), MomentChoice(revision=150)):
        with pytest.raises(BadInput, match=r"revisions 131 to 140.*revision 130 .* and revision 160"):
            history.resolve(choice)


@pytest.mark.parametrize(("first", "revision"), [(101, 100), (191, 190)])
def test_latest_names_the_gap_that_it_stops_at(history: History, first: int, revision: int) -> None:
    history.backups = [FIRST]
    history.remove_segment(first)
    found = history.resolve(LATEST)
    assert found.moment.revision == revision
    assert f"no segment has the revisions {first} to {first + 9}" in found.notes[0]


def test_renamed_segment_cannot_move_a_time(history: History) -> None:
    name = history.log.read_index().chains[0].segments[3]
    earlier = replace(name, not_before_ms=name.not_before_ms - 9000, not_after_ms=name.not_after_ms - 9000)
    history.store.objects[earlier.key] = history.store.objects.pop(name.key)
    with pytest.raises(BadInput, match="is a misplaced copy"):
        history.resolve(at(35))


def test_moments_before_and_after_a_restore_have_their_own_cluster_id(history: History) -> None:
    history.begin_again(restored := prod_manifest(minutes=10, cluster_id="b2", revision=5000), "it was restored")
    assert (history.find(at(90)), history.find(at(610))) == ((190, SECOND), (5010, restored))
    assert (history.find(LATEST), history.find(LATEST, FIRST.cluster_id)) == ((5100, restored), (220, SECOND))
    with pytest.raises(BadInput, match=r"gap after revision 220 .*it was restored.*and revision 5000"):
        history.resolve(at(300))


def test_backups_of_a_wiped_cluster_are_not_mixed_with_the_old_history(history: History) -> None:
    history.begin_again(wiped := prod_manifest(minutes=10, revision=130), "it was wiped")
    assert (history.find(at(50)), history.find(at(640))) == ((150, FIRST), (170, wiped))
    found = history.resolve(MomentChoice(revision=170))
    assert (found.manifest, "also had a revision 170" in found.notes[0]) == (wiped, True)


def test_moment_that_is_offered_before_a_wipe_is_of_the_old_history(history: History) -> None:
    history.begin_again(prod_manifest(minutes=10, revision=130), "it was wiped")
    with pytest.raises(BadInput) as refusal:
        history.resolve(at(300))
    assert f"--snapshot {SECOND.id} --revision 220" in str(refusal.value.advice)


def test_backup_of_a_wiped_cluster_is_foreign_before_the_follower_has_noticed(history: History) -> None:
    history.backups.append(prod_manifest(minutes=10, revision=200))
    assert history.find(MomentChoice(revision=210)) == (210, SECOND)


def test_latest_is_not_in_a_chain_whose_backup_is_suspect(history: History) -> None:
    history.begin_again(
        prod_manifest(minutes=10, revision=1).model_copy(update={"outcome": "suspect"}), "it was wiped"
    )
    found = history.resolve(LATEST)
    assert (found.moment.revision, found.manifest, "it was wiped" in found.notes[0]) == (220, SECOND, True)
    with pytest.raises(BadInput, match="it was wiped"):
        history.resolve(at(610))


@pytest.mark.parametrize("is_damaged", [False, True])
def test_no_moment_uses_quarantined_revisions(history: History, *, is_damaged: bool) -> None:
    history.log.quarantine(history.end.chain, first=101, last=160, now=START + 200, reason="a key differs")
    if is_damaged:
        history.store.objects[next(key for key in history.store.objects if "quarantine" in key)] = b"?"
    assert (history.find(at(0.5)), history.find(at(60.5))) == ((100, FIRST), (160, SECOND))
    with pytest.raises(
        BadInput, match=f"101 to 160 are quarantined: {'the reason is unk' if is_damaged else 'a key'}"
    ):
        history.resolve(at(30))
    with pytest.raises(Corrupt, match="quarantined"):
        next(history.log.read_transactions(history.end.chain, after=100, until=170))
    assert history.log.read_index().list_backup_pairs(history.backups) == ()


def test_changes_of_a_period_are_read_across_gaps_and_chains(history: History) -> None:
    history.remove_segment(201)
    history.begin_again(prod_manifest(minutes=10, cluster_id="b2", revision=5000), "it was restored")
    revisions = [each.revision for _, each in history.log.read_since(START + 99, START + 602)]
    assert revisions == [199, 200, *range(211, 221), 5001, 5002]


def test_latest_names_a_newer_chain_that_does_not_count(history: History) -> None:
    end = history.begin_again(prod_manifest(minutes=10, revision=5000), "etcd has compacted revisions")
    history.store.objects.update({key: b"?" for key in history.store.objects if end.chain in key})
    found = history.resolve(LATEST)
    assert found.moment.revision == 5000
    assert any(f"{end.chain} does not count" in each for each in found.notes)


def test_log_of_another_cluster_id_is_refused_with_the_command_that_restores_it(history: History) -> None:
    with pytest.raises(BadInput, match=f"cluster id {FIRST.cluster_id}.* is b2.*--snapshot {SECOND.id}"):
        history.resolve(LATEST, "b2")


def test_revision_that_a_wiped_cluster_has_repeated_names_its_history(history: History) -> None:
    suspect = prod_manifest(minutes=10, revision=130).model_copy(update={"outcome": "suspect"})
    history.begin_again(suspect, "it was wiped")
    found = history.resolve(MomentChoice(revision=170))
    assert (found.manifest, "had a revision 170 again" in "".join(found.notes)) == (SECOND, True)


def test_chain_outlives_its_oldest_objects(history):
    history.store.remove(next(key for key in history.store.objects if "/begin-" in key))
    for first in range(101, 161, 10):
        history.remove_segment(first)
    found = history.resolve(LATEST)
    assert (found.manifest, len(list(history.log.build_reader(found.moment, 160)()))) == (SECOND, 60)


def test_latest_prefers_the_log_to_a_later_backup_of_a_member_that_was_cut_off(history):
    history.backups.append(prod_manifest(minutes=10, revision=170))
    assert history.find(LATEST) == (220, SECOND)


def test_default_source_is_the_backup_if_the_store_has_no_log():
    found = build_change_log(MemoryStore(), "prod").resolve_moment(MomentChoice(is_default=True), [FIRST, SECOND])
    assert (found.moment.revision, found.manifest) == (160, SECOND)


def write_after_restore(history, source, revision, base_revision, *, is_admitted=True):
    now = START + base_revision
    start = history.log.begin_chain(cluster_id=f"{base_revision:x}", revision=base_revision, now=now)
    if is_admitted:
        restored = RestoredState("restore-1", FIRST.id, source, revision, base_revision, now, now, is_admitted)
        history.log.record_base(start.chain, restored, now=now)
    return append_log(history.log, start, make_transactions(base_revision, 3, start=now)).chain


def test_writes_after_two_restores_follow_the_restored_moments(history):
    write_after_restore(history, write_after_restore(history, history.end.chain, 102, 5000), 5001, 9000)
    found = history.resolve(LATEST)
    revisions = [each.revision for each in history.log.build_reader(found.moment, 100)() if each.changes]
    assert (found.manifest, revisions) == (FIRST, [101, 102, 5001, 9001, 9002, 9003])


def test_restore_that_admitted_no_client_leaves_no_moment(history):
    write_after_restore(history, history.end.chain, 102, 5000, is_admitted=False)
    assert history.find(LATEST) == (220, SECOND)


def test_retention_keeps_what_the_base_of_a_chain_is_folded_from(history):
    write_after_restore(history, history.end.chain, 130, 5000)
    index, later = history.log.read_index(), [prod_manifest(minutes=each, revision=221) for each in (20, 40, 60, 80)]
    assert list(list_expired_segments(index, history.backups, START + 4000)) == []
    assert set(find_backups_for_moments(index, [*history.backups, *later], 60, START + 6000)) == {FIRST.id}


def test_segment_of_a_chain_that_does_not_count_is_not_taken_for_a_late_listing(history):
    key = history.log.read_index().newest.key
    history.store.objects.update(dict.fromkeys(history.store.objects, b"?"))
    assert not history.log.is_unlisted(key, history.log.read_index())


def test_latest_moment_has_the_writes_in_the_spool_also_after_they_have_left_it(tmp_path) -> None:
    stored = prod_manifest()
    writer, writes = (
        build_change_log(store_with(stored), "prod"),
        make_transactions(100, 9, start=stored.created_at.timestamp()),
    )
    segment = writer.encode_segment(write_log(writer, stored, writes[:4]), writes[4:])
    file = Spool(tmp_path / "prod", 1 << 20).write_segment(
        chain=segment.position.chain, revision=109, data=segment.data
    )
    file.with_name("damaged.seg").write_bytes(b"\xff")
    reader = replace(writer, store=StoreWithSpool(writer.store, tmp_path))
    found = reader.resolve_moment(MomentChoice())
    read_writes = reader.build_reader(found.moment, 100, found.index)
    assert list(read_writes()) == writes
    writer.store_segment(segment)
    file.unlink()
    assert list(read_writes()) == writes


def test_only_backup_stays_in_its_chain_when_the_clock_is_set_back() -> None:
    stored = prod_manifest()
    writer, at = build_change_log(store_with(stored), "prod"), stored.created_at.timestamp()
    position = writer.begin_chain(cluster_id=stored.cluster_id, revision=100, now=at - 1)
    survey_chain(writer, position.chain, 0)
    append_log(writer, position, make_transactions(100, 3, start=at - 3600))
    assert writer.resolve_moment(MomentChoice()).moment.revision == 103


def test_backup_of_a_later_history_is_the_latest_moment_although_the_log_has_later_times() -> None:
    first = prod_manifest(180)
    later = prod_manifest(10, "b", 50, unchecked=(f"follows:{first.created_at.timestamp():.0f}+1",))
    writer = build_change_log(store_with(first, later), "prod")
    write_log(writer, first, make_transactions(100, 9, start=first.created_at.timestamp()))
    assert writer.resolve_moment(MomentChoice()).moment.revision == 50
