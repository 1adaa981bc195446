"""List the ways to recover a cluster, the least loss first. If the loss cannot be known, none is offered."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from quorate.backup.catalogue import LATEST, is_after_moment
from quorate.cluster.data_source import (
    MemberHoldings,
    MemberSource,
    build_member_source,
    find_member_source,
    list_outvoted_members,
    name_member_source,
)
from quorate.cluster.history import (
    ClusterHistory,
    MemberData,
    build_cluster_history,
    collect_member_data,
    find_cluster_setback,
    find_foreign_members,
    find_furthest_data,
    find_impostor_evidence,
)
from quorate.cluster.late_answers import find_unreadable_members, is_member_hanging, list_undecided
from quorate.cluster.lost_data import describe_lone_loss, list_lone_founders, list_lone_servers
from quorate.cluster.outage_causes import OutageCause
from quorate.cluster.revision_loss import account_moment_loss, describe_lost_revisions, describe_setback_loss
from quorate.cluster.state import ClusterState, get_answer
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NoAnswer
from quorate.common.quantities import format_age_limit
from quorate.continuous.log_moments import describe_moment_in_utc
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.diagnosis.context import DiagnosisContext, advise_lay, choose_untried_option, list_damaged_members
from quorate.diagnosis.member_data import (
    find_damage_message,
    find_rejoin_problem,
    has_ended_on_damage,
    is_known_as_damaged,
)
from quorate.diagnosis.recovery_sources import list_overrides, offer_snapshot_files, offer_suspect_state
from quorate.diagnosis.refused_advice import replace_refused_advice
from quorate.diagnosis.silent_nodes import (
    add_silent_nodes,
    advise_new_machines,
    assume_nodes_off,
    describe_gone_nodes,
    is_state_undecided,
    list_silent_nodes,
    list_slow_members,
    offer_longer_look,
)
from quorate.diagnosis.startup import START_WAIT_S, advise_waiting, is_member_starting, list_restarting_members
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption, build_restore_option
from quorate.etcd.data_loss import RestoreSource
from quorate.etcd.database.wal import LogPosition
from quorate.restore.moments import MOMENT_OPTION, find_newer_moment, offer_moment_before_shrink
from quorate.restore.runbook import build_backup_source


def build_option(option_id: str, what: str, loses: str, advice: Advice, member: str = "") -> RecoveryOption:
    """Build an option. It travels in payloads, so it holds its advice as text."""
    return RecoveryOption(option_id, what, loses, str(advice), member)


def find_recovery_options(case: DiagnosisContext) -> tuple[RecoveryOption, ...]:
    """Rank the options by loss. Empty while an operation claims the nodes, or if the choice would be a guess."""
    if not case.settings.has_nodes:
        return ()
    return tuple(
        replace(way, command=str(replace_refused_advice(case.settings, way.advice))) for way in rank_options(case)
    )


def find_conditional_options(case: DiagnosisContext) -> tuple[RecoveryOption, ...]:
    """Rank the options. If a majority is silent, rank the restores that are right if its machines are off."""
    if not (case.seen.hides_majority and (names := list_silent_nodes(case))) or case.seen.has_majority:
        return find_recovery_options(case)
    ways = find_recovery_options(assume_nodes_off(case))
    return tuple(replace(way, what=f"if {describe_gone_nodes(names)}, {way.what}") for way in ways if way.source)


def rank_options(case: DiagnosisContext) -> tuple[RecoveryOption, ...]:
    seen = case.seen
    if not case.claim and list_lone_servers(case.settings, seen):
        return tuple(
            offer_replacement(case, name, "which runs as a cluster of its own", loses=describe_lone_loss(name))
            for name in list_lone_founders(case.settings, seen)
        )
    if case.claim or (len(seen.cluster_ids) > 1 and not find_majority_cluster_id(seen)):
        return ()
    foreign = find_impostor_evidence(seen)
    if seen.has_majority and not foreign:
        return (*offer_member_repair(case), *(() if seen.has_quorum else offer_restores(case)))
    if is_state_undecided(case):
        return (offer_longer_look(case),)
    if (seen.hides_majority and not seen.absences.powered_off) or find_unreadable_members(case.settings, seen):
        return ()
    return (*offer_file_restore(case), *(() if foreign else offer_lossless(case)), *offer_restores(case))


def offer_file_restore(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer to lay missing files first: without them a restore is refused and a control plane does not start."""
    offered = {cause.advice for cause in case.causes}
    for name in sorted(case.seen.reachable):
        advice = advise_lay(case.name, case.settings, case.seen, name)
        if advice and advice not in offered:
            yield build_option("lay", f"restore the files that {name} has lost from a backup", NO_LOSS, advice, name)


def find_majority_cluster_id(seen: ClusterState) -> str:
    """Return the cluster id under which a majority follows one leader, if it is the original cluster; else ""."""
    leaders = Counter((each.cluster_id, each.leader) for each in seen.answering.values() if each.leader)
    most = leaders.most_common(1)
    return most[0][0][0] if most and most[0][1] >= seen.quorum and not find_impostor_evidence(seen) else ""


def find_stray_members(seen: ClusterState) -> dict[str, str]:
    """Return by member the id of the other cluster that it is in, while the majority serves this one."""
    cluster_id = find_majority_cluster_id(seen)
    there = collect_member_data(seen).items()
    return {name: data.cluster_id for name, data in there if cluster_id and data.cluster_id != cluster_id}


def offer_member_repair(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer a repair for each lost member. While the quorum holds, a restore is never offered."""
    apart = find_stray_members(case.seen)
    slow_nodes = case.seen.unreachable.keys() & list_undecided(case.settings, case.seen)
    slow = {*list_slow_members(case), *slow_nodes.intersection(case.gone)}
    yield from (offer_longer_look(case, name) for name in sorted(slow))
    for name in sorted({*case.gone, *apart} - slow):
        if name in case.seen.unreachable:
            off = tuple(each for each in list_silent_nodes(case) if each in case.gone) or (name,)
            look = advise_new_machines(case, off, case.advise_on_silent_node(name), "under a new name")
            yield build_option("reach", f"find out why {name} does not answer", NO_LOSS, look, name)
        elif causes := [cause for cause in case.causes if cause.member == name]:
            yield offer_cause_removal(causes[0])
        elif name in apart:
            yield offer_replacement(case, name, f"which is in another cluster, {apart[name]}")
        elif why := explain_unusable_data(case, name):
            yield offer_replacement(case, name, why)
        elif case.stopped(name):
            yield offer_start(case, (name,))
        elif name in list_restarting_members(case):
            yield offer_waiting(case, (name,))
        else:
            log = case.advise_on_node(name, case.process.format_log_command())
            yield build_option("look", f"read in the log why {name} does not start", NO_LOSS, log, name)


def explain_unusable_data(case: DiagnosisContext, name: str) -> str:
    """Say why a start cannot bring a member back; "" if it may."""
    node = case.seen.reachable[name]
    if case.wiped(name):
        return "whose data is missing"
    if why := find_rejoin_problem(case, name):
        return f"which cannot rejoin the cluster ({why})"
    if damage := find_damage_message(node):
        return f"whose data is damaged ({damage})"
    has_no_log = name in case.seen.outage.bare_revisions and case.unit(node).state != "active"
    return "whose write-ahead log cannot be read" if has_no_log else ""


def offer_lossless(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer the ways without a loss. Those that surely can be taken come before one that needs another machine."""
    if case.frozen and not find_thaw_problem(case):
        yield build_option(
            "thaw",
            "thaw the cluster: the processes that ran before the freeze start again",
            NO_LOSS,
            advise("thaw", case.name),
        )
    yield from map(offer_cause_removal, case.causes)
    if names := find_startable_members(case):
        yield offer_start(case, names)
    elif names := list_restarting_members(case):
        yield offer_waiting(case, names)
    elif names := find_hanging_members(case):
        what = f"restart {', '.join(names)}, whose etcd runs but does not answer"
        advice = case.advise_on_node(
            names[0], case.process.format_restart_command(case.unit(case.seen.reachable[names[0]]))
        )
        yield build_option("restart", what, NO_LOSS, advice, names[0])
    yield from offer_unstarted_voters(case)


def offer_cause_removal(cause: OutageCause) -> RecoveryOption:
    what = f"remove the cause: {cause}"
    return build_option("remove-cause", what, cause.loses or NO_LOSS, cause.advice, cause.member)


def offer_unstarted_voters(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer to start voters that were added and never started, if they and the answering ones would be a quorum."""
    urls = case.unstarted_voters
    if urls and len(urls) + len(list_serving_members(case.seen)) >= case.seen.quorum:
        what = f"start the member at {', '.join(urls)}, which was added as a voter and never started"
        how = f"after you started etcd at {urls[0]} with --initial-cluster-state=existing"
        yield build_option("start-added", what, NO_LOSS, advise("inspect", case.name, comment=how))


def find_hanging_members(case: DiagnosisContext) -> tuple[str, ...]:
    """Return members that run without answering, if they and the answering ones would be a quorum."""
    seen, out = case.seen, find_foreign_members(case.seen)
    mute = {each.name for each in case.settings.members if is_member_hanging(case.settings, each, seen)}
    names = tuple(name for name in case.gone if name in mute - set(out) and not case.wiped(name))
    return names if names and len(names) + len(list_serving_members(seen)) >= seen.quorum else ()


def list_serving_members(seen: ClusterState) -> tuple[str, ...]:
    """List the answering members of this cluster."""
    out = find_foreign_members(seen)
    return tuple(name for name in seen.answering if name not in out)


def find_thaw_problem(case: DiagnosisContext) -> str:
    """Return why a thaw would do harm with the data of the frozen members, or ""."""
    data = {name: each for name, each in collect_member_data(case.seen).items() if name in case.frozen}
    if out := find_foreign_members(case.seen):
        return "; ".join(why for name, why in sorted(out.items()) if name in data)
    if setback := find_cluster_setback(case.seen):  # also if no disk was read in time
        return f"the data of the cluster has gone back behind {setback.describe()}"
    bare = [member.name for member in case.settings.members if case.wiped(member.name)]
    if len(case.settings.members) - len(bare) < case.seen.quorum:
        return f"{', '.join(bare)} have no data, and the other members are no quorum"
    listed = ", ".join(f"{name} in {each.cluster_id}" for name, each in sorted(data.items()))
    return f"they are in different clusters: {listed}" if len({each.cluster_id for each in data.values()}) > 1 else ""


def find_startable_members(case: DiagnosisContext) -> tuple[str, ...]:
    """Return members that are only stopped, if they and the answering ones would be a quorum."""
    there, out = collect_member_data(case.seen), find_foreign_members(case.seen)
    names = tuple(
        name for name in case.gone if name not in out and case.stopped(name) and not is_known_as_damaged(case, name)
    )
    up = list_serving_members(case.seen)
    ids = {there[name].cluster_id for name in (*names, *up) if name in there}
    is_quorum = len(ids) <= 1 and len(names) + len(up) >= case.seen.quorum
    return names if is_quorum and not find_cluster_setback(case.seen) else ()


def offer_start(case: DiagnosisContext, names: tuple[str, ...]) -> RecoveryOption:
    """Offer to start stopped members.

    etcd becomes ready only with a quorum. If one more member is not enough, the command does not wait for it.
    """
    what = f"start {', '.join(names)}, which is stopped and has its data"
    start = case.process.format_start_command(wait=len(case.seen.answering) + 1 >= case.seen.quorum)
    return build_option("start", what, NO_LOSS, case.advise_on_node(names[0], start), names[0])


def offer_waiting(case: DiagnosisContext, names: tuple[str, ...]) -> RecoveryOption:
    what = f"wait up to {START_WAIT_S / 60:.0f} minutes: etcd is being started on {', '.join(names)}"
    return build_option("wait", what, NO_LOSS, advise_waiting(case), names[0])


def offer_replacement(case: DiagnosisContext, name: str, why: str, *, loses: str = NO_LOSS) -> RecoveryOption:
    what = f"replace {name}, {why}: it rejoins with an empty directory while the others serve"
    return build_option("replace-member", what, loses, advise("replace-member", case.name, name), name)


def offer_restores(case: DiagnosisContext) -> tuple[RecoveryOption, ...]:
    """Offer a member's own data and the change log, the higher revision first, and then the newest backup.

    A database without its log comes first if it is ahead of all these. Suspect data follows, and then snapshot files.
    """
    taken, backup = choose_restore_member(case), offer_backup_restore(case)
    member = offer_hanging_member(case, taken) or (
        offer_member_restore(case, *taken) if taken else offer_slow_member(case)
    )
    moment = offer_latest_moment(case)
    newest = (moment, member) if member and is_change_log_ahead(case.seen, member.member) else (member, moment)
    found = tuple(way for way in (*newest, backup, *offer_uncompared_members(case)) if way)
    found = offer_moment_before_shrink(case.name, get_answer(case.seen.writes.suspect_moment, None), found)
    found = (*add_bare_databases(case, found), *filter(None, [offer_suspect_state(case)]))
    return (
        *found,
        *offer_snapshot_files(case.name, case.seen, has_other_source=bool(found or case.seen.store_error)),
    )


def advise_restore_despite_claim(case: DiagnosisContext) -> Advice | None:
    """Advise a restore if the data has gone back under an operation that has ended. Adopting it would not help."""
    if advice := advise_after_aborted_restore(case):
        return advice
    if not (case.newest and find_impostor_evidence(case.seen) and find_cluster_setback(case.seen)):
        return None
    overrides = list_overrides(case, case.newest, {"claimed", "impostor", "quorum-healthy", "learner"})
    way = next((each for each in offer_restores(case) if each.id in {MOMENT_OPTION, "backup"}), None)
    return way.advice.with_arguments(*overrides).with_comment(f"only if no daemon runs {case.claim}") if way else None


def advise_after_aborted_restore(case: DiagnosisContext) -> Advice | None:
    """Advise a new restore if the cluster that an aborted one has opened to clients has no quorum.

    The old data has its kept name, so only the members of the new cluster have data to offer.
    """
    seen = case.seen
    has_served = any(link.operation == case.claim and link.is_admitted for link in seen.lineages)
    if not (case.is_claim_aborted and has_served) or seen.has_quorum or is_state_undecided(case):
        return None
    if case.causes:
        return case.causes[0].advice
    way = choose_untried_option([each for each in offer_restores(case) if each.source], case.failed_restores)
    if way is None:
        return None
    advice = way.advice.with_arguments(*list_overrides(case, MemberHoldings("", ""), {"claimed", "learner"}))
    if names := list_silent_nodes(case):
        condition = f"if {describe_gone_nodes(names)}, run"
        return advise("page", "node-unreachable", comment=condition, then=add_silent_nodes(case, advice))
    return advice.with_comment(f"{case.claim} was aborted, and its cluster has lost the quorum")


def offer_latest_moment(case: DiagnosisContext) -> RecoveryOption | None:
    """Offer the newest moment of the change log, if it is newer than the newest backup."""
    moment = find_newer_moment(case.seen, case.newest.revision) if case.newest else None
    if moment is None or case.newest is None:
        return None
    is_other_history = case.newest.accepted or case.newest.cluster_id != get_chain_cluster_id(moment.chain)
    base = next((each for each in case.seen.manifests if each.id == moment.backup), case.newest)
    if is_other_history and moment.backup != case.newest.id and is_after_moment(case.newest, moment.not_after, base):
        return None  # the log ends before that backup, so its higher revision is one of an earlier history
    account = account_moment_loss(case.seen, moment)
    source = RestoreSource(
        "the change log",
        account.build_write_loss(f"after {describe_moment_in_utc(moment)}", case.now.timestamp()),
        other_losses=describe_setback_loss(case.seen, is_suspect=False),
        revision=moment.revision,
        revisions_text=describe_lost_revisions(case.seen, get_chain_cluster_id(moment.chain), moment.revision),
    )
    what = f"restore the newest moment of the change log, revision {moment.revision}"
    advice = advise("restore", case.name, "--at", "latest")
    if find_cluster_setback(case.seen):
        what = f"restore revision {moment.revision}, the last one in the change log before the data went back"
        advice = advise("restore", case.name, "--revision", str(moment.revision))
    return build_restore_option(MOMENT_OPTION, what, source, advice)


def is_change_log_ahead(seen: ClusterState, member: str) -> bool:
    """Tell whether the change log surely has a higher revision than a member's data. False if that is unknown."""
    status, position = seen.answering.get(member), seen.log_positions.get(member)
    revision = max(status.revision if status else 0, position.revision if isinstance(position, LogPosition) else 0)
    return bool(revision and find_newer_moment(seen, revision))


def find_survivor_ahead(case: DiagnosisContext) -> str:
    """Return the member that provably has more than the planned moment, or else than the newest backup.

    "" if none has, or if the moment is suspect.
    """
    seen, survey = case.seen, case.seen.restore.moment_survey or None
    if (survey and survey.suspicion) or seen.has_quorum or seen.store_error:
        return ""
    if not (chosen := choose_restore_member(case)):
        return ""
    (source, holdings), origin = chosen, survey.origin if survey else case.newest
    if origin is None or holdings.cluster_id in build_cluster_history(seen).list_successors(origin.cluster_id):
        return source.member
    position = seen.log_positions.get(source.member)
    on_disk = position.applied_revision if isinstance(position, LogPosition) else 0
    is_ahead = max(holdings.revision, on_disk) > origin.revision
    return source.member if is_ahead and holdings.cluster_id == origin.cluster_id else ""


def offer_slow_member(case: DiagnosisContext) -> RecoveryOption | None:
    """Offer a member whose node or log was not read in time, or may not be read: a backup would lose its writes.

    The restore waits longer for it, and judges its data before anything is changed.
    """
    seen, foreign = case.seen, find_foreign_members(case.seen)
    corrupt = {name for name, each in seen.answering.items() if each.member_id in seen.corrupt_ids}
    answers = (*seen.nodes.items(), *seen.log_positions.items())
    logged = {name for name, node in seen.reachable.items() if node.is_sudo_logged and case.has_data(node)}
    unread = {name for name, each in answers if isinstance(each, NoAnswer) and (each.late or name in logged)}
    slow = unread - {*foreign, *corrupt}
    if not slow or seen.store_error or find_cluster_setback(seen):
        return None
    name = max(sorted(slow), key=lambda each: seen.answering[each].revision if each in seen.answering else 0)
    what = f"restore from {name}, whose node is slow: its data is compared when the restore is planned"
    if name in logged:
        what = f"restore from {name}, whose data is not examined, because sudo would record it"
    advice = advise("restore", case.name, "--from-member", name)
    return build_restore_option("from-member", what, name_member_source(name), advice, name)


def offer_hanging_member(
    case: DiagnosisContext, chosen: tuple[MemberSource, MemberHoldings] | None
) -> RecoveryOption | None:
    """Offer to freeze the cluster if a member that runs without answering has the furthest log.

    It cannot answer without the others, so its data is taken after it was stopped.
    """
    history, member_data, out = (
        build_cluster_history(case.seen),
        collect_member_data(case.seen),
        find_foreign_members(case.seen),
    )
    starting = [
        member_data[member.name]
        for member in case.settings.members
        if is_member_starting(case.settings, member, case.seen)
        and member.name in member_data
        and member.name not in out
        and is_comparable(case, history, member_data[member.name])
    ]
    rivals = [data for name, data in member_data.items() if chosen and name == chosen[0].member]
    best = find_furthest_data(case.seen, [*rivals, *starting])
    if best is None or best not in starting or best in rivals:
        return None
    what = (
        f"freeze the cluster, then restore from {best.member}, which has its data but cannot answer without a quorum"
    )
    return build_restore_option(
        "freeze", what, name_member_source(best.member), advise("freeze", case.name), best.member
    )


def add_bare_databases(case: DiagnosisContext, ways: tuple[RecoveryOption, ...]) -> tuple[RecoveryOption, ...]:
    """Add the databases whose log is lost, the highest revision first, unless the best way surely has as much."""
    revisions, data = case.seen.outage.bare_revisions, collect_member_data(case.seen)
    names = sorted((each.name for each in case.settings.members), key=lambda name: -revisions.get(name, 0))
    able = [taken for name in names if (taken := try_member_source(case, name))]
    if not ways:
        return tuple(offer_member_restore(case, *taken) for taken in able)
    best = max(data[way.member].revision if way.member in data else way.source.revision for way in ways if way.source)
    is_known = best and all(way.member in data for way in ways if way.member) and not find_cluster_setback(case.seen)
    ahead = [taken for taken in able if taken[1].unread and revisions.get(taken[0].member, 0) > best]
    offered = tuple(offer_member_restore(case, *taken) for taken in ahead)
    return (*offered, *ways) if is_known else (*ways, *offered)


def offer_member_restore(case: DiagnosisContext, source: MemberSource, holdings: MemberHoldings) -> RecoveryOption:
    name, at = source.member, f"answers at revision {holdings.revision}"
    state = "runs without answering," if source.is_running else "is stopped"
    stopped = "has lost its write-ahead log" if holdings.unread else f"{state} and has its data"
    what = f"restore from {name}, which {at if holdings.revision else stopped}"
    advice = advise("restore", case.name, "--from-member", name)
    return build_restore_option("from-member", what, build_member_source(source, holdings, case.seen), advice, name)


def choose_restore_member(case: DiagnosisContext) -> tuple[MemberSource, MemberHoldings] | None:
    """Choose the member whose data is offered: the one with the furthest log among those that can be read.

    Among equal logs, a member comes last that the newest backup has found to differ from the majority.
    """
    able, known, there = find_complete_members(case), build_cluster_history(case.seen), collect_member_data(case.seen)
    names = [name for name in able if name in there and is_comparable(case, known, there[name])]
    outvoted = list_outvoted_members(case.newest)
    best = find_furthest_data(case.seen, [there[name] for name in sorted(names, key=outvoted.__contains__)])
    return able[best.member] if best else None


def offer_uncompared_members(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer the furthest log of each cluster id if nothing shows which cluster is the original one."""
    able, known, by_id = find_complete_members(case), build_cluster_history(case.seen), dict[str, list[MemberData]]()
    there = collect_member_data(case.seen)
    for data in (there[name] for name in able if name in there):
        if not is_comparable(case, known, data):
            by_id.setdefault(data.cluster_id, []).append(data)
    for group in sorted(by_id.values(), key=lambda each: -max(data.revision for data in each)):
        way = offer_member_restore(case, *able[max(group, key=lambda each: each.order).member])
        yield replace(way, what=f"{way.what}; not compared with the backups: {case.seen.store_error}")


def is_comparable(case: DiagnosisContext, known: ClusterHistory, data: MemberData) -> bool:
    """Tell whether the data could be recognized as younger than the cluster.

    A readable store without backups is enough: then no older cluster is known.
    """
    return not case.seen.store_error or known.compared(data)


def find_complete_members(case: DiagnosisContext) -> dict[str, tuple[MemberSource, MemberHoldings]]:
    """Return by member the data that can be taken together with its log."""
    found = {member.name: try_member_source(case, member.name) for member in case.settings.members}
    return {name: taken for name, taken in found.items() if taken and not taken[1].unread}


def try_member_source(case: DiagnosisContext, name: str) -> tuple[MemberSource, MemberHoldings] | None:
    """Return a member's data source; None for damaged data, that of another cluster, or if a restore refuses it."""
    etcd = case.seen.answering.get(name)
    if name in list_damaged_members(case.failed_restores):
        return None
    if name in find_foreign_members(case.seen) or (etcd and etcd.member_id in case.seen.corrupt_ids):
        return None
    try:
        source, holdings = find_member_source(name, case.name, case.settings, case.seen)
    except BadInput:
        return None
    # A log that cannot be read is left out, and may have been all the damage.
    return None if has_ended_on_damage(case, name) and not holdings.unread else (source, holdings)


def offer_backup_restore(case: DiagnosisContext) -> RecoveryOption | None:
    if (newest := case.newest) is None:
        return None
    age = f"{format_age_limit((case.now - newest.created_at).total_seconds())} old"
    age = "of unknown age" if newest.is_time_guessed else age
    which = (
        "the newest backup of a trusted signer"
        if case.seen.list_passed_over(newest)
        else "the newest verified backup"
    )
    if newest.outcome != "verified":
        which = f"{which.replace('verified', 'usable')} ({newest.outcome})"
    what = f"restore {newest.id}, {which}, {age}" + ", from another cluster id" * case.is_newest_unlinked
    name = "" if case.settings.backup.default_source == "backup" else LATEST
    name = newest.id if case.is_newest_unlinked or case.seen.list_passed_over(newest) else name
    by_name = ("--snapshot", name) if name else ()
    return build_restore_option(
        "backup",
        what,
        build_backup_source(newest, case.seen, case.now.timestamp()),
        advise("restore", case.name, *by_name),
    )
