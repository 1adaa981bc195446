"""Findings about quorum and membership: lost members, foreign data, frozen and claimed clusters."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.backup.catalogue import Setback
from quorate.cluster import history, late_answers
from quorate.cluster.history import find_cluster_setback
from quorate.cluster.lost_data import list_lone_servers
from quorate.cluster.outage_causes import advise_rotation
from quorate.cluster.state import ClusterState, get_answer
from quorate.common.advice import Advice, advise
from quorate.common.errors import NoAnswer
from quorate.diagnosis import silent_nodes
from quorate.diagnosis.context import DiagnosisContext, choose_untried_option
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.member_data import has_ended_on_damage, is_known_as_damaged
from quorate.diagnosis.recovery_options import (
    build_option,
    find_conditional_options,
    find_majority_cluster_id,
    find_recovery_options,
    find_thaw_problem,
    offer_backup_restore,
    offer_latest_moment,
)
from quorate.diagnosis.recovery_sources import advise_own_file, offer_suspect_state
from quorate.diagnosis.refused_advice import advise_pull
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row, get_member_list
from quorate.inventory.models import WITHOUT_SSH_PAGE
from quorate.node.controllers import HOLD_FILE_NAME
from quorate.node.data.data_directory import NodeClaim
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.remote.command import format_root_shell, quote_script
from quorate.remote.guard import format_void_claim_removal, parse_claim_holder
from quorate.remote.mounts import NOT_MOUNTED
from quorate.restore.freeze import are_controllers_held, is_awaiting_data, list_held_servers
from quorate.restore.moments import find_newer_moment, offer_moment_before_shrink


def get_quorum_state(case: DiagnosisContext) -> str:
    """Return the state of the quorum: `unknown` if members may serve that cannot be read from here."""
    seen = case.seen
    if history.find_impostor_evidence(seen):
        return "impostor"
    if seen.has_quorum:
        return "holds" if len(seen.cluster_ids) <= 1 or find_majority_cluster_id(seen) else "unknown"
    if not case.settings.has_nodes:
        return "lost" if is_majority_leaderless(seen) else "unknown"
    hidden = seen.hides_majority or case.closed_members or late_answers.find_unreadable_members(case.settings, seen)
    return "unknown" if hidden or late_answers.is_quorum_undecided(case.settings, seen) else "lost"


def diagnose_outage_causes(case: DiagnosisContext) -> Iterator[Finding]:
    """Report causes of an outage. Without a quorum they may be all that is wrong, and removing them loses nothing."""
    if case.seen.has_majority:
        return
    evidence = (
        "it would also keep a restored cluster down, and removing it loses no data: remove it first, then look again"
    )
    for cause in case.causes:
        if cause.id != NOT_MOUNTED:
            yield Finding("cause-not-removed", "FAIL", cause.what, evidence, cause.advice).name_member(cause.member)


def diagnose_missing_mounts(case: DiagnosisContext) -> Iterator[Finding]:
    """Report disks that are not mounted, those with a running etcd first: it has to stop before any disk returns."""
    warning = (
        "the disk may still have all of etcd's data, and would cover what is written beneath its mount point: "
        "do NOT restore or replace anything before it is mounted"
    )
    for cause in sorted(case.mount_causes, key=lambda each: each.member not in case.seen.answering):
        states = (
            f"there are two states. Mounting the disk loses {cause.loses}. Keeping that database loses the writes "
            "that only the disk has. Do NOT restore or replace anything before you have chosen"
        )
        evidence = states if cause.loses else warning
        yield Finding("not-mounted", "FAIL", cause.what, evidence, cause.advice).name_member(cause.member)


def diagnose_impostor(case: DiagnosisContext) -> Iterator[Finding]:
    if lone := list_lone_servers(case.settings, case.seen):
        message = f"{', '.join(lone)} runs as a cluster of its own, and its clients get other data"
        reason = "it lists no other member, as after a wipe or a reset; a majority serves the original cluster"
        if warning := format_reset_warning(case, lone):
            reason += f". {warning}"
        ways = find_recovery_options(case)
        advice = ways[0].advice if ways else advise("page", "impostor", comment="says how to choose the data to keep")
        yield Finding("impostor", "FAIL", message, reason, advice, ways)
    elif evidence := history.find_impostor_evidence(case.seen):
        message = "this is not the original cluster: its data has gone back, or a restore has replaced it"
        meant = (
            "If you have rebuilt the cluster, restored it by hand, or brought its own data back, run "
            f"`quorate backup {case.name} --accept 'why'` instead"
        )
        stop = f"{evidence}. {format_freeze_advice(case)}. {meant}"
        yield Finding("impostor", "FAIL", message, stop, advise("freeze", case.name))


def format_reset_warning(case: DiagnosisContext, lone_servers: tuple[str, ...]) -> str:
    """Warn that a reset server tells the others that they are removed; "" if the distribution has no such reset."""
    distribution, names = case.settings.own_distribution, ", ".join(lone_servers)
    if distribution is None or "--cluster-reset" not in distribution.restore:
        return ""
    return (
        f"If `--cluster-reset` was run on {names}, it can make the other servers delete their data. "
        f"To keep their data, stop {distribution.title} on {names} at once"
    )


def diagnose_mixed_cluster_ids(case: DiagnosisContext) -> Iterator[Finding]:
    """Report members in different clusters.

    A single stray member is replaced; without a majority all are frozen first.
    """
    if len(case.seen.cluster_ids) < 2:
        return
    evidence = ", ".join(f"{name} in {etcd.cluster_id}" for name, etcd in sorted(case.seen.answering.items()))
    message = "the members are in different clusters"
    if ways := tuple(way for way in find_recovery_options(case) if way.id == "replace-member"):
        yield Finding("mixed-ids", "FAIL", message, f"{evidence}; a majority serves", ways[0].advice, ways)
        return
    yield Finding(
        "mixed-ids", "FAIL", message, f"{evidence}. {format_freeze_advice(case)}", advise("freeze", case.name)
    )


def format_freeze_advice(case: DiagnosisContext) -> str:
    if not case.settings.has_nodes:
        return "Stop etcd on every member first to limit the damage, then restore a backup"
    if not case.settings.is_managed("freeze"):
        return f"Stop {case.process.name} on every server first to limit the damage, then restore a backup"
    return (
        f"Freeze the cluster first to limit the damage (`quorate thaw {case.name}` undoes it), then run "
        f"`quorate plan restore {case.name}`"
    )


def diagnose_frozen(case: DiagnosisContext) -> Iterator[Finding]:
    """Report a freeze. Nothing starts before the thaw, and other findings about stopped processes follow from it."""
    if case.claim:
        return
    if case.seen.has_quorum and not case.frozen and (held := list_held_servers(case.settings, case.seen)):
        yield report_held_controllers(case, f"{', '.join(held)}: {HOLD_FILE_NAME} switches the controllers off")
    if units := case.frozen:
        evidence = "; ".join(f"{name}: {', '.join(each)}" for name, each in units.items())
        if case.seen.has_quorum and are_controllers_held(case.settings, case.seen):
            yield report_held_controllers(case, evidence)
            return
        message = "the cluster is frozen: stopped processes do not start, even after a reboot"
        barred = {name for name in case.seen.etcd if is_awaiting_data(case.settings, case.seen, name)}
        if whole := set(case.seen.etcd) - set(units) - barred:
            message = f"only part of the cluster is frozen; not frozen: {', '.join(sorted(whole))}"
        if whole and history.find_impostor_evidence(case.seen):
            harm = (
                f"{evidence}; after a thaw they would run beside a cluster that is not the original one: freeze that "
                "one too"
            )
            yield Finding(FROZEN_STATE, "FAIL", message, harm, advise("freeze", case.name))
            return
        if harm := find_thaw_problem(case):
            ways = find_conditional_options(case)
            advice = ways[0].advice if ways else advise("plan restore", case.name)
            yield Finding(FROZEN_STATE, "FAIL", message, f"{evidence}; do not thaw it: {harm}", advice, ways)
            return
        restores = f"; to restore from a backup instead: quorate plan restore {case.name}"
        yield Finding(FROZEN_STATE, "FAIL", message, f"{evidence}{restores}", advise("thaw", case.name))


def report_held_controllers(case: DiagnosisContext, evidence: str) -> Finding:
    message = "the controllers stay stopped until you release them; etcd has a quorum"
    advice = advise("thaw", case.name, comment="only if no other copy of this cluster can run")
    return Finding(FROZEN_STATE, "FAIL", message, evidence, advice)


def diagnose_claimed(case: DiagnosisContext) -> Iterator[Finding]:
    if case.claim:
        message = f"operation {case.claim} has claimed the nodes: it runs, is held, or was aborted"
        evidence = (
            f"{case.settings.lock_dir}/{case.name}/claim on the nodes names it; if it was aborted or no record of "
            f"it is left: quorate adopt {case.name}"
        )
        yield Finding("claimed", "WARN", message, evidence, advise("watch", case.claim))
    if closed := case.closed_members:
        message = f"{len(closed)} of {case.seen.voters} members run with the restored data, and serve no client yet"
        evidence = f"the firewall of {case.claim} keeps clients away from {', '.join(closed)} until its step `admit`"
        yield Finding("not-admitted", "FAIL", message, evidence, advise("watch", case.claim))


def diagnose_void_claims(case: DiagnosisContext) -> Iterator[Finding]:
    path = NodeClaim(case.settings.lock_dir, case.name, "").file
    for name, node in case.seen.reachable.items():
        if node.void_claim is None:
            continue
        holder = parse_claim_holder(node.void_claim)
        defect = f"is that of {holder}, which has finished" if holder else "is damaged"
        evidence = (
            f"a power cut can leave {path} so; the node counts as unclaimed, and the next claim replaces the file"
        )
        script = quote_script(format_void_claim_removal(path, node.void_claim))
        advice = Advice(f"{format_root_shell(case.settings, name)} {script}")
        yield Finding("void-claim", "WARN", f"the claim on its node {defect}", evidence, advice).name_member(name)


def mark_claim_running(claimed: Finding, case: DiagnosisContext) -> Finding:
    """Reword the finding `claimed` for an operation that is known to run, which nobody should adopt."""
    return replace(
        claimed,
        message=f"operation {case.claim} has claimed the nodes, and has not ended yet",
        evidence="no other operation can change the nodes until it ends",
    )


def diagnose_quorum_lost(case: DiagnosisContext) -> Iterator[Finding]:
    """Report a lost quorum: a majority may serve unseen, a start may be enough, or a restore is needed."""
    seen, undecided = case.seen, silent_nodes.is_state_undecided(case)
    if (
        seen.has_majority
        or case.closed_members
        or (undecided and not silent_nodes.is_majority_silent(case))
        or (case.frozen and not case.claim and find_thaw_problem(case))
    ):
        return
    if reason := late_answers.describe_unreadable_members(case.settings, seen):
        message = f"the state of the cluster is unknown: {reason}"
        evidence = "the cluster may be serving: do NOT restore before its answers can be read"
        renews = late_answers.has_own_certificate_expired(case.settings, seen) and not case.settings.distribution
        advice = advise_rotation(case.name) if renews else advise("doctor", case.name)
        yield Finding("unreadable", "FAIL", message, evidence, advice)
        return
    if not case.settings.has_nodes:
        yield report_missing_quorum(case)
        return
    missing = (*case.gone.values(), *describe_unknown_voters(case))
    evidence = "; ".join(missing) or "every member answers, but none serves a linearizable read"
    count = count_answering_voters(seen)
    lack = f"{seen.quorum} are needed" if count < seen.quorum else "but none of them serves"
    answer = f"{count} of {seen.voters} members answer, {lack}"
    facts = (*list_member_facts(case, seen.etcd), *(("", each) for each in describe_unknown_voters(case)))
    if seen.hides_majority:
        message = (
            "the state of the cluster is unknown: a majority does not answer over SSH "
            f"({', '.join(sorted(seen.unreachable))})"
        )
        warning = "do NOT restore before you know that these machines are off: they may be serving clients"
        ways = () if undecided else find_conditional_options(case)
        way = choose_untried_option(ways, case.failed_restores)
        look = silent_nodes.advise_longer_inspection(case) if undecided else advise("doctor", case.name)
        if not (undecided or seen.reachable or seen.answering):
            look = look.with_comment("if all machines are gone for good, read", advise("page", "restore-lost-site"))
        facts, advice = (*facts, ("", warning)), way.advice if way else look
        yield Finding("majority-unreachable", "FAIL", message, f"{evidence}; {warning}", advice, ways, facts=facts)
        return
    message, ways = f"quorum is lost: {answer}", find_recovery_options(case)
    if not missing:
        facts += (("", evidence),)
    for failure in case.failed_restores[:1]:
        attempt = f"{failure.operation} has just failed to read the data of {failure.member}"
        evidence, facts = f"{evidence}; {attempt}", (*facts, ("", attempt))
    way = choose_untried_option(ways, case.failed_restores)
    has_no_source = not (case.newest or seen.store_error)
    advice = way.advice if way else advise_own_file(case.name) if has_no_source else advise("doctor", case.name)
    yield Finding("quorum-lost", "FAIL", message, evidence, advice, ways, facts=facts)


def count_answering_voters(seen: ClusterState) -> int:
    return sum(not each.learner for each in seen.answering.values())


def describe_unknown_voters(case: DiagnosisContext) -> Iterator[str]:
    """Name the voters of etcd's own list that never started, or that the inventory does not have."""
    yield from (f"the voter at {urls} was added and never started" for urls in case.unstarted_voters)
    yield from (f"the voter {row.name} is not in the inventory" for row in list_unknown_voters(case) if row.name)


def find_inventory_rows(case: DiagnosisContext) -> dict[str, ListedMember | None]:
    """Return etcd's entry for each member of the inventory; None for one that has not joined."""
    rows = get_member_list(case.seen.answering)
    ids = {name: each.member_id for name, each in case.seen.answering.items()}
    return {
        each.name: find_member_row(rows, each.name, each.peer_urls, ids.get(each.name, ""))
        for each in case.settings.members
    }


def list_unknown_voters(case: DiagnosisContext) -> list[ListedMember]:
    """List the voters whose peer URLs, names and ids all match no member of the inventory."""
    inventory_rows = find_inventory_rows(case).values()
    return [row for row in case.seen.listed_voters if row.peer_urls and row not in inventory_rows]


def diagnose_unknown_voters(case: DiagnosisContext) -> Iterator[Finding]:
    """Report voters that count towards the quorum, although no survey asks them."""
    seen, unknown = case.seen, list_unknown_voters(case)
    if not seen.has_quorum or case.claim or not unknown:
        return
    listed_count = seen.voters - len(unknown)
    message = (
        f"the cluster has {seen.voters} voters and needs {seen.quorum}, the inventory has {listed_count} of them"
    )
    evidence = list(describe_unknown_voters(case))
    if new := [name for name, row in find_inventory_rows(case).items() if not row and name not in seen.left_out_by]:
        evidence.append(f"`scale` would also add {', '.join(new)}, which has not joined")
    removals = (word for row in unknown for word in ("--remove", row.name or row.id))
    advice = advise("scale", case.name, *removals, "--dry-run", comment="or add the missing member to the inventory")
    if not case.settings.has_nodes:
        advice = advise("reload", comment="after you have added the missing member to the inventory")
    yield Finding("voter-unknown", "WARN", message, "; ".join(evidence), advice)


def diagnose_member_lost(case: DiagnosisContext) -> Iterator[Finding]:
    if (
        not case.seen.has_majority
        or history.find_impostor_evidence(case.seen)
        or (len(case.seen.cluster_ids) > 1 and not find_majority_cluster_id(case.seen))
    ):
        return
    by_member = {way.member: way for way in find_recovery_options(case) if not way.source}
    slow = silent_nodes.list_slow_members(case)
    for name, instead in sorted(case.gone.items(), key=lambda each: each[0] in case.seen.unreachable):
        if name in slow:
            continue
        warning = "The other members serve: do NOT restore, that would discard the data of a working cluster"
        facts = (*list_member_facts(case, (name,)), ("", warning))
        way = by_member.get(name)
        advice = way.advice if way else case.advise_on_node(name, case.process.format_log_command())
        message, ways = f"{name} is lost, the quorum holds", (way,) if way else ()
        yield Finding("member-lost", "FAIL", message, f"{instead}. {warning}", advice, ways, facts=facts, member=name)


# The state of members in a few words each, without raw errors. Members in the same state share one fact.

STATE_TEXTS = {
    "failed": "has failed",
    "inactive": "is stopped",
    "activating": "has not finished its start",
    "active": "runs without answering",
}


def list_member_facts(case: DiagnosisContext, names: Iterable[str]) -> tuple[tuple[str, str], ...]:
    names_by_state: dict[str, list[str]] = {}
    for name in sorted(names):
        names_by_state.setdefault(describe_member(case, name), []).append(name)
    return tuple((", ".join(group), state) for state, group in names_by_state.items())


def describe_member(case: DiagnosisContext, name: str) -> str:
    etcd, node = case.seen.answering.get(name), case.seen.nodes.get(name)
    if not case.settings.has_nodes:
        return f"answers at revision {etcd.revision}" if etcd else "etcd does not answer"
    if node is None or isinstance(node, NoAnswer):
        silence = describe_silent_node(node)
        return f"answers at revision {etcd.revision}; {silence}" if etcd else f"etcd does not answer, and {silence}"
    if etcd:
        return f"answers at revision {etcd.revision}"
    state = "failed" if has_ended_on_damage(case, name) else case.unit(node).state
    return f"etcd {STATE_TEXTS.get(state, f'is {state}')}, and its {describe_data(case, name, node)}"


def describe_data(case: DiagnosisContext, name: str, node: NodeState) -> str:
    if case.wiped(name):
        return "database is empty" if case.has_data(node) else "database is missing"
    is_damaged = is_known_as_damaged(case, name)
    return "data is damaged" if is_damaged else "data exists"


def describe_silent_node(silence: NoAnswer | None) -> str:
    if silence is None:
        return "the node was not asked"
    if silence.has_untrusted_host_key:
        return "the node has an untrusted host key"
    return "the node was not inspected in time" if silence.late else "SSH to the node fails"


# Diagnose a cluster without SSH that has no quorum. No node can tell whether its members are down or cut off.

WARNING = "do NOT restore before you have checked the members: they may only be cut off from this machine"


def is_majority_leaderless(seen: ClusterState) -> bool:
    """Tell whether so many members answer without a leader that the silent ones cannot be a quorum."""
    leaderless = sum(not (each.leader or each.learner or each.shares_address) for each in seen.answering.values())
    return seen.voters - leaderless < seen.quorum


def report_missing_quorum(case: DiagnosisContext) -> Finding:
    seen, files = case.seen, list_file_options(case)
    advice = WITHOUT_SSH_PAGE.with_comment("first check and start the members")
    if ahead := find_member_ahead(case):
        advice = advice.with_comment(f"{advice.comment}; {ahead} has more than the store, so keep it running")
    elif files:
        advice = advice.with_comment(f"{advice.comment}; only if their data is lost", files[0].advice)
    ways = (
        build_option("start", "check the members, and start those that are stopped", NO_LOSS, WITHOUT_SSH_PAGE),
        *files,
    )
    if setback := find_cluster_setback(seen):
        return report_stopped_setback(setback, files)
    count = f"{len(seen.answering)} of {seen.voters} members answer, {seen.quorum} are needed"
    count = "its address serves no read" if case.settings.has_shared_address else count
    evidence, facts = "; ".join((*case.gone.values(), WARNING)), (*list_member_facts(case, seen.etcd), ("", WARNING))
    if is_majority_leaderless(seen):
        return Finding("quorum-lost", "FAIL", f"quorum is lost: {count}", evidence, advice, ways, facts=facts)
    message = f"the state of the cluster is unknown: {count}"
    return Finding("majority-unreachable", "FAIL", message, evidence, advice, ways, facts=facts)


def report_stopped_setback(setback: Setback, files: tuple[RecoveryOption, ...]) -> Finding:
    """Advise no start: members with two histories under the same revisions would serve different data."""
    message = f"the cluster does not serve, and its data has gone back behind {setback.describe()}"
    evidence = "do not start the members; one that was stopped before the data went back may have more than the store"
    advice = WITHOUT_SSH_PAGE.with_comment("says how to restore by hand", *(each.advice for each in files[:1]))
    return Finding("impostor", "FAIL", message, evidence, advice, files)


def list_file_options(case: DiagnosisContext) -> tuple[RecoveryOption, ...]:
    """List the sources in the store, the least loss first, each with the command that writes it into a file."""
    restores = tuple(filter(None, (offer_latest_moment(case), offer_backup_restore(case))))
    restores = offer_moment_before_shrink(case.name, get_answer(case.seen.writes.suspect_moment, None), restores)
    restores += tuple(filter(None, (offer_suspect_state(case),)))
    return tuple(replace(each, command=str(advise_pull(each.advice))) for each in restores)


def find_member_ahead(case: DiagnosisContext) -> str:
    """Return the answering member with the highest revision, if the store does not have that revision."""
    revisions = {name: each.revision for name, each in case.seen.answering.items()}
    name = max(revisions, key=revisions.__getitem__, default="")
    if not name or (case.newest and case.newest.revision >= revisions[name]):
        return ""
    return "" if find_newer_moment(case.seen, revisions[name] - 1) else name
