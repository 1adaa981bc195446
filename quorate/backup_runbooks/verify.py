"""The runbook `verify`: fetch backups again that have not been verified for a while, and compare them.

With a change log, each backup also proves the log since the backup before it.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from quorate.backup.catalogue import BackupIndex, Manifest, age, find_newest_backup
from quorate.common.advice import Advice
from quorate.continuous.log_index import LogIndex
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import Procedure
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.runbooks.table import get_runbook

VERIFY_WORKFLOW = "verify"
UNTRUSTED_LISTED_MAX = 10  # the newest ones are listed; `quorate snapshots ls` shows all
VERIFICATIONS_MAX = 100  # in one run, the longest unverified first; the next run continues

VERIFY_STEPS = (
    Step("choose", "Choose backups that were not verified recently", "snapshots.due", "cluster", patience_s=300),
    Step("verify", "Fetch, decrypt and compare each backup", "snapshots.verify", "cluster", patience_s=6 * 3600),
)


@dataclass(frozen=True, slots=True)
class VerifyRequest:
    """The request of a verification, with all inventory settings that it reads: references, no secrets."""

    operation: str
    cluster: str
    store: Store
    actor: str = ""
    identities: tuple[str, ...] = ()
    trust: tuple[str, ...] = ()
    verify_within_s: float = 0.0  # 0 verifies everything
    proves_log: bool = False
    accepted: str = ""  # why the actor accepts the old damage that this run finds


@dataclass(frozen=True, slots=True)
class DueVerifications:
    """The ids of snapshots to verify, the longest unverified first. `later` counts those left for the next run."""

    snapshots: tuple[str, ...] = ()
    later: int = 0
    doubted: tuple[str, ...] = ()  # untrusted snapshots, which are not verified, and untrusted marks


@dataclass(frozen=True, slots=True)
class VerifyStepInput:
    request: VerifyRequest
    step: str
    turn: int
    due: DueVerifications = DueVerifications()


@dataclass(frozen=True, slots=True)
class Damage:
    """One damaged object or part of the log. Its name is the same in every run."""

    name: str
    message: str
    is_old: bool = True  # a newer backup counts, and does not depend on it

    def format_key(self, store: Store) -> str:
        return f"{store.place} {self.name}"


@dataclass(frozen=True, slots=True)
class LogProofs:
    """The ids of the backups that have proved the log before them, and what is wrong with the log."""

    proved: tuple[str, ...] = ()
    findings: tuple[str, ...] = ()  # what could not be checked
    damage: tuple[Damage, ...] = ()


@dataclass(frozen=True, slots=True)
class VerifyResult:
    """The JSON result. `outcome` is `sound`, `unsound` after damage, or `degraded` after any other finding."""

    operation: str
    outcome: str
    verified: tuple[str, ...] = ()
    quarantined: tuple[str, ...] = ()
    newest: str = ""  # the newest backup that counts after the run
    verified_bytes: int = 0
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    log_proved: tuple[str, ...] = ()  # the backups that have proved the change log before them
    damage: tuple[str, ...] = ()  # the keys of the damage that nobody has accepted


def build_verify_request(
    inventory: Inventory, cluster: str, operation: str, actor: str, *, store: Store | None = None
) -> VerifyRequest:
    """Build the request, by default for the store that is written first."""
    settings = inventory.cluster(cluster)
    return VerifyRequest(
        operation=operation,
        cluster=cluster,
        store=store or inventory.stores[settings.backup.store],
        actor=actor,
        identities=settings.backup.identities,
        trust=settings.trust,
        verify_within_s=settings.backup.verify_within,
        proves_log=settings.backup.continuous is not None,
    )


def find_due_verifications(
    index: BackupIndex, within_s: float, doubted: Mapping[str, str], now: datetime
) -> DueVerifications:
    """Choose what to verify. Untrusted snapshots are not fetched: they do not count, sound or not.

    Archived ones cannot be fetched. A backup with known damage is always due.
    """
    readable = (each for each in index.manifests if not index.standing(each).archived and each.id not in doubted)
    due = (
        each
        for each in readable
        if index.standing(each).bundle_damaged or is_snapshot_due(index, each, within_s, now)
    )
    old = [id_ for _, id_ in sorted((get_verification_time(index, each), each.id) for each in due)]
    why = tuple(f"{id_} was not verified: {reason}" for id_, reason in sorted(doubted.items(), reverse=True))
    marks = [
        f"the mark {key} is not trusted: {reason}" for key, reason in sorted(index.unsigned.items(), reverse=True)
    ]
    return DueVerifications(
        tuple(old[:VERIFICATIONS_MAX]),
        len(old[VERIFICATIONS_MAX:]),
        (*why[:UNTRUSTED_LISTED_MAX], *marks[:UNTRUSTED_LISTED_MAX]),
    )


def select_due_pairs(
    index: LogIndex, backups: Collection[Manifest], *, include_proved: bool
) -> list[tuple[str, Manifest, Manifest]]:
    """Select the neighbouring backups whose log is to be proved, each with its chain, the newest first.

    A proof also counts for the longer part that is left when retention removes a backup between two others.
    """
    proofs = {
        chain.id: sorted((each.first, each.last) for each in chain.proofs if not each.backup)
        for chain in index.chains
    }

    def is_proved(chain: str, earlier: Manifest, later: Manifest) -> bool:
        reached = earlier.revision
        for first, last in proofs[chain]:
            reached = max(reached, last) if first <= reached + 1 else reached
        return reached >= later.revision

    due = [each for each in reversed(index.list_backup_pairs(backups)) if include_proved or not is_proved(*each)]
    return due[:VERIFICATIONS_MAX]


def is_snapshot_due(index: BackupIndex, manifest: Manifest, within_s: float, now: datetime) -> bool:
    """Tell whether a snapshot has to be fetched. With 0, one is due even if a wrong clock has dated its mark."""
    is_old = get_verification_time(index, manifest) <= now - timedelta(seconds=within_s)
    return is_old or not within_s or index.standing(manifest).quarantined is not None


def get_verification_time(index: BackupIndex, manifest: Manifest) -> datetime:
    """Return when a snapshot was last verified. Every one is read back before it is published.

    A quarantined one counts as due since its creation.
    """
    standing = index.standing(manifest)
    return manifest.created_at if standing.quarantined else standing.verified or manifest.created_at


def get_newest_counting_id(index: BackupIndex, doubted: Collection[str]) -> str:
    """Return the id of the newest backup that counts; "" if none does."""
    found = find_newest_backup(index.sound(doubted), ())
    return found.id if found else ""


def list_verify_notes(task: VerifyStepInput, newest: str) -> Iterator[str]:
    yield from task.due.doubted
    if task.due.later:
        yield f"{task.due.later} more are due and left for the next run"
    if newest and not task.due.snapshots:
        days = task.request.verify_within_s / 86400
        yield f"nothing was due: every trusted backup that is not archived was verified in the last {days:g} days"


def list_backup_damage(
    index: BackupIndex, quarantined: Mapping[str, str], bundles: Mapping[str, str], good: str
) -> Iterator[Damage]:
    """List the damaged manifests, snapshots and bundles. `quarantined` and `bundles` map ids to reasons."""
    ages = {each.id: age(each) for each in index.manifests}
    older = {id_ for id_, each in ages.items() if good and each < ages[good]}
    instead = f"; the newest that counts is {good}" if good else "; none counts"
    for key, why in index.damaged.items():
        yield Damage(key, why, is_old=bool(good))
    for id_, why in quarantined.items():
        yield Damage(id_, f"{id_} is quarantined: {why}{instead}", is_old=id_ in older)
    for id_, why in bundles.items():
        yield Damage(f"{id_}/bundle", f"{id_} is sound, but its bundle is not: {why}", is_old=id_ in older)


def accept_damage(request: VerifyRequest, damage: Iterable[Damage]) -> dict[str, str]:
    """Return by key who accepts the old damage in this request, and why."""
    acceptance = f"{request.actor} has accepted this ({request.accepted})"
    return {each.format_key(request.store): acceptance for each in damage if each.is_old and request.accepted}


def add_damage(
    result: VerifyResult, damage: Iterable[Damage], accepted: Mapping[str, str], store: Store, accept: Advice
) -> VerifyResult:
    """Add accepted damage as notes, and all other damage as findings. `accept` is the command that accepts it."""
    by_key = {each.format_key(store): each for each in damage}
    notes = (f"{accepted[key]}: {each.message}" for key, each in by_key.items() if key in accepted)
    found = {key: each for key, each in by_key.items() if key not in accepted}
    first_old = next((each for each in found.values() if each.is_old), None)
    hint = f". No newer backup depends on it, so you can accept it: {accept}"
    messages = (each.message + hint if each is first_old else each.message for each in found.values())
    return replace(
        result,
        outcome="unsound" if found else result.outcome,
        findings=(*messages, *result.findings),
        notes=(*result.notes, *notes),
        damage=tuple(found),
    )


def build_verify_result(
    task: VerifyStepInput,
    verified: Iterable[Manifest],
    quarantined: Collection[str],
    unread: Mapping[str, str],
    good: str,
    proofs: LogProofs,
) -> VerifyResult:
    """Build the result without the damage. `unread` maps ids to reasons."""
    sound = tuple(verified)
    found = (
        *(f"{id_} was not verified: {why}" for id_, why in unread.items()),
        *(() if good or quarantined else (f"the store has no backup of {task.request.cluster} that counts",)),
        *proofs.findings,
    )
    return VerifyResult(
        operation=task.request.operation,
        outcome="degraded" if found else "sound",
        verified=tuple(each.id for each in sound),
        quarantined=tuple(quarantined),
        newest=good,
        verified_bytes=sum(each.size_bytes for each in sound),
        findings=found,
        notes=tuple(list_verify_notes(task, good)),
        log_proved=proofs.proved,
    )


RUNBOOK = get_runbook("verify")
PROCEDURE = Procedure(steps=VERIFY_STEPS, result=VerifyResult)
