"""A disk of etcd that is not mounted is a cause to remove, and no loss of data."""

import shlex
from collections.abc import Iterator
from dataclasses import replace

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.cluster.history import collect_member_data, find_foreign_members, find_impostor_evidence
from quorate.cluster.outage_causes import OutageCause, SuspectMember
from quorate.cluster.state import ClusterState
from quorate.inventory.models import Cluster
from quorate.remote.command import quote_script
from quorate.remote.mounts import NOT_MOUNTED, NOT_MOUNTED_PAGE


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
