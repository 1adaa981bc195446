"""Tell how a member has lost its data: it is deleted, its disk is not mounted, or it has founded a new cluster."""

import shlex
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from quorate.cluster.history import collect_member_data, find_foreign_members, find_impostor_evidence
from quorate.cluster.outage_causes import OutageCause, SuspectMember
from quorate.cluster.state import ClusterState
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.etcd.members import compute_quorum
from quorate.inventory.models import Cluster
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.supervised_processes import get_etcd_process, get_process
from quorate.remote.command import quote_script
from quorate.remote.mounts import NOT_MOUNTED, NOT_MOUNTED_PAGE

# Detect data that was deleted under a running etcd. It serves from open files that are lost when it exits.
# etcd exits by itself within half a minute, when it looks for old snapshots to remove and finds no directory.


def is_data_deleted(settings: Cluster, node: NodeState | None) -> bool:
    """Tell whether etcd runs on the inventory's data directory although that has no database."""
    if node is None:
        return False
    state, data_dir = get_etcd_process(settings).seen(node), settings.etcd.data_dir
    is_running = get_process(state.unit).is_running(state)
    return is_running and state.data_dir == data_dir and not node.has_database(data_dir)


def find_ending_members(settings: Cluster, seen: ClusterState) -> frozenset[str]:
    """Return the members that answer but will soon exit."""
    return frozenset(name for name in seen.answering if is_data_deleted(settings, seen.reachable.get(name)))


def is_quorum_ending(settings: Cluster, seen: ClusterState) -> bool:
    """Tell whether there is a quorum that will be lost with these members."""
    ending = find_ending_members(settings, seen)
    return bool(ending) and seen.has_quorum and len(seen.answering) - len(ending) < seen.quorum


# A disk of etcd that is not mounted is a cause to remove, and no loss of data.


def find_mount_causes(cluster: str, settings: Cluster, seen: ClusterState) -> Iterator[OutageCause]:
    """Find the first missing mount of each member. The others may follow from it."""
    for member in settings.members:
        if (node := seen.reachable.get(member.name)) and node.unmounted:
            yield build_mount_cause(SuspectMember(settings, member, node, seen, cluster))


def build_mount_cause(suspect: SuspectMember) -> OutageCause:
    """Build the cause. An etcd that runs beneath the mount point is stopped before the disk covers its files."""
    name, process, mount = suspect.member.name, suspect.process, suspect.node.unmounted[0]
    what = mount.describe() if suspect.silent else f"{mount.describe()}, and etcd runs beneath it"
    if not suspect.silent and (advice := advise_before_mount(suspect)):
        return OutageCause(name, NOT_MOUNTED, what, advice)
    commands = mount.list_commands()
    if not (suspect.unit.gone or process.is_run_by_kubelet):  # a container keeps its own view of the directory
        commands = (("systemctl", "stop", process.name), *commands)
    script = " && ".join(map(shlex.join, commands))
    command = script if script == " ".join(commands[0]) else quote_script(script)
    comment = f"if the disk is dead: {NOT_MOUNTED_PAGE.format_command()}"
    cause = suspect.cause(NOT_MOUNTED, what, Advice(command, comment=comment))
    return add_hidden_database(suspect, cause) if hides_writes(suspect) else cause


def hides_writes(suspect: SuspectMember) -> bool:
    """Tell whether a database lies beneath the mount point, and no sound majority has its writes."""
    has_data = suspect.node.has_database(suspect.data_dir)
    return (
        has_data and suspect.member.name not in suspect.seen.outage.blank_members and not has_sound_majority(suspect)
    )


def add_hidden_database(suspect: SuspectMember, cause: OutageCause) -> OutageCause:
    """Name the loss. The mount stays the advice only if that database is known not to be the cluster's."""
    data = collect_member_data(suspect.seen).get(cause.member)
    position = f", which is at most at revision {data.revision}" if data and data.revision else ""
    loses = f"the writes in the database beneath the mount point{position}"
    advice = cause.advice
    if cause.member not in find_foreign_members(suspect.seen):
        advice = NOT_MOUNTED_PAGE.with_comment("if the disk has the right data, run", advice.with_comment(""))
    return replace(cause, what=f"{cause.what}, and a database lies beneath it", advice=advice, loses=loses)


def has_sound_majority(suspect: SuspectMember) -> bool:
    seen = suspect.seen
    return len(seen.reads.keys() - {name for name, node in seen.reachable.items() if node.unmounted}) >= seen.quorum


def advise_before_mount(suspect: SuspectMember) -> Advice:
    """Advise what comes first for an etcd that answers; nothing if it is enough to stop this one.

    A member of the true cluster may have newer data than its disk. And no member may return to its disk while others
    run empty, since they have the same ids.
    """
    seen = suspect.seen
    if suspect.member.name in seen.reads and not find_impostor_evidence(seen):
        return NOT_MOUNTED_PAGE.with_comment("the cluster works: says how to keep its data")
    if has_sound_majority(suspect) or not suspect.settings.is_managed("freeze"):
        return NO_ADVICE
    return advise("freeze", suspect.cluster, comment="stops etcd, so that the disk can be mounted")


# Find a member that runs as a cluster of its own, after a loss of its data or a reset.
#
# The first node of kubeadm does so, and a server of a distribution. Its ids may be those of the real cluster, and
# only its list of members gives it away. Nothing tells the two causes apart for certain, and in both cases it may
# have accepted writes that the majority lacks.


def list_lone_servers(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the servers that know no other member, if a majority serves the original cluster without them."""
    lone = tuple(name for name, each in sorted(seen.answering.items()) if each.leader and len(each.members) == 1)
    if not lone:
        return ()
    others = {name: each for name, each in seen.answering.items() if name not in lone}
    followers = Counter((each.cluster_id, each.leader) for each in others.values() if each.leader)
    has_majority = max(followers.values(), default=0) >= compute_quorum(len(settings.members))
    return lone if has_majority and not find_impostor_evidence(replace(seen, etcd=dict(others))) else ()


def list_lone_founders(settings: Cluster, seen: ClusterState) -> tuple[str, ...]:
    """List the lone servers that are behind the majority. One that is ahead may be the cluster that clients use."""
    lone = list_lone_servers(settings, seen)
    majority_revision = max((each.revision for name, each in seen.answering.items() if name not in lone), default=0)
    return tuple(name for name in lone if seen.answering[name].revision < majority_revision)


def describe_lone_loss(name: str) -> str:
    return f"the writes that {name} has accepted as a cluster of its own, and a snapshot that was restored only there"
