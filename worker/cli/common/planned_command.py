"""The common course of commands that change nodes: show the plan, ask for confirmation, start, wait."""

import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput, Busy, Detached, NotApproved, QuorateError
from quorate.runbooks import get_runbook
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.dry_run import end_dry_run, format_real_command
from worker.cli.common.follow import OperationFollower
from worker.cli.common.output import OutputForm, print_json, print_text, print_warning
from worker.cli.plan import (
    SOURCE_PARAMETERS,
    choose_next_command,
    gate_json,
    list_source_options,
    plan_json,
    use_other_store,
)
from worker.cli.views.plan import render_plan
from worker.cli.views.results import print_result
from worker.service.changed_members import complete_member_change
from worker.service.exit_codes import REFUSED_EXIT
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option
from worker.service.server_query import ask_server_or_none

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from quorate.engine.operation import OperationRequest
    from quorate.engine.plan import Plan
    from quorate.engine.runbook import Runbook
    from worker.inventory_file import Settings
    from worker.runtime.wiring import Wiring

ConfirmOption = Annotated[
    str,
    typer.Option(
        "--confirm",
        metavar="CLUSTER",
        help="Confirm the plan by repeating the name of the cluster. Quorate then asks no question.",
    ),
]
BreakGlassOption = Annotated[
    bool,
    typer.Option(
        "--break-glass",
        help="Do not wait for the approval of a second person. You also need --incident and --reason.",
    ),
]
IncidentOption = Annotated[
    str, typer.Option("--incident", metavar="ID", help="Record this incident id as the reason for --break-glass.")
]


def run_planned_command(
    ctx: typer.Context,
    name: str,
    cluster: str,
    *,
    confirm: str,
    dry_run: bool,
    wait_timeout: str,
    output: OutputForm,
    request: "Callable[[Settings], OperationRequest]",
    after_refusal: "Callable[[Plan, CliContext], str]",
    store: str = "",
) -> int:
    """Run the command of a runbook that changes nodes, from the plan to the exit code.

    `after_refusal` names the next command if a gate refuses. `store` is the store that was named, for the commands in
    the plan.
    """
    here, runbook = cli_context(ctx), get_runbook(name)
    with json_errors(here, output, runbook.empty_result(), after_refusal=f"quorate page {name}") as fields:
        wiring = here.wiring(begins_operation=True)
        asked = request(wiring.settings)
        if not dry_run:
            check_confirmation(here, name, cluster, confirm)
        plan, daemon = make_plan(wiring, runbook, asked)
        fields |= {field: value for field, value in list_planned_fields(plan) if field in fields}
        if plan.refusals:
            plan = use_other_store(plan, store)
            return print_refusal(here, output, fields, plan, choose_next_command(plan, here, after_refusal))
        if output is OutputForm.TABLE:
            print_text(render_plan(plan, here))
        if dry_run:
            return end_planned_dry_run(here, output, fields, plan)
        if not daemon:
            from worker.runtime.operations_client import build_no_daemon_error

            raise build_no_daemon_error(wiring.settings)
        if not confirm:
            ask_for_name(runbook.question or name.capitalize(), cluster, fields)
        waiting = OperationFollower(here, output, parse_duration_option(wait_timeout), fields)
        result = waiting.begin(wiring.settings, name, approve_shown_plan(asked, plan, here.timeout_s))
    return print_result(complete_member_change(result, plan, here), here, output)


def end_planned_dry_run(here: CliContext, output: OutputForm, fields: dict[str, Any], plan: "Plan") -> int:
    """End a dry run. The next command of a restore names the source that was shown, as `plan restore` does."""
    following = ""
    if plan.chosen.runbook == "restore":
        following = format_real_command(here, *list_source_options(plan), without=SOURCE_PARAMETERS)
    more = {"changes": list(plan.changes), "quorum": list(plan.quorum), "afterwards": list(plan.afterwards)}
    return end_dry_run(here, output, fields, plan_json(plan, here) | more, following=following)


def check_confirmation(here: CliContext, verb: str, cluster: str, confirm: str) -> None:
    """Check before any node is asked that a confirmation is possible: without a terminal there is no prompt."""
    check_confirmed_name(cluster, confirm)
    if not confirm and not sys.stdin.isatty():
        raise BadInput(
            f"`quorate {verb}` has to be confirmed, but there is no terminal to ask on: add --confirm {cluster}",
            next=here.typed("--confirm", cluster, without=("confirm",)),
        )


def make_plan(wiring: "Wiring", runbook: "Runbook", request: "OperationRequest") -> "tuple[Plan, bool]":
    """Make the plan, and ask the server meanwhile whether a daemon is free.

    Busy if an operation runs on the cluster. It is the reason even if the plan failed too.
    """
    planning = wiring.planning  # it loads Temporal's library, and two threads that do so can wait for each other
    with ThreadPoolExecutor(1) as pool:
        asking = pool.submit(has_free_daemon, wiring.settings, request.cluster)
        try:
            plan = planning.plan(runbook, request)
        except QuorateError:
            asking.result()
            raise
        return plan, asking.result()


def list_planned_fields(plan: "Plan") -> "Iterator[tuple[str, Any]]":
    """Yield the fields of the result that the plan tells."""
    chosen = plan.chosen
    yield "snapshot", chosen.snapshot.id
    yield "revision", chosen.snapshot.revision
    if chosen.replaced:
        yield "member", chosen.replaced.member


def approve_shown_plan(request: "OperationRequest", plan: "Plan", timeout_s: float) -> "OperationRequest":
    """Add the requester's approval, which covers exactly this plan, and the `--timeout` with which it was made."""
    member = plan.chosen.replaced.member if plan.chosen.replaced else request.member
    return replace(request, member=member, approved=plan.chosen.digest(), shown=plan.chosen, timeout_s=timeout_s)


def print_refusal(here: CliContext, output: OutputForm, fields: dict[str, Any], plan: "Plan", following: str) -> int:
    """Report that gates refuse; nothing was started."""
    if output is OutputForm.JSON:
        said = "; ".join(f"{gate.id}: {gate.evidence}" for gate in plan.refusals)
        error = {"kind": "refused", "message": said, "next": following}
        gates = [gate_json(gate) for gate in plan.refusals]
        print_json({**fields, "outcome": "refused", "refusals": gates, "error": error})
    else:
        print_text(render_plan(plan, here))
        print_warning(f"error: refused, nothing was changed: {', '.join(gate.id for gate in plan.refusals)}")
        print_warning(f"next: {following}")
    return REFUSED_EXIT


def ask_for_name(question: str, cluster: str, fields: dict[str, Any]) -> None:
    """Ask for the cluster's name. NotApproved for any other answer."""
    print_warning(f"\n{question} {cluster}? Type its name to confirm: ")
    try:
        typed = input("> ")
    except EOFError:
        typed = ""
    except KeyboardInterrupt:
        print_warning("")  # new line after the ^C
        raise Detached("nothing was started") from None
    if typed.strip() != cluster:
        fields["outcome"] = "refused"
        raise NotApproved(f"{typed.strip()!r} is not {cluster!r}; nothing was started")


def check_confirmed_name(cluster: str, confirm: str) -> None:
    """BadInput if the confirmation names another cluster."""
    if confirm and confirm != cluster:
        raise BadInput(f"--confirm is {confirm!r}, but the cluster is {cluster!r}; nothing was started")


def check_break_glass(break_glass: bool, incident: str, reason: str) -> str:
    """Return the incident that justifies --break-glass, or an empty text.

    BadInput if one of its options is missing.
    """
    if break_glass and not (incident.strip() and reason.strip()):
        raise BadInput("--break-glass needs --incident ID and --reason TEXT, which are recorded with your name")
    if incident and not break_glass:
        raise BadInput("--incident is only for --break-glass")
    return incident.strip()


def has_free_daemon(settings: "Settings", cluster: str, *, kinds: tuple[str, ...] = ()) -> bool:
    """Whether a daemon could run the operation.

    Busy if one changes this cluster's nodes, or runs one of `kinds` there.
    """
    from worker.runtime import daemon_status

    running = ask_server_or_none(settings, lambda client: client.open())
    for found in running or ():
        if found.cluster == cluster and (found.changes_nodes or found.kind in kinds):
            raise Busy(f"{found.operation} runs on {cluster}", next=f"quorate watch {found.operation}")
    return running is not None or daemon_status.is_daemon_running(settings)  # a slow server is a running one


def build_cluster_request(settings: "Settings", runbook: str, cluster: str, who: str) -> "OperationRequest":
    """Build the request of a runbook that needs only the cluster's name. BadInput for an unknown one."""
    from quorate.engine.operation import OperationRequest

    settings.cluster(cluster).check_managed(cluster)
    return OperationRequest(
        operation=make_operation_id(runbook),
        cluster=cluster,
        settings=settings.cluster(cluster),
        store=settings.store(cluster),
        snapshot="",
        actor=get_actor(who),
    )
