"""The summary of a cluster from polls and surveys of different ages, and the order of the surveys."""

import time
from collections import Counter
from dataclasses import replace

import pytest

from quorate.backup.catalogue import BackupIndex
from quorate.backup.marks import MarkState
from quorate.common.advice import advise
from quorate.common.errors import NoAnswer
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.polled_outages import fingerprint_members
from quorate.etcd.data_loss import LossEstimate, WriteLoss
from tests.support.backup.manifests import prod_manifest
from tests.support.cluster.cluster_states import HEALTHY, NO_ANSWER, QUORUM_LOST
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.monitoring.sample_fleet import LATE_BACKUP_S, build_health, get_demo_settings
from tests.support.monitoring.watched_fleet import build_backup_index
from tests.support.state_changes import change_state
from worker.daemon.monitoring.fleet_observations import (
    AgeLimits,
    ClusterObservations,
    reduce_catalogue,
    reduce_survey,
)
from worker.daemon.monitoring.fleet_surveys import (
    BURST_S,
    SurveyQueue,
)
from worker.daemon.monitoring.pacing import compute_pacing

LIMITS = AgeLimits(catalogue_s=180, survey_s=900)
LATE = NoAnswer("no answer within 3 s", late=True)
HANGING = dict.fromkeys("abc", LATE)


def observe(
    statuses=HEALTHY.etcd, *, name="demo", health=None, poll_age_s=1, list_age_s=1, survey_age_s=60, **fields
):
    now = time.time()
    cluster = ClusterObservations(
        name,
        get_demo_settings(),
        now - survey_age_s,
        statuses,
        fingerprint_members(statuses),
        fingerprint_since=now - poll_age_s,
        polled_at=now - poll_age_s,
        catalogue=reduce_catalogue(build_backup_index(), {}, now - list_age_s),
        survey=health and reduce_survey(health, now - survey_age_s),
    )
    return replace(cluster, **fields)


def summarize(*arguments, **fields):
    return observe(*arguments, **fields).build_summary(time.time(), LIMITS)


def list_ids(summary):
    return [each.id for each in summary.findings]


def test_healthy_polls_are_ok_before_the_first_survey():
    summary = summarize()
    assert (summary.state, summary.quorum.text, summary.surveyed_at) == ("OK", "holds, 3 of 3 answer", 0)


@pytest.mark.parametrize(
    "fields",
    [
        {"statuses": {}, "polled_at": 0},
        {"poll_age_s": 46},
        {"catalogue": None},
        {"list_age_s": 181},
        {"survey_age_s": 901},
        {"survey_error": "too many open files"},
        {"outdated_at": float("inf")},
        {"is_restoring": True},
        {"statuses": {name: replace(each, cluster_id="c2") for name, each in HEALTHY.etcd.items()}},
        {"statuses": {name: replace(each, leader="") for name, each in HEALTHY.etcd.items()}},
    ],
)
@pytest.mark.parametrize("is_surveyed", [False, True])
def test_missing_or_stale_observation_is_unknown_and_invents_no_finding(fields, is_surveyed):
    summary = summarize(health=build_health() if is_surveyed else None, **fields)
    assert (summary.state, summary.findings) == ("unknown", ())


@pytest.mark.parametrize(
    ("statuses", "quorum", "finding", "state"),
    [
        (HANGING | {"a": etcd_status(leader="")}, "unknown, 1 of 3 answer", "majority-unreachable", "FAIL"),
        (HANGING | {"a": etcd_status(leader=""), "b": NO_ANSWER}, "LOST, 1 of 3 answer", "quorum-lost", "FAIL"),
        (HANGING | {"a": etcd_status()}, "unknown, 1 of 3 answer", "majority-unreachable", "FAIL"),
        (HANGING, "unknown, 0 of 3 answer", "majority-unreachable", "FAIL"),
        (HEALTHY.etcd | {"c": NO_ANSWER}, "holds, 2 of 3 answer", "member-lost", "FAIL"),
        (HEALTHY.etcd | {"c": LATE}, "holds, 2 of 3 answer", "timed-out", "unknown"),
        (HEALTHY.etcd | {"a": etcd_status(alarms=(("1", "NOSPACE"),))}, "holds, 3 of 3 answer", "nospace", "FAIL"),
    ],
)
def test_one_poll_overrules_a_healthy_survey(statuses, quorum, finding, state):
    summary = summarize(statuses, health=build_health())
    assert (summary.quorum.text, list_ids(summary), summary.state) == (quorum, [finding], state)
    assert str(summary.urgent_finding.advice) == "quorate inspect demo"


@pytest.mark.parametrize(("is_growing", "most_s"), [(False, 7), (True, 37)])
def test_cluster_shows_the_loss_of_its_best_restore_and_not_that_of_a_poll(is_growing, most_s):
    outage = build_health(survey=QUORUM_LOST)
    (way,) = (each for each in outage.findings[0].ways if each.id == "backup")
    way = way.with_write_loss(WriteLoss("after revision 5", LossEstimate(0, 7), is_growing))
    outage = replace(outage, findings=(replace(outage.findings[0], ways=(way,)),))
    cluster = observe(QUORUM_LOST.etcd, health=outage, loss=LossEstimate(0, 1))
    summary = cluster.build_summary(outage.context.now.timestamp() + 30, LIMITS)
    assert summary.loss == summary.urgent_finding.ways[0].source.write_loss.estimate
    assert summary.loss.most_s == pytest.approx(most_s, abs=0.001)


def test_restore_that_stops_the_survivor_keeps_the_diagnosis_of_the_outage():
    stopped, outage = dict.fromkeys("abc", NO_ANSWER), build_health(survey=QUORUM_LOST)
    assert not summarize(stopped, health=outage).urgent_finding.ways
    assert summarize(stopped, health=outage, is_restoring=True).urgent_finding.ways
    assert summarize(health=outage, is_restoring=True).findings == ()


def test_outage_that_a_restore_causes_does_not_warn_of_a_restore():
    summary = summarize(HANGING, health=build_health(), is_restoring=True, node_operation="restore-1")
    assert str(summary.urgent_finding.advice) == "quorate watch restore-1"
    assert "NOT restore" not in summary.urgent_finding.evidence


def test_survey_of_the_outage_adds_the_ways_to_recover_until_the_members_return():
    outage = build_health(survey=QUORUM_LOST)
    cluster = observe(QUORUM_LOST.etcd, health=outage)
    assert cluster.build_summary(outage.context.now.timestamp(), LIMITS).findings == outage.findings
    returned = summarize(health=outage)
    assert (returned.state, returned.quorum.state, returned.findings) == ("unknown", "holds", ())


def test_new_backup_ends_its_finding_and_leaves_those_about_nodes():
    health = build_health(backup_age_s=LATE_BACKUP_S)
    health = replace(health, findings=(*health.findings, Finding("clock-skew", "WARN", "", "", advise("doctor"))))
    assert (list_ids(health), list_ids(summarize(health=health))) == (["backup-late", "clock-skew"], ["clock-skew"])


def test_renewed_summary_has_the_time_of_the_last_poll_until_that_is_stale():
    summary, cluster = summarize(poll_age_s=11), observe()
    assert cluster.renew_summary(summary, time.time()).quorum.observed_at == cluster.polled_at
    assert cluster.renew_summary(summary, time.time() + 45) is None


def test_backup_becomes_late_between_two_surveys():
    catalogue = reduce_catalogue(build_backup_index(LATE_BACKUP_S), {}, time.time())
    assert list_ids(summarize(health=build_health(), catalogue=catalogue)) == ["backup-late"]


def test_unreadable_store_hides_the_last_known_backup():
    summary = summarize(store_error="access denied")
    assert (list_ids(summary), summary.format_newest_backup(time.time())) == (["store-unreachable"], "unknown")


def test_catalogue_keeps_the_newest_backup_that_counts_and_the_quarantined_one_after_it():
    manifests = tuple(prod_manifest(minutes) for minutes in range(30))
    index = BackupIndex(manifests, {}, {manifests[-1].directory: MarkState(quarantined=manifests[-1].created_at)})
    catalogue = reduce_catalogue(index, {}, time.time())
    assert (catalogue.manifests, catalogue.counting) == (manifests[-2:], (manifests[-2],))


def test_majority_that_stays_without_a_leader_has_lost_the_quorum():
    statuses = {name: replace(each, leader="") for name, each in HEALTHY.etcd.items()}
    summary = summarize(statuses, fingerprint_since=time.time() - 11)
    assert (summary.quorum.text, list_ids(summary)) == ("LOST, 3 of 3 answer", ["quorum-lost"])


def test_late_member_does_not_hide_a_failure_of_the_nodes():
    health = replace(build_health(), findings=(Finding("control-plane", "FAIL", "", "", advise("doctor")),))
    assert list_ids(summarize(HEALTHY.etcd | {"c": LATE}, health=health)) == ["control-plane", "timed-out"]


@pytest.mark.parametrize(("list_age_s", "states"), [(100, ["unknown", "FAIL"]), (1, ["OK", "OK"])])
def test_survey_that_finds_the_store_dead_or_empty_overrules_only_an_older_listing(list_age_s, states):
    dead = summarize(
        health=build_health(survey=change_state(HEALTHY, store_error="no answer")), list_age_s=list_age_s
    )
    catalogue = observe(list_age_s=list_age_s).choose_catalogue(change_state(HEALTHY, manifests=()), time.time() - 60)
    assert [dead.state, summarize(catalogue=catalogue).state] == states


@pytest.mark.parametrize(
    "fields", [{"survey_error": "no file"}, {"is_restoring": True}, {"survey_age_s": 901}, {"survey_age_s": 890}]
)
def test_restart_neither_ends_nor_delays_unknown_nodes(fields):
    cluster = observe(survey_age_s=0).inherit_survey(summarize(health=build_health(), **fields), LIMITS.survey_s)
    assert cluster.build_summary(time.time() + 20, LIMITS).state == "unknown"


def test_cluster_whose_ssh_hangs_is_still_expected_to_hang_after_a_change():
    assert observe(QUORUM_LOST.etcd, health=build_health(survey=replace(HEALTHY, nodes=HANGING))).may_hang


def fill_queue(*clusters):
    queue = SurveyQueue(compute_pacing(cluster_count=len(clusters), member_count=3 * len(clusters)))
    for each in clusters:
        queue.follow_cluster(each, 0.0)
    return queue, {each.name: each for each in clusters}


def test_fifty_hanging_clusters_take_one_thread_and_an_outage_goes_before_routine():
    hanging = (observe(HANGING, name=f"hanging-{number:02}") for number in range(50))
    queue, clusters = fill_queue(*hanging, observe(name="healthy"), observe(QUORUM_LOST.etcd, name="lost"))
    started = [queue.start_next_survey(clusters, 20.0) for _ in range(3)]
    assert started == [("lost", False), ("hanging-00", False), None]
    queue.end_survey("lost", has_findings=True)
    assert queue.start_next_survey(clusters, 21.0) == ("healthy", False)


def test_surveys_of_a_large_fleet_keep_their_pace_and_reach_every_cluster():
    healthy = observe()
    queue, clusters = fill_queue(*(replace(healthy, name=f"c{number}") for number in range(400)))
    counts = Counter()
    for second in range(int(queue.pacing.survey_s)):
        while choice := queue.start_next_survey(clusters, second):
            counts[choice[0]] += 1
            queue.end_survey(choice[0], has_findings=False)
        assert 3 * (counts.total() - 1) * queue.pacing.routine_member_s < second + BURST_S + 1
    assert counts == dict.fromkeys(clusters, 1)


def test_requests_cause_one_survey_in_ten_seconds():
    queue, clusters = fill_queue(observe())
    seconds = []
    for second in range(25):
        queue.request_survey("demo", second)
        if queue.start_next_survey(clusters, second):
            seconds.append(second)
            queue.end_survey("demo", has_findings=False)
    assert seconds == [0, 10, 20]


def test_cluster_is_not_surveyed_while_it_is_restored():
    queue, clusters = fill_queue(observe(QUORUM_LOST.etcd, is_restoring=True))
    queue.request_survey("demo", 0.0)
    assert queue.start_next_survey(clusters, 1000.0) is None
