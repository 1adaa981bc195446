"""`quorate defrag`: free space in the etcd databases of a cluster, also after etcd has raised the alarm NOSPACE."""

import time
from typing import TYPE_CHECKING, Any

import typer

from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.cli.common.planned_command import ConfirmOption, ask_for_name, check_confirmation, has_free_daemon
from worker.service.inputs import get_actor, make_operation_id
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from activities.cluster.database_space import DatabaseSpace
    from quorate.etcd.defragmentation import SpaceResult
    from quorate.etcd.members import EtcdStatus
    from quorate.remote.command import Ticket
    from worker.runtime.wiring import Wiring

VERB = "defrag"
FIELDS = ("operation", "cluster", "outcome", "revision", "members", "disarmed", "findings")
DONE, FINDINGS = "defragmented", 3


def defrag(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    confirm: ConfirmOption = "",
    dry_run: DryRunOption = False,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Free space in etcd without a daemon or a backup.

    Quorate compacts the history, defragments one member at a time with the leader last, and disarms the alarm
    NOSPACE. No key is lost, only old revisions of keys. If the daemon runs, prefer `quorate maintain`, which takes a
    backup first.

    The exit code is 3 if the data itself nearly fills the quota.
    """
    from quorate.remote.command import Ticket
    from worker.service.record_lookup import record_outcome

    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS), after_refusal=f"quorate inspect {cluster}") as fields:
        wiring = here.wiring()
        wiring.settings.cluster(cluster)
        if not dry_run:
            check_confirmation(here, VERB, cluster, confirm)
        # Defragmentation would block a member that sends a snapshot.
        has_free_daemon(wiring.settings, cluster, kinds=("backup",))
        ticket = Ticket(make_operation_id(VERB), 1, 1, VERB, get_actor(who))
        space = build_database_space(wiring, cluster, ticket)
        seen = space.look()
        if output is OutputForm.TABLE:
            print_text(render_database_space(cluster, seen))
        if dry_run:
            return end_dry_run(here, output, {**fields, "cluster": cluster}, database_space_json(seen))
        if not confirm:
            ask_for_name("Defragment", cluster, fields)
        fields.update(operation=ticket.operation, cluster=cluster)
        with record_outcome(wiring, ticket.operation, DONE, fields):
            result = space.make(print_text if output is OutputForm.TABLE else lambda _: None)
            fields.update(to_json_value(result), outcome=DONE)
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(render_defrag_result(result))
    return FINDINGS if result.findings else 0


def build_database_space(wiring: "Wiring", cluster: str, ticket: "Ticket") -> "DatabaseSpace":
    from activities.cluster.database_space import DatabaseSpace
    from activities.engine.audited import AuditWriter
    from quorate.etcd.members import build_etcd_target

    settings = wiring.settings.cluster(cluster)
    return DatabaseSpace(
        targets={member.name: build_etcd_target(settings, member) for member in settings.members},
        etcds=wiring.etcds,
        pen=lambda place: AuditWriter(wiring.journals.at(ticket.operation), ticket, place, time),
        monotonic=time.monotonic,
        sleep=time.sleep,
    )


def database_space_json(seen: "dict[str, EtcdStatus]") -> dict[str, Any]:
    """List the members in the order in which they are defragmented."""
    from quorate.etcd.membership import order_leader_last

    return {
        "members": [
            {"member": name, "db_bytes": seen[name].db_bytes, "db_in_use_bytes": seen[name].db_in_use_bytes}
            for name in order_leader_last(seen)
        ]
    }


def render_database_space(cluster: str, seen: "dict[str, EtcdStatus]") -> str:
    """Show the size of each member's database, and what will be done."""
    from quorate.diagnosis.versions import is_outdated_patch
    from quorate.etcd.defragmentation import list_nospace_members
    from quorate.etcd.membership import order_leader_last
    from quorate.text.quantities import format_size

    rows = [
        f"  {name}: {format_size(seen[name].db_bytes)}, {format_size(seen[name].db_in_use_bytes)} in use"
        for name in order_leader_last(seen)
    ]
    old = sorted({each.version for each in seen.values() if is_outdated_patch(each.version)})
    risk = (
        f"\n  etcd {', '.join(old)} can damage a member that is far behind: `quorate backup {cluster}` first"
        * bool(old)
    )
    alarm = (
        "\n\nthen the alarm NOSPACE is disarmed, and etcd accepts writes again" if list_nospace_members(seen) else ""
    )
    return (
        f"{get_colours()(f'DEFRAG {cluster}', 'bold')}\n\none member after the other; each one does not answer "
        "meanwhile:\n"
        + "\n".join(rows)
        + "\n\nwhat will be lost:\n  old values of keys: clients that watch from an older revision have to list again"
        + risk
        + alarm
    )


def render_defrag_result(result: "SpaceResult") -> str:
    from quorate.text.quantities import format_size

    lines = [f"{get_colours().state('done')}  compacted to revision {result.revision}"]
    lines += [
        f"  {each.member}: {format_size(each.before_bytes)} before, {format_size(each.after_bytes)} now"
        for each in result.members
    ]
    lines += [f"  alarm NOSPACE disarmed: {', '.join(result.disarmed)}"] * bool(result.disarmed)
    return "\n".join([*lines, *(f"  finding: {each}" for each in result.findings)])
