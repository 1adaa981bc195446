"""Sign manifests, decide which marks and backups count by their signatures, and say how to trust a signer."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from quorate.backup.catalogue import Manifest, age, read_small_object
from quorate.backup.marks import MARK_NAMESPACE, MarkKind, MarkName, list_mark_names
from quorate.backup.signers import TrustedSigners, describe_unlisted_signer, read_signer
from quorate.common.errors import Archived, Corrupt, Denied, Missing
from quorate.common.quantities import format_age
from quorate.common.times import format_utc_minute
from quorate.inventory.writer import format_scalar
from quorate.ports import KeySigner, ObjectStore, SignatureVerifier, StoredObject

# Check the signatures of the marks that could lead to a removal, or pass a backup off as proved.
#
# `protected` and `quarantined` only keep a backup, so they count by their name. So does a plain `verified`, of which
# a store has thousands: it only puts off the next verification.
#
# A false mark cannot get a damaged backup restored, because a restore checks every byte.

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


# Sign manifests with Quorate's own key, and check signatures against the trusted keys.

MANIFEST_NAMESPACE = "quorate-manifest"


def sign_manifest(manifest: Manifest, signing: KeySigner) -> Manifest:
    """Sign a manifest; the same manifest and key always give the same bytes."""
    return manifest.model_copy(update={"signature": signing.sign(MANIFEST_NAMESPACE, encode_signed_part(manifest))})


def encode_signed_part(manifest: Manifest) -> bytes:
    return manifest.model_copy(update={"signature": ""}).encode()


def find_untrusted_backups(manifests: Iterable[Manifest], signers: TrustedSigners) -> Mapping[str, str]:
    """Return by id why a backup is not signed by a trusted key."""
    keys, signatures = signers.backup_keys, signers.verifier
    return {each.id: why for each in manifests if (why := find_signature_problem(each, keys, signatures))}


def find_signature_problem(manifest: Manifest, trusted: tuple[str, ...], signatures: SignatureVerifier) -> str:
    signers = TrustedSigners(signatures, trusted)
    return signers.find_problem("its manifest", manifest.signature, MANIFEST_NAMESPACE, encode_signed_part(manifest))


# Name the backups that do not count because of their signature, and say how to trust their signer.
# Anybody who can write to the store can add such a backup. So Quorate names it, but never chooses it.


@dataclass(frozen=True, slots=True)
class UntrustedBackup:
    manifest: Manifest
    reason: str  # why it does not count

    @property
    def signer_key(self) -> str:
        """The public key that has signed it; "" if the signature is missing or false, so that `trust` cannot help."""
        key = read_signer(self.manifest.signature)
        # The cache of the catalogue has stored only the sentence as its verdict, also in earlier releases.
        return key if key and self.reason.endswith(describe_unlisted_signer(key)) else ""

    def describe(self, now: float) -> str:
        """Give the id, the age and the reason. If the time is unknown, `now` is 0."""
        taken = self.manifest.created_at
        when = f"{format_age(now - taken.timestamp())} old" if now else f"taken at {format_utc_minute(taken)}"
        return f"{self.manifest.id}, {when}, does not count: {self.reason}"

    def describe_with_hint(self, now: float) -> str:
        """Describe the backup, and name the command that shows how to trust its signer."""
        hint = f". If this was your machine, `quorate snapshots show {self.manifest.id}` shows how to trust it"
        return self.describe(now) + (hint if self.signer_key else "")

    def format_trust_advice(self, trust: tuple[str, ...], separator: str = " ") -> str:
        """Give the signer's key and, after `separator`, the line to paste; "" if no key can be trusted."""
        key = self.signer_key
        return format_trust_advice(self.manifest.cluster, trust, key, separator) if key else ""


def list_untrusted_backups(
    manifests: Iterable[Manifest], reasons: Mapping[str, str], newer_than: Iterable[Manifest] = ()
) -> tuple[UntrustedBackup, ...]:
    """List the newest backup of each untrusted signer, the newest first, if it is newer than all of `newer_than`.

    Each signer has an entry, so that a forged backup cannot hide one of the owner.
    """
    limit = max(map(age, newer_than), default=None)
    newer = (each for each in manifests if each.id in reasons and (limit is None or age(each) > limit))
    by_signer: dict[str, UntrustedBackup] = {}
    for manifest in sorted(newer, key=age, reverse=True):
        backup = UntrustedBackup(manifest, reasons[manifest.id])
        by_signer.setdefault(backup.signer_key, backup)
    return tuple(by_signer.values())


def format_trust_advice(cluster: str, trust: tuple[str, ...], key: str, separator: str = " ") -> str:
    """`trust` has the keys that count now. Without that line in the inventory, it is the key of this machine."""
    return (
        f"The public key of the signer is {key}. Anybody who can write to the store can add a backup, so check "
        f"it first. If this was your machine, set `trust` under clusters.{cluster} to this "
        f"line:{separator}{format_trust_line(trust, key)}"
    )


def format_trust_line(trust: tuple[str, ...], key: str) -> str:
    """Return the inventory's line with one more key. The others stay, because older backups need them."""
    return f"trust: {format_scalar((*trust, key))}"
