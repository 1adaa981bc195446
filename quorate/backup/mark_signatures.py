"""Check the signatures of the marks that could lead to a removal, or pass a backup off as proved.

`protected` and `quarantined` only keep a backup, so they count by their name. So does a plain `verified`, of which a
store has thousands: it only puts off the next verification.

A false mark cannot get a damaged backup restored, because a restore checks every byte.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from quorate.backup.catalogue import read_small_object
from quorate.backup.marks import MARK_NAMESPACE, MarkKind, MarkName, list_mark_names
from quorate.backup.signers import TrustedSigners
from quorate.errors import Archived, Corrupt, Denied, Missing
from quorate.ports import ObjectStore, StoredObject

# Kinds of marks, and the kinds that end their effect.
ENDED_BY = {
    MarkKind.PROTECTED: {MarkKind.UNPROTECTED},
    MarkKind.QUARANTINED: {MarkKind.VERIFIED, MarkKind.RESTORED},
    MarkKind.BUNDLE_DAMAGED: {MarkKind.BUNDLE_SOUND},
}


@dataclass(frozen=True, slots=True)
class CheckedListing:
    """A listing without the marks that do not count. `unsigned` says by key why a checked mark is not trusted."""

    listing: tuple[StoredObject, ...]
    unsigned: Mapping[str, str]


@dataclass(slots=True)
class MarkCheck:
    """Checks the marks of one cluster in one store. It reads a mark only once while the keys stay the same."""

    find_signers: Callable[[], TrustedSigners]
    known: dict[tuple[StoredObject, str, TrustedSigners], str] = field(default_factory=dict)

    def check(self, store: ObjectStore, listing: Sequence[StoredObject]) -> CheckedListing:
        """Drop the unsigned marks that release a backup or claim a proof."""
        stored = {each.key: each for each in listing}
        names = list_mark_names(stored)
        before, self.known = self.known, {}
        signers = self.find_signers()
        unsigned: dict[str, str] = {}

        def is_unsigned(name: MarkName) -> bool:
            entry = (stored[name.key], stored[name.key].etag, signers)
            if entry not in self.known:
                self.known[entry] = before[entry] if entry in before else find_mark_problem(store, name, signers)
            if self.known[entry]:
                unsigned[name.key] = self.known[entry]
            return bool(self.known[entry])

        releases = {name.key for run in list_releasing_runs(names) for name in takewhile(is_unsigned, run)}
        proofs = {name.key for run in list_proof_runs(names) for name in takewhile(is_unsigned, run)}
        dropped = releases | proofs
        return CheckedListing(tuple(each for each in listing if each.key not in dropped), unsigned)


def list_releasing_runs(names: Iterable[MarkName]) -> Iterator[list[MarkName]]:
    """List the marks that release leftovers, or end a protection or known damage. One signed mark of a run does."""
    by_snapshot: dict[str, list[MarkName]] = {}
    for name in names:
        by_snapshot.setdefault(name.directory, []).append(name)
    for marks in by_snapshot.values():
        yield [each for each in marks if each.kind is MarkKind.PRUNED]
        for keeping, ending in ENDED_BY.items():
            unmarked = 0 if keeping is MarkKind.PROTECTED else len(marks)  # an import is kept without a mark
            last = max((index for index, each in enumerate(marks) if each.kind is keeping), default=unmarked)
            yield [each for each in reversed(marks[last:]) if each.kind in ending]


def list_proof_runs(names: Sequence[MarkName]) -> Iterator[list[MarkName]]:
    """List the proofs from the latest one, and from that of the newest backup: only the first signed one matters."""
    proofs = [each for each in reversed(names) if each.kind is MarkKind.RESTORED]
    yield proofs
    yield sorted(proofs, key=lambda each: each.directory.rpartition("/")[2], reverse=True)


def find_mark_problem(store: ObjectStore, name: MarkName, signers: TrustedSigners) -> str:
    """Say why a mark is not trusted. A signed mark that was copied to another name is not."""
    try:
        document = read_small_object(store, name.key)
    except (Archived, Corrupt, Denied, Missing) as error:
        return f"it cannot be read: {error}"
    if problem := signers.find_document_problem("it", document, MARK_NAMESPACE):
        return problem
    content = json.loads(document.partition(b"\n")[0])
    is_own_name = all(content.get(key) == value for key, value in name.signed_fields.items())
    return "" if is_own_name else "it is a copy of another mark"
