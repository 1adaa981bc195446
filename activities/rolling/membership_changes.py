"""Add, promote, update and remove members. Each step first finds out what an earlier attempt has done."""

from contextlib import suppress
from dataclasses import dataclass

from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.rolling.rolling_cluster import RollingActivities, RollingCluster
from quorate.advice import advise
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
class MembershipActivities(RollingActivities):
    @define_step("members.measure_disk")
    def measure_disk(self, step: ClusterStep) -> Facts:
        """Refuse a node whose disk would cost elections."""
        cluster = self.rolling.open_cluster(step)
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

    @define_step("members.add_learner")
    def add_learner(self, step: ClusterStep) -> Facts:
        cluster = self.rolling.open_cluster(step)

        def add() -> str:
            with cluster.leader() as etcd:
                row = find_new_row(cluster, etcd)
                return row.id if row else etcd.add_learner(cluster.task.get_node_plan().peer_urls)

        cluster.settle(0.0)
        member_id = cluster.retry(add)
        cluster.settle(0.0)  # after a linearizable read every member lists it; the new one asks any of them
        return MemberChange(member_id=member_id).encode()

    @define_step("members.promote_learner")
    def promote_learner(self, step: ClusterStep) -> None:
        promote_learner(self.rolling.open_cluster(step))

    @define_step("members.take_back")
    def take_back(self, step: ClusterStep) -> None:
        """Remove the member that this operation has added, if it has."""
        cluster = self.rolling.open_cluster(step)
        with cluster.leader() as etcd:
            row = find_new_row(cluster, etcd)
        if row:
            remove_member(cluster if row.learner else cluster.including(cluster.task.member), row.id)

    @define_step("members.retire")
    def retire(self, step: ClusterStep) -> None:
        """Remove a member once all that stay have served for a while."""
        cluster = self.rolling.open_cluster(step)
        cluster.without(cluster.task.member).settle(SETTLED_S)
        remove_member(cluster, cluster.task.detail.member_id)

    @define_step("members.dial")
    def dial(self, step: ClusterStep) -> None:
        cluster = self.rolling.open_cluster(step)
        test = build_network_test(cluster.task.detail.urls, connections=3)
        for name in cluster.without(cluster.task.member).node_plans:
            for address, trips in parse_network_test(cluster.read_output(name, test)).items():
                if not trips.open:
                    raise Refusal(f"{name} cannot connect to {address}; the cluster was not told this address")

    @define_step("members.update")
    def update(self, step: ClusterStep) -> None:
        update_member(self.rolling.open_cluster(step), step.task.get_node_plan().peer_urls)

    @define_step("members.update_back")
    def update_back(self, step: ClusterStep) -> None:
        former = step.task.detail.moved
        assert former
        update_member(self.rolling.open_cluster(step), former.peer_urls)


def find_new_row(cluster: RollingCluster, etcd: EtcdClient) -> ListedMember | None:
    return find_new_member(etcd.look().members, cluster.task.get_node_plan().peer_urls, former="")


def promote_learner(cluster: RollingCluster) -> None:
    def promote() -> None:
        with cluster.leader() as etcd:
            if (row := find_new_row(cluster, etcd)) is None:
                raise DidNotConverge("the cluster has no member with the peer URLs of the inventory")
            if row.learner:
                etcd.promote(row.id)

    cluster.retry(promote)
    cluster.including(cluster.task.member).settle(0.0)


def remove_member(cluster: RollingCluster, member_id: str) -> None:
    name = cluster.task.member
    others = cluster.without(name)

    def remove() -> None:
        cluster.hand_over(name)
        with others.leader() as etcd, suppress(Missing):
            if any(row.id == member_id for row in etcd.look().members):
                etcd.remove(member_id)

    cluster.retry(remove)
    others.settle(0.0)


def update_member(cluster: RollingCluster, peer_urls: tuple[str, ...]) -> None:
    former = cluster.before_move()

    def update() -> None:
        former.hand_over(cluster.task.member)
        with former.leader() as etcd:
            etcd.update_peer_urls(cluster.task.detail.member_id, peer_urls)

    cluster.retry(update)
