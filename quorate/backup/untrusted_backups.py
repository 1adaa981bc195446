"""Name the backups that do not count because of their signature, and say how to trust their signer.

Anybody who can write to the store can add such a backup. So Quorate names it, but never chooses it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorate.backup.catalogue import Manifest, age
from quorate.backup.signers import describe_unlisted_signer, read_signer
from quorate.inventory.writer import format_scalar
from quorate.text.age import format_age
from quorate.text.times import format_utc_minute


@dataclass(frozen=True, slots=True)
class UntrustedBackup:
    manifest: Manifest
    reason: str  # why it does not count

    @property
    def signer_key(self) -> str:
        """The public key that has signed it; "" if the signature is missing or false, so that `trust` cannot help."""
        key = read_signer(self.manifest.signature)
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
