"""Choose the member to back up, and explain why others cannot be used."""

from collections import Counter
from collections.abc import Collection, Mapping

from quorate.common.errors import NoAnswer, Refusal
from quorate.etcd.members import EtcdStatus
from quorate.etcd.membership import is_corrupt


def choose_backup_member(
    seen: Mapping[str, EtcdStatus | NoAnswer],
    linearizable_revision: int,
    wanted: str = "",
    defragmenting: Collection[str] = (),
) -> str:
    """Choose a healthy voter, preferably not the leader; if one is `wanted`, only that one.

    A member that is being defragmented is refused: it would hang until all is sent.
    """
    ids = Counter(each.cluster_id for each in seen.values() if isinstance(each, EtcdStatus))
    usual = max(ids, key=lambda cluster_id: ids[cluster_id]) if ids else ""
    asked = {name: each for name, each in seen.items() if name == (wanted or name)}
    reasons = {
        name: "is being defragmented"
        if name in defragmenting
        else find_member_refusal(each, usual, linearizable_revision)
        for name, each in asked.items()
    }
    fit = [name for name, reason in reasons.items() if not reason]
    if not fit:
        listed = "; ".join(f"{name} {reason}" for name, reason in reasons.items())
        raise Refusal(f"no member can be backed up: {listed}")
    return min(fit, key=lambda name: (is_leader(seen[name]), name))


def choose_least_damaged_member(seen: Mapping[str, EtcdStatus | NoAnswer], wanted: str = "") -> str:
    """Choose, among the members that answer, one without a CORRUPT alarm and with the highest revision.

    Raise Refusal if no voter answers.
    """
    able = {
        name: each
        for name, each in seen.items()
        if isinstance(each, EtcdStatus) and not each.learner and name == (wanted or name)
    }
    if not able:
        said = "; ".join(
            f"{name} did not answer: {each}" for name, each in seen.items() if isinstance(each, NoAnswer)
        )
        raise Refusal(f"no member can be backed up, not even as degraded: {said or 'none is a voter'}")
    return max(able, key=lambda name: (not is_corrupt(able[name]), able[name].revision, name))


def find_member_refusal(seen: EtcdStatus | NoAnswer, cluster_id: str, linearizable_revision: int) -> str:
    """Return why a member cannot be the source; "" if it can."""
    if isinstance(seen, NoAnswer):
        return f"did not answer: {seen}"
    reasons = (
        (seen.cluster_id != cluster_id, f"belongs to cluster {seen.cluster_id}, the others to {cluster_id}"),
        (seen.learner, "is a learner"),
        (not seen.leader, "has no leader"),
        (is_corrupt(seen), "has the alarm CORRUPT"),
        (
            seen.revision < linearizable_revision,
            f"lags behind: it is at revision {seen.revision}, the cluster at {linearizable_revision}",
        ),
    )
    return next((reason for wrong, reason in reasons if wrong), "")


def is_leader(seen: EtcdStatus | NoAnswer) -> bool:
    return isinstance(seen, EtcdStatus) and seen.leads


def list_member_problems(seen: Mapping[str, EtcdStatus | NoAnswer]) -> tuple[str, ...]:
    """List problems of members that do not affect this backup."""
    gone = find_members_without_vote(seen)
    silent = [
        f"{name} did not answer: {each}"
        for name, each in seen.items()
        if isinstance(each, NoAnswer) and name not in gone
    ]
    alarms = {alarm for each in seen.values() if isinstance(each, EtcdStatus) for alarm in each.alarms}
    ids = sorted({each.cluster_id for each in seen.values() if isinstance(each, EtcdStatus)})
    mixed = [f"the members belong to different clusters: {', '.join(ids)}"] if len(ids) > 1 else []
    return (*silent, *mixed, *(f"member {member} has raised the alarm {kind}" for member, kind in sorted(alarms)))


def find_members_without_vote(seen: Mapping[str, EtcdStatus | NoAnswer]) -> frozenset[str]:
    """Find silent members that the leader lists as no voter: a restore has left them out, or they still join."""
    members = next((each.members for each in seen.values() if isinstance(each, EtcdStatus) and each.leads), ())
    rows = [row for row in members if not row.learner]
    if not rows or len(rows) >= len(seen):
        return frozenset()
    listed = {row.name for row in rows}
    return frozenset(name for name, each in seen.items() if isinstance(each, NoAnswer) and name not in listed)
