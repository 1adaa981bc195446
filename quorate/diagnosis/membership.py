"""Findings about who belongs to the cluster: the inventory against etcd's own list, learners, and zones."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import pairwise

from quorate.cluster.data_source import list_started_voters
from quorate.cluster.history import find_impostor_evidence
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.quantities import format_count
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.recovery_sources import advise_own_file
from quorate.diagnosis.silent_nodes import advise_new_machines, describe_gone_nodes
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.membership import describe_deciding_zones, find_member_row, get_member_list
from quorate.node.facts.effective_flags import is_same_value
from quorate.node.facts.probe import NodeState, UnitState


def find_future_members(case: DiagnosisContext) -> tuple[str, ...]:
    """List the members of the inventory that a healthy cluster does not have: new nodes, and those that have left.

    An even number of voters is a replacement that has stopped halfway, unless a restore has left them. A member of
    the newest backup that is missing now was lost. Other findings report those.
    """
    seen, rows = case.seen, get_member_list(case.seen.answering)
    voters = [row for row in rows if row.name and not row.learner]
    is_halfway = len(voters) % 2 == 0 and not find_former_size(case)
    if not seen.has_quorum or len(seen.cluster_ids) > 1 or is_halfway or find_impostor_evidence(seen):
        return ()
    if len(case.settings.members) <= len(voters):
        return ()
    backed_up = {each.name for each in case.newest.members} if case.newest and not case.is_newest_unlinked else set()
    unlisted = (each.name for each in case.settings.members if not find_member_row(rows, each.name, each.peer_urls))
    return tuple(name for name in unlisted if name not in seen.answering and name not in backed_up)


def select_members(case: DiagnosisContext) -> DiagnosisContext:
    """Return the context without the nodes that are not members now."""
    present = exclude_left_out_nodes(case)
    return exclude_nodes(present, find_future_members(present))


def list_hanging_servers(case: DiagnosisContext, unlisted: tuple[str, ...]) -> list[str]:
    """List those servers that run, or try to, on data of a cluster that has dropped them."""
    nodes = ((name, case.seen.reachable.get(name)) for name in unlisted if case.settings.has_server_token)
    return [name for name, node in nodes if node and case.has_data(node) and case.unit(node).state != "inactive"]


def may_have_begun_anew(case: DiagnosisContext, unlisted: tuple[str, ...]) -> bool:
    """Tell whether one member serves alone while the others fail to start, and no backup can be compared with it."""
    states = {case.unit(node).state for name, node in case.seen.reachable.items() if name in unlisted}
    logs = (case.seen.log_positions.get(name) for name in unlisted)
    if any(isinstance(log, LogPosition) and log.may_have_writes for log in logs):
        return False  # that data was compared with the member's, and is not far ahead
    is_alone = len(get_member_list(case.seen.answering)) == 1
    return is_alone and not states.isdisjoint({"failed", "activating"}) and not (case.newest or case.seen.store_error)


def advise_taking_over(case: DiagnosisContext) -> Advice:
    """Advise a migration if the inventory has a new machine for each dead one."""
    present = exclude_left_out_nodes(case)
    new = find_future_members(present)
    dead = [name for name in present.gone if (node := present.seen.unreachable.get(name)) and not node.late]
    if not new or len(new) != len(dead) or set(new) & set(dead) or not case.settings.is_managed("migrate"):
        return NO_ADVICE
    leftovers = [row.name or row.id for row in get_member_list(case.seen.answering) if row.learner or not row.name]
    removals = (word for name in dict.fromkeys((*dead, *leftovers)) for word in ("--remove", name))
    return advise("scale" if leftovers else "migrate", case.name, *removals)


def diagnose_future_members(case: DiagnosisContext) -> Iterator[Finding]:
    present = exclude_left_out_nodes(case)
    names = find_future_members(present)
    if may_have_begun_anew(present, names):
        (founder, status), *_ = present.seen.answering.items()
        message = f"{founder} runs as a cluster of its own, and etcd does not start on {join_names(names)}"
        evidence = (
            f"{founder} is at revision {status.revision}, and may have begun anew without its data. If its data is "
            f"right, let the others join: `quorate scale {case.name}`"
        )
        yield Finding("not-a-member", "FAIL", message, evidence, advise_own_file(case.name))
    elif hanging := list_hanging_servers(present, names):
        message = f"{join_names(hanging)}: the server does not serve, and the cluster no longer lists it"
        evidence = "as after --cluster-reset on another server: it cannot join while it has its old data"
        yield Finding("not-a-member", "FAIL", message, evidence, advise("replace-member", case.name, hanging[0]))
    elif names:
        pairs = 2 * len(names) == len(present.settings.members)
        advice = advise_taking_over(case) or advise("migrate" if pairs else "scale", case.name, "--dry-run")
        if len(present.settings.members) <= find_former_size(case):
            advice = advise("scale", case.name)
        evidence = "a restore would make them members. Let new nodes join, and delete those that have left"
        yield Finding(
            "not-a-member",
            "WARN",
            f"the inventory lists {join_names(names)}, the cluster does not",
            evidence,
            advice,
        )


def list_learners(case: DiagnosisContext) -> dict[str, str]:
    """Return the ids of learners by name. One that never started has that of the inventory, or else its id."""
    names = {each.peer_urls: each.name for each in case.settings.members}
    rows = get_member_list(case.seen.answering)
    return {row.name or names.get(row.peer_urls, row.id): row.id for row in rows if row.learner}


def diagnose_learners(case: DiagnosisContext) -> Iterator[Finding]:
    """Report learners. etcd lists the name of one that has started, and somebody may still be adding that one."""
    started = {row.id for row in get_member_list(case.seen.answering) if row.name}
    for name, member_id in list_learners(case).items() if case.seen.has_quorum and not case.claim else ():
        state, advice = "it has never started", advise("scale", case.name, "--remove", name)
        if member_id in started:
            state = "it has started, so a person or an installer may be adding it"
            advice = advise("inspect", case.name, comment=f"if nobody is adding {name}, run", then=advice)
        evidence = f"no operation is adding it; {state}. While it is listed, no other member can be added or replaced"
        yield Finding("learner", "WARN", f"{name} is a learner without a vote", evidence, advice, member=name)


def find_former_size(case: DiagnosisContext) -> int:
    """Return the number of members before a restore with fewer; 0 if they are back, or were removed on purpose."""
    related, former = case.seen.related(), 0
    backups = [
        (each.cluster_id, len(list_started_voters(each.members)))
        for each in case.seen.counting
        if each.cluster_id in related
    ]
    sizes = [
        each
        for each in (*backups, (case.seen.cluster_id, len(list_started_voters(case.seen.listed_voters))))
        if all(each)
    ]
    for (earlier_id, earlier), (later_id, later) in pairwise(sizes):
        if later < earlier:
            former = 0 if later_id == earlier_id else max(former, earlier)
        former = former if later < former else 0
    return former


def has_former_size(case: DiagnosisContext) -> bool:
    """Tell whether the cluster needs no further member. Without backups, any size that survives a failure counts."""
    voters = len(case.seen.listed_voters)
    return voters > 1 and voters % 2 == 1 and not find_former_size(case)


def diagnose_fewer_members(case: DiagnosisContext) -> Iterator[Finding]:
    """Report that a restore has left the cluster with fewer members, until it has its former size."""
    voters, former = len(case.seen.listed_voters), find_former_size(case)
    if not (former and case.seen.has_quorum) or case.claim:
        return
    spare = (voters - 1) // 2
    failures = f"only {format_count(spare, 'failure')}" if spare else "no failure"
    message = f"with {voters} of formerly {former} members, the cluster survives {failures}"
    edit = f"write {format_count(former - voters, 'new machine')} into the inventory, and run"
    advice = advise("page", "scale", comment=edit, then=advise("hosts ls", case.name))
    yield Finding("fewer-members", "WARN", message, "a restore has left the other members out", advice)


def diagnose_moved_members(case: DiagnosisContext) -> Iterator[Finding]:
    """Report members that have their data, and other peer URLs than the inventory says."""
    rows = {row.name: ",".join(row.peer_urls) for row in get_member_list(case.seen.answering) if row.peer_urls}
    for member in case.settings.members if case.seen.has_quorum and len(case.seen.cluster_ids) == 1 else ():
        node, wanted = case.seen.reachable.get(member.name), ",".join(member.peer_urls)
        if node and case.has_data(node) and not is_same_value(rows.get(member.name, wanted), wanted):
            evidence = f"the cluster has it at {rows[member.name]}, the inventory at {wanted}"
            advice = advise("update-member", case.name, member.name, "--dry-run")
            yield Finding(
                "member-moved", "NOTE", f"{member.name} has another address in the inventory", evidence, advice
            )


def diagnose_zones(case: DiagnosisContext) -> Iterator[Finding]:
    if message := describe_deciding_zones([each.zone or "" for each in case.settings.members]):
        evidence = "with members in three zones the cluster survives the loss of any one"
        yield Finding("zone-majority", "NOTE", message, evidence, advise("page", "migrate"))


# Findings about nodes that a restore has left out. All other findings ignore these nodes.


def exclude_left_out_nodes(case: DiagnosisContext) -> DiagnosisContext:
    """Return the context without the nodes that a restore has left out."""
    return exclude_nodes(case, case.seen.left_out_by)


def exclude_nodes(case: DiagnosisContext, out: Collection[str]) -> DiagnosisContext:
    seen = case.seen
    if not out:
        return case

    def kept[T](each: dict[str, T]) -> dict[str, T]:
        return {name: value for name, value in each.items() if name not in out}

    disks, dials = seen.outage.disks, seen.outage.dials
    members = tuple(member for member in case.settings.members if member.name not in out)
    return replace(
        case,
        settings=case.settings.model_copy(update={"members": members}),
        seen=replace(
            seen,
            nodes=kept(seen.nodes),
            etcd=kept(seen.etcd),
            reads=kept(seen.reads),
            read_errors=kept(seen.read_errors),
            certificates=kept(seen.certificates),
            outage=replace(seen.outage, disks=disks and kept(disks), dials=dials and kept(dials)),
        ),
    )


def diagnose_left_out_nodes(case: DiagnosisContext, *, is_complete: bool = False) -> Iterator[Finding]:
    """Report what each left-out node does now, and how to bring it back into the cluster.

    `is_complete` says that the cluster has its former size without them.
    """
    for name, operation in sorted(
        case.seen.left_out_by.items(), key=lambda each: (each[0] in case.seen.unreachable, each)
    ):
        node, again = case.seen.nodes.get(name), advise("replace-member", case.name, name)
        out = f"{operation} left out {name}"
        if not isinstance(node, NodeState):
            evidence = (
                f"when it answers, its etcd and control plane are stopped; then `{again}` makes it a member again"
            )
            advice = advise_on_silent_nodes(case, is_complete=is_complete)
            yield Finding("left-out", "WARN", f"{out}, and it does not answer", evidence, advice)
        elif running := list_running_processes(case, node):
            evidence = (
                f"{', '.join(running)} runs there with the data from before the restore; the daemon stops it as "
                "soon as it detects it: start a daemon if none runs"
            )
            yield Finding(
                "left-out", "FAIL", f"{out}, and its processes run again", evidence, advise("up", "--detach")
            )
        else:
            evidence = "it answers; its etcd and control plane are stopped and hold the data from before the restore"
            yield Finding("left-out", "WARN", f"{out}, and it is not a member", evidence, again)


def advise_on_silent_nodes(case: DiagnosisContext, *, is_complete: bool) -> Advice:
    silent = tuple(each for each in sorted(case.seen.left_out_by) if each not in case.seen.reachable)
    look = advise("doctor", case.name)
    if is_complete:
        condition = f"if {describe_gone_nodes(silent)}, delete {join_names(silent)} from the inventory, and run"
        return look.with_comment(condition, advise("inspect", case.name))
    return advise_new_machines(case, silent, look, "instead")


def list_running_processes(case: DiagnosisContext, node: NodeState) -> tuple[str, ...]:
    processes = (case.settings.etcd.process, *(each.process for each in case.settings.control_plane))
    return tuple(each for each in processes if not node.units.get(each, UnitState(each)).gone)
