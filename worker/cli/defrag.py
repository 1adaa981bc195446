"""`quorate defrag`: free space in the etcd databases of a cluster, also after etcd has raised the alarm NOSPACE."""

lazy import asyncio

import typer

from quorate.common.advice import advise
from worker.cli.common.context import get_cli_context
from worker.cli.common.operation_options import ConfirmOption, DryRunOption, end_dry_run
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm
from worker.cli.common.questions import ask_for_name, check_confirmation
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
lazy from worker.cli.views.maintenance import render_defrag_plan, render_defrag_result
lazy from worker.service.defrag import DefragAnswer, defrag_plan_json, plan_defrag, run_defrag


def defrag(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Free space in etcd without a daemon or a backup.

    Quorate compacts the history, defragments one member at a time with the leader last, and disarms the alarm
    NOSPACE. No key is lost, only old revisions of keys. If the daemon runs, prefer `quorate maintain`, which takes a
    backup first.

    The exit code is 3 if the data itself nearly fills the quota.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(DefragAnswer, after_refusal=advise("inspect", cluster)) as answer:
        wiring = cli.build_wiring()
        wiring.settings.get_cluster(cluster)
        if not dry_run:
            check_confirmation(cli, "defrag", cluster, confirm)
        plan = asyncio.run(plan_defrag(wiring, cluster, get_actor(actor_option)))
        cli.show_text(lambda: render_defrag_plan(plan, cli.style.paint))
        if dry_run:
            answer.cluster = cluster
            return end_dry_run(cli, answer, defrag_plan_json(plan))
        if not confirm:
            ask_for_name(cli, "Defragment", cluster)
        run_defrag(wiring, plan, answer, report=lambda line: cli.show_text(lambda: line))
    cli.print_answer(answer, lambda: render_defrag_result(answer, cli.style.paint))
    return FINDINGS if answer.findings else 0
