"""Findings about a member's data: damaged, deleted, or of a removed member.

A start does not help such a member. The others have the data.
"""

import re
from collections.abc import Iterator

from quorate.cluster.lost_data import find_ending_members, is_quorum_ending
from quorate.common.advice import advise
from quorate.diagnosis.context import DiagnosisContext, list_damaged_members
from quorate.diagnosis.finding import Finding
from quorate.etcd.database.wal import LogPosition
from quorate.etcd.membership import get_member_list
from quorate.node.facts.probe import NodeState
from quorate.node.supervision.log_errors import find_last_end, format_log_line, reports_damage

# Logged by an etcd that was started on an empty directory while the others still list it.
REJOIN_ERRORS = re.compile(
    r"already been bootstrapped|permanently removed from the cluster|tocommit\(\d+\) is out of range", re.IGNORECASE
)


def find_damage_message(node: NodeState) -> str:
    """Return the last such message; "" if there is none."""
    return next((format_log_line(word) for word in reversed(node.signs.words) if reports_damage(word)), "")


def has_ended_on_damage(case: DiagnosisContext, name: str) -> bool:
    """Tell whether the last start has failed on the data. An older message must not make Quorate give that up."""
    node = case.seen.reachable.get(name)
    if node is None or case.unit(node).state not in {"failed", "activating"}:
        return False
    return reports_damage(find_last_end(node.signs.words))


def is_known_as_damaged(case: DiagnosisContext, name: str) -> bool:
    """Tell whether the member's last start, or a recent restore, has failed on its data."""
    return has_ended_on_damage(case, name) or name in list_damaged_members(case.failed_restores)


def diagnose_deleted_data(case: DiagnosisContext) -> Iterator[Finding]:
    """Report each such member.

    If the quorum survives, each is replaced in turn. Otherwise the cluster is restored from a member that still
    serves.
    """
    if case.claim or not case.seen.has_quorum:
        return
    ending = find_ending_members(case.settings, case.seen)
    for name in sorted(ending):
        evidence = (
            f"{case.settings.etcd.data_dir} is empty; {name} still serves from its open files and will stop "
            "within a minute. Do NOT restart it: the files are lost when the process ends"
        )
        advice = advise("replace-member", case.name, name)
        if is_quorum_ending(case.settings, case.seen):
            evidence = f"{evidence}. The quorum will be lost too"
            advice = advise("restore", case.name, "--from-member", choose_best_member(case, ending))
        yield Finding("data-deleted", "FAIL", f"the data of {name} was deleted while etcd runs", evidence, advice)


def choose_best_member(case: DiagnosisContext, ending: frozenset[str]) -> str:
    """Choose the member with the highest revision, preferring those that stay."""
    there = case.seen.answering
    return max(there, key=lambda name: (name not in ending, there[name].revision, there[name].raft_index))


def find_rejoin_problem(case: DiagnosisContext, name: str) -> str:
    """Return why a member cannot rejoin, from the member id on its disk or from its log; "" if neither shows it."""
    rows, disk = get_member_list(case.seen.answering), case.seen.log_positions.get(name)
    if rows and isinstance(disk, LogPosition) and disk.member_id not in {"", *(row.id for row in rows)}:
        return f"its data is of member {disk.member_id}, which the cluster does not list"
    node = case.seen.reachable.get(name)
    words = node.signs.words if node else ()
    return next((format_log_line(word) for word in reversed(words) if REJOIN_ERRORS.search(word)), "")
