"""A burst: what was written in one place without a pause, or one deletion with all that followed from it."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import islice

from quorate.common.advice import NO_ADVICE, Advice, advise
from quorate.common.quantities import format_count, format_seconds
from quorate.continuous.authors import AuthorKind
from quorate.continuous.changes import Transaction
from quorate.continuous.object_keys import NAMESPACES, decode_key, format_object_key, name_key, parse_object_key
from quorate.continuous.versions import Version, VersionAction
from quorate.etcd.database.bbolt import OTHER_PREFIXES, get_key_prefix
from quorate.etcd.key_ranges import find_common_prefix
from quorate.etcd.routine_keys import OWN_PREFIX
from quorate.kubernetes.kinds import REGISTRY_PREFIX, rank_kind

BURST_GAP_S = 10.0  # a longer pause ends a burst
NAMES_MAX, ADVISED_NAMES_MAX = 5, 500
GROUPS_MAX = 1000  # the keys of further prefixes are counted together
PLAIN_NAME = re.compile(r"[\w/][\w.:@/-]*", re.ASCII)  # it can neither add a line nor pass for a flag
RESERVED_PREFIXES = {REGISTRY_PREFIX: "the API server", "/bootstrap/": "K3s and RKE2", OWN_PREFIX: "Quorate"}


class BurstAction(StrEnum):
    WRITTEN = "written"
    DELETED = "deleted"
    NAMESPACE_DELETED = "namespace-deleted"


@dataclass(frozen=True, slots=True)
class BurstPlace:
    """The place at which a burst began. Keys that are not Kubernetes' have a prefix, which may be ""."""

    action: BurstAction
    namespace: str = ""
    prefix: str | None = None
    is_derived: bool = False  # controllers create these objects again, so their deletion is routine
    is_bulk: bool = False


@dataclass(slots=True, eq=False)
class Burst:
    """Changes that belong together."""

    place: BurstPlace
    first_revision: int
    last_revision: int
    not_before: float  # the first change came between this time and `began_at`
    began_at: float
    ended_at: float
    keys: dict[bytes, None] = field(default_factory=dict, repr=False)  # in the order of their first changes
    # The keys that an undelete or a revert of the burst is about, each with the revision of its first such change.
    targets: dict[bytes, int] = field(default_factory=dict, repr=False)
    recreated: set[bytes] = field(default_factory=set, repr=False)  # the deleted targets that were created again
    routine: set[bytes] = field(default_factory=set, repr=False)  # the deleted targets that come and go by themselves
    leased: set[bytes] = field(default_factory=set, repr=False)  # the deleted keys that had a lease
    # The first creation and the first change of each key by each kind of author, but not by controllers.
    writes: dict[tuple[bytes, VersionAction, AuthorKind], Version] = field(default_factory=dict, repr=False)
    # The deleted claims that had taken the place of a deleted one, each with the first revision of that deletion.
    replaced_claims: dict[bytes, int] = field(default_factory=dict, repr=False)
    namespaces: set[str] = field(default_factory=set)  # all that it reaches; "" stands for objects without one
    is_finished: bool = True  # False while a namespace is terminating
    is_exact: bool = True  # False if the deletion may have begun earlier
    has_moment_before: bool = True  # False if `revision_before` cannot be restored

    @property
    def total(self) -> int:
        return len(self.keys)

    @property
    def is_deletion(self) -> bool:
        return self.place.action is not BurstAction.WRITTEN

    @property
    def is_undone(self) -> bool:
        """Whether an undelete would find nothing to bring back."""
        return bool(self.recreated) and self.targets.keys() - self.leased <= self.recreated

    @property
    def author(self) -> AuthorKind:
        """A person if a person has made any part of the burst."""
        if self.is_deletion:
            return AuthorKind.PERSON if self.targets.keys() - self.routine else AuthorKind.CONTROLLER
        kinds = {kind for _, _, kind in self.writes}
        return next((each for each in AuthorKind if each in kinds), AuthorKind.CONTROLLER)

    @property
    def revision_before(self) -> int:
        """The revision that an undelete or a revert of the burst goes back to."""
        first_write = 0 if self.is_deletion else min(self.targets.values(), default=0)
        return (first_write or self.first_revision) - 1

    @property
    def usable_prefix(self) -> str:
        """The prefix of all targets; "" if they are objects, or if it overlaps that of another program."""
        prefix = "" if self.place.prefix is None else find_plain_prefix(self.targets)
        return "" if find_reserved_prefix(prefix) else prefix

    @property
    def names(self) -> list[str]:
        """The names of the first keys, without their namespaces."""
        return [str(parse_object_key(key) or decode_key(key)) for key in islice(self.keys, NAMES_MAX)]

    def list_counts(self) -> list[tuple[str, int]]:
        """Count the keys by resource or by prefix, beginning with what people miss most."""
        counts = Counter[str]()
        for key in self.keys:
            group = found.resource if (found := parse_object_key(key)) else get_key_prefix(decode_key(key))
            counts[group if group in counts or len(counts) < GROUPS_MAX else OTHER_PREFIXES] += 1
        return sorted(counts.items(), key=lambda each: (rank_kind(each[0]), -each[1], each[0]))

    def extend_to(self, transaction: Transaction) -> None:
        self.last_revision, self.ended_at = transaction.revision, transaction.not_after

    def advise_undoing(self, cluster: str) -> Advice:
        """Advise how to take the burst back; nothing if only controllers made it, or if no moment lies before it."""
        if not (self.targets and self.has_moment_before):
            return NO_ADVICE
        scope, moment = self._list_scope_options(), ("--revision", str(self.revision_before))
        if self.is_deletion and scope:
            return advise("undelete", cluster, *scope, "--deletion", str(self.first_revision))
        if self.is_deletion:
            override = ("--override-gate", "quorum-healthy", "--reason", "keys were deleted by mistake")
            return advise("restore", cluster, *moment, *override, comment="this also takes back every later write")
        names, has_prefix = (
            [name_key(key, self.place.namespace) for key in self.targets],
            self.place.prefix is not None,
        )
        if scope and all(map(PLAIN_NAME.fullmatch, names)) and len(names) <= ADVISED_NAMES_MAX:
            return advise("revert", cluster, *scope, *names, *moment)
        comment = "this also takes back later writes under the prefix"
        return advise("revert", cluster, *scope, *moment, comment=comment) if scope and has_prefix else NO_ADVICE

    def _list_scope_options(self) -> tuple[str, ...]:
        if self.place.prefix is not None:
            return ("--prefix", prefix) if (prefix := self.usable_prefix) else ()
        if namespace := self.place.namespace:
            return ("--namespace", namespace) if PLAIN_NAME.fullmatch(namespace) else ()
        return ("--cluster-scoped",)


def find_plain_prefix(keys: Collection[bytes]) -> str:
    """Return the longest prefix of all keys that is safe in a command."""
    match = PLAIN_NAME.match(decode_key(find_common_prefix(keys, b"")))
    return match[0] if match else ""


def find_reserved_prefix(prefix: str) -> str:
    """Return the prefix of another program that overlaps this one; "" if none does."""
    return next((each for each in RESERVED_PREFIXES if each.startswith(prefix) or prefix.startswith(each)), "")


# An action: what one author did in a burst without a pause. `quorate changes` lists actions.


@dataclass(frozen=True, slots=True)
class Action:
    """A deletion, or a burst that only controllers have written, is one action without `writes`."""

    burst: Burst
    author: AuthorKind
    writes: tuple[Version, ...] = ()

    @property
    def edits(self) -> list[Version]:
        """The first changes of what existed before the action."""
        created = {each.key for each in self.creations}
        return [each for each in self.writes if each.action is VersionAction.CHANGED and each.key not in created]

    @property
    def creations(self) -> list[Version]:
        return [each for each in self.writes if each.action is VersionAction.CREATED]

    @property
    def id(self) -> int:
        """The revision of the first change that an undelete or a revert takes back."""
        return next((each.revision for each in self.edits or self.writes), self.burst.first_revision)

    @property
    def at(self) -> float:
        return self.writes[0].at if self.writes else self.burst.began_at

    @property
    def managers(self) -> list[str]:
        return list(dict.fromkeys(each.author.manager for each in self.writes if each.author.manager))

    def advise_undoing(self, cluster: str) -> Advice:
        if self.burst.is_deletion:
            return self.burst.advise_undoing(cluster)
        can_revert = self.edits and self.burst.advise_undoing(cluster)
        return advise("revert", cluster, "--change", str(self.id)) if can_revert else NO_ADVICE


def list_actions(burst: Burst) -> Iterator[Action]:
    """Split a burst. Controllers may keep it open for hours, so it can have many actions."""
    run = list[Version]()
    for each in burst.writes.values():
        if run and (each.author.kind is not run[-1].author.kind or each.at - run[-1].at > BURST_GAP_S):
            yield Action(burst, run[-1].author.kind, tuple(run))
            run = []
        run.append(each)
    yield Action(burst, run[-1].author.kind if run else burst.author, tuple(run))


# A burst of changes in words. It has names of keys, and never a value.

GROUPS_SHOWN = 6
NAMES_SHOWN, ACTION_NAMES_SHOWN, WRITTEN_NAMES_SHOWN = 3, 4, 20


def describe_burst(burst: Burst) -> str:
    """`deleted namespace shop: 143 objects in 6 s`, `wrote 3 keys under /app/`."""
    place, duration_s = burst.place, burst.ended_at - burst.began_at
    amount = format_count(burst.total, "object" if place.prefix is None else "key")
    span = f" in {format_seconds(duration_s)}" if duration_s >= 1 else ""
    if place.action is BurstAction.NAMESPACE_DELETED:
        verb = "deleted" if burst.is_finished else "began to delete"
        return f"{verb} namespace {place.namespace}: {amount}{span}"
    verb = "wrote" if place.action is BurstAction.WRITTEN else "deleted"
    if place.is_bulk:
        return f"{verb} {amount} {describe_bulk_place(burst)}{span or ' at once'}"
    if place.prefix is None and burst.namespaces - {place.namespace, ""}:
        return f"{verb} {burst.names[0]} and what followed: {amount}{span}"
    if place.prefix is None:
        return (
            f"{verb} {amount} {f'of namespace {place.namespace}' if place.namespace else 'without a namespace'}{span}"
        )
    return f"{verb} {amount} {f'under {place.prefix}' if place.prefix else 'without a prefix'}{span}"


def describe_bulk_place(burst: Burst) -> str:
    """Name the directory that has all keys of one large transaction, or else the beginning that they share."""
    shared = decode_key(find_common_prefix(burst.keys, b""))
    prefix = shared[: shared.rfind("/", 1) + 1] or shared
    return f"under {prefix}" if prefix.strip("/") else "without a common prefix"


def describe_keys(burst: Burst) -> str:
    """Name a few keys, and count many by their resource or prefix."""
    if burst.total <= (NAMES_SHOWN if burst.is_deletion else WRITTEN_NAMES_SHOWN):
        return ", ".join(name_key(key, burst.place.namespace) for key in burst.keys)
    counts = burst.list_counts()
    rest = sum(count for _, count in counts[GROUPS_SHOWN:])
    shown = (f"{group or 'no prefix'} ({count})" for group, count in counts[:GROUPS_SHOWN])
    return ", ".join(shown) + (f", and {rest} more" if rest else "")


def describe_deletion(burst: Burst) -> str:
    """`deleted deployments/web, secrets/db and 3 more`, `deleted namespace shop, with 36 objects`."""
    if burst.place.action is BurstAction.NAMESPACE_DELETED:
        verb = "deleted" if burst.is_finished else "began to delete"
        return f"{verb} namespace {burst.place.namespace}, with {format_count(burst.total, 'object')}"
    if burst.place.is_bulk:
        return describe_burst(burst)
    first = [key for key in burst.targets if key not in burst.routine] or list(burst.targets or burst.keys)
    return f"deleted {list_first_names((name_key(key, burst.place.namespace) for key in first), burst.total)}"


def describe_earlier_targets(burst: Burst) -> Iterator[str]:
    """Name what was deleted shortly before its namespace. That may have been another action, and on purpose."""
    namespace = burst.place.namespace
    marked = burst.targets.get(format_object_key(NAMESPACES, "", namespace), 0) if burst.is_exact else 0
    if names := [name_key(key, namespace) for key, revision in burst.targets.items() if revision < marked]:
        yield (
            f"What was deleted shortly before the namespace comes back too: {list_first_names(names, len(names))}. "
            f"To leave that out, choose the state with --revision {marked - 1}."
        )


def describe_action(action: Action) -> list[str]:
    """Describe an action in one line for each verb."""
    burst, namespace = action.burst, action.burst.place.namespace
    if burst.is_deletion:
        return [describe_deletion(burst)]
    if not action.writes:
        return [f"wrote {list_first_names((name_key(key, namespace) for key in burst.keys), burst.total)}"]
    parts = {"changed": action.edits, "created": action.creations}
    return [
        f"{verb} {list_first_names((name_version(each, namespace) for each in writes), len(writes))}"
        for verb, writes in parts.items()
        if writes
    ]


def name_version(version: Version, namespace: str) -> str:
    return name_key(version.key, namespace) + (f" ({', '.join(version.fields)})" if version.fields else "")


def list_first_names(names: Iterable[str], count: int) -> str:
    shown = list(islice(names, ACTION_NAMES_SHOWN))
    return ", ".join(shown) + (f" and {count - len(shown)} more" if count > len(shown) else "")
