"""Free space in the databases of a cluster, one member after another."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, replace

from activities.attempt import AttemptThreads
from activities.continuous.change_log import open_change_log
from activities.continuous.compaction_wait import ReadFollowerState, read_no_follower, wait_for_log
from activities.engine.deadlines import ignore_progress
from activities.engine.step_context import ClusterStep, Facts, define_step
from activities.rolling.rolling_cluster import RollingActivities, RollingCluster, find_leader
from quorate.backup.catalogue import age
from quorate.cluster.data_source import is_alarm_left_over
from quorate.cluster.state import ClusterState
from quorate.common.actor_names import is_automatic
from quorate.common.errors import CommandFailed, DidNotConverge, Failed, NoSpace, QuorateError, Refusal, Unreachable
from quorate.engine.gates import UNCOMPARED, is_scan_unnoticed
from quorate.engine.step_results import Compaction, Defragmentation, MemberChange, QuotaState
from quorate.etcd.consistency_checks import describe_hashes, find_hash_mismatch
from quorate.etcd.defragmentation import (
    KEPT_S,
    NOSPACE_ALARM,
    QUOTA_PART_DATA,
    QUOTA_PART_TIGHT,
    choose_compaction,
    describe_largest_kinds,
    describe_largest_prefixes,
    estimate_defragmentation_s,
    has_free_pages,
    is_use_near_quota,
    list_members_above,
    list_nospace_members,
    needs_drain,
    sample_keys,
)
from quorate.etcd.members import EtcdStatus
from quorate.etcd.membership import SETTLED_S, MemberReading, get_statuses
from quorate.etcd.routine_keys import KUBERNETES_KEY
from quorate.node.data.free_space import format_mib
from quorate.node.facts.probe import Probe
from quorate.node.firewall.api_drain import (
    END_DRAIN,
    ApiConnection,
    ApiDrain,
    build_connection_listing,
    build_drain,
    has_other_connections,
    parse_api_connections,
)
from quorate.ports import RevisionSamples
from quorate.remote.command import Command
from quorate.rolling.maintain import COPY_FACTOR

AGAIN_S = 2.0
DRAIN_MARGIN_S = 30.0


@dataclass(frozen=True)
class MaintenanceActivities(RollingActivities):
    samples: RevisionSamples
    read_follower_state: ReadFollowerState = read_no_follower

    @define_step("members.compact")
    def compact(self, step: ClusterStep) -> Facts:
        """Remove old revisions, and wait until every member has done it."""
        cluster = self.rolling.open_cluster(step)
        readings = cluster.look()
        seen = get_statuses(readings)
        if not seen:
            raise Unreachable("no member answers")
        nospace = bool(list_nospace_members(seen))
        near_quota = is_use_near_quota(seen, get_quotas(readings))
        revision = self._choose_revision(cluster, seen, nospace=nospace, near_quota=near_quota)
        if nospace:
            preload_databases(cluster)
        warning = ""
        if revision:
            revision, warning = wait_for_log(
                self.read_follower_state,
                cluster.task.cluster,
                revision,
                is_urgent=nospace or near_quota,
                clock=step.clock,
                tick=step.tick,
            )
        if revision:
            with cluster.member(find_leader(seen)) as etcd:
                # etcd counts the freed pages only with the next write, and perhaps no client writes.
                for each in (revision - 1, revision) if nospace or near_quota else (revision,):
                    etcd.compact(each)
        cluster.settle(AGAIN_S, cluster.task.patience_s)
        return Compaction(revision, change_log=warning or None).encode()

    @define_step("members.defragment")
    def defragment(self, step: ClusterStep) -> Facts:
        """Defragment one member while another one leads. One that has no free pages left is not blocked again."""
        cluster = self.rolling.open_cluster(step)
        name = cluster.task.member
        node = cluster.claim(name, Probe(spaces=(cluster.node_plans[name].data_dir,)))
        end_drain(cluster)  # of an attempt that was cut off
        # Under NOSPACE no client can write, so a pause between two members would only make the outage longer.
        pauses = bool(cluster.done) and not list_nospace_members(cluster.statuses())
        readings = cluster.settle(SETTLED_S if pauses else 0.0)
        before, quota_bytes = get_statuses(readings)[name], readings[name].quota_bytes
        if not has_free_pages(before) and not (quota_bytes and before.db_bytes > QUOTA_PART_TIGHT * quota_bytes):
            return Defragmentation(before.db_bytes, before.db_bytes).encode()
        needed, free = int(COPY_FACTOR * before.db_in_use_bytes), node.spaces.get(cluster.node_plans[name].data_dir)
        if free is not None and free < needed:
            raise NoSpace(f"{name} has {format_mib(free)} free, and its defragmentation needs {format_mib(needed)}")
        cluster.hand_over(name)
        cluster.tick(f"defragmenting {name}")
        limit_s = estimate_defragmentation_s(before) + DRAIN_MARGIN_S
        with cluster.member(name) as etcd:
            drains = needs_drain(etcd.look())  # this opens the connection, too
            with drain_member(cluster, limit_s) if drains else nullcontext("") as undrained:
                etcd.defragment()
        after = get_statuses(cluster.settle(0.0))[name]
        return Defragmentation(before.db_bytes, after.db_bytes, undrained or None).encode()

    @define_step("members.disarm")
    def disarm(self, step: ClusterStep) -> Facts:
        """Disarm NOSPACE and no other alarm, if every member is well below its quota.

        Otherwise the fact `full` says what fills it. The fact `tight` does so if it will soon be full again.
        """
        cluster = self.rolling.open_cluster(step)
        readings = cluster.look()
        seen = get_statuses(readings)
        raised = list_nospace_members(seen)
        tight = list_members_above(seen, get_quotas(readings), QUOTA_PART_DATA)
        state = QuotaState(db_bytes=max((seen[name].db_bytes for name in tight), default=None))
        if not raised:
            return replace(state, tight=describe_contents(cluster, readings, tight[0]) if tight else None).encode()
        above = list_members_above(seen, get_quotas(readings), QUOTA_PART_TIGHT)
        if loose := [name for name in above if has_free_pages(seen[name])]:
            raise DidNotConverge(
                f"{', '.join(loose)} was not defragmented and still fills its quota: etcd would raise the alarm again"
            )
        if above:
            return replace(state, full=describe_contents(cluster, readings, above[0])).encode()
        with cluster.member(find_leader(seen)) as etcd:
            disarmed = etcd.disarm(raised, NOSPACE_ALARM)
        cluster.write()
        contents = describe_contents(cluster, readings, tight[0]) if tight else None
        return replace(state, disarmed=", ".join(disarmed), tight=contents).encode()

    @define_step("members.disarm_corrupt")
    def disarm_corrupt(self, step: ClusterStep) -> Facts:
        """Disarm CORRUPT if it names no present member, and the members hold the same data at this moment.

        NOSPACE is disarmed with it, and the next write that does not fit raises that again.
        Before 3.6, the end of one alarm lifts the other until a member restarts. That member would then reject writes
        that the others apply.
        """
        cluster = self.rolling.open_cluster(step)
        statuses = cluster.statuses()
        if silent := sorted(cluster.node_plans.keys() - statuses.keys()):
            raise Unreachable(f"{', '.join(silent)} does not answer, so the members were not compared")
        seen, disarmed = ClusterState({}, dict(statuses)), tuple[str, ...]()
        if seen.corrupt_ids:  # an earlier attempt may have disarmed it
            if not is_alarm_left_over(seen, hashes := cluster.hash(statuses)):
                raise Refusal(f"the alarm CORRUPT is not left over any more: {describe_hashes(hashes)}")
            with cluster.leader() as etcd:
                disarmed = etcd.disarm(tuple(sorted(seen.corrupt_ids)), "CORRUPT")
                disarmed += etcd.disarm(full, NOSPACE_ALARM) if (full := list_nospace_members(statuses)) else ()
        cluster.settle(0.0)
        return QuotaState(disarmed=", ".join(disarmed)).encode()

    @define_step("members.compare")
    def compare(self, step: ClusterStep) -> Facts:
        """Write through every member, and compare what they hold.

        Try again while a compaction is under way: hashes are comparable only at one compact revision.
        """
        cluster = self.rolling.open_cluster(step)
        deadline = step.start_deadline(step.task.patience_s)
        cluster.write()
        while True:
            seen = get_statuses(cluster.settle(0.0))
            if is_automatic(cluster.task.actor) and not is_scan_unnoticed(seen.values()):
                return MemberChange(uncompared=UNCOMPARED).encode()
            hashes = cluster.hash(seen)
            if not (wrong := find_hash_mismatch(hashes)):
                return MemberChange(hash_kv=next(iter(hashes.values())).hash).encode()
            if len({each.compact_revision for each in hashes.values()}) == 1 or deadline.is_over:
                raise Failed(f"the members differ: {wrong}")
            step.clock.sleep(AGAIN_S)

    def _choose_revision(
        self, cluster: RollingCluster, seen: dict[str, EtcdStatus], *, nospace: bool, near_quota: bool
    ) -> int:
        now, id_ = cluster.clock.time(), seen[find_leader(seen)].cluster_id
        samples = self.samples.since(cluster.task.cluster, now - 2 * KEPT_S)
        with cluster.member(find_leader(seen)) as etcd:
            return choose_compaction(
                etcd.linearizable_revision(),
                (each for each in samples if each.cluster_id == id_),
                etcd.read(KUBERNETES_KEY),
                now,
                nospace=nospace,
                near_quota=near_quota,
            )


def preload_databases(cluster: RollingCluster) -> None:
    """Read each database into its node's page cache; a failure only costs time.

    No client reads old revisions, so the kernel may have dropped them, and a compaction fetches one page at a time.
    """

    def preload(name: str) -> None:
        database = f"{cluster.node_plans[name].data_dir}/member/snap/db"
        with suppress(CommandFailed, Unreachable):
            cluster.read_output(name, Command(("dd", f"if={database}", "of=/dev/null", "bs=1048576")))

    with AttemptThreads(len(cluster.node_plans)) as pool:
        list(pool.map(preload, (name for name, node_plan in cluster.node_plans.items() if node_plan.node.host)))


def get_quotas(readings: dict[str, MemberReading]) -> dict[str, int]:
    return {name: each.quota_bytes for name, each in readings.items()}


def describe_contents(cluster: RollingCluster, readings: dict[str, MemberReading], name: str) -> str:
    """Say how much of its quota a member uses for data, and for which keys."""
    status = get_statuses(readings)[name]
    used, quota = format_mib(status.db_bytes), format_mib(readings[name].quota_bytes)
    usage = f"{name} uses {used} of its quota of {quota} for data that is not deleted"
    if is_automatic(cluster.task.actor) and not is_scan_unnoticed([status]):
        return f"{usage}: {describe_backup_keys(cluster, status.cluster_id)}"
    with cluster.member(name) as etcd:
        samples = sample_keys(etcd.key_pages(etcd.linearizable_revision()))
        sizes = {key: len(etcd.get(key) or b"") for each in samples.values() for key in each.names}
    return f"{usage}: {describe_largest_kinds(samples, sizes)}"


def describe_backup_keys(cluster: RollingCluster, cluster_id: str) -> str:
    """Say which prefixes have most keys in the newest backup. A store that fails does not fail the step."""
    task = cluster.task
    if task.store:
        with suppress(QuorateError):
            backups = open_change_log(cluster.services, task.store, task.cluster, (), cluster.ticket).read_backups()
            counted = (each for each in backups if each.live and each.cluster_id == cluster_id)
            if newest := max(counted, key=age, default=None):
                largest = describe_largest_prefixes({prefix: each.keys for prefix, each in newest.live.items()})
                return f"the backup {newest.id} has {largest}"
    return "its keys were not listed, because that needs a scan of a large database"


# Drain a member: keep the API servers on the other members while it answers nothing.
# A drain that fails only makes clients wait. It is reported, and never fails the step.


@contextmanager
def drain_member(cluster: RollingCluster, limit_s: float) -> Iterator[str]:
    """Drain the step's member within the block. Yield which API servers keep using it, and why; "" if none does.

    The nodes refuse new connections to it, also Quorate's tunnels: connect to the member before.
    """
    try:
        reasons = {each.node: drain_api_server(cluster, each, limit_s) for each in cluster.task.detail.drains}
        yield "; ".join(f"{node}: {reason}" for node, reason in reasons.items() if reason)
    finally:
        end_drain(cluster)


def drain_api_server(cluster: RollingCluster, drain: ApiDrain, limit_s: float) -> str:
    """Return why the API server keeps using the member; "" if it has left it."""

    def list_connections(urls: tuple[str, ...]) -> frozenset[ApiConnection]:
        return parse_api_connections(cluster.read_output(drain.node, build_connection_listing(urls)))

    try:
        if not (drained := list_connections(drain.drained)):
            return ""
        if not has_other_connections(drained, list_connections(drain.others)):
            return "it is not connected to another member"
        cluster.run_commands(drain.node, *build_drain(drained, limit_s))
        stayed = drained & list_connections(drain.drained)
    except (CommandFailed, Unreachable) as error:
        return str(error)
    return "its kernel cannot close connections (CONFIG_INET_DIAG_DESTROY)" if stayed else ""


def end_drain(cluster: RollingCluster) -> None:
    """Let the API servers connect again. It sends no heartbeat, which would end a step that is being cancelled."""
    for each in cluster.task.detail.drains:
        with suppress(CommandFailed, Unreachable):
            replace(cluster, tick=ignore_progress).run_commands(each.node, END_DRAIN)
