"""Decide whether members that give a backup no answer have lost the quorum, or may only be slow."""

from collections.abc import Mapping

from quorate.advice import advise
from quorate.cluster.late_answers import advise_longer_look, may_have_quorum
from quorate.cluster.unreadable_members import LOGIN_REMEDY, REFUSAL_KINDS
from quorate.errors import LoginRefused, NoAnswer, Unreachable
from quorate.etcd.members import EtcdStatus, compute_quorum
from quorate.etcd.membership import get_member_list


def require_timely_answer(cluster: str, seen: Mapping[str, EtcdStatus | NoAnswer], wanted: str = "") -> None:
    """Raise Unreachable if no possible source answers and one of them timed out. A refusal would not be retried."""
    asked = [each for name, each in seen.items() if name == (wanted or name)]
    silent = [each for each in asked if isinstance(each, NoAnswer)]
    if len(silent) == len(asked) and any(each.late for each in silent):
        message = f"no member can be backed up: {'; '.join(map(str, silent))}"
        raise Unreachable(message, next=advise_longer_look("inspect", cluster), late=True)


def explain_failed_reads(
    cluster: str, reads: Mapping[str, NoAnswer], seen: Mapping[str, EtcdStatus | NoAnswer]
) -> Unreachable:
    """Build the error for a cluster in which no linearizable read succeeded.

    Neither time-outs nor refusals show a lost quorum.
    """
    answering = {name: each for name, each in seen.items() if isinstance(each, EtcdStatus)}
    late_members = [name for name, each in seen.items() if isinstance(each, NoAnswer) and each.late]
    late_reads = [name for name, each in reads.items() if each.late]
    quorum = compute_quorum(sum(not row.learner for row in get_member_list(answering)) or len(seen))
    reasons = "; ".join(f"{name}: {each}" for name, each in reads.items())
    if refusals := REFUSAL_KINDS & {each.kind for each in reads.values()}:
        remedy = f"; {LOGIN_REMEDY}" if LoginRefused.kind in refusals else ""
        return Unreachable(
            f"Quorate may not read {cluster}, which may well serve: {reasons}{remedy}", next=advise("doctor", cluster)
        )
    if may_have_quorum(answering, late_members=late_members, late_reads=late_reads, quorum=quorum):
        return Unreachable(
            f"no member of {cluster} answered a linearizable read in time; the cluster may only be slow: {reasons}",
            next=advise_longer_look("inspect", cluster),
            late=True,
        )
    return Unreachable(
        f"no member of {cluster} answers a linearizable read, so it has no quorum: {reasons}",
        next=advise("inspect", cluster),
    )
