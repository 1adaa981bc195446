"""Whether another way loses less than a planned restore."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.backup.snapshot_file import FileLocation, FoundSnapshot
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.option_comparison import compare_recovery_options, get_restored_data, judge_other_ways
from quorate.diagnosis.recovery_options import find_recovery_options
from quorate.diagnosis.recovery_sources import offer_found_file
from quorate.engine.approved_plan import MomentSource
from quorate.engine.plan import Gate
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.etcd.data_loss import LossAccount, LossEstimate, WriteLoss
from tests.support.backup.manifests import manifest
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.continuous.moment_on_fakes import MOMENT
from tests.support.demo_plans import plan_from_member
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state

SURVEY = change_state(QUORUM_LOST, latest_moment=replace(MOMENT, backup=manifest().id))
WAYS = find_recovery_options(
    DiagnosisContext("demo", restore_request(Path("/srv")).settings, SURVEY, manifest().created_at)
)
PLAN = replace(plan_from_member(), had_quorum=False)
LATEST = MomentSource(MOMENT, "demo/manifest.json", "b" * 64)
START, LAY = (RecoveryOption(each, each, NO_LOSS, "quorate") for each in ("start", "lay"))


def compare_plan(ways=WAYS, *, snapshot="demo/older", source=None, moment=None):
    chosen = replace(PLAN.chosen, snapshot=replace(PLAN.snapshot, id=snapshot), source=source, moment=moment)
    comparison = compare_recovery_options(replace(PLAN, chosen=chosen, ways=ways))
    return comparison.is_best, [way.id for way in comparison.better]


def test_ways_that_are_ranked_before_the_plan_are_better():
    assert compare_plan(moment=LATEST) == (True, [])
    assert compare_plan(source=PLAN.chosen.source) == (False, ["moment"])
    assert compare_plan(snapshot=manifest().id) == (False, ["moment", "from-member"])


@pytest.mark.parametrize(
    "origin",
    [
        {"snapshot": manifest().id[:-1]},
        {"moment": replace(LATEST, moment=replace(MOMENT, revision=5))},
        {"source": replace(PLAN.chosen.source, member="b")},
        {"source": replace(PLAN.chosen.source, operation="restore-0")},
    ],
)
def test_plan_that_is_not_ranked_is_never_called_the_best(origin):
    assert compare_plan(**origin) == compare_plan((), **origin) == (False, [])
    assert compare_plan((START, *WAYS), **origin) == (False, ["start"])


def test_laying_files_is_no_better_way():
    assert compare_plan((LAY, *WAYS), moment=LATEST) == (True, [])


def test_repair_of_a_member_replaces_no_restore_while_the_quorum_holds():
    comparison = compare_recovery_options(replace(PLAN, had_quorum=True, ways=(START,)))
    assert (comparison.better, comparison.others) == ((), (START,))


@pytest.mark.parametrize(
    ("revision", "newer"), [(7, ["moment", "from-member", "backup"]), (45, ["moment"]), (99, [])]
)
def test_newer_data_is_named_beside_an_older_backup_or_moment(revision, newer):
    backup = replace(PLAN.chosen, source=None, snapshot=replace(PLAN.snapshot, id="demo/older", revision=revision))
    for chosen in (backup, replace(backup, moment=replace(LATEST, moment=replace(MOMENT, revision=revision)))):
        assert [way.id for way in compare_recovery_options(replace(PLAN, chosen=chosen, ways=WAYS)).newer] == newer


@pytest.mark.parametrize(("ahead", "word"), [(0, "Perhaps"), (1, "Yes")])
def test_way_to_the_same_revision_is_not_said_to_lose_less(ahead, word):
    moment, member = WAYS[:2]
    member = replace(member, source=replace(member.source, revision=MOMENT.revision + ahead))
    plan = replace(PLAN, chosen=replace(PLAN.chosen, source=None, moment=LATEST), ways=(member, moment))
    assert judge_other_ways(plan).word == word


def test_ways_of_a_released_version_are_compared_like_those_with_values():
    released = tuple(replace(way, source=None) for way in WAYS)
    assert [get_restored_data(way) for way in released] == [get_restored_data(way) for way in WAYS]
    assert all(way.source.revision for way in WAYS)


def test_comparison_does_not_depend_on_the_words_of_a_way():
    reworded = tuple(replace(way, what="restore revision 999999", loses="something") for way in WAYS)
    assert compare_plan(reworded, moment=LATEST) == (True, [])
    assert compare_plan(reworded, snapshot=manifest().id) == (False, ["moment", "from-member"])


@pytest.mark.parametrize(
    ("loss", "summary"),
    [
        (WriteLoss("that c does not hold"), "writes that c does not hold"),
        (WriteLoss("after 5", LossEstimate(0, 65.2), revisions=4901), "at least 4,901 revisions, at most 1 min 6 s"),
        (WriteLoss("after 5", LossEstimate(1, 2), is_growing=True), "at most 2 s of writes so far"),
    ],
)
def test_loss_has_a_short_form_and_is_found_again_in_a_stored_plan(loss, summary):
    assert loss.summarize() == summary
    assert replace(PLAN, losses=(loss.describe(), "more")).write_loss.extent == loss.extent


@pytest.mark.parametrize(
    ("rivals", "ahead", "word"),
    [((), 0, "No"), (("backup",), 0, "No"), (("backup",), -1, "Yes"), (("from-member",), 10**6, "Unknown")],
)
def test_file_is_the_best_way_only_if_no_other_source_can_have_more(rivals, ahead, word):
    snapshot = replace(PLAN.snapshot, id="demo/file", revision=manifest().revision + ahead)
    chosen = replace(PLAN.chosen, source=None, snapshot=snapshot, file=object())
    ways = tuple(way for way in WAYS if way.id in rivals)
    assert judge_other_ways(replace(PLAN, chosen=chosen, ways=ways)).word == word


def test_file_is_not_called_the_best_way_behind_an_overridden_gate():
    chosen = replace(PLAN.chosen, source=None, file=object())
    plan = replace(PLAN, chosen=chosen, ways=(), overridden=(Gate("mixed-ids", "a, b"),))
    assert judge_other_ways(plan).word == "Unknown"


@pytest.mark.parametrize(("modified_at", "word"), [(999, "No"), (1001, "Perhaps")])
def test_backup_is_not_called_the_best_way_beside_a_later_file(modified_at, word):
    found = FoundSnapshot(FileLocation(member="a", path="/backup/etcd.db"), size_bytes=1, modified_at=modified_at)
    chosen = replace(PLAN.chosen, source=None, snapshot=replace(PLAN.snapshot, id=manifest().id))
    plan = replace(PLAN, chosen=chosen, ways=(WAYS[-1], offer_found_file("demo", found)), loss=LossAccount(1000))
    assert judge_other_ways(plan).word == word
