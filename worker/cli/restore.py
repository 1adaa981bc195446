"""The commands that mend a cluster: restore it, replace a member, lay files, freeze, thaw and tidy."""

from collections.abc import Mapping, Sequence
from typing import Annotated
lazy import asyncio

import typer

from quorate.common.advice import advise
from quorate.common.errors import BadInput
from worker.cli.common import options
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.follow import print_result
from worker.cli.common.operation_options import (
    BREAK_GLASS_PARAMETERS,
    OVERRIDE_PARAMETERS,
    OddOneOutOption,
    ReplacedMemberArgument,
    RestoreFlags,
    SharedOptions,
    SnapshotOption,
    add_restore_flags,
    add_shared_options,
    advise_real_command,
    end_dry_run,
    select_replaced_member,
)
from worker.cli.common.options import ClusterName, StoreName
from worker.cli.views.terminal import format_next
from worker.service.answer import Answer
from worker.service.inputs import check_confirmed_name, parse_duration_option
from worker.service.json.results import ChangeAnswer
lazy from quorate.engine.options import LayOptions, ReplacementOptions, TidyOptions
lazy from worker.cli.common.local_progress import open_local_progress
lazy from worker.cli.common.planned_command import follow_planned_operation, run_planned_command
lazy from worker.cli.views.maintenance import render_kept_data
lazy from worker.service.backup.snapshot_import import import_planned_file
lazy from worker.service.json.plans import build_plan_answer
lazy from worker.service.operations import plan_and_run
lazy from worker.service.operations.plan_and_run import PlannedRequest
lazy from worker.service.operations.plans import sum_freed_bytes
lazy from worker.service.operations.requests import build_request

IMPORT_STEP = "import"


@add_shared_options(after={"reason": ("powered_off", "without"), "incident": ("store",)})
@add_restore_flags()
def restore(
    ctx: typer.Context, cluster: ClusterName, *, flags: RestoreFlags, store: StoreName = "", shared: SharedOptions
) -> int:
    """Restore from a backup, a snapshot file, a moment or a member.

    Quorate shows the plan and asks before it changes anything. The present data is kept on the nodes. If a step fails
    before etcd starts, everything is undone. Without a quorum, one member may serve first while the others join it.

    `--snapshot ./snapshot.db` restores a file of `etcdctl snapshot save`, K3s or RKE2, and `--snapshot MEMBER:/PATH`
    one that lies on a node. After you confirm, Quorate imports the file into the store.

    After the loss of a site, `--snapshot OLD/latest` puts a backup of the cluster OLD onto blank machines.

    A restore replaces the data of the whole cluster. If only some objects were deleted or changed, use `quorate
    undelete` or `quorate revert`. If one member is broken and the others have a quorum, use `quorate replace-member`.

    To see only the plan, add --dry-run. `quorate plan restore` shows the same plan, and can never start a restore.
    """
    cli = get_cli_context(ctx, shared.output)

    def import_file(planned: PlannedRequest) -> PlannedRequest:
        return import_confirmed_file(cli, planned) if planned.plan.chosen.file else planned

    return run_planned_command(
        ctx,
        "restore",
        cluster,
        shared,
        lambda: flags.read_options(cli, cluster),
        store=store,
        before_start=import_file,
    )


def import_confirmed_file(cli: CliContext, planned: PlannedRequest) -> PlannedRequest:
    """Import the file of the plan, and show that as one step."""
    wiring, store = cli.build_wiring(settings=cli.settings), planned.request.store.place
    titles = {IMPORT_STEP: "Import the file into the store"}
    with (
        open_local_progress(cli, heading="IMPORT", titles=titles, place=store) as progress,
        progress.track_step(IMPORT_STEP),
    ):
        return import_planned_file(wiring, planned, progress.report_activity)


@add_shared_options()
def replace_member(
    ctx: typer.Context,
    cluster: ClusterName,
    member: ReplacedMemberArgument = "",
    *,
    odd_one_out: OddOneOutOption = False,
    shared: SharedOptions,
) -> int:
    """Replace one member while the others keep serving.

    The member is removed, joins again as a learner, copies the data from the others, and gets its vote back.

    If the data of the member is intact and only its etcd has failed, use `quorate start-member`. If only its
    addresses change, use `quorate update-member`. If the node has lost certificates or other files, use `quorate
    lay`. If the cluster has lost its quorum for good, use `quorate restore`.
    """
    return run_planned_command(
        ctx,
        "replace-member",
        cluster,
        shared,
        lambda: ReplacementOptions(select_replaced_member(member, odd_one_out=odd_one_out)),
    )


@add_shared_options(without=BREAK_GLASS_PARAMETERS)
def freeze(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Stop etcd and the control plane on every node.

    They cannot start again until you run `quorate thaw`. This limits the damage while you investigate.

    To stop only Quorate's daemon, use `quorate down`.
    """
    return run_planned_command(ctx, "freeze", cluster, shared)


@add_shared_options(without=BREAK_GLASS_PARAMETERS)
def thaw(ctx: typer.Context, cluster: ClusterName, *, shared: SharedOptions) -> int:
    """Start a frozen cluster again.

    Only the processes that ran before `quorate freeze` are started.

    To start one member whose etcd has failed, use `quorate start-member`.
    """
    return run_planned_command(ctx, "thaw", cluster, shared)


NodeOption = Annotated[
    str,
    typer.Option(
        "--node",
        metavar="NODE",
        help="Put the missing files on this node.",
        autocompletion=options.complete_members,
    ),
]


@add_shared_options(without=OVERRIDE_PARAMETERS)
def lay(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    node: NodeOption,
    snapshot: SnapshotOption = "latest",
    shared: SharedOptions,
) -> int:
    """Put back the files that a node has lost.

    The files, such as certificates and keys, come from the bundle of a backup. Files that exist are not touched.

    This command brings back none of etcd's data. If a member has lost its data, use `quorate replace-member`.
    """
    return run_planned_command(ctx, "lay", cluster, shared, lambda: LayOptions(node, snapshot))


RUNBOOK = "tidy"
KeptOlderThanOption = Annotated[
    str,
    typer.Option(
        "--older-than",
        metavar="DURATION",
        help="Remove only data that is older than this, such as 30d. The default is `keep` in the inventory.",
    ),
]


class KeptDataAnswer(Answer):
    host: str
    """The node on which it lies."""
    path: str
    """Its path on that node."""
    operation: str
    """The operation that has kept it."""
    size_bytes: int
    """The space that it takes."""
    age_s: int
    """The time since it was kept."""
    remove: bool
    """True if `--confirm` removes it."""
    reason: str
    """The reason why it stays."""


class TidyAnswer(ChangeAnswer, heading="quorate tidy"):
    """With `--confirm`, the object is [the result of a change](#the-result-of-a-change), and the outcome of a
    success is `tidied`. Without `--confirm`, it lists the data.
    """

    kept: Sequence[KeptDataAnswer] = ()
    """One object for each directory or file that an operation has kept."""
    frees_bytes: int | None = None
    """The space that `--confirm` frees."""
    unseen: Mapping[str, str]
    """The nodes that did not answer, each with the reason."""


@add_shared_options(without=OVERRIDE_PARAMETERS)
def tidy(
    ctx: typer.Context, cluster: ClusterName, *, older_than: KeptOlderThanOption = "", shared: SharedOptions
) -> int:
    """Remove old data that operations kept on the nodes.

    Without --confirm, the command only lists the data. With --confirm, it removes what is old enough and no longer
    needed.

    To remove old backups from the store, use `quorate snapshots prune`.
    """
    cli = get_cli_context(ctx, shared.output)
    with cli.open_answer(TidyAnswer, runbook=RUNBOOK, unseen={}, after_refusal=advise("page", RUNBOOK)) as answer:
        check_confirmed_name(cluster, shared.confirm)
        wiring = cli.build_wiring(begins_operation=bool(shared.confirm) and not shared.dry_run)
        settings = wiring.settings
        request = build_request(settings, RUNBOOK, cluster, shared.requester, TidyOptions(parse_age_s(older_than)))
        survey = plan_and_run.survey_kept_data(wiring, request)
        answer.kept = [
            KeptDataAnswer.build_from(
                row.kept, host=row.kept.node, age_s=round(row.age_s), remove=not row.stays, reason=row.stays
            )
            for row in survey.rows
        ]
        answer.frees_bytes, answer.unseen = sum_freed_bytes(survey.rows), survey.unseen
        unseen = [f"{name} could not be inspected: {reason}" for name, reason in survey.unseen.items()]
        cli.show_text(lambda: "\n".join([render_kept_data(survey.rows), *unseen]))
        plan, removal = survey.plan, advise_real_command(cli, "--confirm", cluster)
        if shared.dry_run and plan:
            return end_dry_run(cli, answer, build_plan_answer(plan), advice=removal)
        if not shared.confirm or plan is None:
            answer.error = None
            cli.print_answer(answer, lambda: f"\n{format_next(cli.format_advice(removal))}" if plan else None)
            return 0
        has_daemon = asyncio.run(plan_and_run.has_free_daemon(settings, cluster))
        plan_and_run.check_daemon_runs(settings, has_daemon=has_daemon)
        planned = plan_and_run.PlannedRequest(request, plan, has_daemon, wiring.timeout_s)
        result = follow_planned_operation(cli, settings, planned, shared)
    return print_result(result, cli)


def parse_age_s(older_than: str) -> float:
    """Parse `--older-than`; without it, 0 stands for the inventory's value."""
    age_s = parse_duration_option(older_than) if older_than else 0.0
    if older_than and age_s <= 0:
        raise BadInput(f"--older-than {older_than}: expected more than zero")
    return age_s
