"""The gates of a member replacement: reasons to refuse it, checked before anything is stopped."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from quorate.cluster import history
from quorate.cluster.control_plane import describe_duplicate_manifests, find_duplicate_manifests
from quorate.cluster.data_source import HashesByMember
from quorate.cluster.late_answers import explain_timed_out_reads
from quorate.cluster.lost_data import find_ending_members, is_data_deleted, list_lone_founders
from quorate.cluster.outage_causes import find_outage_causes
from quorate.cluster.state import ClusterState
from quorate.common.errors import BadInput, NoAnswer
from quorate.engine.gates import GateRule, GateTable, Override, list_gate_ids
from quorate.engine.operation import OperationRequest
from quorate.etcd.consistency_checks import describe_hashes, find_differing_members, has_hash_mismatch
from quorate.etcd.members import EtcdStatus, ListedMember, parse_version
from quorate.etcd.membership import (
    UNKNOWN_MEMBER_ID,
    VoteCount,
    count_votes,
    count_votes_without,
    find_member_row,
    get_member_list,
)
from quorate.inventory.machines import Member
from quorate.inventory.models import Cluster
from quorate.node.data.free_space import RESERVE_BYTES, WAL_BYTES, compute_staging_bytes, format_mib
from quorate.node.distributions.rejoin import RejoinSituation, describe_differing_keys, list_join_problems
from quorate.node.distributions.server_state import ServerState
from quorate.node.facts.probe import NodeState
from quorate.node.join.member_join import JoiningEtcd, build_joining_etcd
from quorate.node.programs.temporary_etcd import find_etcd_program
from quorate.restore.environment_gates import (
    QUOTA_PART_MAX,
    build_mount_gate,
    find_certificate_problems,
    get_quota_bytes,
)
from quorate.restore.gates import find_mount_problem, list_configuration_differences

ADDS_WITH_ONE_DOWN = ((3, 5, 30), (3, 6, 11))


@dataclass(frozen=True)
class ReplaceContext:
    """The member to replace and the observed cluster; `rows` are the members as the others list them."""

    request: OperationRequest
    seen: ClusterState
    hashes: HashesByMember
    member: Member
    servers: Mapping[str, ServerState | NoAnswer] = field(default_factory=dict)  # only those of a distribution

    @property
    def joins_itself(self) -> bool:
        """A server with a token adds its member and gets its vote without Quorate."""
        return self.settings.has_server_token

    @cached_property
    def rejoin(self) -> RejoinSituation | None:
        """The server and the first other one that serves; None if one of them was not read."""
        states = {name: each for name, each in self.servers.items() if isinstance(each, ServerState)}
        serving = (each for each in self.members if each.name in self.others and self.others[each.name].leader)
        peer = next((each for each in serving if each.name in states), None)
        distribution = self.settings.own_distribution
        if not (distribution and peer and self.name in states):
            return None
        return RejoinSituation(distribution, self.member, states[self.name], peer, states[peer.name])

    @property
    def settings(self) -> Cluster:
        return self.request.settings

    @property
    def name(self) -> str:
        return self.member.name

    @property
    def left_out(self) -> frozenset[str]:
        """Other members that a restore has left out, or that a reset has dropped. The cluster does not list them."""
        rows = get_member_list(self.seen.answering) if self.joins_itself and self.seen.has_quorum else ()
        silent = (each for each in self.settings.members if each.name not in self.seen.answering)
        dropped = {each.name for each in silent if rows and not find_member_row(rows, each.name, each.peer_urls)}
        return frozenset({*self.seen.left_out_by, *dropped}) - {self.name}

    @property
    def silent_peers(self) -> frozenset[str]:
        """Other members that do not answer. The replacement does not wait for them."""
        return frozenset({each.name for each in self.settings.members} - {self.name, *self.seen.answering})

    @property
    def members(self) -> tuple[Member, ...]:
        """The members whose nodes are claimed. Another machine that is off takes no part."""
        off = {name for name, each in self.seen.unreachable.items() if name in self.silent_peers and not each.late}
        return tuple(member for member in self.settings.members if member.name not in self.left_out | off)

    @property
    def others(self) -> dict[str, EtcdStatus]:
        apart = {self.name, *self.left_out}
        return {name: each for name, each in self.seen.answering.items() if name not in apart}

    @property
    def rows(self) -> tuple[ListedMember, ...]:
        return get_member_list(self.others)

    @property
    def row(self) -> ListedMember | None:
        mine = self.seen.answering.get(self.name)
        return find_member_row(self.rows, self.name, self.member.peer_urls, mine.member_id if mine else "")

    @property
    def former(self) -> str:
        return self.row.id if self.row else ""

    @property
    def node(self) -> NodeState | None:
        node = self.seen.nodes.get(self.name)
        return node if isinstance(node, NodeState) else None

    @property
    def left(self) -> VoteCount:
        return count_votes_without(self.rows, self.former, self.others)

    @property
    def size_bytes(self) -> int:
        return max((each.db_bytes for each in self.others.values()), default=0)

    @property
    def moved(self) -> str:
        """The previous peer URLs if the member returns with other ones; "" if they stay the same."""
        there = self.row
        same = there is None or sorted(there.peer_urls) == sorted(self.member.peer_urls)
        return "" if same or there is None else ", ".join(there.peer_urls)


def build_replacement_etcd(context: ReplaceContext) -> JoiningEtcd:
    """Build the etcd that joins. Its binary is "" if no program is known, which a gate reports."""
    if context.joins_itself:
        return JoiningEtcd(context.settings.etcd.process, "", "", ())
    names = {m.peer_urls: m.name for m in context.settings.members}
    others = {
        row.name or names.get(row.peer_urls, row.id): row.peer_urls
        for row in context.rows
        if row.id != context.former
    }
    try:
        return build_joining_etcd(
            context.settings, context.member, complete_etcd_flags(context), dict(sorted(others.items()))
        )
    except BadInput:
        return JoiningEtcd(context.settings.etcd.process, "", "", ())


def complete_etcd_flags(context: ReplaceContext) -> NodeState:
    """Return the member's node. If its distribution runs no etcd now, take program and flags from another member.

    k0s keeps etcd's flags in no file, and gives the same paths to all members.
    """
    node, process = context.node or NodeState(), context.settings.etcd.process
    if not context.settings.distribution or find_etcd_program(context.settings, node):
        return node
    others = (each for _, each in sorted(context.seen.reachable.items()) if find_etcd_program(context.settings, each))
    if (other := next(others, None)) is None:
        return node
    model = other.units[process]
    flags = {name: value for name, value in model.flags.items() if not name.endswith("-urls")}
    return replace(node, units={**node.units, process: replace(model, merged_flags=flags)})


def check_quorum(context: ReplaceContext) -> str:
    """Refuse without a quorum. Under the alarm CORRUPT no read works, so a majority with a known leader is enough."""
    is_corrupt = context.seen.corrupt_ids and count_votes(context.rows, context.others).holds
    if is_corrupt or any(name in context.seen.reads for name in context.others):
        return ""
    return explain_timed_out_reads(context.settings, context.seen) or (
        "none of the other members serves a linearizable read: without a quorum no member can be removed or "
        f"added; `quorate plan restore {context.request.cluster}` shows the ways to recover"
    )


def check_quorum_without_member(context: ReplaceContext) -> str:
    if not context.left.holds:
        return f"without {context.name} the quorum would be lost: {context.left}"
    ending = find_ending_members(context.settings, context.seen) & context.others.keys()
    left = count_votes_without(
        context.rows, context.former, {name: each for name, each in context.others.items() if name not in ending}
    )
    if left.holds:
        return ""
    return f"the data of {', '.join(sorted(ending))} was deleted too: the quorum is lost as soon as its etcd ends"


def check_other_members_up(context: ReplaceContext) -> str:
    """Refuse if etcd could not add the member while others are down.

    Versions before ADDS_WITH_ONE_DOWN add none then; later ones only if enough voters answer.
    """
    down = context.left.voters - context.left.up
    if not down or not context.left.holds:
        return ""
    versions = sorted({each.version for each in context.others.values()})
    able = (
        all(can_add_with_one_down(each) for each in versions)
        and context.left.up >= (context.left.voters + 1) // 2 + 1
    )
    if able:
        return ""
    return (
        f"{down} of the other members do not answer: etcd {', '.join(versions)} may refuse to add a member "
        f"until they do, and the cluster would run without {context.name} until then"
    )


def can_add_with_one_down(version: str) -> bool:
    found = parse_version(version)
    return any(found >= least and found[:2] == least[:2] for least in ADDS_WITH_ONE_DOWN) or found[:2] >= (3, 7)


def check_other_cluster_ids(context: ReplaceContext) -> str:
    """Refuse if the other members are in different clusters. The replaced member may have a cluster of its own."""
    found = {each.cluster_id for each in context.others.values()}
    return f"the other members are in different clusters: {', '.join(sorted(found))}" if len(found) > 1 else ""


def check_other_impostor(context: ReplaceContext) -> str:
    return history.find_impostor_evidence(replace(context.seen, etcd=dict(context.others)))


def check_other_learner(context: ReplaceContext) -> str:
    """Refuse if another member is a learner, since etcd allows one.

    A learner left by an aborted replacement is fine.
    """
    found = sorted(row.name or row.id for row in context.rows if row.learner and row.id != context.former)
    return f"{', '.join(found)} is already a learner, and etcd allows only one" if found else ""


def check_other_data(context: ReplaceContext) -> str:
    """Refuse if the other members differ in their data, since the new member receives that of the leader."""
    others = {name: each for name, each in context.hashes.items() if name != context.name}
    return f"the other members hold different data: {describe_hashes(others)}" if has_hash_mismatch(others) else ""


def check_other_corrupt_alarm(context: ReplaceContext) -> str:
    """Refuse if CORRUPT names another member or none, unless the hashes point to this one.

    A leader with damaged data raises the alarm for the sound members.
    """
    if find_differing_members(context.hashes) == (context.name,):
        return ""
    others = {row.id: row.name for row in context.rows if row.id != context.former}
    if sick := sorted(others[member] for member in context.seen.corrupt_ids if member in others):
        return f"{', '.join(sick)} has the alarm CORRUPT: replace that member first"
    if UNKNOWN_MEMBER_ID in context.seen.corrupt_ids:
        return (
            f"the alarm CORRUPT names no member, and the hashes do not point to {context.name}: "
            f"{describe_hashes(context.hashes)}"
        )
    return ""


def check_member_broken(context: ReplaceContext) -> str:
    """Refuse if the member works: it answers, belongs to the cluster, has its data, and no hash differs."""
    mine = context.seen.answering.get(context.name)
    if (
        mine is None
        or not mine.leader
        or mine.learner
        or mine.cluster_id not in {o.cluster_id for o in context.others.values()}
    ):
        return ""
    if is_data_deleted(context.settings, context.node) or context.name in list_lone_founders(
        context.settings, context.seen
    ):
        return ""
    if context.name in find_differing_members(context.hashes) or (mine.member_id, "CORRUPT") in mine.alarms:
        return ""
    hashes = describe_hashes(context.hashes)
    return f"{context.name} answers, and no difference to the data of the others is known: {hashes}"


def check_all_nodes_reachable(context: ReplaceContext) -> str:
    """Refuse if a node is unreachable that takes part: each is claimed, and the member's node is fenced."""
    names = {each.name for each in context.members}
    return "; ".join(each.reason for name, each in sorted(context.seen.unreachable.items()) if name in names)


def check_member_causes_removed(context: ReplaceContext) -> str:
    """Refuse for a cause on the member's node. Its alarm is none, because the replacement disarms that."""
    causes = find_outage_causes(context.settings, context.seen)
    mine = (each for each in causes if each.member == context.name and each.id != "alarm")
    return "; ".join(f"{each} (`{each.advice}`)" for each in mine)


def check_member_configuration(context: ReplaceContext) -> str:
    return (
        "; ".join(list_configuration_differences(context.settings, context.member, context.node, {}))
        if context.node
        else ""
    )


def check_member_manifests(context: ReplaceContext) -> str:
    found = find_duplicate_manifests(context.settings, context.seen)
    return describe_duplicate_manifests(
        context.settings, {name: paths for name, paths in found.items() if name == context.name}
    )


def check_member_certificates(context: ReplaceContext) -> str:
    return (
        "; ".join(
            text
            for _, text in find_certificate_problems(context.settings, context.member, context.node, context.seen)
        )
        if context.node
        else ""
    )


def check_member_quota(context: ReplaceContext) -> str:
    """Refuse a smaller quota that the database nearly fills. One member's NOSPACE stops the writes of all."""

    def get_quota(name: str) -> int:
        return get_quota_bytes(context.settings, context.seen, name, context.seen.reachable.get(name, NodeState()))

    quota_bytes, others_bytes = get_quota(context.name), min(filter(None, map(get_quota, context.others)), default=0)
    if not quota_bytes or 0 < others_bytes <= quota_bytes or context.size_bytes <= QUOTA_PART_MAX * quota_bytes:
        return ""
    return (
        f"{context.name} would have a quota of {format_mib(quota_bytes)} for a database of "
        f"{format_mib(context.size_bytes)}: give it the --quota-backend-bytes of the others, "
        "or the whole cluster may refuse writes"
    )


def check_member_layout(context: ReplaceContext) -> str:
    return find_mount_problem(context.settings, context.node) if context.node else ""


def check_etcd_program(context: ReplaceContext) -> str:
    if context.node is None or context.joins_itself or build_replacement_etcd(context).binary:
        return ""
    if context.settings.distribution:
        return f"neither {context.name} nor another member has an etcd program, so it could not join"
    try:
        build_joining_etcd(context.settings, context.member, context.node, {})
    except BadInput as error:
        return str(error)
    return ""


def check_server_can_join(context: ReplaceContext) -> str:
    """Refuse if a server of a distribution would not join, or would found a cluster of its own."""
    if not context.joins_itself or context.node is None or not context.others:
        return ""
    if context.rejoin is None:
        reasons = (each.reason for each in context.servers.values() if isinstance(each, NoAnswer))
        return "; ".join(
            (f"the settings of {context.name}, or of every other server that serves, are unknown", *reasons)
        )
    problems = "; ".join(
        list_join_problems(context.rejoin, context.node.get_directory_state(context.settings.etcd.data_dir).real)
    )
    return problems and f"{context.name} could not join: {problems}"


def check_server_keys(context: ReplaceContext) -> str:
    return describe_differing_keys(context.rejoin) if context.rejoin else ""


def check_rancher_agent(context: ReplaceContext) -> str:
    if context.rejoin and context.rejoin.state.has_rancher_agent:
        return f"Rancher manages {context.name}: its agent rewrites the settings and restarts the server"
    return ""


def check_member_disk_space(context: ReplaceContext) -> str:
    """Refuse if the disk has no room for a second copy of the database beside the kept one."""
    etcd, found = context.settings.etcd, []
    needed = {etcd.data_dir: compute_staging_bytes(context.size_bytes, arrived=True)}
    needed |= {etcd.wal_dir: WAL_BYTES + RESERVE_BYTES} if etcd.wal_dir else {}
    for path, size_bytes in needed.items() if context.node else ():
        free = context.node.spaces.get(path) if context.node else None
        if free is not None and free < size_bytes:
            found.append(
                f"{format_mib(free)} are free at {path} on {context.name}, {format_mib(size_bytes)} are needed"
            )
    return "; ".join(found)


REPLACE_GATES: GateTable[ReplaceContext] = (
    build_mount_gate(lambda context: (context.seen, (context.name,))),
    GateRule("no-quorum", check_quorum, Override.NEVER),
    GateRule("mixed-ids", check_other_cluster_ids, Override.NEVER),
    GateRule("impostor", check_other_impostor, Override.NEVER),
    GateRule("quorum-at-risk", check_quorum_without_member, Override.NEVER),
    GateRule("another-down", check_other_members_up, Override.ALLOWED),
    GateRule("learner", check_other_learner, Override.NEVER),
    GateRule("members-differ", check_other_data, Override.NEVER),
    GateRule("corrupt", check_other_corrupt_alarm, Override.NEVER),
    GateRule("member-healthy", check_member_broken, Override.ALLOWED),
    GateRule("node-unreachable", check_all_nodes_reachable, Override.NEVER),
    GateRule("cause-not-removed", check_member_causes_removed, Override.ALLOWED),
    GateRule("config-differs", check_member_configuration, Override.ALLOWED),
    GateRule("quota", check_member_quota, Override.ALLOWED),
    GateRule("second-manifest", check_member_manifests, Override.NEVER),
    GateRule("certificate", check_member_certificates, Override.ALLOWED),
    GateRule("layout", check_member_layout, Override.NEVER),
    GateRule("no-program", check_etcd_program, Override.NEVER),
    GateRule("cannot-join", check_server_can_join, Override.NEVER),
    GateRule("keys-differ", check_server_keys, Override.ALLOWED),
    GateRule("rancher-agent", check_rancher_agent, Override.NEVER),
    GateRule("no-space", check_member_disk_space, Override.NEVER),
)
REPLACE_GATE_IDS = list_gate_ids(REPLACE_GATES)
