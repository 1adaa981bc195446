"""Gates and findings that a second fault, or a race with a writer, must not mislead."""

from dataclasses import replace
from datetime import timedelta

import pytest

from quorate.cluster.history import find_impostor_evidence
from quorate.common.errors import NoAnswer
from quorate.continuous.follower_state import ChainEnd, FollowerState, LogHead
from quorate.diagnosis.rules import collect_findings
from quorate.engine.gates import list_gates
from quorate.etcd.members import ListedMember
from quorate.restore.freeze import FREEZE_GATES
from quorate.restore.gates import RestoreCase, check_quorum_lost
from quorate.rolling.membership_context import add_leaving_members
from tests.support.fault_pairs.faults import change_data, strike_world
from tests.support.fault_pairs.world import BACKUP_REVISION, REVISION, build_world
from tests.support.rolling.rolling_states import settings, url
from tests.support.state_changes import change_state


@pytest.mark.parametrize(("age_s", "verdict"), [(-1, "this cluster works"), (60, "may have begun anew")])
def test_source_that_is_newer_than_the_survey_does_not_question_a_working_cluster(age_s, verdict):
    world = build_world(3)
    changes = {"revision": REVISION + 4, "created_at": world.now - timedelta(seconds=age_s)}
    case = RestoreCase(world.settings, world.survey(), world.backups[0].model_copy(update=changes))
    assert verdict in check_quorum_lost(case)


def test_learner_at_the_address_of_a_member_has_no_node_that_could_be_stopped():
    rows = (
        ListedMember("1ea", "", (url("c", 2390),), (), learner=True),
        ListedMember("f", "", (url("f", 2380),), ()),
    )
    assert [each.host for each in add_leaving_members(settings(), rows, ("1ea", "f")).members[3:]] == ["", "10.0.0.6"]


@pytest.mark.parametrize(("backups_since", "first"), [(1, "--revision"), (2, "--from-member")])
def test_members_at_three_revisions_are_restored_to_before_a_recent_gap(backups_since, first):
    world = build_world(3)
    gap = ChainEnd("20261121T104500Z-c1", REVISION - 1, "other-content", "", world.now.timestamp())
    for _ in range(backups_since):
        world.take_backup()
    for number, name in enumerate("abc"):
        change_data(world, name, revision=REVISION + number)
    case = world.examine()
    etcd = {name: replace(each, raft_index=9, raft_applied=9) for name, each in case.seen.answering.items()}
    follower = FollowerState("demo", gaps=(replace(gap, cause="other-cluster"),))
    (finding,) = collect_findings(replace(case, seen=change_state(case.seen, etcd=etcd, follower=follower)))
    assert (finding.id, first in finding.advice.then.arguments) == ("data-differs", True)
    assert [each.member for each in finding.ways if each.member] == ["c", "b", "a"]


@pytest.mark.parametrize(("revision", "members"), [(REVISION, ["a", ""]), (BACKUP_REVISION, [""])])
def test_database_without_its_log_is_offered_if_it_is_ahead_of_the_backup(revision, members):
    world = strike_world(build_world(3), {"majority-wiped": list("bca")})
    change_data(world, "a", has_log=False, revision=revision)
    assert [each.member for each in collect_findings(world.examine())[0].ways] == members


def test_member_that_forces_a_cluster_of_its_own_behind_the_change_log_may_be_frozen():
    world = build_world(3)
    seen = world.survey()
    alone = replace(seen.answering["c"], revision=REVISION - 1, leader=seen.answering["c"].member_id)
    alone = replace(alone, members=tuple(each for each in alone.members if each.name == "c"))
    head = LogHead(alone.cluster_id, REVISION, world.now.timestamp())
    etcd = {"a": NoAnswer("refused"), "b": NoAnswer("refused"), "c": alone}
    seen = change_state(seen, etcd=etcd, reads={"c": REVISION - 1}, log_head=head)
    assert seen.has_quorum
    assert "has gone back behind" in find_impostor_evidence(seen)
    assert not list(list_gates(FREEZE_GATES, seen))
