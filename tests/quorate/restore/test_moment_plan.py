"""The plan of a restore to a moment, and the place of the change log among the ways to recover."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate.backup.catalogue import LiveKeyCounts
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer
from quorate.continuous.changes import Change, Moment, Transaction
from quorate.continuous.follower_state import ChainEnd, FollowerState
from quorate.continuous.log_moments import ResolvedMoment, describe_moment
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.moment_survey import MomentSurvey, survey_moment
from quorate.diagnosis.change_log import estimate_least_loss
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.recovery_options import find_recovery_options, find_survivor_ahead
from quorate.engine.plan import Plan
from quorate.engine.recovery_option import RecoveryOption
from quorate.report.time_format import format_interval
from quorate.restore.moments import find_newer_moment, offer_moment_before_shrink
from quorate.restore.runbook import plan_restore
from tests.support.backup.manifests import BACKUP_TIME, manifest
from tests.support.cluster.cluster_states import QUORUM_LOST
from tests.support.cluster.stopped_clusters import CLUSTER_DOWN
from tests.support.continuous.kubernetes_changes import WrittenLog
from tests.support.restore.restore_request import restore_request
from tests.support.state_changes import change_state
from worker.service.operations.plans import choose_next_command, choose_source_options
from worker.service.operations.requests import approve_shown_plan

REQUEST = restore_request(Path("/srv"))
BACKUP = manifest()  # revision 41, with 20 keys
START = BACKUP_TIME.timestamp()
LATEST = MomentChoice()


def build_log(*writes: tuple[float, list[Change]]) -> list[Transaction]:
    """Number the writes, each with its seconds since the backup."""
    return [
        Transaction(revision, tuple(changes), START + seconds - 0.5, START + seconds)
        for revision, (seconds, changes) in enumerate(writes, BACKUP.revision + 1)
    ]


def build_moment(revision: int) -> Moment:
    return Moment(BACKUP.id, "chain-c1", revision, "a" * 64, START + 59, START + 60)


def survey_log(log: list[Transaction], revision: int, *notes: str) -> MomentSurvey:
    split = revision - BACKUP.revision
    found = ResolvedMoment(build_moment(revision), BACKUP, notes)
    return survey_moment(found, earlier=log[:split], later=log[split:], shrink_percent=50)


def plan_moment(survey: MomentSurvey) -> Plan:
    return plan_restore(REQUEST, change_state(CLUSTER_DOWN, moment_survey=survey))


def update_key(key: bytes) -> list[Change]:
    return [Change(key, b"the secret value", 3, 2)]


def delete_keys(first: int, count: int) -> list[Change]:
    return [Change(b"/old/%d" % number) for number in range(first, first + count)]


LOG = build_log(
    (1, update_key(b"/kept")),
    (2, update_key(b"/registry/leases/kube-system/scheduler")),
    (3, [Change(b"/two\nlines")]),
    *((4, update_key(b"/later")) for _ in range(9)),
)


def test_plan_names_the_first_lost_writes_without_values_or_heartbeats() -> None:
    losses = plan_moment(survey_log(LOG, 42)).losses
    writes = [each.strip() for each in losses if each.startswith("  ")]
    assert writes[0] == "2026-11-21 10:45:03Z  revision 44  delete /two\\u000alines"
    assert len(writes) == 5
    assert "secret value" not in "".join(losses)


def test_plan_shows_one_time_for_its_revision() -> None:
    survey = survey_log(LOG, 42)
    by_name = replace(survey.moment, chain_hash="", not_before=START + 70, not_after=START + 70)
    seen = change_state(CLUSTER_DOWN, moment_survey=survey, latest_moment=by_name)
    assert plan_moment(survey).losses[0] == "every write after revision 42, written by 2026-11-21 10:46:00Z"
    assert find_newer_moment(seen, BACKUP.revision) == survey.moment


def test_moment_is_folded_before_anything_is_staged_or_stopped() -> None:
    chosen = plan_moment(survey_log(LOG, 42)).chosen
    assert [step.key for step in chosen.steps][:5] == ["claim", "fold", "stage", "compare", "discard-fold"]
    assert (chosen.snapshot.id, chosen.snapshot.revision, chosen.snapshot.key) == (BACKUP.id, 42, "")


def test_digest_covers_backup_revision_and_chain_hash_but_no_times() -> None:
    survey = survey_log(LOG, 42)

    def compute_digest(**changes: object) -> str:
        return plan_moment(replace(survey, moment=replace(survey.moment, **changes))).chosen.digest()  # type: ignore[arg-type]

    other_backup = plan_moment(replace(survey, backup=manifest(stored=b"other"))).chosen.digest()
    assert (
        len({compute_digest(), compute_digest(revision=43), compute_digest(chain_hash="b" * 64), other_backup}) == 4
    )
    assert compute_digest(not_before=START, not_after=START + 1) == compute_digest()


def test_approved_request_and_printed_command_name_the_revision_that_was_shown() -> None:
    plan = plan_moment(survey_log(LOG, 42))
    options = approve_shown_plan(replace(REQUEST, options=replace(REQUEST.options, moment=LATEST)), plan).options
    assert options == replace(REQUEST.options, snapshot=BACKUP.id, moment=MomentChoice(revision=42))
    assert plan.list_source_options() == ("--snapshot", BACKUP.id, "--revision", "42")


def test_bump_passes_the_newest_revision_of_the_log() -> None:
    seen = change_state(CLUSTER_DOWN, moment_survey=survey_log(LOG, 42), latest_moment=build_moment(5 * 10**9))
    assert 42 + plan_restore(REQUEST, seen).chosen.bump > 5 * 10**9


def test_plan_of_the_newest_backup_says_what_the_log_would_save() -> None:
    plan = plan_restore(REQUEST, change_state(CLUSTER_DOWN, latest_moment=build_moment(141)))
    assert plan.losses[1].startswith("`--at latest` would save 100 revisions")
    assert plan.chosen.digest() == plan_restore(REQUEST, CLUSTER_DOWN).chosen.digest()


def test_moment_after_mass_deletion_is_refused_and_the_one_before_is_offered() -> None:
    log = build_log(
        (1, delete_keys(0, 1)),
        (100, update_key(b"/kept")),
        (200, delete_keys(1, 4)),
        (201, update_key(b"/kept")),
        (202, delete_keys(5, 10)),
        (900, update_key(b"/kept")),
    )
    survey = survey_log(log, 47)
    plan = replace(plan_moment(survey), ways=offer_moment_before_shrink("demo", survey, ()))
    assert [gate.id for gate in plan.refusals] == ["suspect"]
    assert "75 % are gone" in plan.refusals[0].evidence
    offered = choose_next_command(plan, advise("restore")).advice.format_command()
    assert offered == f"quorate restore demo --snapshot {BACKUP.id} --revision 43"
    assert plan_moment(survey_log(log, 43)).refusals == ()


def test_keys_that_were_created_after_the_backup_count_for_shrink_and_size() -> None:
    created = [Change(b"/new/%d" % number, bytes(1000), 42, 1) for number in range(100)]
    log = build_log((1, created), (2, [Change(each.key) for each in created]))
    assert survey_log(log, 42).size_bytes > BACKUP.size_bytes + 100_000
    assert "has 20 keys, and an earlier one had 120" in survey_log(log, 43).suspicion


def test_plan_says_if_the_moment_is_not_the_time_that_was_asked_for() -> None:
    assert "The time is unknown." in plan_moment(survey_log(LOG, 42, "The time is unknown.")).losses


@pytest.mark.parametrize(
    ("member_revision", "order"),
    [(50, ["moment", "from-member", "backup"]), (60, ["from-member", "moment", "backup"])],
)
def test_log_is_ranked_against_the_data_of_a_member_by_revision(member_revision: int, order: list[str]) -> None:
    survivor = replace(QUORUM_LOST.answering["a"], revision=member_revision)
    seen = change_state(QUORUM_LOST, etcd={**QUORUM_LOST.etcd, "a": survivor}, latest_moment=build_moment(55))
    ways = find_recovery_options(DiagnosisContext("demo", REQUEST.settings, seen, BACKUP_TIME))
    assert [way.id for way in ways] == order
    assert ways[order.index("moment")].command == "quorate restore demo --at latest"


@pytest.mark.parametrize(("finding", "is_offered"), [("ada accepts that: rebuilt", False), ("no quorum", True)])
def test_longer_log_gives_way_to_a_later_backup_only_if_that_was_accepted(finding, is_offered):
    earlier = Moment("demo/earlier", "chain-c1", 5000, "", START - 3600, START - 3600)
    seen = change_state(
        QUORUM_LOST, latest_moment=earlier, manifests=(BACKUP.model_copy(update={"findings": (finding,)}),)
    )
    ways = find_recovery_options(DiagnosisContext("demo", REQUEST.settings, seen, BACKUP_TIME))
    assert [way.id for way in ways] == ["moment"] * is_offered + ["from-member", "backup"]


def test_time_of_a_backup_is_not_given_as_that_of_its_last_write() -> None:
    assert describe_moment(Moment("demo/backup", "", 4, "", 100.0, 100.1)).startswith("revision 4, written by ")


def test_warning_of_a_large_deletion_counts_the_keys_that_exist_again():
    log, keys = WrittenLog(), [f"secrets/shop/{number}" for number in range(20)]
    log.put("configmaps/shop/web")
    deleted, returned = max(map(log.delete, keys)), max(map(log.put, keys[1:]))
    assert "exist again" not in "".join(plan_moment(survey_log(log.transactions, deleted)).losses)
    assert "19 of its 20 keys exist again" in "".join(plan_moment(survey_log(log.transactions, returned)).losses)


def test_revision_before_the_deletions_is_before_the_mark_of_the_namespace():
    log = WrittenLog()
    log.put("configmaps/shop/web")
    marked = log.mark("namespaces/shop")
    heartbeat = log.put("leases/kube-system/scheduler")
    last = max(log.delete(f"secrets/shop/{number}") for number in range(20))
    survey = survey_log(log.transactions, last)
    assert survey.revision_before_shrink == marked - 1
    assert "large deletion" in "".join(plan_moment(survey).losses)
    assert "namespaces/shop is terminating" in "".join(plan_moment(survey_log(log.transactions, heartbeat)).losses)
    assert "terminate /registry/namespaces/shop" in survey_log(log.transactions, marked - 1).lost_writes[0]


@pytest.mark.parametrize(("resource", "count", "is_suspect"), [("events", 15, False), ("secrets", 4, True)])
def test_events_neither_make_nor_hide_a_suspect_moment(resource, count, is_suspect):
    log, backup = (
        WrittenLog(),
        BACKUP.model_copy(update={"live": {"/registry/events": LiveKeyCounts(keys=15, leased=15)}}),
    )
    found = ResolvedMoment(build_moment(log.delete(*(f"{resource}/a/{each}" for each in range(count)))), backup)
    assert bool(survey_moment(found, earlier=log.transactions, later=(), shrink_percent=50).suspicion) == is_suspect


def test_loss_grows_for_a_late_approver_only_while_the_cluster_takes_writes():
    serving = plan_restore(REQUEST, replace(QUORUM_LOST, reads={"c": 50}, asked_at=START + 20))
    assert "at most 20 s" in serving.losses[0]
    assert "at most 4 min" in serving.age_losses(START + 240).losses[0]
    stopped = replace(serving, loss=replace(serving.loss, ended_before=START + 20))
    assert stopped.age_losses(START + 240).losses == serving.losses


def test_command_after_a_plan_has_the_least_loss_unless_a_source_was_named():
    plan = replace(plan_restore(REQUEST, QUORUM_LOST), ways=(RecoveryOption("from-member", "", "", "", "c"),))
    assert choose_source_options(plan, is_source_named=False) == ("--from-member", "c")
    assert choose_source_options(plan, is_source_named=True) == ("--snapshot", BACKUP.id)


def test_plan_is_refused_without_room_for_the_fold():
    seen = change_state(CLUSTER_DOWN, moment_survey=survey_log(LOG, 42), fold_room=NoAnswer("only 35 MiB are free"))
    assert [gate.id for gate in plan_restore(REQUEST, seen).refusals] == ["no-space"]


def test_plan_warns_of_a_namespace_that_was_terminating_before_the_backup():
    log = WrittenLog()
    log.mark("namespaces/shop")
    log.delete("namespaces/shop")
    found, (mark, removal) = ResolvedMoment(build_moment(50), BACKUP), log.transactions
    for earlier, warnings in (([], 1), ([removal], 0)):
        survey = survey_moment(found, earlier=earlier, later=(), shrink_percent=50, before_backup=[mark])
        assert sum("is terminating" in each for each in survey.warnings) == warnings


def test_plan_counts_keys_whose_lease_has_no_known_time():
    put, later = build_log((1, [Change(b"/lock", b"", 42, 1, lease=7)]), (2, update_key(b"/kept")))
    log = [replace(put, leases=((7, 1),)), replace(later, leases=((7, 600),))]
    assert "the lease of 1 key has" in "".join(plan_moment(survey_log(log, 42)).losses)
    assert survey_log(log, 43).warnings == ()


def test_loss_during_a_gap_begins_at_the_end_of_the_former_chain():
    gap = ChainEnd("chain-c1", 50, "compacted", "", START + 260, complete_at=START + 250)
    assert estimate_least_loss(BACKUP, (), FollowerState("demo", gaps=(gap,)), START + 300).most_s == 50


def test_suspect_newest_moment_is_not_advised_and_a_member_gets_a_warning():
    survey = survey_log(build_log((1, update_key(b"/kept")), (200, delete_keys(0, 15))), 43)
    seen = change_state(QUORUM_LOST, latest_moment=survey.moment, suspect_moment=survey)
    ways = find_recovery_options(DiagnosisContext("demo", REQUEST.settings, seen, BACKUP_TIME))
    assert [way.id for way in ways] == ["from-member", "before-shrink", "backup"]
    plan = plan_restore(replace(REQUEST, options=replace(REQUEST.options, from_member="a")), seen)
    assert all("75 % are gone" in "".join(lines) for lines in (plan.losses, plan.afterwards))


def test_printed_bounds_enclose_the_measured_ones():
    assert format_interval(14.6, 15.4) == "14 s to 16 s"
    assert format_interval(3601, 3602) == "1 h to 1 h 1 min"


@pytest.mark.parametrize(("ahead", "suspicion", "member"), [(1, "", "a"), (0, "", ""), (1, "it has shrunk", "")])
def test_survivor_replaces_only_a_sound_moment_that_has_less(ahead, suspicion, member):
    survivor = replace(QUORUM_LOST.answering["a"], revision=42 + ahead)
    survey = replace(survey_log(LOG, 42), suspicion=suspicion)
    seen = change_state(QUORUM_LOST, etcd={"a": survivor}, moment_survey=survey)
    assert find_survivor_ahead(DiagnosisContext("demo", REQUEST.settings, seen, BACKUP_TIME)) == member
