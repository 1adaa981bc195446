"""`quorate undelete`: create a deleted namespace, or deleted objects, again."""

from typing import Annotated

import typer

from quorate.advice import advise
from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.context import get_cli_context, json_errors
from worker.cli.common.moment_options import MOMENT_PARAMETERS, AtOption, RevisionOption, read_moment_choice
from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.common.sandbox_options import OnMemberOption
from worker.service.exit_codes import FINDINGS

ObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[KIND[/NAME]]...",
        help="Bring back only these objects, such as `deployment/web`. The default is the whole namespace.",
        show_default=False,
    ),
]
NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Bring back this namespace, or objects in it.")
]
ClusterScopedOption = Annotated[
    bool, typer.Option("--cluster-scoped", help="Bring back objects that have no namespace, such as `crd/NAME`.")
]
BackupOption = Annotated[
    str,
    typer.Option(
        "--snapshot",
        metavar="ID",
        help="Read the objects from this backup. By default, Quorate finds the last state before the deletion.",
        autocompletion=completion.complete_snapshots,
    ),
]


@add_shared_options()
def undelete(
    ctx: typer.Context,
    cluster: ClusterName,
    objects: ObjectsArgument = None,
    *,
    namespace: NamespaceOption = "",
    cluster_scoped: ClusterScopedOption = False,
    at: AtOption = None,
    revision: RevisionOption = None,
    snapshot: BackupOption = "",
    store: StoreName = "",
    on_member: OnMemberOption = False,
    shared: SharedOptions,
) -> int:
    """Bring back a deleted namespace or deleted objects.

    Quorate finds the last state before the deletion, and creates what is missing. It overwrites nothing, and the
    cluster serves all the time.
    """
    import asyncio

    from quorate.engine.undeletion import UndeleteChoice
    from quorate.runbooks.undelete import RUNBOOK, get_source_revision
    from worker.cli.common.confirmation import ask_for_name, check_confirmation
    from worker.cli.common.dry_run import advise_real_command, end_dry_run
    from worker.cli.common.follow import print_result
    from worker.cli.common.interrupts import cleanup_on_interrupt
    from worker.cli.common.local_progress import open_local_progress
    from worker.cli.common.planned_command import follow_planned_operation, print_refusal
    from worker.cli.views.backups import REMOVING_NOTICE
    from worker.cli.views.plan import render_plan
    from worker.service.json.undelete import unchanged_json, undelete_plan_json, undelete_source_json
    from worker.service.operations import PlannedRequest, check_daemon_runs, has_free_daemon
    from worker.service.undelete import PLANNING_TITLES, build_undelete_request, offer_objects, plan_undelete

    cli, output = get_cli_context(ctx), shared.output
    with json_errors(cli, output, RUNBOOK.build_empty_result(), after_refusal=advise("page", "undelete")) as fields:
        if bool(namespace) == cluster_scoped:
            raise BadInput("give either --namespace NAME or --cluster-scoped")
        wiring, moment = cli.build_wiring(begins_operation=True), read_moment_choice(at, revision)
        choice = UndeleteChoice(namespace, tuple(dict.fromkeys(objects or ())), snapshot, on_member=on_member)
        request = build_undelete_request(wiring.settings, cluster, shared.requester, choice, store=store)
        if not shared.dry_run:
            check_confirmation(cli, "undelete", cluster, shared.confirm)
            check_daemon_runs(wiring.settings, has_daemon=asyncio.run(has_free_daemon(wiring.settings, cluster)))
        heading = f"PLAN undelete {cluster}"
        with (
            cleanup_on_interrupt(REMOVING_NOTICE),
            open_local_progress(output, heading=heading, titles=PLANNING_TITLES, place="sandbox") as progress,
        ):
            planned = plan_undelete(wiring, request, moment, progress, store=store)
        plan, undeletion = planned.plan, planned.plan.chosen.undeletion
        assert undeletion
        fields.update(undelete_source_json(plan))
        if plan.refusals:
            return print_refusal(cli, output, fields, plan)
        if output is OutputForm.TABLE:
            print_text(render_plan(plan, cli.style))
        if undeletion.is_empty:
            if output is OutputForm.JSON:
                print_json(fields | unchanged_json(plan))
            else:
                print_text("\nThere is nothing to create, so nothing was changed.")
            return FINDINGS if plan.untouched and plan.untouched.lost else 0
        if shared.dry_run:
            source = ("--revision", str(get_source_revision(plan))) if undeletion.moment else ()
            advice = advise_real_command(
                cli, *(source or ("--snapshot", plan.snapshot.id)), without=("snapshot", *MOMENT_PARAMETERS)
            )
            return end_dry_run(cli, output, fields, undelete_plan_json(plan, cli.format_advice), advice=advice)
        if not shared.confirm:
            ask_for_name(RUNBOOK.question, cluster, fields)
        with offer_objects(wiring, planned):
            confirmed = PlannedRequest(planned.request, plan, has_daemon=True)
            result = follow_planned_operation(cli, wiring.settings, confirmed, shared, fields)
    return print_result(result, cli, output)
