"""Findings about quorum and membership: lost members, foreign data, frozen and claimed clusters."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.advice import Advice, advise
from quorate.cluster import history, late_answers, unreadable_members
from quorate.cluster.founders import list_lone_servers
from quorate.cluster.outage_causes import advise_rotation
from quorate.cluster.state import ClusterState
from quorate.diagnosis import timeouts
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.failed_restores import choose_untried_option
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.member_facts import list_member_facts
from quorate.diagnosis.recovery_options import (
    find_conditional_options,
    find_majority_cluster_id,
    find_recovery_options,
    find_thaw_problem,
)
from quorate.diagnosis.snapshot_files import advise_own_file
from quorate.diagnosis.without_ssh import is_majority_leaderless, report_missing_quorum
from quorate.etcd.members import ListedMember
from quorate.etcd.membership import find_member_row, get_member_list
from quorate.node.controllers.controller_hold import HOLD_FILE_NAME
from quorate.node.data.data_directory import NodeClaim
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.remote.command import format_root_shell, quote_script
from quorate.remote.guard import format_void_claim_removal, parse_claim_holder
from quorate.remote.mounts import NOT_MOUNTED
from quorate.runbooks.freeze import are_controllers_held, is_awaiting_data, list_held_servers


def get_quorum_state(case: DiagnosisContext) -> str:
    """Return the state of the quorum: `unknown` if members may serve that cannot be read from here."""
    seen = case.seen
    if history.find_impostor_evidence(seen):
        return "impostor"
    if seen.has_quorum:
        return "holds" if len(seen.cluster_ids) <= 1 or find_majority_cluster_id(seen) else "unknown"
    if not case.settings.has_nodes:
        return "lost" if is_majority_leaderless(seen) else "unknown"
    hidden = (
        seen.hides_majority or case.closed_members or unreadable_members.find_unreadable_members(case.settings, seen)
    )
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
    seen, undecided = case.seen, timeouts.is_state_undecided(case)
    if (
        seen.has_majority
        or case.closed_members
        or (undecided and not timeouts.is_majority_silent(case))
        or (case.frozen and not case.claim and find_thaw_problem(case))
    ):
        return
    if reason := unreadable_members.describe_unreadable_members(case.settings, seen):
        message = f"the state of the cluster is unknown: {reason}"
        evidence = "the cluster may be serving: do NOT restore before its answers can be read"
        renews = (
            unreadable_members.has_own_certificate_expired(case.settings, seen) and not case.settings.distribution
        )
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
        look = timeouts.advise_longer_inspection(case) if undecided else advise("doctor", case.name)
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
    slow = timeouts.list_slow_members(case)
    for name, instead in sorted(case.gone.items(), key=lambda each: each[0] in case.seen.unreachable):
        if name in slow:
            continue
        warning = "The other members serve: do NOT restore, that would discard the data of a working cluster"
        facts = (*list_member_facts(case, (name,)), ("", warning))
        way = by_member.get(name)
        advice = way.advice if way else case.advise_on_node(name, case.process.format_log_command())
        message, ways = f"{name} is lost, the quorum holds", (way,) if way else ()
        yield Finding("member-lost", "FAIL", message, f"{instead}. {warning}", advice, ways, facts=facts, member=name)
