"""`quorate undelete` and `quorate revert`: take back a mistake without a restore."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from typing import Annotated
lazy import asyncio

import typer

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from worker.cli.common import options
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.operation_options import SharedOptions, add_shared_options
from worker.cli.common.options import (
    MOMENT_PARAMETERS,
    AtOption,
    ClusterName,
    OnMemberOption,
    RevisionOption,
    StoreName,
    check_one_scope,
    read_moment_choice,
)
from worker.cli.views.terminal import format_next
from worker.service.exit_codes import FINDINGS
lazy from quorate.engine.operation import OperationRequest
lazy from quorate.engine.undeletion import UndeleteChoice, Untouched
lazy from quorate.undelete.differences import advise_mending
lazy from worker.cli.common.follow import print_result
lazy from worker.cli.common.interrupts import cleanup_on_interrupt
lazy from worker.cli.common.local_progress import open_local_progress
lazy from worker.cli.common.operation_options import advise_real_command, end_dry_run
lazy from worker.cli.common.planned_command import check_requester, follow_planned_operation, print_refusal
lazy from worker.cli.common.questions import ask_for_name, check_confirmation
lazy from worker.cli.common.sudo_consent import plan_with_consent
lazy from worker.cli.views.backups import REMOVING_NOTICE
lazy from worker.cli.views.changes import render_differences
lazy from worker.cli.views.plan import render_plan
lazy from worker.service.backup.pull import Progress
lazy from worker.service.json.plans import build_dry_run_plan
lazy from worker.service.json.undelete import RevertAnswer, UndeleteAnswer, build_undelete_plan, reversion_json
lazy from worker.service.operations.plan_and_run import PlannedRequest, check_daemon_runs, has_free_daemon
lazy from worker.service.undelete.revert import RevertQuery, build_revert_request, prepare_revert, read_change_query
lazy from worker.service.undelete.undelete import (
    EXACT_PLANNING_TITLES,
    PLANNING_TITLES,
    PlannedUndelete,
    build_undelete_request,
    find_deletion_scope,
    list_source_options,
    plan_undelete,
)

ObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[KIND[/NAME]]...",
        help="Bring back only these objects, such as `deployment/web`. The default is the last deletion.",
        show_default=False,
    ),
]
NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Bring back this namespace, or objects in it.")
]
ClusterScopedOption = Annotated[
    bool, typer.Option("--cluster-scoped", help="Bring back objects that have no namespace, such as `crd/NAME`.")
]
PrefixOption = Annotated[
    str,
    typer.Option("--prefix", metavar="PREFIX", help="Bring back keys under this prefix that are not Kubernetes'."),
]
DeletionOption = Annotated[
    int | None,
    typer.Option("--deletion", metavar="N", min=2, help="Undo the deletion that has this id in `quorate changes`."),
]
ExactOption = Annotated[
    bool, typer.Option("--exact", help="Write the former records into etcd, so objects keep uid, status and owners.")
]
ThroughApiOption = Annotated[
    bool, typer.Option("--through-api", help="Create new objects through the API. This needs a sandbox.")
]
BackupOption = Annotated[
    str,
    typer.Option(
        "--snapshot",
        metavar="ID",
        help="Read the objects from this backup. By default, Quorate finds the last state before the deletion.",
        autocompletion=options.complete_snapshots,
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
    prefix: PrefixOption = "",
    exact: ExactOption = False,
    through_api: ThroughApiOption = False,
    deletion: DeletionOption = None,
    at: AtOption = None,
    revision: RevisionOption = None,
    snapshot: BackupOption = "",
    store: StoreName = "",
    on_member: OnMemberOption = False,
    shared: SharedOptions,
) -> int:
    """Bring back a deleted namespace, or deleted objects or keys.

    Quorate finds the last state before the deletion, and brings back what is missing. It overwrites nothing. Then it
    compares the cluster with that state, and the exit code is 3 if something is not back.

    If the objects still exist but were changed, use `quorate revert`. To get them as files and leave the cluster as
    it is, use `quorate snapshots extract`. To take the whole cluster back, use `quorate restore`.
    """
    from quorate.undelete.runbook import RUNBOOK

    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(UndeleteAnswer, runbook="undelete", after_refusal=advise("page", "undelete")) as answer:
        check_way_and_state(exact=exact, through_api=through_api, deletion=deletion, state=snapshot or at or revision)
        wiring, moment = cli.build_wiring(begins_operation=True), read_moment_choice(at, revision)
        if deletion and not (namespace or prefix or cluster_scoped):
            namespace, prefix = find_deletion_scope(wiring, cluster, store, deletion)
        else:
            check_one_scope(namespace, prefix, cluster_scoped=cluster_scoped)
        is_exact = not through_api and bool(exact or prefix or wiring.settings.get_cluster(cluster).undeletes_exactly)
        choice = UndeleteChoice(
            namespace,
            tuple(dict.fromkeys(objects or ())),
            snapshot,
            on_member=on_member,
            is_exact=is_exact,
            prefix=prefix,
            deletion=deletion or 0,
        )
        request = build_undelete_request(wiring.settings, cluster, shared.requester, choice, store=store)
        if not shared.dry_run:
            request = replace(request, may_scan=True)
            check_requester(cli, request)
            check_confirmation(cli, "undelete", cluster, shared.confirm)
            check_daemon_runs(wiring.settings, has_daemon=asyncio.run(has_free_daemon(wiring.settings, cluster)))

        def make_plan(asked: OperationRequest) -> PlannedUndelete:
            with open_planning_progress(cli, cluster, is_exact=is_exact) as progress:
                return plan_undelete(wiring, asked, moment, progress, store=store)

        planned = plan_with_consent(cli, shared, request, make_plan)
        plan, undeletion = planned.plan, planned.plan.chosen.undeletion
        assert undeletion
        answer.add_source(plan)
        if plan.refusals:
            return print_refusal(cli, answer, plan)
        cli.show_text(lambda: render_plan(plan, cli.style))
        if undeletion.is_empty:
            return print_unchanged(cli, answer, plan.untouched or Untouched())
        if shared.dry_run:
            source = list_source_options(planned)
            advice = advise_real_command(cli, *source, without=("snapshot", "deletion", *MOMENT_PARAMETERS))
            return end_dry_run(cli, answer, build_undelete_plan(plan), advice=advice)
        if not shared.confirm:
            ask_for_name(cli, RUNBOOK.question, cluster)
        with wiring.object_handover.offer_content(planned.request, planned.content):
            confirmed = PlannedRequest(planned.request, plan, has_daemon=True)
            result = follow_planned_operation(cli, wiring.settings, confirmed, shared)
    return print_result(result, cli)


@contextmanager
def open_planning_progress(cli: CliContext, cluster: str, *, is_exact: bool) -> Iterator[Progress]:
    titles, place = (EXACT_PLANNING_TITLES, "cluster") if is_exact else (PLANNING_TITLES, "sandbox")
    with (
        nullcontext() if is_exact else cleanup_on_interrupt(REMOVING_NOTICE),
        open_local_progress(
            cli, heading=f"PLAN undelete {cluster}", titles=titles, place=place, precedes_plan=True
        ) as progress,
    ):
        yield progress


def check_way_and_state(*, exact: bool, through_api: bool, deletion: int | None, state: str | int | None) -> None:
    if exact and through_api:
        raise BadInput("give either --exact or --through-api")
    if deletion and state is not None:
        raise BadInput("--deletion chooses the state, so leave out --at, --revision and --snapshot")


def print_unchanged(cli: CliContext, answer: UndeleteAnswer, untouched: Untouched) -> int:
    answer.add_untouched(untouched, cli.format_advice)
    text = "\nThere is nothing to create, so nothing was changed."
    if untouched.lost:
        mending = cli.format_advice(advise_mending(untouched.lost))
        answer.update(next=mending)
        text += f"\n{format_next(mending)}"
    cli.print_answer(answer, lambda: text)
    return FINDINGS if untouched.lost else 0


RevertObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[KIND/NAME | KEY]...",
        help="Revert these objects, such as `configmap/web`, or these keys under the prefix.",
        show_default=False,
    ),
]
RevertNamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Revert objects in this namespace.")
]
RevertClusterScopedOption = Annotated[
    bool, typer.Option("--cluster-scoped", help="Revert objects that have no namespace.")
]
RevertPrefixOption = Annotated[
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
    objects: RevertObjectsArgument = None,
    *,
    namespace: RevertNamespaceOption = "",
    cluster_scoped: RevertClusterScopedOption = False,
    prefix: RevertPrefixOption = "",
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
    from quorate.undelete.revert import RUNBOOK, advise_after_revert, get_reversion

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
            answer.end_unchanged(**reversion_json(reversion))
            cli.print_answer(answer, lambda: text)
            return FINDINGS if reversion.left_alone else 0
        if shared.dry_run:
            return end_dry_run(cli, answer, build_dry_run_plan(plan, **reversion_json(reversion)))
        if not shared.confirm:
            ask_for_name(cli, RUNBOOK.question, cluster)
        confirmed = PlannedRequest(planned.request, plan, has_daemon=True)
        result = follow_planned_operation(cli, wiring.settings, confirmed, shared)
    return print_result(result, cli)
