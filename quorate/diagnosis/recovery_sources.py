"""The last sources for a recovery: snapshot files, and the state of a cluster that has gone back."""

from collections.abc import Collection
from contextlib import suppress

from quorate.backup.catalogue import Manifest
from quorate.backup.snapshot_file import FoundSnapshot
from quorate.cluster.data_source import MemberHoldings, build_member_source, find_member_source
from quorate.cluster.history import build_cluster_history, collect_member_data, find_suspect_members
from quorate.cluster.state import ClusterState
from quorate.common.advice import Advice, advise
from quorate.common.errors import BadInput, NoAnswer
from quorate.common.quantities import format_size
from quorate.common.times import format_utc_minute
from quorate.diagnosis.context import DiagnosisContext
from quorate.engine.recovery_option import RecoveryOption, build_restore_option
from quorate.etcd.data_loss import RestoreSource, WriteLoss
from quorate.restore.gates import RESTORE_GATES, RestoreCase
from quorate.restore.runbook import build_backup_source

# Offer the snapshot files that were found on the nodes, or a file of the user, as ways to recover.

FOUND_FILE_OPTION, OWN_FILE_OPTION = "found-file", "own-file"
OFFERED_FILES_MAX = 3
UNKNOWN_LOSS = WriteLoss("after the file was saved, at an unknown time")


def list_found_snapshots(seen: ClusterState) -> tuple[FoundSnapshot, ...]:
    """List the files of all nodes, the last modified first."""
    answers = (seen.outage.snapshot_files or {}).values()
    found = (file for each in answers if not isinstance(each, NoAnswer) for file in each)
    return tuple(sorted(found, key=lambda each: (-each.modified_at, str(each.location))))


def offer_snapshot_files(cluster: str, seen: ClusterState, *, has_other_source: bool) -> tuple[RecoveryOption, ...]:
    """Offer the last modified files. They come after other sources, because only a plan reads their revision."""
    found = list_found_snapshots(seen)
    if found or has_other_source:
        return tuple(offer_found_file(cluster, each) for each in found[:OFFERED_FILES_MAX])
    what = "restore a snapshot file of your own, such as one of `etcdctl snapshot save`"
    source = RestoreSource("your own snapshot file", UNKNOWN_LOSS)
    return (build_restore_option(OWN_FILE_OPTION, what, source, advise_own_file(cluster)),)


def offer_found_file(cluster: str, file: FoundSnapshot) -> RecoveryOption:
    modified = format_utc_minute(file.modified_at)
    what = f"restore the file {file.location}, which has {format_size(file.size_bytes)} and was modified {modified}"
    source = RestoreSource(f"a file dated {modified}", UNKNOWN_LOSS, modified_at=file.modified_at)
    advice = advise("restore", cluster, "--snapshot", str(file.location))
    return build_restore_option(FOUND_FILE_OPTION, what, source, advice, file.location.member)


def advise_own_file(cluster: str) -> Advice:
    return advise("restore", cluster, "--snapshot", "FILE", comment="a snapshot file here, or MEMBER:/PATH")


def omit_planned_file(ways: tuple[RecoveryOption, ...], location: str) -> tuple[RecoveryOption, ...]:
    """Leave out what is no other way for a person who has named this file."""
    return tuple(way for way in ways if way.id != OWN_FILE_OPTION and location not in way.advice.arguments)


# Offer the newest state of a cluster that has gone back, as the last way to recover it.

SUSPECT_OPTION = "suspect-state"
SUSPICION_GATE_IDS = frozenset({"newcomer", "not-the-newest", "suspect", "lineage"})


def offer_suspect_state(case: DiagnosisContext) -> RecoveryOption | None:
    """Offer the data of the furthest suspect member, or else the newest suspect backup."""
    seen, member_data = case.seen, collect_member_data(case.seen)
    for name in sorted(find_suspect_members(seen), key=lambda each: member_data[each].order, reverse=True):
        with suppress(BadInput):
            source, holdings = find_member_source(name, case.name, case.settings, seen)
            what = f"restore from {name}, which has the suspect data that the cluster served last"
            advice = advise("restore", case.name, "--from-member", name, *list_overrides(case, holdings))
            losses = build_member_source(source, holdings, seen)
            return build_restore_option(SUSPECT_OPTION, what, losses, advice, name)
    usable = (
        each for each in reversed(build_cluster_history(seen).suspects) if each.id not in seen.backups.discounted
    )
    if backup := next(usable, None):
        what = f"restore {backup.id}, the newest suspect backup"
        advice = advise("restore", case.name, "--snapshot", backup.id, *list_overrides(case, backup))
        losses = build_backup_source(backup, seen, case.now.timestamp())
        return build_restore_option(SUSPECT_OPTION, what, losses, advice)
    return None


def list_overrides(
    case: DiagnosisContext, origin: Manifest | MemberHoldings, gate_ids: Collection[str] = SUSPICION_GATE_IDS
) -> tuple[str, ...]:
    """List the options with which a person passes those of these gates that refuse."""
    judged = RestoreCase(case.settings, case.seen, origin)
    gates = [rule.id for rule in RESTORE_GATES if rule.id in gate_ids and rule.check(judged)]
    return (*(word for gate in gates for word in ("--override-gate", gate)), "--reason", "why") if gates else ()
