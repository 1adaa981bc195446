"""The survey chooses whether a restore starts one member first, and keeps the way of a plan that was shown."""

import time
from dataclasses import replace

import pytest

from activities.cluster.link_watch import LinkSurveyor
from activities.links import MeasuredLinks
from quorate.common.link import Link
from quorate.engine.plan import Plan
from tests.fakes.machine import Unit
from tests.fakes.member_files import MemberHosts, build_database, build_log
from tests.support.cluster.surveyed_cluster import ETCD_ARGV, SurveyedCluster, surveyed
from tests.support.restore.lost_quorum import DATABASE, LOG, POSITION
from tests.support.restore.restore_request import restore_request

__all__ = ["surveyed"]
pytestmark = pytest.mark.slow

FAST, SLOW = 1e9, 10.0  # bytes a second; the backup is tiny


def plan_without_quorum(surveyed: SurveyedCluster, bytes_s: float, **changes: object) -> Plan:
    cluster, machines = surveyed.backup_run.cluster, surveyed.backup_run.machines
    cluster.silent, cluster.leader = {"b", "c"}, ""
    for name, machine in machines.items():
        machine.units["etcd.service"] = Unit("active" if name == "a" else "inactive", (1, 11), argv=ETCD_ARGV)
    position = replace(POSITION, cluster_id=cluster.id, member_id=cluster.id_of("a"))
    machines["a"].files |= {DATABASE: build_database(cluster.revision, position.commit), LOG: build_log(position)}
    links = MeasuredLinks(by_place={f"127.0.0.{n}": Link(0.02, bytes_s, time.time()) for n in (1, 2, 3)})
    link_surveyor = LinkSurveyor(links, lambda _: bytes_s, lambda _: None)
    surveyor = replace(surveyed.surveyor(MemberHosts(machines)), links=links, link_surveyor=link_surveyor)
    return surveyor.plan(restore_request(surveyed.root, **changes))


def test_survivor_serves_first_and_the_plan_says_how_long_no_member_may_fail(surveyed: SurveyedCluster) -> None:
    plan = plan_without_quorum(surveyed, FAST, from_member="a")
    assert plan.chosen.first_member.member == "a"
    first, alone, pair = plan.quorum
    assert (first.startswith("a serves first"), first.endswith("then these join: b, c")) == (True, True)
    assert ("only the disk of a has the new writes" in alone, "two members vote" in pair) == (True, True)


@pytest.mark.parametrize(("bytes_s", "later_bytes_s"), [(FAST, SLOW), (SLOW, FAST)], ids=["fast link", "slow link"])
def test_link_chooses_the_way_of_a_backup_only_until_the_plan_is_shown(
    surveyed: SurveyedCluster, bytes_s: float, later_bytes_s: float
) -> None:
    shown = plan_without_quorum(surveyed, bytes_s).chosen
    assert bool(shown.first_member) is (bytes_s == SLOW)
    assert plan_without_quorum(surveyed, later_bytes_s, shown=shown).chosen.digest() == shown.digest()


def test_shown_plan_of_a_release_without_that_way_still_takes_a_snapshot(surveyed: SurveyedCluster) -> None:
    shown = replace(plan_without_quorum(surveyed, FAST, from_member="a").chosen, first_member=None)
    chosen = plan_without_quorum(surveyed, FAST, from_member="a", shown=shown).chosen
    assert (chosen.first_member, "take" in {step.key for step in chosen.steps}) == (None, True)
