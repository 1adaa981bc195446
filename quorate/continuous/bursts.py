"""A burst: what was written in one place without a pause, or one deletion with all that followed from it."""

import re
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import islice

from quorate.advice import NO_ADVICE, Advice, advise
from quorate.continuous.authors import AuthorKind
from quorate.continuous.changes import Transaction
from quorate.continuous.object_keys import decode_key, name_key, parse_object_key
from quorate.continuous.versions import Version, VersionAction
from quorate.database.content_digest import OTHER_PREFIXES, get_key_prefix
from quorate.etcd.key_ranges import find_common_prefix
from quorate.etcd.own_keys import OWN_PREFIX
from quorate.kubernetes.storage_names import REGISTRY_PREFIX, rank_kind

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
