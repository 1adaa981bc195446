"""Find the best state from which an undelete can take its objects, and plan the undelete."""

import math
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import chain, islice

from activities.continuous.change_log import ChangeLog
from activities.continuous.segments import KeptSegments
from activities.drill.sandbox_session import SESSION_TITLES
from activities.undelete.former_records import StateFolds
from activities.undelete.handover import FormerContent
from activities.undelete.planner import ExactPlanner
from quorate.backup.catalogue import LATEST, Manifest
from quorate.common.errors import BadInput, Corrupt
from quorate.common.times import format_utc_time
from quorate.continuous.bursts import Burst, describe_deletion, describe_earlier_targets
from quorate.continuous.changes import Moment
from quorate.continuous.log_index import LogIndex
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import NAMESPACES, decode_key, format_object_key
from quorate.drill.prove import build_reading_request
from quorate.engine.gates import name_sudo_consent
from quorate.engine.operation import OperationRequest
from quorate.engine.operation_records import get_type_adapter
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Plan
from quorate.engine.undeletion import FormerState, UndeleteChoice
from quorate.kubernetes.recreation import Recreation
from quorate.restore.distributions import add_untried_gate
from quorate.runbooks.row import Outcome
from quorate.undelete.comparison import index_objects
from quorate.undelete.runbook import RIGHTS_RULE, RUNBOOK, check_choice, get_choice
from quorate.undelete.selection import (
    choose_deletion,
    has_targets,
    list_deleted_keys,
    list_open_deletions,
    list_wanted_keys,
    was_terminating,
)
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.backup.lookup import find_discount_reasons, find_snapshot, find_snapshot_at, read_backup_index
from worker.service.backup.pull import Progress
from worker.service.changes import LEAD_S, iterate_search_spans, read_deletion, read_deletions
from worker.service.inputs import Requester
from worker.service.operations.requests import build_request
from worker.service.records.record_lookup import read_last_outcome

PLANNING_TITLES = {
    "find": "Find the last state before the deletion",
    **{key: title for key, title in SESSION_TITLES.items() if key != "remove"},
    "read": "Read the objects",
    "remove": SESSION_TITLES["remove"],
    "compare": "Compare them with the cluster",
}
EXACT_PLANNING_TITLES = {"find": PLANNING_TITLES["find"], "compare": "Compare its records with the cluster"}


@dataclass(frozen=True, slots=True)
class PlannedUndelete:
    """A plan, its objects, and the request that names their source, so that the daemon uses the same state."""

    request: OperationRequest
    plan: Plan
    recreation: Recreation = field(repr=False)
    content: FormerContent  # a daemon on this machine takes it, and so it need not read the backup again


def build_undelete_request(
    settings: Settings, cluster: str, requester: Requester, choice: UndeleteChoice, *, store: str = ""
) -> OperationRequest:
    """Build the request. BadInput if a name is invalid, or if the cluster has no API server or no sandbox."""
    request = build_request(
        settings,
        RUNBOOK.name,
        cluster,
        requester,
        UndeleteOptions(replace(choice, may_fence=choice.is_exact, asked_at=time.time())),
        store=store,
    )
    check_choice(choice, cluster, request.settings)
    if not choice.is_exact:
        build_reading_request(
            settings.inventory, cluster, request.operation, request.actor, on_member=choice.on_member
        )
    return request


def plan_undelete(
    wiring: Wiring, request: OperationRequest, wanted: MomentChoice | None, progress: Progress, *, store: str = ""
) -> PlannedUndelete:
    """Find the source, read its objects, and compare them with the cluster."""
    began = time.monotonic()
    with closing(SourceSearch(wiring, request.cluster, store, progress)) as search:
        planned = plan_from_best_source(search, request, wanted)
    request = planned.request
    plan = add_untried_gate(name_sudo_consent(planned.plan, request), request, wiring.list_tried_distributions)
    if any(gate.id == RIGHTS_RULE.id for gate in plan.refusals):
        plan = replace(plan, ways=wiring.exact_activities.planes.offer_admin_binding(request))
    choice = replace(get_choice(request), planning_s=round(time.monotonic() - began, 3))
    return replace(planned, request=replace(request, options=UndeleteOptions(choice)), plan=plan)


def plan_from_best_source(
    search: SourceSearch, request: OperationRequest, wanted: MomentChoice | None
) -> PlannedUndelete:
    choice = get_choice(request)
    with search.progress.track_step("find"):
        if not choice.prefix:
            search.wiring.undelete_activities.require_api_server(request)
        sources = search.iterate_sources(choice, wanted)
        first = next(sources)
    for source in chain((first,), sources):
        planned = plan_from_source(search, request, source)
        if not (was_terminating(planned.recreation) or is_outdated(source, planned.plan, planned.recreation)):
            break
    # The log may lack the owners of a deleted object. Only its former record shows that it went with a Pod.
    for revision in source.other_deletions:
        if not has_nothing_to_report(planned.plan):
            break
        other = next(search.iterate_sources(replace(choice, deletion=revision), None))
        planned = plan_from_source(search, request, other)
    return planned


def plan_from_source(search: SourceSearch, request: OperationRequest, source: Source) -> PlannedUndelete:
    wiring, request, progress = search.wiring, use_source(request, source), search.progress
    choice, tick = get_choice(request), progress.report_activity
    recreation = Recreation() if choice.is_exact else read_objects(wiring, request, progress)
    with progress.track_step("compare"):
        if choice.prefix:
            plan, records = wiring.prefix_activities.plan(request, tick, search.folds)
            return PlannedUndelete(request, plan, recreation, FormerContent(states=(records,)))
        if choice.is_exact:
            plan, deleted = ExactPlanner(wiring.exact_activities).plan(request, tick, search.folds)
            recreation, states = (deleted.recreation, deleted.states) if deleted else (recreation, ())
            return PlannedUndelete(request, plan, recreation, FormerContent(states=states))
        plan = wiring.undelete_activities.plan_from_objects(request, source.manifest, recreation)
        return PlannedUndelete(request, plan, recreation, FormerContent(recreation))


def has_nothing_to_report(plan: Plan) -> bool:
    undeletion = plan.chosen.undeletion
    return bool(undeletion and undeletion.is_empty and not (plan.refusals or plan.losses))


def is_outdated(source: Source, plan: Plan, recreation: Recreation) -> bool:
    """Tell whether the cluster lacks something that exists by the log. The log then lacks the last deletion."""
    undeletion, objects = plan.chosen.undeletion, index_objects(recreation)
    assert undeletion
    missing = (objects[name].key for name in undeletion.creates if not objects[name].is_default_account)
    return not {*undeletion.keys, *missing}.isdisjoint(map(decode_key, source.existing))


def list_source_options(planned: PlannedUndelete) -> tuple[str, ...]:
    """List the options that choose the same state again. No option names several deletions."""
    choice = get_choice(planned.request)
    if choice.moment is None:
        return "--snapshot", choice.snapshot
    if choice.states:
        return ("--deletion", str(choice.moment.revision + 1)) if len(choice.states) == 1 else ()
    return "--revision", str(choice.moment.revision)


def use_source(request: OperationRequest, source: Source) -> OperationRequest:
    choice = replace(
        get_choice(request),
        snapshot=source.manifest.id,
        moment=source.moment,
        origin=source.origin,
        states=source.states,
    )
    return replace(request, options=UndeleteOptions(choice))


def read_objects(wiring: Wiring, request: OperationRequest, progress: Progress) -> Recreation:
    session = wiring.open_sandbox_session(
        warn=progress.show_note, track_step=progress.track_step, tick=progress.report_activity
    )
    recreation = wiring.undelete_activities.deleted.read_in_session(session, request)
    if session.left:
        progress.show_note(session.left)
    return recreation


def find_deletion_scope(wiring: Wiring, cluster: str, store: str, revision: int) -> tuple[str, str]:
    """Return the namespace and the prefix of an entry of `quorate changes`. Both are "" without a namespace."""
    log = wiring.open_change_log(cluster, store)
    burst = read_deletion(log, log.read_index(), revision)
    if burst.place.prefix is not None and not burst.usable_prefix:
        message = f"the keys of the deletion {revision} have no prefix that an undelete may write"
        raise BadInput(message, next=burst.advise_undoing(cluster))
    return burst.place.namespace, burst.usable_prefix


# Find the state from which an undelete takes its objects, in the change log and the backups of one store.

OTHER_DELETIONS_SHOWN = 3
KEPT_LOG_BYTES = 64 << 20  # compressed; the fold needs most of what the search has read


@dataclass(frozen=True, slots=True)
class Source:
    """A state that has the objects. `origin` says why it is chosen."""

    manifest: Manifest
    moment: Moment | None = None
    origin: str = ""
    states: tuple[FormerState, ...] = ()  # as in `UndeleteChoice`
    existing: frozenset[bytes] = frozenset()  # by the log; if the cluster lacks one of these, this state is outdated
    other_deletions: tuple[int, ...] = ()  # the first revisions of the other candidates, the newest first


@dataclass(frozen=True)
class SourceSearch:
    """The search needs neither a sandbox nor the cluster."""

    wiring: Wiring
    cluster: str
    store: str
    progress: Progress

    @cached_property
    def folds(self) -> StateFolds:
        return StateFolds(self.log, self.wiring.fold_directory)

    @cached_property
    def log(self) -> ChangeLog:
        log = self.wiring.open_change_log(self.cluster, self.store)
        return replace(log, kept_segments=KeptSegments(KEPT_LOG_BYTES))

    @cached_property
    def index(self) -> LogIndex:
        return self.log.read_index()

    @cached_property
    def backups(self) -> tuple[Manifest, ...]:
        return self.log.read_backups()

    def close(self) -> None:
        """Remove the copy of the backup that was read last."""
        self.folds.close()

    def iterate_sources(self, choice: UndeleteChoice, wanted: MomentChoice | None) -> Iterator[Source]:
        """Yield the state that a person names; else the states that have the targets, the best one first."""
        if wanted or choice.snapshot:
            snapshot = choice.snapshot if choice.snapshot not in {"", LATEST} else f"{self.cluster}/{LATEST}"
            if snapshot.partition("/")[0] != self.cluster:
                raise BadInput(f"{snapshot!r} is not the id of a backup of {self.cluster}")
            yield self._resolve_source(snapshot, wanted)
        elif choice.deletion:
            burst = read_deletion(
                self.log, self.index, choice.deletion, lambda each: bool(list_wanted_keys(each, choice))
            )
            yield self._resolve_deletions({burst: choice.selectors})
        else:
            yield from self._search_sources(choice)

    def _search_sources(self, choice: UndeleteChoice) -> Iterator[Source]:
        log_note = "No change log has the deletion."
        try:
            bursts, chosen = self._find_deletions(choice)
            yield from self._iterate_interrupted(choice, bursts, max((each.began_at for each in chosen), default=0.0))
            if chosen:
                yield from self._iterate_from_deletions(choice, bursts, chosen)
                log_note = "The change log does not have the last deletion."
        except (BadInput, Corrupt) as error:
            log_note = f"The moment before the deletion cannot be used: {error}."
        is_found = False
        for source in self._iterate_states(partial(has_targets, choice=choice), log_note):
            is_found = True
            yield source
        if not is_found:  # reading it names what is similar
            yield from islice(self._iterate_states(lambda _keys: True, log_note), 1)
            newest = find_snapshot(self.wiring, f"{self.cluster}/{LATEST}", self.store, warn=self.progress.show_note)
            yield Source(newest, origin=f"{log_note} This is the newest backup.")

    def _find_deletions(self, choice: UndeleteChoice) -> tuple[list[Burst], dict[Burst, tuple[str, ...]]]:
        """Return the deletions that were read, and the chosen ones with their selectors, the newest first."""
        bursts, found = list[Burst](), dict[str, Burst | None]()
        for since in iterate_search_spans(self.index):
            bursts = read_deletions(self.log, self.index, since)
            found = {each: choose_deletion(bursts, choice, each) for each in choice.selectors or ("",)}
            if all(each and each.is_exact and each.began_at > since + LEAD_S for each in found.values()):
                break
        chosen = [each for each in reversed(bursts) if each in found.values()]
        return bursts, {
            burst: tuple(each for each in choice.selectors if (found[each] or chosen[-1]) is burst)
            for burst in chosen
        }

    def _iterate_interrupted(
        self, choice: UndeleteChoice, bursts: Sequence[Burst], deleted_at: float
    ) -> Iterator[Source]:
        """Yield the state of the last undelete of the same objects, if it stopped after their last deletion."""
        for path in sorted(self.wiring.settings.operations.glob("undelete-*/plan.json"), reverse=True):
            try:
                chosen, ended_at = (
                    get_type_adapter(Plan).validate_json(path.read_bytes()).chosen,
                    path.parent.stat().st_mtime,
                )
            except OSError, ValueError:
                continue
            last, outcome = chosen.undeletion, read_last_outcome(path.parent) or {}
            scope = last and (chosen.cluster, last.namespace, last.selectors, last.prefix)
            if (
                not last
                or scope != (self.cluster, choice.namespace, choice.selectors, choice.prefix)
                or outcome.get("outcome") == Outcome.REFUSED
            ):
                continue
            is_interrupted = outcome.get("outcome", Outcome.HELD) in {Outcome.HELD, Outcome.UNDONE} or outcome.get(
                "undeleted", {}
            ).get("failed")
            if is_interrupted and ended_at > deleted_at and not last.later_revisions:
                revision = last.moment.revision if last.moment else 0
                if burst := next((each for each in bursts if each.revision_before == revision), None):
                    source = self._resolve_deletions({burst: choice.selectors})
                else:
                    source = self._resolve_source(
                        chosen.snapshot.id, MomentChoice(revision=revision) if revision else None
                    )
                yield replace(
                    source, origin=f"{path.parent.name} did not finish, and this is its state.\n{source.origin}"
                )
            return

    def _iterate_from_deletions(
        self, choice: UndeleteChoice, bursts: Sequence[Burst], chosen: dict[Burst, tuple[str, ...]]
    ) -> Iterator[Source]:
        """Yield the state before the deletions. After a gap, newer states with the objects come first."""
        newest, notes = next(iter(chosen)), list[str]()
        if gap := self.index.find_gap_after(newest.began_at):
            keys = {key for each in chosen[newest] or ("",) for key in list_wanted_keys(newest, choice, each)}
            note = (
                f"The objects existed again after their deletion at {format_utc_time(newest.began_at)}. "
                f"For the state before that deletion, add --deletion {newest.first_revision}."
            )
            yield from self._iterate_states(lambda found: not keys.isdisjoint(found), note, after=newest.ended_at)
            notes.append(f"warning: later changes of the objects are unknown, because {gap.describe()}.")
        others = dict.fromkeys(
            burst
            for each in choice.selectors or ("",)
            for burst in list_open_deletions(bursts, choice, each)
            if burst not in chosen
        )
        notes += (
            f"warning: another deletion stays ({describe_deletion(each)}, at {format_utc_time(each.began_at)}). "
            f"To undo that one, add --deletion {each.first_revision}."
            for each in list(others)[:OTHER_DELETIONS_SHOWN]
        )
        if (rest := len(others) - OTHER_DELETIONS_SHOWN) > 0:
            notes.append(f"warning: earlier deletions that stay too: {rest}. `quorate changes` lists them.")
        last_deletions = {key: burst for burst in bursts for key in burst.targets}
        recreated = frozenset(key for burst in chosen for key in burst.recreated if last_deletions.get(key) is burst)
        home = format_object_key(NAMESPACES, "", choice.namespace)
        is_home_deleted = home in last_deletions and home not in last_deletions[home].recreated
        if not is_home_deleted and not any("/" in each for each in choice.selectors):
            recreated |= {home}
        revisions = () if choice.selectors else tuple(each.first_revision for each in others)
        yield replace(self._resolve_deletions(chosen, *notes), existing=recreated, other_deletions=revisions)

    def _resolve_deletions(self, chosen: dict[Burst, tuple[str, ...]], *notes: str) -> Source:
        states, origin = list[FormerState](), list[str]()
        for burst, selectors in chosen.items():
            found = self.log.resolve_moment(
                MomentChoice(revision=burst.revision_before), self.backups, index=self.index
            )
            claims = tuple((decode_key(key), revision) for key, revision in burst.replaced_claims.items())
            states.append(FormerState(found.manifest.id, found.moment, selectors, list_deleted_keys(burst), claims))
            subject = f"{', '.join(selectors)}: revision {burst.revision_before}" if len(chosen) > 1 else "This"
            origin.append(
                f"{subject} is the last revision before the deletion began, at {format_utc_time(burst.began_at)}."
            )
            origin += (f"warning: {each}" for each in found.notes)
            origin += () if selectors else describe_earlier_targets(burst)
            if not burst.is_exact:
                origin.append("The deletion may have begun earlier. If objects are missing, add --at TIME.")
        return Source(found.manifest, found.moment, "\n".join((*origin, *notes)), tuple(states))

    def _resolve_source(self, snapshot: str, wanted: MomentChoice | None, *origin: str) -> Source:
        """Find a backup or a moment. Warnings about it go into the plan, where the approver reads them too."""
        sentences = list(origin)
        manifest, moment = find_snapshot_at(self.wiring, snapshot, wanted, self.store, warn=sentences.append)
        return Source(manifest, moment, "\n".join(sentences))

    def _iterate_states(
        self, fits: Callable[[Iterable[bytes]], bool], log_note: str, *, after: float = -math.inf
    ) -> Iterator[Source]:
        """Yield the backups and the last moments of the log whose keys fit, from the newest on."""
        backup_index = read_backup_index(self.wiring, self.cluster, self.store)
        discounted = find_discount_reasons(self.wiring, self.cluster, backup_index)
        backups = [each for each in backup_index.manifests if each.counts and each.id not in discounted]
        ends = [
            each
            for each in self.index.list_ranges(backups)
            if each.last > each.backups[-1].revision and each.until > after
        ]
        for backup in reversed(backups):
            for end in (each for each in reversed(ends) if each.backups[-1].id == backup.id):
                origin = (
                    "This is the newest state that has the objects: the last moment before the change log ends or "
                    f"has a gap. Changes after {format_utc_time(end.until)} do not come back."
                )
                try:
                    source = self._resolve_source(backup.id, MomentChoice(revision=end.last), log_note, origin)
                except (BadInput, Corrupt) as error:
                    log_note += f" Revision {end.last} cannot be used: {error}."
                else:
                    if self._has_fitting_keys(backup, source.moment, fits):
                        yield source
            taken_at = backup.created_at.timestamp()
            if taken_at > after and self._has_fitting_keys(backup, None, fits):
                taken = format_utc_time(taken_at)
                origin = f"This is the newest backup that has the objects. Changes after {taken} do not come back."
                yield Source(backup, origin=f"{log_note}\n{origin}")

    def _has_fitting_keys(
        self, manifest: Manifest, moment: Moment | None, fits: Callable[[Iterable[bytes]], bool]
    ) -> bool:
        state, tick = f"revision {moment.revision}" if moment else manifest.id, self.progress.report_activity
        tick(f"reading the names in {state}")
        try:
            with self.folds.open_fold(manifest, moment, tick) as fold:
                return fits(fold.list_keys())
        except Corrupt as error:
            self.progress.show_note(f"{state} is damaged, and is skipped: {error}")
            return False
