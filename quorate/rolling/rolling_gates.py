"""The gates of all work on one member after another: reasons to refuse it before the first is touched."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from quorate.backup.catalogue import Manifest
from quorate.cluster import history
from quorate.cluster.late_answers import explain_timed_out_reads, list_late_members
from quorate.cluster.state import ClusterState
from quorate.common.errors import NoAnswer
from quorate.engine.gates import GateRule, GateTable, Override
from quorate.engine.operation import OperationRequest
from quorate.etcd.consistency_checks import describe_hashes, has_hash_mismatch
from quorate.etcd.defragmentation import list_nospace_members
from quorate.etcd.members import EtcdStatus, HashKV, ListedMember, get_minor_version
from quorate.etcd.membership import find_member_row, get_member_list
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState, UnitState
from quorate.restore.environment_gates import build_mount_gate, check_duplicate_manifests, check_kubelets

RECENT_BACKUP_S = 3600.0


@dataclass(frozen=True, slots=True)
class RollingContext:
    """A request for rolling work on an observed cluster."""

    request: OperationRequest
    seen: ClusterState
    hashes: Mapping[str, HashKV | NoAnswer]
    files: Mapping[tuple[str, str], Mapping[str, str]] = field(default_factory=dict)  # settings, by node and process
    kubeadm_config: str = ""

    @property
    def rows(self) -> tuple[ListedMember, ...]:
        return get_member_list(self.up)

    @property
    def serving(self) -> tuple[str, ...]:
        """The names of the members that answer, in the order of their turns."""
        return tuple(sorted(self.up))

    @property
    def silent_members(self) -> tuple[str, ...]:
        """The members that the cluster lists and that do not answer. No step waits for them."""
        silent = (each for each in self.members if each.name not in self.up)
        return tuple(each.name for each in silent if find_member_row(self.rows, each.name, each.peer_urls))

    def describe_uncompared(self) -> tuple[str, ...]:
        """Name the members whose hash is unknown, with the reason."""
        reasons = {name: each.reason for name, each in sorted(self.hashes.items()) if isinstance(each, NoAnswer)}
        return tuple(
            f"{', '.join(name for name in reasons if reasons[name] == reason)}: {reason}"
            for reason in dict.fromkeys(reasons.values())
        )

    def get_node(self, name: str) -> NodeState:
        return self.seen.reachable.get(name, NodeState())

    def get_unit(self, name: str, process: str = "") -> UnitState:
        """Return the state of a process on a node; by default of etcd."""
        process = process or self.settings.etcd.process
        return self.get_node(name).units.get(process, UnitState(process))

    @property
    def settings(self) -> Cluster:
        return self.request.settings

    @property
    def members(self) -> tuple[Member, ...]:
        """The members of the inventory, without those that a restore has left out."""
        return tuple(member for member in self.settings.members if member.name not in self.seen.left_out_by)

    @property
    def up(self) -> dict[str, EtcdStatus]:
        """The members that answer, by name: the others can neither be blocked nor restarted."""
        return {
            each.name: self.seen.answering[each.name] for each in self.members if each.name in self.seen.answering
        }

    @property
    def nospace(self) -> bool:
        """Whether etcd refuses writes because of its quota. Then there is less to lose."""
        return bool(list_nospace_members(self.up))

    @property
    def recent_backup(self) -> Manifest | None:
        """The newest backup that counts, if it was taken within the hour."""
        own = [each for each in self.seen.counting if each.cluster_id == self.seen.cluster_id]
        newest = own[-1] if own and self.seen.asked_at else None
        if newest is None:
            return None
        ages_s = (self.seen.asked_at - each.created_at.timestamp() for each in (newest, newest.date_by_nodes()))
        return newest if all(abs(each) <= RECENT_BACKUP_S for each in ages_s) else None


def check_quorum(case: RollingContext) -> str:
    if case.seen.has_quorum:
        return ""
    if timed_out := explain_timed_out_reads(case.settings, case.seen):
        return timed_out
    command = f"quorate plan restore {case.request.cluster}"
    return f"no member serves a linearizable read; `{command}` shows the ways to recover"


def check_cluster_ids(case: RollingContext) -> str:
    found = {each.cluster_id for each in case.up.values()}
    return f"the members are in different clusters: {', '.join(sorted(found))}" if len(found) > 1 else ""


def check_impostor(case: RollingContext) -> str:
    return history.find_impostor_evidence(case.seen)


def check_data(case: RollingContext) -> str:
    return (
        f"the members hold different data: {describe_hashes(case.hashes)}" if has_hash_mismatch(case.hashes) else ""
    )


def check_corrupt_alarm(case: RollingContext) -> str:
    names = {each.member_id: name for name, each in case.up.items()}
    raised = ", ".join(sorted(names.get(id_, id_) for id_ in case.seen.corrupt_ids))
    return raised and f"the alarm CORRUPT is raised by {raised}"


def check_learner(case: RollingContext) -> str:
    """Refuse while a learner is listed. Under NOSPACE space comes first, since no learner can be removed then."""
    found = sorted(row.name or row.id for row in get_member_list(case.up) if row.learner and not case.nospace)
    return f"{', '.join(found)} is a learner: a change of the members has not ended" if found else ""


def check_voters_up(case: RollingContext) -> str:
    """Refuse while a voter is down: to block another one could cost the quorum."""
    up = {each.member_id for each in case.up.values()}
    down = sorted(row.name or row.id for row in get_member_list(case.up) if not row.learner and row.id not in up)
    risk = "while another member is blocked the cluster may lose its quorum"
    return f"{describe_silent_members(case, down)}: {risk}" if down else ""


def describe_silent_members(case: RollingContext, names: Collection[str]) -> str:
    """Say which of these members are down, and which may only be slow."""
    late = set(list_late_members(case.settings, case.seen)).intersection(names)
    states = {"is down": set(names) - late, "did not answer in time": late}
    return ", and ".join(f"{', '.join(sorted(found))} {state}" for state, found in states.items() if found)


def check_nodes_reachable(case: RollingContext) -> str:
    """Refuse if the node of a member that answers is unreachable: it could not be claimed."""
    needed = {*case.up, *(each.name for each in case.settings.api_servers)}
    silent = {name: each for name, each in case.seen.unreachable.items() if name in needed}
    return "; ".join(each.reason for _, each in sorted(silent.items()))


def check_backup_possible(case: RollingContext) -> str:
    """Refuse without a store: no backup is known then, and the first step could take none."""
    if not case.seen.store_error:
        return ""
    return f"no backup of the last hour is known, and none can be taken: {case.seen.store_error}"


ROLLING_GATES: GateTable[RollingContext] = (
    build_mount_gate(lambda case: (case.seen, (each.name for each in case.members))),
    GateRule("no-quorum", check_quorum, Override.NEVER),
    GateRule("mixed-ids", check_cluster_ids, Override.NEVER),
    GateRule("impostor", check_impostor, Override.NEVER),
    GateRule("corrupt", check_corrupt_alarm, Override.NEVER),
    GateRule("members-differ", check_data, Override.NEVER),
    GateRule("learner", check_learner, Override.NEVER),
    GateRule("member-down", check_voters_up, Override.NEVER),
    GateRule("node-unreachable", check_nodes_reachable, Override.NEVER),
    GateRule("no-backup", check_backup_possible, Override.ALLOWED),
)


def check_space_alarm(case: RollingContext) -> str:
    command = f"quorate maintain {case.request.cluster}"
    return f"etcd refuses every write (alarm NOSPACE); `{command}` frees space" if case.nospace else ""


def check_one_version(case: RollingContext) -> str:
    found = {get_minor_version(each.version) for each in case.up.values()}
    return f"the members run etcd {' and '.join(sorted(found))}: finish that upgrade first" if len(found) > 1 else ""


def check_static_pods(case: RollingContext) -> str:
    """Refuse if a static pod of a member could not be stopped, or would not start again."""
    seen = replace(case.seen, nodes={name: each for name, each in case.seen.nodes.items() if name in case.up})
    found = (check(case.settings, seen) for check in (check_kubelets, check_duplicate_manifests))
    return "; ".join(filter(None, found))


def check_restart_keeps_quorum(case: RollingContext) -> str:
    voters = sum(not row.learner for row in case.rows)
    return f"with {voters} voting, every restart of a member stops reads and writes" if 0 < voters < 3 else ""


# The gates of runbooks that change the members, or restart them.
CHANGE_GATES: GateTable[RollingContext] = (
    *ROLLING_GATES,
    GateRule("nospace", check_space_alarm, Override.NEVER),
    GateRule("version-skew", check_one_version, Override.NEVER),
    GateRule("static-pods", check_static_pods, Override.NEVER),
)
RESTART_GATES: GateTable[RollingContext] = (
    *CHANGE_GATES,
    GateRule("single-member", check_restart_keeps_quorum, Override.ALLOWED),
)
