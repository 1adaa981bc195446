"""Offer the newest state of a cluster that has gone back, as the last way to recover it."""

from collections.abc import Collection
from contextlib import suppress

from quorate.advice import advise
from quorate.backup.catalogue import Manifest
from quorate.cluster.data_source import MemberHoldings, build_member_source, find_member_source
from quorate.cluster.history import build_cluster_history, collect_member_data, find_suspect_members
from quorate.diagnosis.context import DiagnosisContext
from quorate.engine.recovery_option import RecoveryOption, build_restore_option
from quorate.errors import BadInput
from quorate.restore.gates import RESTORE_GATES, RestoreCase
from quorate.runbooks.restore import build_backup_source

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
