"""`quorate schedule`: list, pause, resume and start scheduled backups, drills and maintenance."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import typer

from quorate.errors import BadInput, Busy, Refusal, StillRunning
from quorate.text.control_characters import show_on_one_line
from worker.cli.common import completion
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.follow import open_operations
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor, make_operation_id
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from temporalio.client import Client

    from worker.inventory_file import Settings
    from worker.service.schedule_status import ScheduleRun, ScheduleStatus
    from worker.service.wanted_schedules import WantedSchedule

BEGINS_S, POLL_S = 20.0, 0.2
RUNS_LISTED = 20
STATE_FIELDS = ("timing", "next", "last", "paused", "note", "missed", "skipped", "findings")
LS_FIELDS = ("cluster", "schedule", *STATE_FIELDS)  # fields of each entry of `schedules`
RUN_FIELDS = ("cluster", "schedule", "operation", "outcome", "next")
SWITCH_FIELDS = ("cluster", "schedule", "operation", "paused", "note")
HISTORY_FIELDS = ("cluster", "schedule", "runs")
T = TypeVar("T")

app = typer.Typer(
    help="Show and steer scheduled runs.\n\nThe daemon starts backups, drills and maintenance on the "
    "schedules of the inventory.",
    no_args_is_help=True,
    rich_markup_mode=None,
)

OptionalCluster = Annotated[
    str,
    typer.Argument(
        metavar="[CLUSTER]",
        help="Look only at this cluster. The default is all clusters.",
        autocompletion=completion.complete_clusters,
    ),
]
PauseReasonOption = Annotated[
    str,
    typer.Option(
        "--reason",
        metavar="TEXT",
        help="Say why you pause the schedule. The reason is shown with the schedule, and recorded.",
    ),
]
DrillOption = Annotated[
    str,
    typer.Option(
        "--drill", metavar="SCENARIO", help="Use the schedule of this drill instead of that of the backups."
    ),
]
MaintenanceOption = Annotated[
    bool, typer.Option("--maintenance", help="Use the schedule of the maintenance instead of that of the backups.")
]
LimitOption = Annotated[
    int, typer.Option("--limit", metavar="N", min=1, max=500, help="Show only this many of the newest runs.")
]


@app.command()
def ls(ctx: typer.Context, cluster: OptionalCluster = "", output: OutputOption = OutputForm.TABLE) -> int:
    """List the schedules with their next and last runs.

    The list also shows what is paused, and why. The exit code is 3 if there are findings.
    """
    from worker.service import schedule_status

    here = cli_context(ctx)
    settings = here.settings()
    if cluster:
        settings.cluster(cluster)
    with json_errors(here, output, {"schedules": []}):
        found = ask_temporal(settings, lambda client: schedule_status.survey_schedules(settings, client, cluster))
    rows = [build_schedule_row(id_, want, now) for id_, (want, now) in found.items()]
    if output is OutputForm.JSON:
        print_json({"schedules": rows})
    else:
        print_text(render_schedules(rows, here))
    return FINDINGS if any(row["findings"] for row in rows) else 0


@app.command("run-now")
def run_now(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Start a scheduled run now.

    This also works while the schedule is paused. To take a backup in your own name, use `quorate backup`.
    """
    here = cli_context(ctx)
    with json_errors(here, output, {**dict.fromkeys(RUN_FIELDS), "cluster": cluster}):
        settings = here.settings()
        id_ = find_schedule_id(settings, cluster, build_task(drill, maintenance=maintenance))
        began = ask_temporal(settings, lambda client: start_scheduled_run(client, settings, id_))
    fields = {
        "cluster": cluster,
        "schedule": id_,
        **run_json(began),
        "next": here.format_advice(format_run_command(began, id_)),
    }
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        what = (
            f"{began.operation} has started" if began.operation else f"{began.outcome}: {began.reason or 'see below'}"
        )
        print_text(f"{what}\nnext: {fields['next']}")
    return FINDINGS if began.outcome == "skipped" else 0


@app.command()
def pause(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    reason: PauseReasonOption,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Pause a schedule until you resume it.

    The pause lasts through a restart of the daemon and through changes of the inventory. Your name and your reason
    are recorded.
    """
    if not reason.strip():
        raise BadInput("--reason is empty: explain the pause to the person who finds it")
    note = f"paused by {get_actor(who)}: {' '.join(reason.split())}"
    task = build_task(drill, maintenance=maintenance)
    return switch_schedule(cli_context(ctx), output, (cluster, task), "pause", get_actor(who), note)


@app.command()
def resume(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Resume a paused schedule.

    The next run starts at the next scheduled time. Missed runs are not repeated.
    """
    task, note = build_task(drill, maintenance=maintenance), f"resumed by {get_actor(who)}"
    return switch_schedule(cli_context(ctx), output, (cluster, task), "resume", get_actor(who), note)


@app.command()
def history(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    drill: DrillOption = "",
    maintenance: MaintenanceOption = False,
    limit: LimitOption = RUNS_LISTED,
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """List the past runs of a schedule with their results.

    The newest run is first. The list goes back as far as the Temporal server keeps the runs.
    """
    from worker.runtime.namespace_ownership import read_ownership
    from worker.service import schedule_status

    here = cli_context(ctx)
    with json_errors(here, output, {**dict.fromkeys(HISTORY_FIELDS), "cluster": cluster}):
        settings = here.settings()
        settings.cluster(cluster)
        id_ = read_ownership(settings).names.schedule(cluster, build_task(drill, maintenance=maintenance))
        runs = ask_temporal(settings, lambda client: schedule_status.read_schedule_history(client, id_, limit))
    if output is OutputForm.JSON:
        print_json({"cluster": cluster, "schedule": id_, "runs": [run_json(each) for each in runs]})
    else:
        print_text(render_runs(runs))
    return 0


def ask_temporal(settings: "Settings", what: "Callable[[Client], Awaitable[T]]") -> T:
    """Query the server. NoDaemon if there is none."""

    async def run() -> T:
        async with open_operations(settings) as found:
            return await what(found.client)

    return asyncio.run(run())


def build_task(drill: str, *, maintenance: bool) -> str:
    """Return what the schedule starts, by the options. BadInput for both at once."""
    from quorate.schedule.temporal_names import BACKUP_TASK, MAINTAIN_TASK, format_drill_task

    if drill and maintenance:
        raise BadInput("expected --drill or --maintenance, not both: each has a schedule of its own")
    return format_drill_task(drill) if drill else MAINTAIN_TASK if maintenance else BACKUP_TASK


def find_schedule_id(settings: "Settings", cluster: str, task: str) -> str:
    """Return the id of the schedule. BadInput if the inventory has none."""
    from quorate.schedule.temporal_names import MAINTAIN_TASK
    from worker.runtime.namespace_ownership import read_ownership

    wanted = settings.cluster(cluster)
    drill = task.partition("drill/")[2]
    if drill:
        policy = wanted.drills.scenarios.get(drill) if wanted.drills else None
        if policy is None or policy.schedule is None:
            raise BadInput(
                f"{settings.path} has no schedule for the drill {drill!r} of {cluster}",
                next=f"quorate drill start {drill} {cluster}",
            )
    elif task == MAINTAIN_TASK:
        if wanted.maintenance is None:
            raise BadInput(
                f"{settings.path} has no schedule for the maintenance of {cluster}",
                next=f"quorate maintain {cluster}",
            )
    elif wanted.backup.schedule is None:
        raise BadInput(
            f"{settings.path} has no schedule for {cluster}: clusters.{cluster}.backup.schedule is off",
            next=f"quorate backup {cluster}",
        )
    return read_ownership(settings).names.schedule(cluster, task)


def build_schedule_row(id_: str, want: "WantedSchedule | None", now: "ScheduleStatus | None") -> dict[str, Any]:
    from quorate.schedule.temporal_names import parse_schedule_cluster
    from worker.service.schedule_status import find_schedule_findings, format_iso_time

    cluster = parse_schedule_cluster(id_)
    return {
        "cluster": cluster,
        "schedule": id_,
        "timing": now.timing if now else want.timing if want else "",
        "next": format_iso_time(now.next) if now else None,
        "last": run_json(now.last) if now and now.last else None,
        "paused": bool(now and now.paused),
        "note": (now.note if now else "") or None,
        "missed": now.missed if now else 0,
        "skipped": now.skipped if now else 0,
        "findings": [to_json_value(each) for each in find_schedule_findings(id_, want, now)],
    }


async def start_scheduled_run(client: "Client", settings: "Settings", id_: str) -> "ScheduleRun":
    """Trigger the run, and wait until it has an operation or a reason for having none."""
    from worker.runtime.operations_client import OperationsClient
    from worker.service import schedule_status

    await OperationsClient(settings, client).ready()
    now = await schedule_status.read_schedule_status(client, id_)
    if now is None:
        raise build_missing_schedule_error(id_)
    history = f"quorate schedule history {schedule_status.format_schedule_flags(id_)}"
    if now.running:
        raise Busy(
            f"a run of the schedule of {schedule_status.format_schedule_owner(id_)} has not ended", next=history
        )
    await client.get_schedule_handle(id_).trigger()
    deadline, reason = time.monotonic() + BEGINS_S, ""
    while time.monotonic() < deadline:
        seen = await schedule_status.read_schedule_status(client, id_)
        last = seen.last if seen else None
        if last and last.run != (now.last.run if now.last else "") and (last.operation or last.state != "running"):
            return last
        reason = last.reason if last else ""
        await asyncio.sleep(POLL_S)
    raise StillRunning(reason or f"the run did not start within {BEGINS_S:.0f} s", next=history)


def build_missing_schedule_error(id_: str) -> Refusal:
    from worker.service.schedule_status import format_schedule_owner

    return Refusal(
        f"the server has no schedule for {format_schedule_owner(id_)}: the daemon has not put the present "
        "inventory in force, or the server has refused the schedule",
        next="quorate reload",
    )


def format_run_command(run: "ScheduleRun", id_: str) -> str:
    from worker.service.schedule_status import format_schedule_flags

    return (
        f"quorate watch {run.operation}"
        if run.operation
        else f"quorate schedule history {format_schedule_flags(id_)}"
    )


def switch_schedule(
    here: CliContext, output: OutputForm, whose: tuple[str, str], verb: str, who: str, note: str
) -> int:
    """Pause or resume on the server and record it, because auditors ask who has stopped the backups."""
    from quorate.remote.command import Ticket
    from worker.service import schedule_status
    from worker.service.record_lookup import record_outcome

    cluster, task = whose
    with json_errors(here, output, {**dict.fromkeys(SWITCH_FIELDS), "cluster": cluster}) as fields:
        wiring = here.wiring()
        fields["schedule"] = id_ = find_schedule_id(wiring.settings, cluster, task)
        now = ask_temporal(wiring.settings, lambda client: schedule_status.read_schedule_status(client, id_))
        check_switch(verb, id_, now)
        ticket = Ticket(make_operation_id(f"schedule-{verb}"), 1, 1, verb, who)
        fields |= {"operation": ticket.operation, "note": note}
        with record_outcome(wiring, ticket.operation, f"{verb}d", fields):
            argv = ("schedule", verb, id_, "--note", note)
            wiring.record(ticket, cluster, argv, lambda: send_switch(wiring.settings, id_, verb, note))
            fields["paused"] = verb == "pause"
    record = here.format_advice(f"quorate audit show {ticket.operation}")
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        print_text(f"{cluster}: {note}\n  on record  {record}")
    return 0


def check_switch(verb: str, id_: str, now: "ScheduleStatus | None") -> None:
    """Refuse a second pause: its reason would replace the first."""
    from quorate.schedule.temporal_names import parse_schedule_cluster
    from worker.service.schedule_status import format_schedule_owner

    if now is None:
        raise build_missing_schedule_error(id_)
    if now.paused == (verb == "pause"):
        said = f"already paused: {now.note or 'no reason is recorded'}" if now.paused else "not paused"
        raise Refusal(
            f"the schedule of {format_schedule_owner(id_)} is {said}",
            next=f"quorate schedule ls {parse_schedule_cluster(id_)}",
        )


def send_switch(settings: "Settings", id_: str, verb: str, note: str) -> str:
    async def tell(client: "Client") -> str:
        handle = client.get_schedule_handle(id_)
        await (handle.pause(note=note) if verb == "pause" else handle.unpause(note=note))
        return note

    return ask_temporal(settings, tell)


def run_json(run: "ScheduleRun") -> dict[str, Any]:
    from worker.service.schedule_status import format_iso_time

    result = to_json_value(run.result) if run.result else {}
    return {
        "at": format_iso_time(run.at),
        "outcome": run.outcome,
        "operation": run.operation or None,
        "snapshot": result.get("snapshot") or None,
        "reason": run.reason or None,
        "findings": result.get("findings", []),
    }


def render_schedules(rows: list[dict[str, Any]], here: CliContext) -> str:
    from worker.cli.views.format import format_table

    if not rows:
        return "nothing is scheduled: no backup, drill or maintenance in the inventory has a schedule"
    colour = get_colours()
    cells = [["CLUSTER", "WHAT", "WHEN", "NEXT", "LAST", "", "MISSED", "OVERLAPS"]]
    for each in rows:
        last = each["last"] or {"at": "-", "outcome": "-", "reason": None}
        following = colour("paused", "yellow") if each["paused"] else each["next"] or "-"
        counts = (str(each["missed"]), str(each["skipped"]))
        cells.append(
            [
                each["cluster"],
                each["schedule"].partition(f"/{each['cluster']}/")[2],
                each["timing"],
                following,
                last["at"],
                colour.state("waiting" if last["outcome"] == "running" and last["reason"] else last["outcome"]),
                *counts,
            ]
        )
    return "\n".join([format_table(cells), *(line for each in rows for line in format_schedule_notes(each, here))])


def format_schedule_notes(row: dict[str, Any], here: CliContext) -> list[str]:
    """Return the notes about a schedule, and the command that changes it."""
    said = [
        f"{each['message']}: {each['evidence']}\n  next: {here.format_advice(each['next'])}"
        for each in row["findings"]
    ]
    if not said and row["paused"]:
        return [show_on_one_line(f"{row['cluster']}: {row['note'] or 'paused'}")]
    if not said and row["last"] and row["last"]["outcome"] == "skipped":
        return [f"{row['cluster']}: the last run was skipped: {row['last']['reason']}"]
    return said


def render_runs(runs: "tuple[ScheduleRun, ...]") -> str:
    from worker.cli.views.format import format_table

    if not runs:
        return "no run is on record"
    colour = get_colours()
    cells = [["AT", "OUTCOME", "OPERATION", "SNAPSHOT", ""]]
    for each in map(run_json, runs):
        reason = "; ".join(filter(None, (each["reason"], *each["findings"])))
        cells.append(
            [each["at"], colour.state(each["outcome"]), each["operation"] or "-", each["snapshot"] or "-", reason]
        )
    return format_table(cells)
