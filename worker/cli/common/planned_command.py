"""The common course of commands that change nodes: show the plan, ask for confirmation, start, wait.

Commands import this module when they run, because `--help` does not need the services.
"""

import asyncio
from collections.abc import Callable, Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import typer

from quorate.common.actor_names import NAME_PLACEHOLDER
from quorate.common.advice import advise
from quorate.engine.approval import check_requester_name
from quorate.engine.operation import OperationRequest
from quorate.engine.options import NO_OPTIONS, Options
from quorate.engine.plan import Plan
from quorate.runbooks.row import RunbookResult
from quorate.runbooks.table import get_runbook
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.follow import OperationFollower, print_result, replace_inspection
from worker.cli.common.operation_options import (
    SOURCE_PARAMETERS,
    SharedOptions,
    advise_real_command,
    end_dry_run,
    is_source_named,
)
from worker.cli.common.output import print_json, print_text, print_warning
from worker.cli.common.questions import ask_about_other_users, ask_for_name, check_confirmation
from worker.cli.common.sudo_consent import plan_with_consent
from worker.cli.views.plan import render_plan
from worker.cli.views.terminal import format_next
from worker.inventory_file import Settings
from worker.runtime.daemon_status import may_start_daemon
from worker.service.answer import ErrorAnswer
from worker.service.daemon.start import ensure_daemon
from worker.service.exit_codes import REFUSED_EXIT
from worker.service.inputs import parse_duration_option
from worker.service.json.plans import GateAnswer, build_dry_run_plan
from worker.service.json.results import ChangeAnswer
from worker.service.operations.plan_and_run import (
    PlannedRequest,
    Planner,
    check_daemon_runs,
    plan_operation,
    run_planned_operation,
)
from worker.service.operations.plans import (
    choose_next_command,
    choose_source_options,
    describe_gates,
    use_other_store,
)
from worker.service.operations.requests import build_request

if TYPE_CHECKING:
    from worker.runtime.wiring import Wiring


def run_planned_command(
    ctx: typer.Context,
    name: str,
    cluster: str,
    shared: SharedOptions,
    read_options: Callable[[], Options] = lambda: NO_OPTIONS,
    *,
    store: str = "",
    before_start: Callable[[PlannedRequest], PlannedRequest] = lambda planned: planned,
) -> int:
    """Run the command of the runbook `name`, from the plan to the exit code.

    `read_options` returns the runbook's own options. It is called here, so that its errors have all JSON fields.
    `before_start` does what the command itself has to do after the confirmation, such as storing a snapshot file.
    """
    cli, runbook = get_cli_context(ctx, shared.output), get_runbook(name)
    with cli.open_answer(ChangeAnswer, runbook=name, after_refusal=advise("page", name)) as answer:
        planner = build_planner(cli)
        request = build_request(planner.settings, name, cluster, shared.requester, read_options(), store=store)
        if not shared.dry_run:
            check_requester(cli, request)
            check_confirmation(cli, name, cluster, shared.confirm)
            # Only the hashes show which member differs. Other operations compare the members once they are confirmed.
            request = replace(request, may_scan=runbook.replaces_member)
        starts_at_once = bool(shared.confirm) and not shared.dry_run
        planned = plan_with_consent(
            cli,
            shared,
            request,
            lambda asked: asyncio.run(plan_operation(planner, name, asked, starts_at_once=starts_at_once)),
        )
        plan = planned.plan
        answer.update(**select_planned_fields(plan, runbook.json_fields))
        if plan.refusals:
            return print_refusal(cli, answer, use_other_store(plan, store))
        cli.show_text(lambda: render_plan(plan, cli.style))
        if shared.dry_run:
            return end_planned_dry_run(cli, answer, plan)
        starts_daemon = runbook.restores_cluster and not planned.has_daemon and may_start_daemon(planner.settings)
        check_daemon_runs(planner.settings, has_daemon=planned.has_daemon or starts_daemon)
        if not shared.confirm:
            ask_for_name(cli, runbook.question or name.capitalize(), cluster)
        planned = before_start(planned)
        if starts_daemon:
            start_missing_daemon(cli, planner.settings)
        result = follow_planned_operation(cli, planner.settings, planned, shared)
    return print_result(result, cli)


def select_planned_fields(plan: Plan, promised: Collection[str]) -> dict[str, Any]:
    """Return those of the promised fields of a result that the plan already tells."""
    chosen = plan.chosen
    member = {"member": chosen.replaced.member} if chosen.replaced else {}
    fields = {"snapshot": chosen.snapshot.id, "revision": chosen.snapshot.revision, **member}
    return {name: value for name, value in fields.items() if name in promised}


def build_planner(cli: CliContext) -> Planner:
    settings = cli.open_settings()

    def build_wiring() -> Wiring:
        wiring = cli.build_wiring(begins_operation=True, settings=settings)
        wiring.hosts.shares_connections = True  # a plan moves little data, so one login to each node is enough
        return wiring

    return Planner(settings, build_wiring, cli.timeout_s, print_warning)


def check_requester(cli: CliContext, request: OperationRequest[Any]) -> None:
    """Refuse a shared account at once. The daemon would do so only after the person has read the plan."""
    if not request.incident:
        with_name = cli.rebuild_command("--as", NAME_PLACEHOLDER, without=("actor_option",))
        check_requester_name(request.actor, request.settings.approval, with_name)


def start_missing_daemon(cli: CliContext, settings: Settings) -> None:
    ask_about_other_users(settings)
    ensure_daemon(settings)
    print_warning(f"No daemon ran, so one was started. It stays until you run `{cli.format_advice(advise('down'))}`.")


def follow_planned_operation(
    cli: CliContext, settings: Settings, planned: PlannedRequest, shared: SharedOptions
) -> RunbookResult:
    """Start the confirmed operation, and show its progress until it ends."""
    follower = OperationFollower(cli, parse_duration_option(shared.wait_timeout))
    return follower.run_waiting_service(
        planned.request.operation, lambda waiting: run_planned_operation(settings, planned, waiting)
    )


def end_planned_dry_run(cli: CliContext, answer: ChangeAnswer, plan: Plan) -> int:
    """End a dry run. The next command of a restore names its source, as `plan restore` does."""
    advice = advise_real_command(cli)
    if plan.chosen.abilities.restores_cluster:
        assert cli.context
        source = choose_source_options(plan, is_source_named=is_source_named(cli.context))
        advice = advise_real_command(cli, *source, without=SOURCE_PARAMETERS)
    return end_dry_run(cli, answer, build_dry_run_plan(plan), advice=advice)


def print_refusal(cli: CliContext, answer: ChangeAnswer, plan: Plan) -> int:
    """Report that gates refuse; nothing was started."""
    next_command = choose_next_command(plan, cli.rebuild_command())
    if cli.is_json:
        next_line = next_command.format_line(cli.format_advice)
        answer.outcome, answer.refusals = "refused", [GateAnswer.build_from(gate) for gate in plan.refusals]
        answer.error = ErrorAnswer(kind="refused", message=describe_gates(plan.refusals), next=next_line)
        print_json(answer.to_json())
    else:
        next_command = replace(next_command, advice=replace_inspection(cli, next_command.advice))
        print_text(render_plan(plan, cli.style))
        print_warning(f"error: refused, nothing was changed: {', '.join(gate.id for gate in plan.refusals)}")
        print_warning(format_next(next_command.format_line(cli.format_advice)))
    return REFUSED_EXIT
