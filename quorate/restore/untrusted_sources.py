"""Refuse to choose the source of a restore while a signer that is not trusted has newer data.

That data may be a forger's, or the last writes of a machine that is lost. Only a person can tell.
"""

from quorate.advice import advise
from quorate.backup.catalogue import LATEST, find_newest_backup
from quorate.backup.signers import describe_unlisted_signer
from quorate.backup.untrusted_backups import format_trust_advice
from quorate.cluster.state import ClusterState
from quorate.engine.operation import OperationRequest
from quorate.engine.options import RestoreOptions
from quorate.errors import Refusal

UNTRUSTED_GATE = "manifest-unsigned"


def wants_trusted_newest(request: OperationRequest[RestoreOptions]) -> bool:
    """Tell whether Quorate chooses the source. Who has written `trust` and says `latest` means those keys."""
    options = request.options
    if options.snapshot != LATEST or options.from_member or options.from_kept:
        return False
    if options.moment and options.moment.is_default:
        return True
    return not request.settings.trust and (options.moment is None or options.moment.is_latest)


def require_no_newer_backup(request: OperationRequest[RestoreOptions], seen: ClusterState) -> None:
    trusted = find_newest_backup(seen.counting, seen.related())
    if not (newer := next((each for each in seen.list_passed_over(trusted) if each.manifest.counts), None)):
        return
    moment = ("--at", LATEST) if request.settings.backup.continuous else ()
    confirmed = ("--snapshot", newer.manifest.id, *moment, "--override-gate", UNTRUSTED_GATE, "--reason", "why")
    sentences = (
        f"the newest backup {newer.describe(seen.asked_at)}",
        f"To restore the newest trusted one, add --snapshot {trusted.id}" if trusted else "",
        "Nothing was changed",
        newer.format_trust_advice(seen.backups.trusted_keys),
    )
    advice = advise("restore", request.cluster, *confirmed, comment="only if you know who has made this backup")
    raise Refusal(". ".join(filter(None, sentences)), next=advice)


def explain_newer_segment(cluster: str, seen: ClusterState, key: str, signer: str) -> Refusal:
    trusted = find_newest_backup(seen.counting, seen.related())
    without = f"To restore without it, add --snapshot {trusted.id} --at {LATEST}. " if trusted else ""
    return Refusal(
        f"the newest segment of the change log, {key}, {describe_unlisted_signer(signer)}. {without}Nothing was "
        f"changed. {format_trust_advice(cluster, seen.backups.trusted_keys, signer)}",
        next=advise("page", UNTRUSTED_GATE, comment="says how to trust a signer"),
    )
