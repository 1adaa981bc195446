"""Make the plan of a command only to show it. Nothing is changed or recorded, and no sandbox starts."""

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, field, replace

from quorate.continuous.object_keys import name_key
from quorate.engine.operation import OperationRequest
from quorate.engine.plan import Plan
from quorate.engine.undeletion import Undeletion, Untouched
from quorate.restore.untried_distributions import add_untried_gate
from quorate.runbook import SOURCE_FLAGS
from quorate.runbooks import undelete
from quorate.undelete.targets import list_wanted_keys
from worker.runtime.wiring import Wiring
from worker.service.changes import read_deletion
from worker.service.console.plan_commands import (
    GATE_FLAGS,
    PlanCommand,
    read_node_options,
    read_revert_query,
    read_undelete_choice,
)
from worker.service.mistakes.revert import build_revert_request, prepare_revert
from worker.service.mistakes.undelete import build_undelete_request, plan_undelete, use_source
from worker.service.mistakes.undelete_sources import SourceSearch
from worker.service.operations.plan_and_run import make_plan
from worker.service.operations.plans import has_only_overridable_gates, use_other_store
from worker.service.operations.requests import build_request
from worker.service.requester import Requester

OVERRIDE_ROUNDS = 2  # an override can change the plan, so that a further gate refuses


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """A plan, which has names and never a value. Its command lacks only the person and their reason."""

    command: PlanCommand
    plan: Plan
    needs_sandbox: bool = False  # the plan then has only its source and its steps, and its digest means nothing
    deleted_names: tuple[str, ...] = ()  # by the change log, in place of the objects of such a plan
    made_at: float = field(default_factory=time.time)

    @property
    def changes_nothing(self) -> bool:
        undeletion, reversion = self.plan.chosen.undeletion, self.plan.chosen.reversion
        is_empty = (undeletion and undeletion.is_empty) or (reversion and not reversion.items)
        return bool(is_empty) and not (self.needs_sandbox or self.plan.refusals)


class SilentProgress:
    """A `Progress` that shows nothing."""

    def track_step(self, key: str) -> AbstractContextManager[None]:  # noqa: ARG002 - as in the protocol
        return nullcontext()

    def report_activity(self, text: str) -> None:
        pass

    def count_bytes(self, pieces: Iterator[bytes], verb: str) -> Iterator[bytes]:  # noqa: ARG002 - as in the protocol
        return pieces

    def show_note(self, note: str) -> None:
        pass


def preview_plan(wiring: Wiring, command: PlanCommand, person: str) -> PlanPreview:
    """Plan the command. If overrides would let it run, plan it again with them, because the digest covers them."""
    preview = run_planner(wiring, command.without_options(*GATE_FLAGS), person)
    for _ in range(OVERRIDE_ROUNDS):
        if preview.plan.refusals and has_only_overridable_gates(preview.plan):
            gate_ids = dict.fromkeys(gate.id for gate in preview.plan.refusals)
            preview = run_planner(wiring, preview.command.with_option("--override-gate", *gate_ids), person)
    return replace(preview, command=pin_source(preview.command, preview.plan), plan=replace(preview.plan, reason=""))


def pin_source(command: PlanCommand, plan: Plan) -> PlanCommand:
    """Name the source of a restore, because `latest` may be other data when the person runs the command."""
    if not command.abilities.restores_cluster or plan.refusals:
        return command
    words = plan.list_source_options()
    source = zip(words[::2], words[1::2], strict=True)
    return replace(command, options=(*source, *command.without_options(*SOURCE_FLAGS).options))


def run_planner(wiring: Wiring, command: PlanCommand, person: str) -> PlanPreview:
    settings, cluster, store = wiring.settings, command.cluster, command.get_value("--store")
    requester = Requester(person, command.list_values("--override-gate"), reason="the plan is only read")
    if command.abilities.restores_deleted:
        choice = read_undelete_choice(settings, command)
        request = build_undelete_request(settings, cluster, requester, choice, store=store)
        return (preview_exact_undelete if choice.is_exact else outline_undelete)(wiring, command, request)
    if command.abilities.restores_versions:
        query = read_revert_query(command)
        request = build_revert_request(settings, cluster, requester, query, store=store)
        return PlanPreview(command, prepare_revert(wiring, request, query).plan)
    options = read_node_options(settings, command)
    request = build_request(settings, command.runbook, cluster, requester, options, store=store)
    return PlanPreview(command, use_other_store(make_plan(wiring, command.runbook, request), store))


def preview_exact_undelete(wiring: Wiring, command: PlanCommand, request: OperationRequest) -> PlanPreview:
    """Plan it, and drop the records that the planner keeps for steps that will not run."""
    try:
        planned = plan_undelete(wiring, request, None, SilentProgress(), store=command.get_value("--store"))
        return PlanPreview(command, planned.plan)
    finally:
        wiring.exact_activities.kept_records.forget_operation(request)
        wiring.exact_activities.kept_nodes.forget_operation(request)
        wiring.prefix_activities.kept.forget_operation(request)


def outline_undelete(wiring: Wiring, command: PlanCommand, request: OperationRequest) -> PlanPreview:
    """Plan an undelete through the API as far as that is possible without reading its objects in the sandbox."""
    choice = undelete.get_choice(request)
    with closing(SourceSearch(wiring, command.cluster, command.get_value("--store"), SilentProgress())) as search:
        source = next(search.iterate_sources(choice, None))
    nothing = Undeletion(choice.namespace, (), source.moment, (), (), ())
    plan = undelete.plan_undelete(use_source(request, source), source.manifest, nothing, Untouched(), ())
    plan = add_untried_gate(plan, request, wiring.list_tried_distributions)
    burst = read_deletion(
        search.log, search.index, choice.deletion, lambda each: bool(list_wanted_keys(each, choice))
    )
    names = tuple(sorted(name_key(key, choice.namespace) for key in burst.keys))
    return PlanPreview(command, plan, needs_sandbox=True, deleted_names=names)
