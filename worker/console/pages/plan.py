"""The plan of a command that another page offers. It ends with that command, and a browser cannot start it."""

import time
from dataclasses import dataclass

from starlette.responses import Response

from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.control_characters import show_on_one_line
from quorate.common.errors import BadInput, NoAnswer, QuorateError
from worker.console.errors import classify_error
from worker.console.operation_view import (
    PhaseRow,
    PlanView,
    StepRow,
    build_plan_view,
    build_recorded_progress,
    format_operation_title,
    list_phase_rows,
    list_step_rows,
)
from worker.console.pages.backups import read_chosen_burst
from worker.console.request import ConsoleRequest
from worker.console.routes import Page, link_plan
from worker.service.console.plan_preview import (
    GATE_FLAGS,
    PlanCommand,
    PlanPreview,
    find_plan_command,
    parse_plan_command,
    preview_plan,
)
from worker.service.operations.plans import choose_next_command
from worker.service.operations.sandbox_advice import ON_MEMBER, needs_member

PLAN_WAIT_S, PLAN_AGE_S = 5.0, 10.0
PLAN_THREADS = "plans"  # all clusters share this one group of reads, and nothing waits in a queue


@dataclass(frozen=True, slots=True)
class PlanPageView:
    plan: PlanView
    steps: list[StepRow]
    phases: list[PhaseRow]
    advice: Advice  # the complete command, or what to do about a gate that cannot be overridden


@dataclass(frozen=True, slots=True)
class PlanFailure:
    """The reason why there is no plan. An exception would keep the planner's variables, and so etcd's values."""

    status: int
    message: str
    advice: Advice


async def show_plan(request: ConsoleRequest) -> Response:
    command = await read_command(request)
    reason = request.query.get("reason", "").strip() or command.get_value("--reason")
    if any(show_on_one_line(each) != each for each in (reason, *command.words)):
        raise BadInput("a command and its reason have no line breaks or control characters")
    answer = await read_preview(request, command.without_options(*GATE_FLAGS))
    preview = answer if isinstance(answer, PlanPreview) else None
    response = request.render(
        "plan.html",
        of="",
        title=format_operation_title(command.runbook, command.cluster),
        command=command,
        reason=reason,
        preview=preview,
        view=build_plan_page_view(preview, reason) if preview else None,
        failure=answer if isinstance(answer, PlanFailure) else None,
        running=request.fleet.running_by_cluster.get(command.cluster),
        exact_way=advise_exact_way(command),
        link_plan=link_plan,
    )
    if isinstance(answer, NoAnswer):
        response.headers["Refresh"] = f"1; url={request.build_link()}"  # with its #fragment, a browser only scrolls
    elif isinstance(answer, PlanFailure):
        response.status_code = answer.status
    return response


async def read_command(request: ConsoleRequest) -> PlanCommand:
    """Read the command from the address. A revert of many objects does not fit there, so its burst names it."""
    if request.query.get("burst"):
        burst = await read_chosen_burst(request)
        if (command := find_plan_command(burst.undo) if burst else None) is None:
            raise BadInput("the searched part of the change log has no such burst that can be undone")
    else:
        command = parse_plan_command(request.path["cluster"], request.query.get("command") or "restore")
    if needs_member(command.advice, lambda: request.settings.inventory):
        return command.with_option(ON_MEMBER, ON_MEMBER)
    nodes = request.query.getlist("without") if command.abilities.restores_cluster else []
    if evidence := request.query.get("evidence", "").strip():
        return command.with_option("--powered-off", *(f"{node}={evidence}" for node in nodes))
    return command.with_option("--without", *nodes)


async def read_preview(request: ConsoleRequest, command: PlanCommand) -> PlanPreview | PlanFailure | NoAnswer:
    wiring, person = request.wiring, request.person.name

    def make_preview() -> PlanPreview | PlanFailure:
        try:
            return preview_plan(wiring, command, person)
        except QuorateError as error:
            return PlanFailure(classify_error(error)[0], str(error), error.advice)

    return await request.backend.store_reads.read_value(
        PLAN_THREADS, (command, person), make_preview, max_age_s=PLAN_AGE_S, deadline=time.monotonic() + PLAN_WAIT_S
    )


def build_plan_page_view(preview: PlanPreview, reason: str) -> PlanPageView:
    """With an empty reason the command refuses to override a gate, so a person has to decide that."""
    plan, advice = preview.plan, preview.command.advice
    if plan.refusals:
        advice = choose_next_command(plan, advice).advice
    elif plan.chosen.overrides or reason:
        advice = advice.with_arguments("--reason", reason)
    steps = list_step_rows(plan, build_recorded_progress(plan))
    return PlanPageView(build_plan_view(plan, preview.made_at), steps, list_phase_rows(plan, steps), advice)


def advise_exact_way(command: PlanCommand) -> Advice:
    """Advise the same undelete in the way that needs no sandbox."""
    if not command.abilities.restores_deleted or command.list_values("--exact", "--prefix"):
        return NO_ADVICE
    return command.without_options(ON_MEMBER).advice.with_arguments("--exact")


ROUTES = (Page("/clusters/{cluster}/plan", show_plan),)
