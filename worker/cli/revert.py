"""`quorate revert`: give objects or keys a former version."""

from dataclasses import replace
from typing import Annotated

import typer

from quorate.advice import advise
from quorate.errors import BadInput
from worker.cli.common.context import get_cli_context
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import ClusterName, StoreName, check_one_scope
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS

ObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[KIND/NAME | KEY]...",
        help="Revert these objects, such as `configmap/web`, or these keys under the prefix.",
        show_default=False,
    ),
]
NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Revert objects in this namespace.")
]
ClusterScopedOption = Annotated[bool, typer.Option("--cluster-scoped", help="Revert objects that have no namespace.")]
PrefixOption = Annotated[
    str, typer.Option("--prefix", metavar="PREFIX", help="Revert keys under this prefix that are not Kubernetes'.")
]
ChangeOption = Annotated[
    int | None,
    typer.Option("--change", metavar="N", min=2, help="Undo the change that has this id in `quorate changes`."),
]


@add_shared_options()
def revert(
    ctx: typer.Context,
    cluster: ClusterName,
    objects: ObjectsArgument = None,
    *,
    namespace: NamespaceOption = "",
    cluster_scoped: ClusterScopedOption = False,
    prefix: PrefixOption = "",
    change: ChangeOption = None,
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    shared: SharedOptions,
) -> int:
    """Take objects or keys back to a former version.

    By default, that is the version before a person's last change. Quorate shows the difference first, and writes
    objects through the API, so that controllers roll them out.

    If the objects were deleted, use `quorate undelete`. To get former versions as files, use `quorate snapshots
    extract`. To take the whole cluster back, use `quorate restore`. To undo a held operation of Quorate, use `quorate
    rollback`.
    """
    import asyncio

    from quorate.runbooks.revert import RUNBOOK, advise_after_revert, get_reversion
    from worker.cli.common.confirmation import ask_for_name, check_confirmation
    from worker.cli.common.dry_run import end_dry_run
    from worker.cli.common.follow import print_result
    from worker.cli.common.planned_command import check_requester, follow_planned_operation
    from worker.cli.common.sudo_consent import plan_with_consent
    from worker.cli.views.plan import render_plan
    from worker.cli.views.revert import render_differences
    from worker.service.json.plans import build_dry_run_plan
    from worker.service.json.undelete import RevertAnswer, reversion_json
    from worker.service.mistakes.revert import RevertQuery, build_revert_request, prepare_revert, read_change_query
    from worker.service.operations.plan_and_run import PlannedRequest, check_daemon_runs, has_free_daemon

    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(RevertAnswer, runbook="revert", after_refusal=advise("page", "revert")) as answer:
        if not change:
            check_one_scope(namespace, prefix, cluster_scoped=cluster_scoped)
        elif objects or namespace or cluster_scoped or prefix or at is not None or revision is not None:
            raise BadInput("--change chooses the objects and their version, so leave out all that names them")
        query = RevertQuery(namespace, prefix, tuple(dict.fromkeys(objects or ())), read_moment_choice(at, revision))
        wiring = cli.build_wiring(begins_operation=True)
        query = read_change_query(wiring, cluster, store, change) if change else query
        request = build_revert_request(wiring.settings, cluster, shared.requester, query, store=store)
        if not shared.dry_run:
            request = replace(request, may_scan=True)
            check_requester(cli, request)
            check_confirmation(cli, "revert", cluster, shared.confirm)
            check_daemon_runs(wiring.settings, has_daemon=asyncio.run(has_free_daemon(wiring.settings, cluster)))
        planned = plan_with_consent(cli, shared, request, lambda asked: prepare_revert(wiring, asked, query))
        plan, reversion = planned.plan, get_reversion(planned.request)
        cli.show_text(lambda: render_differences(planned.differences, cli.style) + render_plan(plan, cli.style))
        if not reversion.items:
            text = "\nNothing differs from that version, so nothing was changed."
            if reversion.left_alone:
                advice = advise_after_revert(reversion.left_alone)
                text = f"\nNothing can be reverted, so nothing was changed.\n{format_next(advice)}"
            answer.update(**reversion_json(reversion), outcome="unchanged", error=None)
            cli.print_answer(answer, lambda: text)
            return FINDINGS if reversion.left_alone else 0
        if shared.dry_run:
            return end_dry_run(cli, answer, build_dry_run_plan(plan, **reversion_json(reversion)))
        if not shared.confirm:
            ask_for_name(cli, RUNBOOK.question, cluster)
        confirmed = PlannedRequest(planned.request, plan, has_daemon=True)
        result = follow_planned_operation(cli, wiring.settings, confirmed, shared)
    return print_result(result, cli)
