"""All findings about a cluster, worst first, each with its evidence and the next command."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Literal

from quorate.backup.catalogue import LATEST, Manifest, format_cluster_id
from quorate.cluster.history import build_cluster_history
from quorate.cluster.late_answers import list_undecided
from quorate.cluster.outage_causes import (
    OutageCause,
    advise_freeing_space,
    advise_larger_quota,
    list_etcd_certificates,
)
from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.quantities import MIB
from quorate.diagnosis import (
    certificates,
    cluster_size,
    config_advice,
    control_plane,
    membership,
    quorum,
    silent_nodes,
)
from quorate.diagnosis.advisor import CONSEQUENCES
from quorate.diagnosis.backups import diagnose_ca_key_choice, diagnose_restore_tools, diagnose_single_stores
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.control_plane import diagnose_kubernetes_api
from quorate.diagnosis.differing_data import diagnose_corrupt_alarm, diagnose_data_mismatch
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.kept_data import diagnose_kept_data
from quorate.diagnosis.member_data import diagnose_deleted_data
from quorate.diagnosis.recovery_options import offer_cause_removal
from quorate.diagnosis.recovery_sources import advise_own_file
from quorate.diagnosis.refused_advice import replace_refused_finding_advice
from quorate.diagnosis.remedies import attach_remedies
from quorate.diagnosis.way_out import WayOut
from quorate.engine.recovery_option import RecoveryOption
from quorate.etcd.defragmentation import list_nospace_members
from quorate.inventory.fields import format_setting_duration
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.process_kind import FROZEN_STATE
from quorate.remote.mounts import NOT_MOUNTED
from quorate.restore.environment_gates import (
    QUOTA_PART_MAX,
    describe_clock_skew,
    find_certificate_problems,
    get_quota_bytes,
)

FIRST_FINDINGS = ("claimed", NOT_MOUNTED, FROZEN_STATE)
STOPPED_FINDINGS = ("quorum-lost", "member-lost", "control-plane")
LIVE_DATA = "the present keys need the space, and no old revision is left"
QUOTA_PART_CRITICAL = 0.95  # above this, the quota is full within hours
LATE_FACTOR = 2.0  # without an objective, a backup is late after this multiple of its interval


def diagnose_alarms(case: DiagnosisContext) -> Iterator[Finding]:
    yield from diagnose_corrupt_alarm(case)
    if not (raised := list_nospace_members(case.seen.answering)):
        return
    who = join_names(get_member_name(case, each) for each in raised)
    evidence = f"raised by {who}: etcd refuses writes until space is freed and the alarm is disarmed"
    if advice := advise_quota_for_live_data(case):
        evidence = f"raised by {who}: etcd refuses writes; {LIVE_DATA}"
    advice = advice or advise_freeing_space(case.settings, case.name)
    warning = "; do NOT restore" if len(case.seen.answering) >= case.seen.quorum else ""
    yield Finding("nospace", "FAIL", f"etcd is out of space (alarm NOSPACE){warning}", evidence, advice)


def get_member_name(case: DiagnosisContext, member_id: str) -> str:
    names = {etcd.member_id: name for name, etcd in case.seen.answering.items()}
    names |= {row.id: row.name for etcd in case.seen.answering.values() for row in etcd.members if row.name}
    return names.get(member_id, f"member {member_id}")


def diagnose_silent_nodes(case: DiagnosisContext) -> Iterator[Finding]:
    """Report unreachable nodes whose member answers. They could not be fenced."""
    undecided = list_undecided(case.settings, case.seen)
    for name, silence in sorted(case.seen.unreachable.items()):
        if name not in case.gone and name not in undecided:
            message = f"{name} cannot be inspected, although its etcd answers"
            yield Finding("node-unreachable", "WARN", message, silence.reason, case.advise_on_silent_node(name))


def diagnose_quota(case: DiagnosisContext) -> Iterator[Finding]:
    for name, etcd in sorted(case.seen.answering.items()):
        quota_bytes = get_member_quota_bytes(case, name)
        if quota_bytes and etcd.db_bytes > QUOTA_PART_MAX * quota_bytes:
            part = round(100 * etcd.db_bytes / quota_bytes)
            used, size, limit = (each / MIB for each in (etcd.db_in_use_bytes, etcd.db_bytes, quota_bytes))
            if advice := advise_quota_for_live_data(case):
                evidence = f"{size:.1f} of {limit:.1f} MiB; {LIVE_DATA}"
            else:
                advice = advise_freeing_space(case.settings, case.name)
                evidence = (
                    f"{size:.1f} of {limit:.1f} MiB; {used:.1f} MiB hold data and its old revisions. A compaction "
                    "removes the old revisions, and a defragmentation then frees the space"
                )
            level: Literal["FAIL", "WARN"] = "FAIL" if etcd.db_bytes > QUOTA_PART_CRITICAL * quota_bytes else "WARN"
            yield Finding("quota", level, f"the database of {name} fills {part} % of its quota", evidence, advice)


def get_member_quota_bytes(case: DiagnosisContext, name: str) -> int:
    return get_quota_bytes(case.settings, case.seen, name, case.seen.reachable.get(name, NodeState()))


def advise_quota_for_live_data(case: DiagnosisContext) -> Advice:
    """Advise a larger quota if a member has neither free pages nor old revisions to give up; else nothing."""
    filled = [
        etcd.db_bytes
        for name, etcd in case.seen.answering.items()
        if etcd.db_in_use_bytes > QUOTA_PART_MAX * get_member_quota_bytes(case, name) > 0
        and case.seen.get_database_figures(name).compact_revision == etcd.revision  # one more may delete all
    ]
    return advise_larger_quota(case.settings, case.name, max(filled)) if filled else NO_ADVICE


def diagnose_clock_skew(case: DiagnosisContext) -> Iterator[Finding]:
    if skew := describe_clock_skew(case.seen):
        message, offsets = skew
        yield Finding("clock-skew", "WARN", message, offsets, advise("doctor", case.name))


def diagnose_certificates(case: DiagnosisContext) -> Iterator[Finding]:
    """Report certificate problems before they cause an outage."""
    for member in case.settings.members:
        if isinstance(node := case.seen.nodes.get(member.name), NodeState):
            files = dict(list_etcd_certificates(case.seen, member.name))
            for path, problem in find_certificate_problems(case.settings, member, node, case.seen):
                evidence = "without a valid one the member cannot talk to other members or to clients"
                advice = certificates.advise_etcd_renewal(case, member.name, path, files[path])
                yield Finding("certificate", "WARN", problem, evidence, advice).name_member(member.name)


def diagnose_backup_age(newest: Manifest, now: datetime, allowed_s: float, take: Advice) -> Iterator[Finding]:
    age_s = (now - min(newest.created_at, newest.date_by_nodes().created_at)).total_seconds()
    if newest.is_time_guessed:
        evidence = f"{newest.id} was imported from a file, and nobody has said when that was saved"
        yield Finding("backup-late", "WARN", "the age of the newest backup is unknown", evidence, take)
    elif age_s > allowed_s:
        evidence = f"{newest.id} is {age_s / 60:.0f} minutes old, {allowed_s / 60:.0f} are allowed"
        yield Finding("backup-late", "WARN", "the newest backup is too old", evidence, take)


def find_last_suspect_backup(case: DiagnosisContext) -> Manifest | None:
    """Return the newest backup if it is suspect, unless a restore has ended its setback."""
    last = next(reversed(case.seen.manifests), None)
    is_ended = last and last.setback and last.setback.cluster_id != build_cluster_history(case.seen).current
    return None if last is None or last.counts or is_ended else last


def diagnose_backups(case: DiagnosisContext) -> Iterator[Finding]:
    if case.seen.store_error:
        message = "no backup store can be read" if case.settings.backup.copies else "the backup store cannot be read"
        yield Finding("store-unreachable", "FAIL", message, case.seen.store_error, advise("doctor", case.name))
        return
    yield from diagnose_single_stores(case)
    objectives = case.settings.objectives
    policy = case.settings.backup
    allowed_s = objectives.rpo if objectives else LATE_FACTOR * policy.expected_s
    if policy.continuous:  # the log meets the objective between two backups, and has findings of its own
        allowed_s = max(allowed_s, LATE_FACTOR * policy.expected_s)
    take = advise("backup", case.name) if case.seen.has_quorum else advise("snapshots ls", case.name)
    if case.claim:
        return  # until the operation ends, its new cluster id is not on record
    if (newest := case.newest) is None:
        from_file = advise_own_file(case.name)
        evidence = f"if you have a snapshot file, `{from_file.format_command()}` restores it"
        if not case.settings.has_nodes:
            evidence = f"if you have a snapshot file, `quorate snapshots import FILE {case.name}` stores it"
        advice = take if case.seen.has_quorum else from_file
        yield Finding("no-backup", "FAIL", "the store has no backup of this cluster", evidence, advice)
    elif case.is_newest_unlinked:
        evidence = (
            f"{newest.id} has the cluster id {format_cluster_id(newest.cluster_id)}, and the members have "
            f"{', '.join(case.seen.cluster_ids)}. A restore by hand changes the id. You can restore that backup by "
            "its name, but `latest` does not choose it"
        )
        is_late = (case.now - newest.created_at).total_seconds() > allowed_s
        level: Literal["FAIL", "WARN"] = "FAIL" if is_late else "WARN"
        yield Finding("backup-other-id", level, "all backups are from another cluster id", evidence, take)
    else:
        yield from diagnose_backup_age(newest, case.now, allowed_s, take)
    for untrusted in case.seen.list_passed_over(newest):
        message = f"{untrusted.manifest.id} does not count: no trusted key has signed it"
        trust_advice = untrusted.format_trust_advice(case.settings.trust or case.seen.backups.trusted_keys)
        evidence = ". ".join(filter(None, (untrusted.reason, trust_advice)))
        yield Finding("manifest-unsigned", "FAIL", message, evidence, advise("doctor", case.name))
    if case.seen.manifests and (why := case.seen.backups.quarantined.get(case.seen.manifests[-1].id)):
        good = f"; the newest that counts is {newest.id}" if newest else "; none counts"
        message = f"{case.seen.manifests[-1].id} does not count: it is quarantined"
        yield Finding("backup-quarantined", "FAIL", message, why + good, take)
    yield from diagnose_bundle(case, take)
    if last := find_last_suspect_backup(case):
        message = f"{last.id} does not count: it does not look like a backup of this cluster"
        accept = advise(f"backup {case.name} --accept 'why'")
        look = advise("snapshots ls", case.name, comment="if the cluster has the right data", then=accept)
        yield Finding("backup-suspect", "FAIL", message, "; ".join(last.findings), look)


def diagnose_bundle(case: DiagnosisContext, take: Advice) -> Iterator[Finding]:
    if (newest := case.newest) and newest.id in case.seen.backups.damaged_bundles:
        evidence = "its snapshot can be restored, but not onto new machines, and it cannot replace lost files"
        yield Finding("bundle-damaged", "WARN", f"the bundle of {newest.id} is missing or damaged", evidence, take)


def diagnose_restore_proofs(case: DiagnosisContext) -> Iterator[Finding]:
    """Report that no backup was proved by a restore lately, if an objective requires it."""
    objectives = case.settings.objectives
    allowed_s = objectives.restore_proof if objectives else None
    if not allowed_s or case.seen.store_error or case.claim:
        return
    proved = case.seen.backups.proved_at
    if proved is None or (age_s := (case.now - proved).total_seconds()) > allowed_s:
        last = f"the last proof was {age_s / 3600:.0f} hours ago" if proved else "no backup was ever proved"
        message = "no backup was proved by a restore within the allowed time"
        evidence = f"{last}; objectives.restore_proof is {format_setting_duration(allowed_s)}"
        advice = advise("snapshots verify", case.name, "--restore")
        if case.settings.sandbox is None:
            evidence = f"{evidence}; the inventory has no sandbox to restore one in"
        yield Finding("restore-unproved", "WARN", message, evidence, advice)


FINDING_RULES: tuple[Callable[[DiagnosisContext], Iterator[Finding]], ...] = (
    silent_nodes.diagnose_timeouts,
    quorum.diagnose_missing_mounts,
    quorum.diagnose_outage_causes,
    quorum.diagnose_impostor,
    quorum.diagnose_mixed_cluster_ids,
    quorum.diagnose_claimed,
    quorum.diagnose_void_claims,
    quorum.diagnose_frozen,
    quorum.diagnose_quorum_lost,
    diagnose_deleted_data,
    diagnose_alarms,
    quorum.diagnose_member_lost,
    diagnose_data_mismatch,
    diagnose_kubernetes_api,
    diagnose_silent_nodes,
    membership.diagnose_learners,
    quorum.diagnose_unknown_voters,
    membership.diagnose_fewer_members,
    diagnose_quota,
    cluster_size.diagnose_disk_space,
    cluster_size.diagnose_lagging_members,
    config_advice.diagnose_dangerous_flags,
    config_advice.diagnose_corrupting_versions,
    config_advice.diagnose_mixed_versions,
    diagnose_clock_skew,
    diagnose_certificates,
    diagnose_backups,
    diagnose_restore_tools,
    diagnose_restore_proofs,
    diagnose_ca_key_choice,
    *control_plane.CONTROL_PLANE_RULES,
    diagnose_kept_data,
)

ADVICE_RULES: tuple[Callable[[DiagnosisContext], Iterator[Finding]], ...] = (
    certificates.diagnose_certificate_expiry,
    cluster_size.diagnose_latency,
    cluster_size.diagnose_fragmentation,
    config_advice.diagnose_old_versions,
    config_advice.diagnose_mixed_kubernetes,
    config_advice.diagnose_v2_api,
    config_advice.diagnose_ignored_flags,
    config_advice.diagnose_election_timing,
    config_advice.diagnose_compaction,
    config_advice.diagnose_flag_limits,
    config_advice.diagnose_disabled_units,
    config_advice.diagnose_cron_jobs,
    cluster_size.diagnose_member_count,
    membership.diagnose_moved_members,
    membership.diagnose_zones,
    cluster_size.diagnose_machine_size,
)


def report_awaited_restore(case: DiagnosisContext) -> Finding:
    old = case.settings.backup.restore_from
    message = f"the machines are blank, and wait for a backup of {old}"
    evidence = (
        f"`backup.restore_from` names {old}; no machine has etcd data, and {case.name} has no backup of its own"
    )
    moment = ("--at", LATEST) if case.settings.backup.continuous else ()
    comment = (
        "for a new virtual IP, add --endpoint HOST now; it cannot be added later" if case.settings.kubernetes else ""
    )
    advice = advise("restore", case.name, "--snapshot", f"{old}/{LATEST}", *moment, comment=comment)
    return Finding("not-restored", "FAIL", message, evidence, advice)


def explain_servers_without_space(case: DiagnosisContext, findings: list[Finding]) -> list[Finding]:
    """Under NOSPACE, a server of K3s ends again and again. It is not lost, but `maintain` would need it."""
    alarm, seen = next((each for each in findings if each.id == "nospace"), None), case.seen
    units = {name: case.unit(node) for name, node in seen.reachable.items()}
    looping = {name for name, unit in units.items() if unit.state == "activating"}
    is_k3s = case.settings.own_distribution and case.settings.is_managed("set-flags")
    if not (alarm and is_k3s and looping and seen.etcd.keys() <= looping | seen.answering.keys()):
        return findings
    evidence = f"K3s on {join_names(looping)} cannot start while etcd refuses writes"
    advice = advise_larger_quota(case.settings, case.name, max(each.db_bytes for each in seen.answering.values()))
    others = (each for each in findings if each is not alarm and each.id not in STOPPED_FINDINGS)
    return [replace(alarm, evidence=evidence, advice=advice.with_comment("")), *others]


def defer_to_missing_mounts(case: DiagnosisContext, findings: list[Finding]) -> list[Finding]:
    """Advise nothing else about the cluster's data while a disk is missing, since every loss is only apparent."""
    first = next((each for each in findings if each.id == NOT_MOUNTED), None)
    if first is None or case.claim:
        return findings
    ids = CONSEQUENCES[NOT_MOUNTED]
    return [replace(each, advice=first.advice, ways=()) if each.id in ids else each for each in findings]


def collect_findings(case: DiagnosisContext) -> tuple[Finding, ...]:
    """Collect all findings: a claim or a freeze first, then failures, then warnings.

    While an operation claims the nodes, every next command is to watch it. Frozen processes are not started by hand,
    since their bar would refuse it. Blank machines of a lost site have one finding, since all others follow from it.
    """
    if case.awaits_site_restore:
        return (report_awaited_restore(case),)
    members = membership.select_members(case)
    findings = [
        *membership.diagnose_future_members(case),
        *membership.diagnose_left_out_nodes(case, is_complete=membership.has_former_size(case)),
        *attach_remedies(members, [finding for rule in FINDING_RULES for finding in rule(members)]),
    ]
    if migration := membership.advise_taking_over(case):
        waits = [each for each in findings if each.id == "member-lost" and each.ways and each.ways[0].id == "reach"]
        findings = [replace(each, advice=migration) if each in waits else each for each in findings]
    findings = explain_servers_without_space(members, findings)
    findings = list(map(WayOut(case, members, findings).correct_finding, findings))
    if case.claim:
        findings = [replace(finding, advice=advise("watch", case.claim)) for finding in findings]
    if frozen := next((finding for finding in findings if finding.id == FROZEN_STATE), None):
        findings = [replace(each, advice=frozen.advice) if each.id in STOPPED_FINDINGS else each for each in findings]
    findings = defer_to_missing_mounts(members, findings)
    ranked = sorted(findings, key=lambda finding: (finding.id not in FIRST_FINDINGS, finding.level != "FAIL"))
    causes = members.causes if any(each.ways for each in ranked) else ()
    return merge_findings([replace_refused_finding_advice(case.settings, each) for each in ranked], causes)


def collect_advice(case: DiagnosisContext) -> tuple[Finding, ...]:
    """Collect advice; none while an operation claims the nodes."""
    members = membership.select_members(case)
    found = [] if case.claim else [finding for rule in ADVICE_RULES for finding in rule(members)]
    return merge_findings(
        [replace_refused_finding_advice(case.settings, each) for each in attach_remedies(members, found)]
    )


# Merge equal findings about several members into one.


def merge_findings(findings: Iterable[Finding], causes: Sequence[OutageCause] = ()) -> tuple[Finding, ...]:
    """Merge findings, in the order of the first of each kind. The first member's command names the others."""
    groups: dict[object, list[Finding]] = {}
    for number, finding in enumerate(findings):
        alike = (finding.id, finding.level, finding.problem, finding.evidence) if finding.problem else number
        groups.setdefault(alike, []).append(replace(finding, ways=merge_options(finding.ways, causes)))
    return tuple(map(merge_finding_group, groups.values()))


def merge_finding_group(group: list[Finding]) -> Finding:
    first, names = group[0], [each.member for each in group]
    if len(group) == 1:
        return first
    is_same_advice = len({each.advice for each in group}) == 1
    advice = first.advice if is_same_advice else add_other_members(first.advice, names[1:])
    return replace(first, message=f"{', '.join(names)}: {first.problem}", advice=advice, member="", problem="")


def merge_options(ways: Iterable[RecoveryOption], causes: Sequence[OutageCause]) -> tuple[RecoveryOption, ...]:
    """Merge the options that remove the same one of `causes` at several members."""
    # The command of an option is left out, because it is replaced if a gate would refuse it.
    cause_by_way = {replace(offer_cause_removal(each), command=""): each for each in causes}
    groups: dict[object, list[tuple[RecoveryOption, OutageCause | None]]] = {}
    for number, way in enumerate(ways):
        cause = cause_by_way.get(replace(way, command="")) if not way.source else None
        groups.setdefault((cause.what, way.loses) if cause else number, []).append((way, cause))
    return tuple(map(merge_option_group, groups.values()))


def merge_option_group(group: list[tuple[RecoveryOption, OutageCause | None]]) -> RecoveryOption:
    (first, cause), names = group[0], [way.member for way, _ in group]
    if cause is None or len(group) == 1:
        return first
    what = offer_cause_removal(replace(cause, member=", ".join(names))).what
    return replace(first, what=what, command=str(add_other_members(first.advice, names[1:])))


def add_other_members(advice: Advice, others: list[str]) -> Advice:
    """Name the other members at the end of the line, or before a second command that ends it."""
    if advice.then:
        return advice.with_comment(f"the same on {', '.join(others)}; {advice.comment}", advice.then)
    comments = filter(None, (advice.format_comment(), f"the same on {', '.join(others)}"))
    return advice.with_comment("; ".join(comments))
