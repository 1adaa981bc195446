"""The runbook `prune`: remove backups that no policy keeps, and leftovers of dead attempts."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from quorate.backup.catalogue import (
    MANIFEST_FILE,
    SNAPSHOT_FILE,
    BackupIndex,
    find_snapshot_directory,
    get_snapshot_id,
    strip_revision,
)
from quorate.backup.marks import UNMARKED, MarkKind, list_mark_names, parse_name_time
from quorate.backup.retention import RetentionDecision
from quorate.common.quantities import join_first
from quorate.engine.approved_plan import Step
from quorate.engine.procedure import Procedure
from quorate.inventory.backup_policy import Retention
from quorate.inventory.models import Inventory
from quorate.inventory.stores import Store
from quorate.runbooks.table import get_runbook

PRUNE_WORKFLOW = "prune"
ATTEMPT_TIME = timedelta(days=1)  # an older unfinished attempt is dead: a backup's steps time out earlier
HIDDEN_NOTE = "a delete marker hides some of its objects"
UNSIGNED_REMOVAL_NOTE = "the mark of its removal is not signed: only `quorate snapshots prune` removes it"
UNKNOWN_ORIGIN_NOTE = "nothing shows who has written it: only `quorate snapshots prune` removes it"
REMOVALS_MAX = 500  # in one run, so that an operation's record and its payloads stay small

PRUNE_STEPS = (
    Step("judge", "Choose the backups to remove", "snapshots.judge", "cluster", patience_s=300, expected_s=1),
    Step(
        "prune",
        "Remove these backups from the store",
        "snapshots.prune",
        "cluster",
        patience_s=3600,
    ),
)


@dataclass(frozen=True, slots=True)
class PruneRequest:
    """The request of a prune, with all inventory settings that it reads.

    Only backups in `shown` are removed; None removes every backup that may go. `keep_s` is how long the moments
    of the change log are kept, or 0 without continuous backup.
    """

    operation: str
    cluster: str
    store: Store
    actor: str = ""
    retention: Retention | None = None
    trust: tuple[str, ...] = ()
    shown: tuple[str, ...] | None = None
    keep_s: float = 0.0


@dataclass(frozen=True, slots=True)
class PruneDecision:
    """Directories in the store to remove, the oldest first: backups (`goes`) and leftovers (`strays`).

    `later` counts backups that are left for the next run.
    """

    goes: tuple[str, ...] = ()
    strays: tuple[str, ...] = ()
    kept: int = 0
    later: int = 0
    findings: tuple[str, ...] = ()
    sizes_bytes: dict[str, int] = field(default_factory=dict)  # by directory, of both
    ids: dict[str, str] = field(default_factory=dict)  # of the snapshots, by directory


@dataclass(frozen=True, slots=True)
class PruneStepInput:
    request: PruneRequest
    step: str
    turn: int
    judgement: PruneDecision = field(default_factory=PruneDecision)


@dataclass(frozen=True, slots=True)
class PruneResult:
    """The JSON result. `outcome` is `pruned`, or `incomplete` if there are findings."""

    operation: str
    outcome: str
    removed: tuple[str, ...] = ()
    strays: tuple[str, ...] = ()
    freed_bytes: int = 0
    kept: int = 0
    findings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


def build_prune_request(
    inventory: Inventory, cluster: str, operation: str, actor: str, *, store: Store | None = None
) -> PruneRequest:
    """Build the request, by default for the store that is written first."""
    settings = inventory.cluster(cluster)
    return PruneRequest(
        operation=operation,
        cluster=cluster,
        store=store or inventory.stores[settings.backup.store],
        actor=actor,
        retention=settings.backup.retention,
        trust=settings.trust,
        keep_s=settings.backup.continuous.keep if settings.backup.continuous else 0.0,
    )


def build_prune_decision(
    request: PruneRequest,
    rows: Iterable[RetentionDecision],
    strays: Iterable[StrayDirectory],
    hidden: tuple[str, ...],
) -> PruneDecision:
    """Select the removable backups that the person was shown."""
    rows = tuple(rows)
    may_go = [row.manifest for row in reversed(rows) if not row.stays]
    wanted = [each for each in may_go if request.shown is None or each.id in request.shown]
    strays = tuple(strays)
    left = [each for each in strays if not each.stays][:REMOVALS_MAX]
    return PruneDecision(
        goes=tuple(each.directory for each in wanted[:REMOVALS_MAX]),
        strays=tuple(each.directory for each in left),
        kept=len(rows) - len(may_go),
        later=len(may_go) - len(wanted[:REMOVALS_MAX]),
        findings=(
            *list_retention_findings(rows),
            *(each.stays for each in strays if each.alarming),
            *describe_hidden_objects(hidden),
        ),
        ids={each.directory: each.id for each in wanted[:REMOVALS_MAX]},
        sizes_bytes={
            **{each.directory: each.held_bytes for each in wanted[:REMOVALS_MAX]},
            **{each.directory: each.size_bytes for each in left},
        },
    )


def list_retention_findings(rows: Iterable[RetentionDecision]) -> tuple[str, ...]:
    return tuple(row.finding for row in rows if row.finding)


def describe_hidden_objects(hidden: tuple[str, ...]) -> tuple[str, ...]:
    """Report objects hidden by a delete marker. Quorate removes by version id and leaves no marker itself."""
    if not hidden:
        return ()
    named = join_first(hidden, 3)
    return (f"{named} was deleted by name: a delete marker hides it, but its versions still exist",)


@dataclass(frozen=True, slots=True)
class StrayDirectory:
    """A directory where a snapshot would be, without a published one; `stays` says why it is kept.

    `alarming` means that it is reported as a finding.
    """

    directory: str
    size_bytes: int
    stays: str = ""
    alarming: bool = False


def list_stray_times(index: BackupIndex, now: datetime, *, attended: bool) -> list[float]:
    """List the times of the stray directories for which the records of backups have to be read.

    A schedule leaves out young ones, which stay anyway. It would read a day of records in every run after an outage.
    """
    dates = (parse_directory_time(find_snapshot_directory(key)) for key in index.strays)
    return [each.timestamp() for each in dates if each and (attended or now - each >= ATTEMPT_TIME)]


def find_stray_directories(
    index: BackupIndex, published: Mapping[str, str], hidden: Iterable[str], now: datetime, *, attended: bool = False
) -> tuple[StrayDirectory, ...]:
    """Find leftovers of interrupted removals and dead attempts. `published` are ids that operations have on record.

    If a published manifest is gone without a mark that says so, another party removed it. The same holds for hidden
    objects, which the findings name anyway. Without a signed mark of its removal, a directory is removed only
    in an `attended` run, which a person has confirmed.
    """
    covered = {find_snapshot_directory(key) for key in hidden}
    sizes: dict[str, int] = {}
    for key, size in sorted(index.strays.items()):
        sizes[find_snapshot_directory(key)] = sizes.get(find_snapshot_directory(key), 0) + size
    unsigned = {each.directory for each in list_mark_names(index.unsigned) if each.kind is MarkKind.PRUNED}
    found = (StrayDirectory(each, size, HIDDEN_NOTE if each in covered else "") for each, size in sizes.items())
    return tuple(
        judge_unsigned_removal(each, index, attended=attended)
        if each.directory in unsigned
        else judge_stray_directory(each, index, published, now, attended=attended)
        for each in found
    )


def judge_unsigned_removal(each: StrayDirectory, index: BackupIndex, *, attended: bool) -> StrayDirectory:
    state = index.marks.get(each.directory, UNMARKED)
    if each.stays or state.pruned:  # a signed mark has followed
        return each
    if state.protected:
        return replace(each, stays="it is protected")
    return each if attended else replace(each, stays=UNSIGNED_REMOVAL_NOTE)


def judge_stray_directory(
    each: StrayDirectory, index: BackupIndex, published: Mapping[str, str], now: datetime, *, attended: bool
) -> StrayDirectory:
    if each.stays or index.marks.get(each.directory, UNMARKED).pruned:
        return each
    mine = strip_revision(get_snapshot_id(each.directory))
    if id_ := next((id_ for id_ in published if strip_revision(id_) == mine), ""):
        said = f"{published[id_]} has published {id_}, but its {MANIFEST_FILE} was removed, and not by Quorate"
        return replace(each, stays=said, alarming=True)
    if each.directory in index.marks:
        said = f"{get_snapshot_id(each.directory)} has marks, but its {MANIFEST_FILE} was removed, and not by Quorate"
        return replace(each, stays=said, alarming=True)
    if (began := parse_directory_time(each.directory)) is None:
        return replace(
            each, stays=f"{each.directory} was not written by Quorate: there is no such date", alarming=True
        )
    if now - began < ATTEMPT_TIME:
        return replace(each, stays="a backup may be writing it")
    return each if attended else replace(each, stays=UNKNOWN_ORIGIN_NOTE)


def parse_directory_time(directory: str) -> datetime | None:
    """Parse the time in the snapshot's name; None if there is no such date."""
    return parse_name_time(directory.rpartition("/")[2].partition("-")[0])


def build_prune_result(
    task: PruneStepInput, removed: tuple[str, ...], stay: tuple[str, ...], notes: tuple[str, ...]
) -> PruneResult:
    """Build the result.

    `removed` are directories of backups and leftovers; `stay` says why some were kept after all.
    """
    found = task.judgement
    later = (
        (f"{found.later} more can be removed by the next run",) if found.later and task.request.shown is None else ()
    )
    return PruneResult(
        operation=task.request.operation,
        outcome="incomplete" if found.findings else "pruned",
        removed=tuple(found.ids.get(each, get_snapshot_id(each)) for each in removed if each in found.goes),
        strays=tuple(each for each in removed if each in found.strays),
        freed_bytes=sum(found.sizes_bytes.get(each, 0) for each in removed),
        kept=found.kept + len(stay),
        findings=found.findings,
        notes=(*stay, *notes, *later),
    )


def order_removal(keys: Iterable[str], mark: str) -> tuple[str, ...]:
    """Order deletions: the manifest first, since without it the backup no longer counts; the prune mark last."""
    return tuple(
        sorted(
            keys, key=lambda key: (key == mark, not key.endswith(f"/{MANIFEST_FILE}"), SNAPSHOT_FILE not in key, key)
        )
    )


RUNBOOK = get_runbook("prune")
PROCEDURE = Procedure(steps=PRUNE_STEPS, result=PruneResult)
