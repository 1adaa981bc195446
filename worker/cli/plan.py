"""`quorate plan restore`: show what a restore would do and lose; change nothing."""

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.options import ClusterName, OutputOption, StoreName
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.cli.views.plan import list_step_hosts, render_plan
from worker.service.exit_codes import REFUSED_EXIT
from worker.service.inputs import get_actor, make_operation_id

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from quorate.engine.operation import OperationRequest
    from quorate.engine.plan import Gate, Plan, RecoveryOption
    from worker.inventory_file import Settings

FIELDS = ("cluster", "snapshot", "digest", "refusals", "overrides", "steps", "losses")
# Names of the parameters that select the source of the data.
SOURCE_PARAMETERS = ("snapshot", "from_member", "from_kept")

SnapshotOption = Annotated[
    str,
    typer.Option(
        "--snapshot",
        metavar="ID",
        help="Use this backup. Give an id from `quorate snapshots ls`, or `latest`.",
        autocompletion=completion.complete_snapshots,
    ),
]
OverrideGateOption = Annotated[
    list[str] | None,
    typer.Option(
        "--override-gate",
        metavar="ID",
        help="Continue although this gate refuses. You also need --reason. Repeat the option for each gate.",
    ),
]
ReasonOption = Annotated[
    str,
    typer.Option(
        "--reason",
        metavar="TEXT",
        help="Say why you override a gate or skip the second approval. The reason is recorded.",
    ),
]

FromMemberOption = Annotated[
    str,
    typer.Option(
        "--from-member",
        metavar="NAME",
        help="Restore the present data of this member instead of a backup. This usually loses the fewest writes.",
        autocompletion=completion.complete_members,
    ),
]

FromKeptOption = Annotated[
    str,
    typer.Option(
        "--from-kept",
        metavar="OP",
        help="Return to the data from before this finished operation. Writes since then are lost.",
        autocompletion=completion.complete_operations,
    ),
]

PoweredOffOption = Annotated[
    list[str] | None,
    typer.Option(
        "--powered-off",
        metavar="NODE=EVIDENCE",
        help="Declare that this node is switched off, and say how you know. Repeat the option for every node "
        "that does not answer.",
    ),
]

WithoutOption = Annotated[
    list[str] | None,
    typer.Option(
        "--without",
        metavar="NODE",
        help="Remove this permanently lost node from the cluster, and block it. Repeat the option for each "
        "such node.",
    ),
]

PlanOnlyOption = Annotated[
    bool, typer.Option("--dry-run", help="This option has no effect, because this command never changes anything.")
]

app = typer.Typer(
    help="Show what a restore or a replacement would do.\n\nOther commands show their plan with --dry-run.",
    no_args_is_help=True,
    rich_markup_mode=None,
)


@app.callback()
def describe_plan_group() -> None:
    """Show what a restore or a replacement would do."""


@app.command()
def restore(
    ctx: typer.Context,
    cluster: ClusterName,
    *,
    snapshot: SnapshotOption = "latest",
    from_member: FromMemberOption = "",
    from_kept: FromKeptOption = "",
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    powered_off: PoweredOffOption = None,
    without: WithoutOption = None,
    store: StoreName = "",
    dry_run: PlanOnlyOption = False,  # noqa: ARG001 - a plan is always a dry run
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Show what a restore would do and what it would lose.

    The plan has the steps on each host and the gates that refuse. Nothing is changed. The exit code is 4 if a gate
    refuses.
    """
    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS), after_refusal="quorate page restore"):
        wiring = here.wiring()
        request = build_restore_request(
            wiring.settings,
            cluster,
            snapshot=snapshot,
            from_member=from_member,
            from_kept=from_kept,
            gates=override_gate or [],
            reason=reason,
            who="",
            powered_off=powered_off or [],
            without=without or [],
            store=store,
        )
        plan = use_other_store(wiring.surveyor.plan(request), store)
    if output is OutputForm.JSON:
        print_json(plan_json(plan, here))
    else:
        print_text(render_plan(plan, here))
        if not plan.refusals:
            following = here.typed(
                *list_source_options(plan), verb="restore", without=(*SOURCE_PARAMETERS, "dry_run", "output")
            )
            print_text(f"\nnext: {here.format_advice(following)}")
        else:
            print_text(f"\nnext: {choose_next_command(plan, here, advise_after_refused_restore)}")
    return REFUSED_EXIT if plan.refusals else 0


def choose_next_command(plan: "Plan", here: CliContext, advise: "Callable[[Plan, CliContext], str]") -> str:
    """Return the command to run after a refusal: a longer wait, a way without loss, else the command's own advice.

    It never overrides a gate, because a person has to decide that.
    """
    if retry := format_patient_retry(plan, here):
        return retry
    if plan.ways and plan.ways[0].lossless and plan.ways[0].id != plan.chosen.runbook:
        return here.format_advice(plan.ways[0].command)
    return advise(plan, here)


def advise_after_refused_restore(plan: "Plan", here: CliContext) -> str:
    """Name the page of the first gate to deal with, or the diagnosis if another cluster has begun to serve."""
    if any(gate.id == "impostor" for gate in plan.refusals):
        return f"{format_inspect_command(plan, here)}  # the serving members are not the original cluster"
    return format_gate_page_command(plan)


def advise_inspection(plan: "Plan", here: CliContext) -> str:
    """Name the diagnosis, unless the person only has to decide on an override."""
    if all(gate.overridable for gate in plan.refusals):
        return format_gate_page_command(plan)
    return format_inspect_command(plan, here)


def format_gate_page_command(plan: "Plan") -> str:
    """Name the page of the first gate that cannot be overridden, else that of the first gate."""
    first = min(plan.refusals, key=lambda gate: gate.overridable)
    return f"quorate page {first.id}  # explains this gate, and what to do"


def format_inspect_command(plan: "Plan", here: CliContext) -> str:
    return here.format_advice(f"quorate inspect {plan.chosen.cluster}")


def format_patient_retry(plan: "Plan", here: CliContext) -> str:
    """Format the typed command so that it waits longer, if time-outs may be the reason for its refusal; else ""."""
    from quorate.cluster.late_answers import format_longer_look
    from quorate.runbooks.longer_look import LONGER_LOOK_OPTION

    if not plan.ways or plan.ways[0].id != LONGER_LOOK_OPTION:
        return ""
    return here.format_advice(format_longer_look(str(here.typed()).removeprefix("quorate ")))


def build_restore_request(
    settings: "Settings",
    cluster: str,
    *,
    snapshot: str,
    from_member: str,
    from_kept: str,
    gates: list[str],
    reason: str,
    who: str,
    powered_off: list[str],
    without: list[str],
    store: str,
) -> "OperationRequest":
    """Build the request. BadInput for an unknown gate or node, or an override or a claim without a reason."""
    from quorate.engine.operation import OperationRequest
    from quorate.restore.gates import RESTORE_GATE_IDS

    settings.cluster(cluster).check_managed(cluster)
    check_gates(gates, RESTORE_GATE_IDS, reason)
    if snapshot == f"{cluster}/latest":  # the form that `quorate snapshots` takes
        snapshot = "latest"
    if (from_member or from_kept) and snapshot != "latest":
        named = "--from-kept" if from_kept else "--from-member"
        raise BadInput(f"use either --snapshot or {named}: a restore has one source")
    check_member_name(settings, cluster, from_member)
    members = [member.name for member in settings.cluster(cluster).members]
    check_powered_off(powered_off, members)
    if unknown := sorted(set(without) - set(members)):
        raise BadInput(f"--without {', '.join(unknown)}: there is no such node; nodes: {', '.join(members)}")
    return OperationRequest(
        operation=make_operation_id("restore"),
        cluster=cluster,
        settings=settings.cluster(cluster),
        store=settings.store(cluster, store),
        snapshot=snapshot,
        actor=get_actor(who),
        overrides=tuple(dict.fromkeys(gates)),
        reason=reason,
        from_member=from_member,
        from_kept=from_kept,
        powered_off=tuple(dict.fromkeys(powered_off)),
        without=tuple(dict.fromkeys(without)),
    )


def check_gates(gates: "Sequence[str]", known: "Sequence[str]", reason: str) -> None:
    if unknown := sorted(set(gates) - set(known)):
        raise BadInput(f"no such gate: {', '.join(unknown)}; gates: {', '.join(known)}")
    if gates and not reason.strip():
        raise BadInput("--override-gate needs --reason TEXT, which is recorded with your name")


def check_member_name(settings: "Settings", cluster: str, name: str) -> None:
    """Check the name before any node is asked. An empty name means that no member was given."""
    if name:
        settings.cluster(cluster).member(name, cluster)


def check_powered_off(said: list[str], members: list[str]) -> None:
    for each in said:
        name, _, evidence = each.partition("=")
        if name not in members:
            raise BadInput(f"--powered-off {each!r}: there is no node {name!r}; nodes: {', '.join(members)}")
        if not evidence.strip():
            raise BadInput(f"--powered-off {name} needs your evidence: --powered-off {name}='EVIDENCE'")


def plan_json(plan: "Plan", here: CliContext) -> dict[str, Any]:
    chosen = plan.chosen
    return {
        "cluster": chosen.cluster,
        "cluster_id": chosen.cluster_id,
        "snapshot": chosen.snapshot.id,
        "from_member": chosen.source.member if chosen.source else None,
        "from_kept": (chosen.source.operation or None) if chosen.source else None,
        "revision": chosen.snapshot.revision,
        "digest": chosen.digest(),
        "refusals": [gate_json(gate) for gate in plan.refusals],
        "overrides": list(chosen.overrides),
        "powered_off": list(chosen.powered_off),
        "without": list(chosen.without),
        "overridden": [gate_json(gate) for gate in plan.overridden],
        "steps": [
            {
                "id": step.key,
                "title": step.title,
                "hosts": list_step_hosts(plan, step.key),
                "expected_s": step.expected_s,
                "point_of_no_return": step.commits,
            }
            for step in chosen.steps
        ],
        "losses": list(plan.losses),
        "ways": [
            {"id": way.id, "what": way.what, "loses": way.loses, "command": here.format_advice(way.command)}
            for way in plan.ways
        ],
        "seen": list(plan.seen),
        "hosts": [
            {
                "member": each.member,
                "host": each.node.host,
                "data_dir": each.data_dir,
                "copied": list(each.programs),
                "image": each.image or None,
                "pushed": each.pushed.sha256 if each.pushed else None,
            }
            for each in chosen.shares
        ],
        "people": chosen.people,
        "approvers": list(chosen.approvers),
        "bump": chosen.bump,
        "mark": plan.mark,
    }


def gate_json(gate: "Gate") -> dict[str, Any]:
    return {"id": gate.id, "evidence": gate.evidence, "overridable": gate.overridable}


def use_other_store(plan: "Plan", store: str) -> "Plan":
    """Add the selected store to the command of the option that restores a backup."""
    if not store:
        return plan
    return replace(plan, ways=tuple(add_store_option(store, way) for way in plan.ways))


def add_store_option(store: str, way: "RecoveryOption") -> "RecoveryOption":
    return replace(way, command=f"{way.command} --store {store}") if way.id == "backup" else way


def list_source_options(plan: "Plan") -> tuple[str, ...]:
    """Return options that name the chosen source, because `latest` may be another backup tomorrow."""
    if source := plan.chosen.source:
        kept = ("--from-kept", source.operation) if source.operation else ()
        return (*kept, "--from-member", source.member)
    return ("--snapshot", plan.chosen.snapshot.id)
