"""The rule that backups are stored unencrypted only if the inventory says so in words."""

from collections.abc import Sequence

from quorate.backup.catalogue import NO_CONSENT_CHECK, Manifest
from quorate.backup.request import BackupRequest
from quorate.backup.signatures import find_signature_problem
from quorate.backup.signers import TrustedSigners
from quorate.common.actor_names import is_automatic, is_remedy
from quorate.common.advice import Advice, advise
from quorate.common.errors import Refusal
from quorate.inventory.backup_policy import UNENCRYPTED_BACKUP_CONSENT

UNENCRYPTED_LINE = f"unencrypted: {UNENCRYPTED_BACKUP_CONSENT}"
ENCRYPTION_CHOICES = f"add one of these lines to `backup`: `recipients: [PUBLIC_KEY]`, or `{UNENCRYPTED_LINE}`"
UNENCRYPTED_FINDING = (
    f"it is not encrypted, so everyone who can read the store can read every Secret; {ENCRYPTION_CHOICES}"
)


def advise_new_key(cluster: str) -> Advice:
    return advise("keys new", cluster, "--to", "FILE", comment="makes a key, and prints the lines for it")


def describe_missing_choice(cluster: str) -> str:
    return f"{cluster} has no recipients, and does not allow unencrypted backups; {ENCRYPTION_CHOICES}"


def has_unencrypted_backups(manifests: Sequence[Manifest], signers: TrustedSigners) -> bool:
    """Tell whether the cluster is backed up unencrypted already.

    What a restore or a repair has stored permits nothing more, and neither does a manifest that anybody has added.
    """
    plain = (each for each in reversed(manifests) if not (each.encryption or each.is_imported or each.is_taken_alone))
    usual = (each for each in plain if NO_CONSENT_CHECK not in each.verification.unchecked)
    return any(not find_signature_problem(each, signers.known_keys, signers.verifier) for each in usual)


def needs_earlier_backups(request: BackupRequest) -> bool:
    """Tell whether only earlier unencrypted backups permit this one.

    A backup for which a repair waits is never refused: the plan of the repair names it.
    """
    is_for_repair = request.is_required and (is_remedy(request.actor) or not is_automatic(request.actor))
    return request.is_encryption_undecided and not is_for_repair


def refuse_first_unencrypted(cluster: str, earlier: Sequence[Manifest], signers: TrustedSigners) -> None:
    if not has_unencrypted_backups(earlier, signers):
        raise Refusal(f"nothing was stored: {describe_missing_choice(cluster)}", next=advise_new_key(cluster))
