"""`quorate preflight`: what etcd feels on these disks and this network."""

from typing import TYPE_CHECKING, Annotated

import typer

from quorate.errors import BadInput, Refusal
from worker.cli.common import completion
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.dry_run import DryRunOption, end_dry_run
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text
from worker.cli.plan import OverrideGateOption, ReasonOption, check_gates
from worker.service.inputs import get_actor, make_operation_id, parse_duration_option
from worker.service.json.values import to_json_value

if TYPE_CHECKING:
    from quorate.rolling.preflight import PreflightPlan
    from quorate.rolling.speed_limits import SpeedFigure
    from worker.runtime.wiring import Wiring

VERB = "preflight"
FIELDS = ("operation", "cluster", "outcome", "figures", "findings", "reason")
DONE, FINDINGS = "measured", 3
DURATION_MAX_S = 600

MembersArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[MEMBER]...",
        help="Measure only these members. The default is all members.",
        show_default=False,
        autocompletion=completion.complete_members,
    ),
]
HostOption = Annotated[
    list[str] | None,
    typer.Option(
        "--host",
        metavar="HOST",
        help="Measure this machine, which is not in the inventory yet. Repeat the option for each machine.",
    ),
]
DurationOption = Annotated[
    str, typer.Option("--duration", metavar="DURATION", help="Measure the disks for this long.")
]
LoadOption = Annotated[
    bool, typer.Option("--load", help="Write 150 keys a second to the cluster during the measurement.")
]


def preflight(
    ctx: typer.Context,
    cluster: ClusterName,
    members: MembersArgument = None,
    *,
    host: HostOption = None,
    duration: DurationOption = "60s",
    load: LoadOption = False,
    dry_run: DryRunOption = False,
    override_gate: OverrideGateOption = None,
    reason: ReasonOption = "",
    who: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Measure whether disks and network are fast enough.

    Run it before you add a node, and when etcd is slow. The command needs no daemon and leaves nothing behind. The
    exit code is 3 if a figure is not good or is unknown.
    """
    from activities.cluster.speed_survey import SpeedSurvey
    from quorate.remote.command import Ticket
    from quorate.rolling.preflight import PREFLIGHT_GATES
    from quorate.rolling.rolling_gates import list_gate_ids
    from worker.service.record_lookup import record_outcome

    here = cli_context(ctx)
    with json_errors(here, output, dict.fromkeys(FIELDS)) as fields:
        check_gates(override_gate or (), list_gate_ids(PREFLIGHT_GATES), reason)
        wiring = here.wiring(begins_operation=True)
        plan = plan_preflight(wiring, cluster, members or [], host or [], parse_duration_option(duration), load=load)
        require_open_gates(plan, override_gate or [])
        if output is OutputForm.TABLE:
            title = get_colours()(f"PREFLIGHT {cluster}", "bold")
            print_text("\n  ".join((f"{title}\n\nfor {plan.duration_s:.0f} s:", *plan.describe())))
        if dry_run:
            shown = {"duration_s": plan.duration_s, "actions": list(plan.describe())}
            return end_dry_run(here, output, {**fields, "cluster": cluster}, shown)
        ticket = Ticket(make_operation_id(VERB), 1, 1, VERB, get_actor(who))
        fields.update(operation=ticket.operation, cluster=cluster, reason=reason)
        with record_outcome(wiring, ticket.operation, DONE, fields):
            figures = SpeedSurvey(plan, wiring.services, wiring.disks, wiring.hosts, ticket).measure()
            fields.update(
                outcome=DONE, figures=[to_json_value(each) for each in figures], findings=list_advice(figures)
            )
    if output is OutputForm.JSON:
        print_json({**fields, "error": None})
    else:
        print_text(render_figures(figures))
    return FINDINGS if fields["findings"] else 0


def plan_preflight(
    wiring: "Wiring", cluster: str, members: list[str], hosts: list[str], duration_s: float, *, load: bool
) -> "PreflightPlan":
    from quorate.rolling.preflight import PreflightPlan, add_machines

    if not 1 <= duration_s <= DURATION_MAX_S:
        raise BadInput(f"--duration is between 1s and {DURATION_MAX_S // 60}m")
    settings = add_machines(wiring.settings.cluster(cluster), hosts)
    named = [settings.member(name, cluster) for name in dict.fromkeys((*members, *hosts))] or settings.members
    seen = wiring.surveyor.survey(cluster, settings, wiring.settings.store(cluster))
    return PreflightPlan(cluster, settings, seen, tuple(each.name for each in named), duration_s, load)


def require_open_gates(plan: "PreflightPlan", overrides: list[str]) -> None:
    from quorate.engine.plan import split_gates
    from quorate.rolling.preflight import PREFLIGHT_GATES
    from quorate.rolling.rolling_gates import list_gates

    if refusals := split_gates(list_gates(PREFLIGHT_GATES, plan), overrides)[0]:
        raise Refusal(
            "; ".join(f"{gate.id}: {gate.evidence}" for gate in refusals), next=f"quorate page {refusals[0].id}"
        )


def list_advice(figures: "tuple[SpeedFigure, ...]") -> list[str]:
    """List each piece of advice once, with the nodes that it is about."""
    places: dict[tuple[str, str], list[str]] = {}
    for each in (each for each in figures if each.advice):
        between = each.what == "round-trip" and each.source
        places.setdefault((each.what, each.advice), []).append(
            f"{each.node} to {each.source}" if between else each.node
        )
    return [f"{what} of {', '.join(names)}: {advice}" for (what, advice), names in places.items()]


def render_figures(figures: "tuple[SpeedFigure, ...]") -> str:
    from quorate.rolling.speed_limits import format_ms
    from worker.cli.views.format import format_table

    rows = [
        (
            each.node,
            each.what,
            each.source,
            "unknown" if each.p99_s is None else format_ms(each.p99_s),
            str(each.samples),
            get_colours().state(each.verdict),
        )
        for each in figures
    ]
    table = format_table([("NODE", "FIGURE", "WITH", "P99", "SAMPLES", "VERDICT"), *rows])
    return "\n".join(("", table, "", *(list_advice(figures) or ["Disks and network are fast enough for etcd."])))
