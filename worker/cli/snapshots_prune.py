"""`quorate snapshots prune`: show which backups retention removes and why it keeps the others; --confirm removes
them.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import typer

from quorate.errors import BadInput
from quorate.runbooks import get_runbook
from quorate.text.control_characters import show_on_one_line
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR, OperationFollower
from worker.cli.common.options import ActorOption, ClusterName, OutputOption, StoreName, WaitTimeoutOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.common.planned_command import ConfirmOption
from worker.cli.views.results import print_result
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option

if TYPE_CHECKING:
    from quorate.backup.retention import RetentionDecision
    from quorate.runbooks.prune import StrayDirectory


def prune(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    dry_run: DryRunOption = False,
    confirm: ConfirmOption = "",
    store: StoreName = "",
    wait_timeout: WaitTimeoutOption = HOUR,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Remove the backups that the retention does not keep.

    Without --confirm, the command only shows which backups `backup.retention` removes, and why each other backup
    stays.
    """
    from quorate.runbooks.prune import build_prune_request, describe_hidden_objects, list_retention_findings

    here = cli_context(ctx)
    with json_errors(here, output, {**get_runbook("prune").empty_result(), "backups": [], "found": []}) as fields:
        if confirm and confirm != cluster:
            raise BadInput(f"--confirm is {confirm!r}, but the cluster is {cluster!r}; nothing was started")
        if confirm and dry_run:
            raise BadInput("--dry-run only shows, --confirm removes: use one of them; nothing was started")
        wiring = here.wiring()
        wiring.settings.cluster(cluster)
        asked = build_prune_request(wiring.settings.inventory, cluster, make_operation_id("prune"), get_actor(who))
        asked = replace(asked, store=wiring.settings.store(cluster, store))
        there = wiring.stores.at(asked.store)
        rows, strays, keys = wiring.pruning.look(there, replace(asked, shown=()))  # as a run that a person confirms
        findings = (*list_retention_findings(rows), *describe_hidden_objects(keys))
        fields.update(
            backups=[prunable_backup_json(row) for row in rows], found=[stray_json(each) for each in strays]
        )
        if output is OutputForm.TABLE:
            print_text(render_prunable_backups(rows, strays, findings))
        goes = tuple(row.manifest.id for row in rows if not row.stays)
        if not confirm:
            if output is OutputForm.JSON:
                print_json({**fields, "findings": list(findings), "error": None})
            elif goes or any(not each.stays for each in strays):
                following = here.typed("--confirm", cluster, without=("confirm", "dry_run", "output"))
                print_text(f"\nnext: {here.format_advice(following)}")
            return FINDINGS if findings or any(each.alarming for each in strays) else 0
        shown = replace(asked, shown=goes)
        result = OperationFollower(here, output, parse_duration_option(wait_timeout), fields).begin(
            wiring.settings, "prune", shown
        )
    return print_result(result, here, output)


def prunable_backup_json(row: "RetentionDecision") -> dict[str, Any]:
    each = row.manifest
    return {
        "snapshot": each.id,
        "created_at": each.created_at.isoformat(),
        "stored_bytes": each.stored_bytes,
        "remove": not row.stays,
        "reasons": list(row.stays),
    }


def stray_json(each: "StrayDirectory") -> dict[str, Any]:
    return {
        "directory": each.directory,
        "size_bytes": each.size_bytes,
        "remove": not each.stays,
        "reason": each.stays,
    }


def render_prunable_backups(
    rows: "tuple[RetentionDecision, ...]", strays: "tuple[StrayDirectory, ...]", findings: tuple[str, ...]
) -> str:
    from quorate.text.quantities import format_size
    from worker.cli.views.format import format_table

    cells = [
        [row.manifest.id, format_size(row.manifest.stored_bytes), "; ".join(row.stays) or "can be removed"]
        for row in rows
    ]
    cells += [[each.directory, format_size(each.size_bytes), each.stays or STRAY_REASON] for each in strays]
    text = format_table([["SNAPSHOT", "STORED", ""], *cells]) if cells else "there are no snapshots"
    return "\n".join([text, *(f"finding: {show_on_one_line(each)}" for each in findings)])


STRAY_REASON = "no snapshot: left by a dead attempt or an interrupted removal; can be removed"
