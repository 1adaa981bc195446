"""Find the last state before a deletion, and plan the undelete from it."""

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace

from activities.continuous.fold import open_fold
from activities.drill.sandbox_session import SESSION_TITLES
from activities.streams.snapshot_reader import read_snapshot
from quorate.advice import advise
from quorate.backup.catalogue import LATEST, Manifest
from quorate.continuous.changes import Moment
from quorate.continuous.deletions import DeletionTarget
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.operation import OperationRequest
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Plan
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput, Corrupt
from quorate.kubernetes.recreation import Recreation
from quorate.runbooks.prove import build_reading_request
from quorate.runbooks.undelete import RUNBOOK, check_choice, get_choice
from quorate.text.times import format_utc_time
from quorate.undelete.targets import has_targets, list_targets, was_terminating
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.backups.lookup import find_discount_reasons, find_snapshot, read_backup_index
from worker.service.backups.moment_lookup import find_snapshot_at
from worker.service.backups.progress import Progress
from worker.service.changes import find_deletion
from worker.service.requester import Requester
from worker.service.requests import build_request

PLANNING_TITLES = {
    "find": "Find the last state before the deletion",
    **{key: title for key, title in SESSION_TITLES.items() if key != "remove"},
    "read": "Read the objects",
    "remove": SESSION_TITLES["remove"],
    "compare": "Compare them with the cluster",
}


@dataclass(frozen=True, slots=True)
class Source:
    """A state that has the objects. `origin` says why it is chosen."""

    manifest: Manifest
    moment: Moment | None = None
    origin: str = ""


@dataclass(frozen=True, slots=True)
class PlannedUndelete:
    """A plan, its objects, and the request that names their source, so that the daemon uses the same state."""

    request: OperationRequest
    plan: Plan
    recreation: Recreation = field(repr=False)


def build_undelete_request(
    settings: Settings, cluster: str, requester: Requester, choice: UndeleteChoice, *, store: str = ""
) -> OperationRequest:
    """Build the request. BadInput if a name is invalid, or if the cluster has no API server or no sandbox."""
    request = build_request(settings, RUNBOOK.name, cluster, requester, UndeleteOptions(choice), store=store)
    check_choice(choice, cluster, request.settings)
    build_reading_request(settings.inventory, cluster, request.operation, request.actor, on_member=choice.on_member)
    return request


def plan_undelete(
    wiring: Wiring, request: OperationRequest, wanted: MomentChoice | None, progress: Progress, *, store: str = ""
) -> PlannedUndelete:
    """Find the source, read its objects in the sandbox, and compare them with the cluster."""
    began, activities = time.monotonic(), wiring.undelete_activities
    with progress.track_step("find"):
        activities.require_api_server(request)
        sources = SourceSearch(wiring, request.cluster, store, progress).iterate_sources(get_choice(request), wanted)
        source = next(sources)
    recreation = read_objects(wiring, use_source(request, source), progress)
    while was_terminating(recreation) and (earlier := next(sources, None)):
        source, recreation = earlier, read_objects(wiring, use_source(request, earlier), progress)
    request = use_source(request, source)
    with progress.track_step("compare"):
        plan = activities.compare(request, source.manifest, recreation)
    choice = replace(get_choice(request), planning_s=round(time.monotonic() - began, 3))
    return PlannedUndelete(replace(request, options=UndeleteOptions(choice)), plan, recreation)


def offer_objects(wiring: Wiring, planned: PlannedUndelete) -> AbstractContextManager[None]:
    """Offer the objects to a daemon on this machine, so that it need not start the sandbox again."""
    return wiring.object_handover.offer_objects(planned.request, planned.recreation)


def use_source(request: OperationRequest, source: Source) -> OperationRequest:
    choice = replace(get_choice(request), snapshot=source.manifest.id, moment=source.moment, origin=source.origin)
    return replace(request, options=UndeleteOptions(choice))


def read_objects(wiring: Wiring, request: OperationRequest, progress: Progress) -> Recreation:
    session = wiring.open_sandbox_session(
        warn=progress.show_note, track_step=progress.track_step, tick=progress.report_activity
    )
    recreation = wiring.undelete_activities.deleted.read_in_session(session, request)
    if session.left:
        progress.show_note(session.left)
    return recreation


@dataclass(frozen=True, slots=True)
class SourceSearch:
    """Searches the change log and the backups of one store. It needs no sandbox."""

    wiring: Wiring
    cluster: str
    store: str
    progress: Progress

    def iterate_sources(self, choice: UndeleteChoice, wanted: MomentChoice | None) -> Iterator[Source]:
        """Yield the state that a person names; else that before the deletion, then backups from the newest on."""
        if wanted or choice.snapshot:
            snapshot = choice.snapshot if choice.snapshot not in {"", LATEST} else f"{self.cluster}/{LATEST}"
            if snapshot.partition("/")[0] != self.cluster:
                raise BadInput(f"{snapshot!r} is not the id of a backup of {self.cluster}")
            yield self._resolve_source(snapshot, wanted)
            return
        targets, log_note = list_targets(choice), "No change log has the deletion."
        hints = tuple(self._list_revision_hints(choice, targets))
        if hints:
            log_note = " ".join(("No change log has a deletion of the namespace.", *hints))
        try:
            if source := self._find_moment(targets):
                yield replace(source, origin=" ".join((source.origin, *hints))) if choice.selectors else source
        except (BadInput, Corrupt) as error:
            log_note = f"The moment before the deletion cannot be used: {error}."
        yield from self._iterate_backups(targets, log_note)

    def _list_revision_hints(self, choice: UndeleteChoice, targets: tuple[DeletionTarget, ...]) -> Iterator[str]:
        """Say how to find objects that were deleted without their namespace. The search does not look for them."""
        has_log = self.wiring.settings.get_cluster(self.cluster).backup.continuous
        if has_log and targets == (DeletionTarget(choice.namespace),):
            changes = advise("changes", self.cluster, "--namespace", choice.namespace)
            yield f"If objects were deleted without their namespace, `{changes}` prints the command for them."

    def _find_moment(self, targets: tuple[DeletionTarget, ...]) -> Source | None:
        """Return the revision before the first of the deletions began."""
        deletions = [find_deletion(self.wiring, self.cluster, each, store=self.store) for each in targets]
        if not (first := min(filter(None, deletions), key=lambda each: each.first_revision, default=None)):
            return None
        origin = f"This is the last revision before the deletion began, at {format_utc_time(first.began_at)}."
        if not first.is_exact:
            origin += " The deletion may have begun earlier. If objects are missing, add --at TIME."
        return self._resolve_source(self.cluster, MomentChoice(revision=first.revision_before), origin)

    def _resolve_source(self, snapshot: str, wanted: MomentChoice | None, *origin: str) -> Source:
        """Find a backup or a moment. Warnings about it go into the plan, where the approver reads them too."""
        sentences = list(origin)
        manifest, moment = find_snapshot_at(self.wiring, snapshot, wanted, self.store, warn=sentences.append)
        return Source(manifest, moment, " ".join(sentences))

    def _iterate_backups(self, targets: tuple[DeletionTarget, ...], log_note: str) -> Iterator[Source]:
        index, is_found = read_backup_index(self.wiring, self.cluster, self.store), False
        discounted = find_discount_reasons(self.wiring, self.cluster, index)
        for manifest in reversed(index.manifests):
            if manifest.counts and manifest.id not in discounted and self._has_targets(manifest, targets):
                is_found, taken = True, format_utc_time(manifest.created_at.timestamp())
                origin = f"This is the newest backup that has the objects. Changes after {taken} do not come back."
                yield Source(manifest, origin=f"{log_note} {origin}")
        if not is_found:  # its API server knows more names of kinds, and names what is similar
            latest = f"{self.cluster}/{LATEST}"
            newest = find_snapshot(self.wiring, latest, self.store, warn=self.progress.show_note)
            yield Source(newest, origin=f"{log_note} This is the newest backup.")

    def _has_targets(self, manifest: Manifest, targets: tuple[DeletionTarget, ...]) -> bool:
        wiring, tick = self.wiring, self.progress.report_activity
        tick(f"reading the names in {manifest.id}")
        store = wiring.stores.at(wiring.settings.get_store(self.cluster, self.store))
        identities = wiring.settings.get_cluster(self.cluster).backup.identities
        chunks = read_snapshot(store, wiring.cipher, manifest, identities)
        try:
            with open_fold(
                chunks, lambda: iter(()), manifest.revision, directory=wiring.fold_directory, tick=tick
            ) as fold:
                return has_targets(fold.list_keys(), targets)
        except Corrupt as error:
            self.progress.show_note(f"{manifest.id} is damaged, and is skipped: {error}")
            return False
