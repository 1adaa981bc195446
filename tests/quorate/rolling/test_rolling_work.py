"""Work on one member after another: each has its steps, the leader is moved away, and the next one waits."""

from dataclasses import replace
from typing import Any

import pytest

from quorate.common.errors import NoAnswer, Refusal
from quorate.engine.approved_plan import Step
from quorate.engine.operation_records import encode_plan
from quorate.engine.plan import HoldChoice, Plan
from quorate.engine.step_input import ClusterStepInput, NodeStepInput
from quorate.etcd.defragmentation import (
    SAMPLES,
    choose_compaction,
    describe_largest_kinds,
    has_free_pages,
    is_defragmentation_worthwhile,
    is_use_near_quota,
    list_members_above,
    require_sound_versions,
    sample_keys,
)
from quorate.etcd.key_differences import KeyRecord
from quorate.etcd.members import EtcdStatus, KeyValue
from quorate.etcd.membership import MemberReading, choose_successor, find_unrest
from quorate.etcd.revision_clock import RevisionSample
from quorate.restore.adopt import ClaimRecord, NodeTraces, find_adoption_point, list_finished_steps
from quorate.restore.runbook import CLAIM_STEP, RELEASE_STEP
from tests.support.cluster.demo_cluster import etcd_status
from tests.support.demo_plans import plan

MIB = 1 << 20
COMPACT = Step("compact", "Compact", "members.compact", "cluster", commits=True)
STEPS = (
    CLAIM_STEP,
    COMPACT,
    *(
        Step(f"defrag:{name}", "Defragment", "members.defragment", "cluster", member=name, may_skip=True)
        for name in "ab"
    ),
    *(Step(f"restart:{name}", "Restart", "nodes.start", undo="nodes.fence", member=name) for name in "ab"),
    RELEASE_STEP,
)


@pytest.fixture
def rolling() -> Plan:
    whole = plan("maintain-1")
    return replace(whole, chosen=replace(whole.chosen, steps=STEPS))


class TestStepOfOneMember:
    def test_cluster_step_of_one_member_gives_one_task_with_its_position(self, rolling: Plan) -> None:
        (task,) = rolling.build_step_inputs(rolling.get_step("defrag:b"), 1, "ann")
        assert isinstance(task, ClusterStepInput)
        assert (task.member, task.members) == ("b", ("a", "b"))

    def test_node_step_of_one_member_gives_task_only_for_its_node(self, rolling: Plan) -> None:
        (task,) = rolling.build_step_inputs(rolling.get_step("restart:b"), 1, "ann")
        assert isinstance(task, NodeStepInput)
        assert task.share.member == "b"

    def test_hold_at_member_step_offers_skip_and_no_rollback(self, rolling: Plan) -> None:
        step = rolling.get_step("defrag:b")
        assert rolling.list_hold_choices(step) == (HoldChoice.RETRY, HoldChoice.SKIP, HoldChoice.ABORT)
        assert "compact cannot be undone" in rolling.explain_no_rollback(step)
        assert rolling.list_hold_choices(rolling.get_step("claim")) == ()

    def test_adoption_continues_at_member_with_latest_claim(self, rolling: Plan) -> None:
        at = {"a": ("defrag:a", 3), "b": ("defrag:b", 4), "c": ("claim", 1)}
        claims = {
            name: ClaimRecord("maintain-1", turn, 1, step, "members.defragment") for name, (step, turn) in at.items()
        }
        found = find_adoption_point(NodeTraces(claims, encode_plan(rolling)), "demo")
        assert (found.step, found.undoing) == ("defrag:b", False)
        done = {(each.id, each.host) for each in list_finished_steps(found) if each.state == "done"}
        assert {host for key, host in done if key == "defrag:a"} == {"a"}


class TestLeadership:
    def test_finished_member_is_preferred_as_next_leader(self) -> None:
        seen = {name: etcd_status(name, leader="b") for name in "abc"}
        assert choose_successor(seen, "b", done=("c",)) == "c"
        assert choose_successor(seen, "b") == "a"

    def test_member_with_least_lag_becomes_next_leader(self) -> None:
        seen = {"a": etcd_status("a", raft_applied=10), "b": etcd_status("b"), "c": etcd_status("c", raft_applied=50)}
        assert choose_successor(seen, "b") == "c"

    def test_learner_or_member_without_leader_is_no_next_leader(self) -> None:
        seen = {"a": etcd_status("a", learner=True), "b": etcd_status("b"), "c": etcd_status("c", leader="")}
        assert choose_successor(seen, "b") == ""


def readings(**changes: Any) -> dict[str, MemberReading]:
    return {name: MemberReading(etcd_status(name, leader="b"), **changes) for name in "abc"}


class TestReadiness:
    def test_work_on_next_member_starts_when_all_members_serve(self) -> None:
        assert find_unrest(readings(), readings()) == ""

    @pytest.mark.parametrize(
        ("reading", "message"),
        [
            (MemberReading(NoAnswer("refused")), "a does not answer: refused"),
            (MemberReading(etcd_status("a", leader="b"), unread="timed out"), "no linearizable read through a"),
            (MemberReading(etcd_status("a", leader="b"), defragmenting=True), "a is being defragmented"),
            (MemberReading(etcd_status("a", leader="c")), "do not agree on a leader"),
            (MemberReading(etcd_status("a", leader="b", cluster_id="c9")), "different clusters"),
            (MemberReading(etcd_status("a", leader="b", raft_applied=50 - 1001)), "a is 1001 log entries behind"),
            (MemberReading(etcd_status("a", leader="b", db_in_use_bytes=5 * 10**5)), "a still removes compacted"),
        ],
    )
    def test_work_on_next_member_waits_for_unready_member(self, reading: MemberReading, message: str) -> None:
        assert message in find_unrest({**readings(), "a": reading}, readings())

    def test_few_pages_less_in_a_small_database_are_no_compaction(self) -> None:
        smaller = MemberReading(etcd_status("a", leader="b", db_in_use_bytes=10**6 - 8 * 4096))
        assert find_unrest({**readings(), "a": smaller}, readings()) == ""


def sample(at: float, revision: int) -> RevisionSample:
    return RevisionSample(at, at, "c1", revision)


class TestCompaction:
    SAMPLES = (sample(100, 10), sample(390, 20), sample(900, 30))

    def test_compaction_keeps_ten_minutes_of_history(self) -> None:
        assert choose_compaction(40, self.SAMPLES, None, 1000, nospace=False) == 20

    def test_compaction_uses_oldest_sample_of_young_revision_clock(self) -> None:
        assert choose_compaction(40, self.SAMPLES[2:], None, 1000, nospace=False) == 30
        assert choose_compaction(40, (), None, 1000, nospace=False) == 40

    def test_compaction_is_left_to_kubernetes_where_it_compacts(self) -> None:
        assert choose_compaction(40, self.SAMPLES, KeyValue(b"15", 25), 1000, nospace=False) == 0
        assert choose_compaction(40, self.SAMPLES, KeyValue(b"5", 15), 1000, nospace=False) == 20

    def test_compaction_near_the_quota_removes_all_history_unless_kubernetes_compacts(self) -> None:
        assert choose_compaction(40, self.SAMPLES, None, 1000, nospace=False, near_quota=True) == 40
        assert choose_compaction(40, self.SAMPLES, KeyValue(b"15", 25), 1000, nospace=False, near_quota=True) == 0

    def test_compaction_during_nospace_alarm_removes_all_history(self) -> None:
        assert choose_compaction(40, self.SAMPLES, KeyValue(b"15", 25), 1000, nospace=True) == 40


def database(size_mib: int, used_mib: int) -> EtcdStatus:
    return etcd_status("a", db_bytes=size_mib * MIB, db_in_use_bytes=used_mib * MIB)


def test_recently_defragmented_member_has_no_free_pages() -> None:
    assert has_free_pages(database(100, 50))
    assert not has_free_pages(database(100, 95))


@pytest.mark.parametrize(("size", "used", "worthwhile"), [(200, 100, True), (200, 120, False), (90, 1, False)])
def test_defragmentation_is_worthwhile_for_large_database_with_free_space(
    size: int, used: int, worthwhile: bool
) -> None:
    assert is_defragmentation_worthwhile(database(size, used)) is worthwhile


@pytest.mark.parametrize(
    ("used", "quotas", "is_near"), [(78, {"a": 100 * MIB}, True), (40, {"a": 100 * MIB}, False), (81, {}, False)]
)
def test_nearly_full_file_needs_a_compaction_unless_most_of_it_is_free(
    used: int, quotas: dict, is_near: bool
) -> None:
    assert is_use_near_quota({"a": database(95, used)}, quotas) is is_near


def test_member_without_known_quota_is_not_reported_as_full() -> None:
    seen = {"a": database(95, 95), "b": database(95, 95), "c": database(50, 50)}
    assert list_members_above(seen, {"a": 100 * MIB, "c": 100 * MIB}, 0.9) == ("a",)


def test_largest_object_kinds_are_named_by_estimated_size() -> None:
    large = [KeyRecord(f"/registry/events/shop/{number}", 1) for number in range(1000)]
    small = [KeyRecord(f"/registry/leases/shop/{number}", 1) for number in range(5000)]
    samples = sample_keys([large, small])
    assert all(0 < len(each.names) <= SAMPLES for each in samples.values())
    sizes = {name: MIB if "events" in name else 100 for each in samples.values() for name in each.names}
    assert (
        describe_largest_kinds(samples, sizes)
        == "events about 1000 MiB in 1000 keys, leases about 0 MiB in 5000 keys"
    )


def test_defrag_refuses_a_version_that_can_damage_data_unless_etcd_is_full() -> None:
    with pytest.raises(Refusal, match=r"etcd 3\.5\.0 to 3\.5\.5 on a: .*nothing was changed"):
        require_sound_versions("demo", {"a": etcd_status(version="3.5.4")})
    require_sound_versions("demo", {"a": etcd_status(version="3.5.4", alarms=(("1", "NOSPACE"),))})
    require_sound_versions("demo", {"a": etcd_status(version="3.5.6")})
