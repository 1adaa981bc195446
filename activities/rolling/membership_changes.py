"""Add, promote, update and remove members. Each step first finds out what an earlier attempt has done."""

from contextlib import suppress
from dataclasses import dataclass

from activities.restore.node_activities import define_activity
from activities.rolling.rolling_cluster import RollingCluster, RollingServices
from quorate.advice import advise
from quorate.converge import Receipt
from quorate.engine.step_input import ClusterStepInput
from quorate.engine.step_results import MemberChange
from quorate.errors import CommandFailed, DidNotConverge, Missing, Refusal
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_new_member
from quorate.etcd.readiness import SETTLED_S
from quorate.node.speed_test import build_disk_test, build_network_test, parse_disk_test, parse_network_test
from quorate.ports import EtcdClient
from quorate.rolling.membership_gates import DISK_RULE
from quorate.rolling.speed_limits import judge_sync

DISK_TEST_S = 10.0
REPEAT_COMMENT = (
    f"then repeat your command; if a slow disk is acceptable, add --override-gate {DISK_RULE.id} --reason TEXT"
)


@dataclass(frozen=True)
class MembershipActivities:
    rolling: RollingServices

    @define_activity("members.measure_disk")
    def measure_disk(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, measure_disk)

    @define_activity("members.add_learner")
    def add_learner(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, add_learner)

    @define_activity("members.promote_learner")
    def promote_learner(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, promote_learner)

    @define_activity("members.take_back")
    def take_back(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, remove_new_member)

    @define_activity("members.retire")
    def retire(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, retire_member)

    @define_activity("members.dial")
    def dial(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, dial_member)

    @define_activity("members.update")
    def update(self, task: ClusterStepInput) -> Receipt:
        return self.rolling.run(task, lambda cluster: update_member(cluster, task.get_node_plan().peer_urls))

    @define_activity("members.update_back")
    def update_back(self, task: ClusterStepInput) -> Receipt:
        former = task.detail.moved
        assert former
        return self.rolling.run(task, lambda cluster: update_member(cluster, former.peer_urls))


def measure_disk(cluster: RollingCluster) -> dict[str, str]:
    """Refuse a node whose disk would cost elections."""
    node_plan, joiner = cluster.task.get_node_plan(), cluster.task.detail.joiner
    program = joiner.binary if joiner and joiner.binary.startswith("/") else ""
    printed = cluster.read_output(
        node_plan.member, build_disk_test(node_plan.wal_dir or node_plan.data_dir, DISK_TEST_S, program)
    )
    figure, override = (
        judge_sync(node_plan.member, parse_disk_test(printed)),
        f"--override-gate {DISK_RULE.id} leaves out this step",
    )
    if figure.p99_s is None:
        raise CommandFailed(f"its disk could not be measured: {printed.strip()[-200:]}; {override}")
    if evidence := DISK_RULE.check(figure):
        raise Refusal(
            f"{DISK_RULE.id}: {evidence}; {override}",
            next=advise("preflight", cluster.task.cluster, node_plan.member, comment=REPEAT_COMMENT),
        )
    return {"sync_p99_s": f"{figure.p99_s:.4f}"}


def find_new_row(cluster: RollingCluster, etcd: EtcdClient) -> ListedMember | None:
    return find_new_member(etcd.look().members, cluster.task.get_node_plan().peer_urls, former="")


def add_learner(cluster: RollingCluster) -> dict[str, str]:
    def add() -> str:
        with cluster.leader() as etcd:
            row = find_new_row(cluster, etcd)
            return row.id if row else etcd.add_learner(cluster.task.get_node_plan().peer_urls)

    cluster.settle(0.0)
    member_id = cluster.insist(add)
    cluster.settle(0.0)  # after a linearizable read every member lists it; the new one asks any of them
    return MemberChange(member_id=member_id).encode()


def promote_learner(cluster: RollingCluster) -> None:
    def promote() -> None:
        with cluster.leader() as etcd:
            if (row := find_new_row(cluster, etcd)) is None:
                raise DidNotConverge("the cluster has no member with the peer URLs of the inventory")
            if row.learner:
                etcd.promote(row.id)

    cluster.insist(promote)
    cluster.including(cluster.task.member).settle(0.0)


def remove_new_member(cluster: RollingCluster) -> None:
    """Remove the member that this operation has added, if it has."""
    with cluster.leader() as etcd:
        row = find_new_row(cluster, etcd)
    if row:
        remove_member(cluster if row.learner else cluster.including(cluster.task.member), row.id)


def retire_member(cluster: RollingCluster) -> None:
    """Remove a member once all that stay have served for a while."""
    cluster.without(cluster.task.member).settle(SETTLED_S)
    remove_member(cluster, cluster.task.detail.member_id)


def remove_member(cluster: RollingCluster, member_id: str) -> None:
    name = cluster.task.member
    others = cluster.without(name)

    def remove() -> None:
        cluster.hand_over(name)
        with others.leader() as etcd, suppress(Missing):
            if any(row.id == member_id for row in etcd.look().members):
                etcd.remove(member_id)

    cluster.insist(remove)
    others.settle(0.0)


def dial_member(cluster: RollingCluster) -> None:
    test = build_network_test(cluster.task.detail.urls, connections=3)
    for name in cluster.without(cluster.task.member).node_plans:
        for address, trips in parse_network_test(cluster.read_output(name, test)).items():
            if not trips.open:
                raise Refusal(f"{name} cannot connect to {address}; the cluster was not told this address")


def update_member(cluster: RollingCluster, peer_urls: tuple[str, ...]) -> None:
    former = cluster.before_move()

    def update() -> None:
        former.hand_over(cluster.task.member)
        with former.leader() as etcd:
            etcd.update_peer_urls(cluster.task.detail.member_id, peer_urls)

    cluster.insist(update)
