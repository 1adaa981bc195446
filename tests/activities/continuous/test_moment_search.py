"""A plan reads only the ends of a long change log, unless too many keys may be gone."""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import pytest

from activities.continuous.change_log import ChangeLog
from activities.continuous.log_upkeep import merge_group
from activities.continuous.moment_search import read_moment_survey
from quorate.common.errors import Corrupt
from quorate.continuous.changes import Change, KeyTotals, Transaction
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.moment_survey import MomentSurvey
from tests.fakes.store import MemoryStore
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.continuous.change_log import append_log, build_change_log, make_transactions, write_log

BACKUP = manifest()  # revision 41, with 20 keys
CREATIONS = make_transactions(BACKUP.revision, 100, start=BACKUP_TIME.timestamp())


@dataclass
class CountingStore(MemoryStore):
    read_segments: set[str] = field(default_factory=set)

    def get(self, key: str) -> Iterator[bytes]:
        if key.endswith(".seg"):
            self.read_segments.add(key)
        return super().get(key)


def build_deletion(count: int) -> Transaction:
    last = CREATIONS[-1]
    deletions = tuple(Change(each.changes[0].key) for each in CREATIONS[:count])
    return replace(last, revision=last.revision + 1, changes=deletions)


def survey_latest(log: ChangeLog) -> MomentSurvey:
    return read_moment_survey(log, log.resolve_moment(MomentChoice(), (BACKUP,)), 50)


def test_long_log_is_surveyed_from_its_ends_with_nearly_the_same_result() -> None:
    store = CountingStore()
    long_log, short_log = build_change_log(store), build_change_log(MemoryStore())
    write_log(long_log, BACKUP, [*CREATIONS, build_deletion(60)], per_segment=2)
    write_log(short_log, BACKUP, [*CREATIONS, build_deletion(60)])
    estimated, counted = survey_latest(long_log), survey_latest(short_log)
    assert (len(store.read_segments), estimated.moment, estimated.suspicion) == (33, counted.moment, "")
    assert estimated.size_bytes == pytest.approx(counted.size_bytes, rel=0.03)


def test_long_log_with_one_deletion_too_many_is_suspect() -> None:
    log = build_change_log(MemoryStore())
    write_log(log, BACKUP, [*CREATIONS, build_deletion(61)], per_segment=2)
    survey = survey_latest(log)
    assert "this moment has 59 keys, and an earlier one had 120" in survey.suspicion
    assert survey.revision_before_shrink == CREATIONS[-1].revision


def test_long_log_without_totals_is_read_completely() -> None:
    store = CountingStore()
    log = build_change_log(store)
    append_log(log, replace(write_log(log, BACKUP, ()), totals=None), CREATIONS, per_segment=2)
    assert (survey_latest(log).suspicion, len(store.read_segments)) == ("", 50)


def test_totals_go_on_after_a_restart_and_are_exact_inside_a_merged_segment() -> None:
    log = build_change_log(MemoryStore())
    write_log(log, BACKUP, CREATIONS[:10], per_segment=2)
    position = log.find_position()
    assert position
    append_log(log, position, CREATIONS[10:20], per_segment=2)
    index = log.read_index()
    merge_group(log, index, index.chains[0].segments[2:])
    merged = log.read_index().chains[0].cover[-1]
    assert (merged.first, log.read_totals(merged, 56)) == (46, KeyTotals(15, 0, 15 * len(b"/log/42value 42")))


def test_damage_inside_a_long_log_is_found_by_its_reader_which_offers_the_moment_before() -> None:
    store = MemoryStore()
    log = build_change_log(store)
    write_log(log, BACKUP, CREATIONS, per_segment=2)
    damaged = log.read_index().chains[0].segments[10]
    store.objects[damaged.key] += b"x"
    with pytest.raises(Corrupt, match=damaged.key) as raised:
        list(log.build_reader(survey_latest(log).moment, BACKUP.revision)())
    assert raised.value.next == "quorate plan restore demo --revision 61  # the last moment before the damage"
