"""Findings about members that hold different data, or that etcd accuses of it, with the ways to one state."""

from collections.abc import Iterator

from quorate.backup.catalogue import Manifest, age
from quorate.cluster import data_source
from quorate.cluster.data_source import find_member_source
from quorate.cluster.history import find_foreign_members
from quorate.cluster.late_answers import has_waited_long
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NoAnswer
from quorate.common.times import format_utc_time
from quorate.continuous.follower_state import ChainEnd
from quorate.continuous.log_records import get_chain_cluster_id
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding, join_names
from quorate.diagnosis.recovery_options import (
    build_option,
    offer_backup_restore,
    offer_latest_moment,
    offer_member_restore,
)
from quorate.diagnosis.recovery_sources import advise_own_file
from quorate.diagnosis.silent_nodes import advise_longer_inspection
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption, build_restore_option
from quorate.etcd.consistency_checks import DIFFERS_TEXT, describe_hashes, find_differing_members, has_hash_mismatch
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.restore.moments import MOMENT_OPTION

HISTORY_BREAKS = frozenset({"other-cluster", "lower-revision", "other-content"})  # causes of a gap in the log


def diagnose_corrupt_alarm(case: DiagnosisContext) -> Iterator[Finding]:
    seen = case.seen
    if not seen.corrupt_ids:
        return
    hashes, accused = data_source.estimate_hashes(seen), data_source.list_accused_members(seen)
    message, evidence = "etcd has raised the alarm CORRUPT", f"it names {join_names(accused) or 'no present member'}"
    is_late = any(isinstance(each, NoAnswer) and each.late for each in hashes.values())
    if data_source.is_alarm_left_over(seen, seen.outage.hashes):
        way = build_option("disarm", "disarm the alarm", NO_LOSS, advise("maintain", case.name))
        evidence += f", and {join_names(hashes)} hold the same data; etcd refuses requests until it is disarmed"
        yield Finding("corrupt", "FAIL", "the alarm CORRUPT is left over", evidence, way.advice, (way,))
    elif is_late and len(accused) != 1 and not has_waited_long(seen):
        evidence += "; the members were not compared in time"
        yield Finding("corrupt", "FAIL", message, evidence, advise_longer_inspection(case))
    else:
        ways = list_ways_to_one_state(case, find_differing_members(hashes) or accused)
        evidence += f"; {describe_hashes(seen.outage.hashes)}" if seen.outage.hashes else ""
        evidence += f"; {join_names(case.gone)} was not compared, and may be the damaged one" if case.gone else ""
        yield Finding("corrupt", "FAIL", message, evidence, choose_first_advice(case, ways), ways)


def diagnose_data_mismatch(case: DiagnosisContext) -> Iterator[Finding]:
    """Report a difference, until a newer backup finds none or a member is replaced."""
    seen, hashes = case.seen, data_source.estimate_hashes(case.seen)
    if case.claim or not seen.has_quorum or not has_hash_mismatch(hashes):
        return
    if backup := data_source.find_differing_backup(seen):
        found = f"{'; '.join(each for each in backup.findings if DIFFERS_TEXT in each)}; found by backup {backup.id}"
    else:
        revisions = ", ".join(f"{name} {each.revision}" for name, each in sorted(seen.answering.items()))
        found = f"they have applied the same log, and have different revisions: {revisions}"
    odd = find_differing_members(data_source.recall_hashes(seen))
    ways = list_ways_to_one_state(case, odd)
    message = "the members hold different data" + ("" if odd else ", and no majority agrees")
    evidence = f"{found}. A client reads different values from different members"
    yield Finding("data-differs", "FAIL", message, evidence, choose_first_advice(case, ways), ways)


def choose_first_advice(case: DiagnosisContext, ways: tuple[RecoveryOption, ...]) -> Advice:
    if ways:
        return ways[0].advice
    return advise("doctor", case.name) if case.seen.store_error else advise_own_file(case.name)


def list_ways_to_one_state(case: DiagnosisContext, suspects: tuple[str, ...]) -> tuple[RecoveryOption, ...]:
    """List the replacement of a single suspect, and then the restores.

    Data that a majority shares comes first. Without it, the last state that all had comes before that of one member.
    """
    hashes, is_disputed = data_source.estimate_hashes(case.seen), data_source.is_data_disputed(case.seen)
    unaccused = sorted(case.seen.answering) if len(suspects) <= 1 and not is_disputed else ()
    sound = data_source.list_sound_members(data_source.recall_hashes(case.seen)) or unaccused
    trusted = list(offer_members(case, [name for name in sound if name in case.seen.answering.keys() - {*suspects}]))[
        :1
    ]
    one_for_each_state = {hashes[name]: name for name in sorted(hashes, reverse=True)} if is_disputed else {}
    doubtful = {*data_source.list_accused_members(case.seen), *data_source.list_outvoted_members(case.newest)}
    by_revision = sorted(
        one_for_each_state.values(), key=lambda name: (name in doubtful, -case.seen.answering[name].revision)
    )
    return (
        *offer_odd_replacement(case, suspects),
        *(trusted or offer_moment_before_gap(case)),
        *offer_members(case, by_revision),
        *filter(None, [offer_latest_moment(case) if case.seen.corrupt_ids else None]),
        *filter(None, [None if case.newest and case.newest.outvoting_differences else offer_backup_restore(case)]),
    )


def offer_odd_replacement(case: DiagnosisContext, suspects: tuple[str, ...]) -> Iterator[RecoveryOption]:
    """Offer to replace the only suspect. If a backup has named it, the command compares the members again."""
    names = {each.name for each in case.settings.members}
    if len(suspects) == 1 and suspects[0] in names and case.seen.has_majority and len(names) > 1:
        advice = advise("replace-member", case.name, suspects[0] if case.seen.corrupt_ids else "--odd-one-out")
        what = f"replace {suspects[0]}: it rejoins with an empty directory, and gets the data of the others"
        revisions = {name: each.revision for name, each in case.seen.answering.items()}
        is_ahead = data_source.has_revision_split(case.seen) and revisions.get(suspects[0]) == max(revisions.values())
        loses = f"the writes that only {suspects[0]} has" if is_ahead else NO_LOSS
        yield build_option("replace-member", what, loses, advice, suspects[0])


def offer_members(case: DiagnosisContext, names: list[str]) -> Iterator[RecoveryOption]:
    foreign = find_foreign_members(case.seen)
    for name in (each for each in names if each not in foreign):
        try:
            yield offer_member_restore(case, *find_member_source(name, case.name, case.settings, case.seen))
        except BadInput:
            continue


def offer_moment_before_gap(case: DiagnosisContext) -> Iterator[RecoveryOption]:
    """Offer the end of the change log before its history broke, unless that is too long ago to be the cause.

    The daemon takes one backup at a gap. A manifest does not say whether its members could be compared, so only a
    further backup without a finding counts against the gap.
    """
    follower = case.seen.writes.follower
    gap = next((each for each in reversed(follower.gaps if follower else ()) if each.cause in HISTORY_BREAKS), None)
    later = (each for each in case.seen.counting if gap and each.created_at.timestamp() > gap.found_at)
    if gap is None or sum(not each.findings for each in later) > 1:
        return
    if backup := find_backup_before_gap(case, gap):
        what = f"restore revision {gap.revision}, the last one before the gap in the change log"
        loss = WriteLoss(f"after revision {gap.revision} (the gap was found at {format_utc_time(gap.found_at)})")
        advice = advise("restore", case.name, "--snapshot", backup.id, "--revision", str(gap.revision))
        yield build_restore_option(
            MOMENT_OPTION, what, RestoreSource("before the gap", loss, revision=gap.revision), advice
        )


def find_backup_before_gap(case: DiagnosisContext, gap: ChainEnd) -> Manifest | None:
    own = (each for each in case.seen.backups.foldable if each.cluster_id == get_chain_cluster_id(gap.chain))
    earlier = (each for each in own if each.created_at.timestamp() < gap.found_at and each.revision <= gap.revision)
    return max(earlier, key=age, default=None)
