"""`quorate tidy`: list the data that earlier operations kept on the nodes, and remove what is no longer needed."""

from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput
from quorate.runbooks import get_runbook
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run, format_real_command
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.common.planned_command import (
    ConfirmOption,
    approve_shown_plan,
    build_cluster_request,
    check_confirmed_name,
    has_free_daemon,
)
from worker.cli.plan import plan_json
from worker.cli.views.results import print_result
from worker.service.inputs import parse_duration_option

if TYPE_CHECKING:
    from quorate.engine.operation import OperationRequest
    from quorate.runbooks.tidy import LeftoverDecision
    from worker.inventory_file import Settings

VERB = "tidy"
KeptOlderThanOption = Annotated[
    str,
    typer.Option(
        "--older-than",
        metavar="DURATION",
        help="Remove only data that is older than this, such as 30d. The default is `keep` in the inventory.",
    ),
]


def tidy(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    older_than: KeptOlderThanOption = "",
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Remove old data that operations kept on the nodes.

    Without --confirm, the command only lists the data. With --confirm, it removes what is old enough and no longer
    needed.
    """
    from worker.runtime.operations_client import build_no_daemon_error

    here = cli_context(ctx)
    with json_errors(
        here,
        output,
        {**get_runbook(VERB).empty_result(), "kept": [], "frees_bytes": None, "unseen": {}},
        after_refusal=f"quorate page {VERB}",
    ) as fields:
        check_confirmed_name(cluster, confirm)
        wiring = here.wiring(begins_operation=bool(confirm) and not dry_run)
        request = build_tidy_request(wiring.settings, cluster, older_than, who)
        left = wiring.planning.tidy(request)
        plan, rows = left.plan, left.rows
        fields["kept"] = [kept_data_json(row) for row in rows]
        fields["frees_bytes"] = sum_freed_bytes(rows)
        fields["unseen"] = dict(left.unseen)
        if output is OutputForm.TABLE:
            print_text(render_kept_data(rows))
            for name, reason in left.unseen.items():
                print_text(f"{name} could not be inspected: {reason}")
        following = format_real_command(here, "--confirm", cluster, without=("confirm",))
        if dry_run and plan:
            return end_dry_run(here, output, fields, plan_json(plan, here), following=following)
        if not confirm or plan is None:
            if output is OutputForm.JSON:
                print_json({**fields, "error": None})
            elif plan:
                print_text(f"\nnext: {following}")
            return 0
        if not has_free_daemon(wiring.settings, cluster):
            raise build_no_daemon_error(wiring.settings)
        waiting = OperationFollower(here, output, parse_duration_option(wait_timeout), fields)
        result = waiting.begin(wiring.settings, VERB, approve_shown_plan(request, plan, here.timeout_s))
    return print_result(result, here, output)


def build_tidy_request(settings: "Settings", cluster: str, older_than: str, who: str) -> "OperationRequest":
    from dataclasses import replace

    older_than_s = parse_duration_option(older_than) if older_than else 0.0
    if older_than and older_than_s <= 0:
        raise BadInput(f"--older-than {older_than}: expected more than zero")
    return replace(build_cluster_request(settings, VERB, cluster, who), older_than_s=older_than_s)


def sum_freed_bytes(rows: "tuple[LeftoverDecision, ...]") -> int:
    return sum(row.kept.size_bytes for row in rows if not row.stays)


def kept_data_json(row: "LeftoverDecision") -> dict[str, Any]:
    kept = row.kept
    return {
        "host": kept.node,
        "path": kept.path,
        "operation": kept.operation,
        "size_bytes": kept.size_bytes,
        "age_s": round(row.age_s),
        "remove": not row.stays,
        "reason": row.stays,
    }


def render_kept_data(rows: "tuple[LeftoverDecision, ...]") -> str:
    from quorate.text.quantities import format_seconds, format_size
    from worker.cli.views.format import format_table

    if not rows:
        return "the nodes that answer have no kept data"
    cells = [
        [
            row.kept.node,
            row.kept.path,
            format_size(row.kept.size_bytes),
            format_seconds(row.age_s),
            row.stays or "can be removed",
        ]
        for row in rows
    ]
    goes = sum(not row.stays for row in rows)
    freed = f"{goes} of {len(rows)} can be removed, which frees {format_size(sum_freed_bytes(rows))}"
    return "\n".join([format_table([["HOST", "PATH", "SIZE", "AGE", ""], *cells]), "", freed])
