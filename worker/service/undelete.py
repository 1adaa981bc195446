"""Find the last state before a deletion, and plan the undelete from it."""

import math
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
from quorate.continuous.deletions import Deletion, DeletionTarget
from quorate.continuous.log_index import LogIndex
from quorate.continuous.moment_choice import MomentChoice
from quorate.engine.operation import OperationRequest
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Plan
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput, Corrupt
from quorate.kubernetes.recreation import Recreation
from quorate.restore.untried_distributions import add_untried_gate
from quorate.runbooks.prove import build_reading_request
from quorate.runbooks.undelete import RUNBOOK, check_choice, get_choice
from quorate.text.times import format_utc_time
from quorate.undelete.targets import has_targets, is_any_created, list_targets, select_deletions, was_terminating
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
    recreated: tuple[DeletionTarget, ...] = ()  # if the cluster lacks one of these now, this state is outdated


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
    while True:
        request = use_source(request, source)
        recreation = read_objects(wiring, request, progress)
        if was_terminating(recreation) and (earlier := next(sources, None)):
            source = earlier
            continue
        with progress.track_step("compare"):
            plan = activities.compare(request, source.manifest, recreation)
        assert plan.chosen.undeletion
        if not is_any_created(source.recreated, plan.chosen.undeletion.creates):
            break
        source = next(sources)
    plan = add_untried_gate(plan, request, wiring.list_tried_distributions)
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
        """Yield the state that a person names; else the states that have the targets, the best one first."""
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
        index = self.wiring.open_change_log(self.cluster, self.store).read_index()
        deletions: dict[DeletionTarget, Deletion] = {}
        try:
            found = {each: find_deletion(self.wiring, self.cluster, each, store=self.store) for each in targets}
            deletions = select_deletions(found)
            for source in self._iterate_from_deletions(index, targets, deletions) if deletions else ():
                yield replace(source, origin=" ".join((source.origin, *hints))) if choice.selectors else source
        except (BadInput, Corrupt) as error:
            log_note = f"The moment before the deletion cannot be used: {error}."
        # A namespace may have lost only objects. Then the end of the log lacks them, and a backup may have them.
        with_log_end = not deletions and any(each.name for each in targets)
        is_found = False
        for source in self._iterate_states(index, targets, log_note, with_log_end=with_log_end):
            is_found = True
            yield source
        if not is_found:  # its API server knows more names of kinds, and names what is similar
            latest = f"{self.cluster}/{LATEST}"
            newest = find_snapshot(self.wiring, latest, self.store, warn=self.progress.show_note)
            yield Source(newest, origin=f"{log_note} This is the newest backup.")

    def _list_revision_hints(self, choice: UndeleteChoice, targets: tuple[DeletionTarget, ...]) -> Iterator[str]:
        """Say how to find objects that were deleted without their namespace. The search does not look for them."""
        has_log = self.wiring.settings.get_cluster(self.cluster).backup.continuous
        if has_log and targets == (DeletionTarget(choice.namespace),):
            changes = advise("changes", self.cluster, "--namespace", choice.namespace)
            yield f"If objects were deleted without their namespace, `{changes}` prints the command for them."

    def _iterate_from_deletions(
        self, index: LogIndex, targets: tuple[DeletionTarget, ...], deletions: dict[DeletionTarget, Deletion]
    ) -> Iterator[Source]:
        """Yield the state before the first deletion began, and before it each newer state that has the targets.

        An interrupted undelete has created its targets again too. So while the cluster has them, and the log has
        no gap, the deletion is still the last one, and the same command creates the rest.
        """
        first = min(deletions.values(), key=lambda each: each.first_revision)
        recreated = tuple(target for target, each in deletions.items() if each.recreated_at)
        gap = index.find_gap_after(first.began_at)
        began = format_utc_time(first.began_at)
        origin = [f"This is the last revision before the deletion began, at {began}."]
        if not first.is_exact:
            origin.append("The deletion may have begun earlier. If objects are missing, add --at TIME.")
        if recreated:
            again = format_utc_time(max(each.recreated_at for each in deletions.values()))
            origin.append(
                f"warning: what was deleted then was created again at {again}, and this state lacks all later "
                "changes. For a later state, add --at TIME."
            )
        elif gap:
            origin.append(f"warning: later changes of the objects are unknown, because {gap.describe()}.")
        before = MomentChoice(revision=first.revision_before)
        if recreated and not gap:
            yield replace(self._resolve_source(self.cluster, before, *origin), recreated=recreated)
        if recreated or gap or first.is_finished:
            last_chain = index.chains[-1]
            known_until = gap.since if gap else last_chain.estimate_time(last_chain.last_revision)
            note = (
                f"The objects existed again after their deletion at {began}, and the change log has no later "
                f"deletion. For the state before that deletion, add --revision {first.revision_before}."
            )
            after = first.began_at if recreated else known_until
            yield from self._iterate_states(index, targets, note, after=after, with_log_end=True)
        yield self._resolve_source(self.cluster, before, *origin)

    def _resolve_source(self, snapshot: str, wanted: MomentChoice | None, *origin: str) -> Source:
        """Find a backup or a moment. Warnings about it go into the plan, where the approver reads them too."""
        sentences = list(origin)
        manifest, moment = find_snapshot_at(self.wiring, snapshot, wanted, self.store, warn=sentences.append)
        return Source(manifest, moment, " ".join(sentences))

    def _iterate_states(
        self,
        index: LogIndex,
        targets: tuple[DeletionTarget, ...],
        log_note: str,
        *,
        after: float = -math.inf,
        with_log_end: bool,
    ) -> Iterator[Source]:
        """Yield the backups and the last moments before gaps that have the targets, from the newest on."""
        backup_index = read_backup_index(self.wiring, self.cluster, self.store)
        discounted = find_discount_reasons(self.wiring, self.cluster, backup_index)
        backups = [each for each in backup_index.manifests if each.counts and each.id not in discounted]
        ends = {
            each.backups[-1].id: each
            for each in index.list_ranges(backups)
            if each.last > each.backups[-1].revision and (with_log_end or index.find_gap_after(each.until))
        }
        for backup in reversed(backups):
            if (end := ends.get(backup.id)) and end.until > after:
                origin = (
                    "This is the newest state that has the objects: the last moment before the change log ends or "
                    f"has a gap. Changes after {format_utc_time(end.until)} do not come back."
                )
                try:
                    source = self._resolve_source(backup.id, MomentChoice(revision=end.last), log_note, origin)
                except (BadInput, Corrupt) as error:
                    log_note += f" Revision {end.last} cannot be used: {error}."
                else:
                    if self._has_targets(backup, source.moment, targets):
                        yield source
            taken_at = backup.created_at.timestamp()
            if taken_at > after and self._has_targets(backup, None, targets):
                taken = format_utc_time(taken_at)
                origin = f"This is the newest backup that has the objects. Changes after {taken} do not come back."
                yield Source(backup, origin=f"{log_note} {origin}")

    def _has_targets(self, manifest: Manifest, moment: Moment | None, targets: tuple[DeletionTarget, ...]) -> bool:
        wiring, tick = self.wiring, self.progress.report_activity
        state = f"revision {moment.revision}" if moment else manifest.id
        tick(f"reading the names in {state}")
        store = wiring.stores.at(wiring.settings.get_store(self.cluster, self.store))
        identities = wiring.settings.get_cluster(self.cluster).backup.identities
        chunks = read_snapshot(store, wiring.cipher, manifest, identities)
        log = wiring.open_change_log(self.cluster, self.store)
        reader = log.build_reader(moment, manifest.revision) if moment else lambda: iter(())
        revision = (moment or manifest).revision
        try:
            with open_fold(chunks, reader, revision, directory=wiring.fold_directory, tick=tick) as fold:
                return has_targets(fold.list_keys(), targets)
        except Corrupt as error:
            self.progress.show_note(f"{state} is damaged, and is skipped: {error}")
            return False
