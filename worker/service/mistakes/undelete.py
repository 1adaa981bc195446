"""Plan an undelete from the best state that the search finds."""

import time
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import chain

from activities.drill.sandbox_session import SESSION_TITLES
from activities.undelete.exact_planner import ExactPlanner
from activities.undelete.handover import FormerContent
from quorate.continuous.moment_choice import MomentChoice
from quorate.continuous.object_keys import decode_key
from quorate.engine.exposed_secrets import name_sudo_consent
from quorate.engine.operation import OperationRequest
from quorate.engine.options import UndeleteOptions
from quorate.engine.plan import Plan
from quorate.engine.undeletion import UndeleteChoice
from quorate.errors import BadInput
from quorate.kubernetes.recreation import Recreation
from quorate.restore.untried_distributions import add_untried_gate
from quorate.runbooks.prove import build_reading_request
from quorate.runbooks.undelete import RIGHTS_RULE, RUNBOOK, check_choice, get_choice
from quorate.undelete.comparison import index_objects
from quorate.undelete.targets import was_terminating
from worker.inventory_file import Settings
from worker.runtime.wiring import Wiring
from worker.service.backups.progress import Progress
from worker.service.changes import read_deletion
from worker.service.mistakes.undelete_sources import Source, SourceSearch
from worker.service.operations.requests import build_request
from worker.service.requester import Requester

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
