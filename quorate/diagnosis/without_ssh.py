"""Diagnose a cluster without SSH that has no quorum. No node can tell whether its members are down or cut off."""

from dataclasses import replace

from quorate.backup.catalogue import Setback
from quorate.cluster.answers import get_answer
from quorate.cluster.history import find_cluster_setback
from quorate.cluster.state import ClusterState
from quorate.diagnosis.context import DiagnosisContext
from quorate.diagnosis.finding import Finding
from quorate.diagnosis.member_facts import list_member_facts
from quorate.diagnosis.pull_advice import advise_pull
from quorate.diagnosis.recovery_options import build_option, offer_backup_restore, offer_latest_moment
from quorate.diagnosis.suspect_state import offer_suspect_state
from quorate.engine.recovery_option import NO_LOSS, RecoveryOption
from quorate.inventory.models import WITHOUT_SSH_PAGE
from quorate.restore.moments import find_newer_moment, offer_moment_before_shrink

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
