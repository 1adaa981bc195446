"""The answer of `quorate changes`."""

from collections.abc import Sequence
from datetime import UTC, datetime

from quorate.common.advice import Advice
from quorate.continuous.bursts import Action, Burst, list_actions
from quorate.continuous.object_keys import decode_key, name_key
from worker.service.answer import Answer
from worker.service.changes import ChangeList


class GroupCount(Answer):
    group: str
    """A resource such as `deployments`, or the first two directories of a key."""
    keys: int
    """The number of keys in that group."""


class EntryAnswer(Answer):
    id: int
    """The revision that `undelete --deletion` or `revert --change` takes."""
    author: str
    managers: Sequence[str]
    """The field managers, as far as they are known."""
    changed: Sequence[str]
    """The names of what was changed."""
    created: Sequence[str]
    """The names of what was created."""


class BurstAnswer(Answer):
    action: str
    """One of `written`, `deleted` or `namespace-deleted`."""
    namespace: str | None
    """The namespace of the objects."""
    prefix: str | None
    """The first directory of the keys; empty if they have none in common. It is null for a burst of Kubernetes'
    objects."""
    first_revision: int
    """The revision of the first change. The revision before it has none of the burst."""
    last_revision: int
    """The revision of the last change."""
    not_before: str
    """The earliest possible time of the first change."""
    began_at: str
    """The time at which the daemon received the first change."""
    ended_at: str
    """The time at which it received the last change."""
    finished: bool
    """False if the log does not show the end of a namespace's deletion."""
    keys: int
    """The number of different keys or objects."""
    counts: Sequence[GroupCount]
    """That number, by resource or by prefix."""
    names: Sequence[str]
    """The names of the first five keys or objects."""
    all_names: Sequence[str]
    """The names of all of them. An object of another namespace ends with `in NAMESPACE`."""
    next: Advice | None
    """The command that undoes the burst."""
    author: str
    """`person` if a person has made any part of it, else `quorate` or `controller`."""
    entries: Sequence[EntryAnswer]
    """Its rows in the list for people."""


class KeyVersionAnswer(Answer):
    key: str
    """Its key in etcd."""
    action: str
    """One of `created`, `changed` or `deleted`."""
    revision: int
    """The revision of the write."""
    at: str
    """The time at which the daemon received it."""
    author: str


class GapAnswer(Answer):
    after_revision: int
    """The last revision before the gap."""
    since: str
    """The time at which the gap begins."""
    until: str | None
    """The time at which it ends. It is null if the log does not go on."""
    reason: str
    """Why the writes are unknown."""
    damaged: bool
    """True if the store has the segment, but it cannot be used."""


class ChangesAnswer(Answer, heading="quorate changes"):
    cluster: str | None
    """The name of the cluster."""
    log_since: str | None
    """The time at which the change log in the store begins."""
    log_until: str | None
    """The time of its newest write."""
    bursts: Sequence[BurstAnswer] | None
    """One object for each [burst](runbooks/guides/mistakes.md#bursts), the oldest first."""
    versions: Sequence[KeyVersionAnswer] | None
    """If you name an object or key, one object for each of its versions; `bursts` is then empty."""
    gaps: Sequence[GapAnswer] | None
    """One object for each time whose writes are unknown."""


def build_changes_answer(changes: ChangeList) -> ChangesAnswer:
    return ChangesAnswer(
        cluster=changes.query.cluster,
        log_since=format_exact_time(changes.log_since),
        log_until=format_exact_time(changes.log_until),
        bursts=[build_burst_answer(each, changes.advise_undoing(each)) for each in changes.bursts],
        versions=[
            KeyVersionAnswer(
                key=decode_key(each.key),
                action=each.action.value,
                revision=each.revision,
                at=format_exact_time(each.at),
                author=each.author.kind.value,
            )
            for each in changes.versions
        ],
        gaps=[
            GapAnswer(
                after_revision=gap.after_revision,
                since=format_exact_time(gap.since),
                until=format_exact_time(gap.until) if gap.until else None,
                reason=gap.reason,
                damaged=gap in changes.damaged,
            )
            for gap in sorted((*changes.gaps, *changes.damaged), key=lambda each: each.since)
        ],
    )


def build_burst_answer(burst: Burst, undoing: Advice) -> BurstAnswer:
    return BurstAnswer.build_from(
        burst,
        action=burst.place.action.value,
        namespace=burst.place.namespace or None,
        prefix=burst.place.prefix,
        not_before=format_exact_time(burst.not_before),
        began_at=format_exact_time(burst.began_at),
        ended_at=format_exact_time(burst.ended_at),
        finished=burst.is_finished,
        keys=burst.total,
        counts=[GroupCount(group=group, keys=count) for group, count in burst.list_counts()],
        all_names=[name_key(key, burst.place.namespace) for key in burst.keys],
        next=undoing or None,
        author=burst.author.value,
        entries=[build_entry_answer(each) for each in list_actions(burst)],
    )


def build_entry_answer(action: Action) -> EntryAnswer:
    namespace = action.burst.place.namespace
    return EntryAnswer(
        id=action.id,
        author=action.author.value,
        managers=action.managers,
        changed=[name_key(each.key, namespace) for each in action.edits],
        created=[name_key(each.key, namespace) for each in action.creations],
    )


def format_exact_time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds")
