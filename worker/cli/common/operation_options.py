"""The options of commands that change nodes, and the decorators that give them to a command."""

import functools
import inspect
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from quorate.common.advice import NO_ADVICE, Advice
from quorate.common.errors import BadInput
from worker.cli.common import options
from worker.cli.common.context import CliContext, is_given
from worker.cli.common.follow import HOUR
from worker.cli.common.options import (
    ActorOption,
    AtOption,
    OutputOption,
    RevisionOption,
    WaitTimeoutOption,
    read_moment_choice,
)
from worker.cli.common.output import OutputForm
from worker.cli.views.terminal import format_next
from worker.service.answer import Answer
from worker.service.inputs import Requester
lazy from quorate.engine.options import RestoreOptions
lazy from worker.service.backup.file_names import resolve_snapshot_option
lazy from worker.service.operations.requests import choose_default_moment

# `--dry-run`: every command that shows a plan can end after it, without a change and without a question.

DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the plan and stop. Nothing is changed, and no question is asked.")
]


def advise_real_command(cli: CliContext, *add: str, without: Collection[str] = ()) -> Advice:
    """Return the typed command without `--dry-run`."""
    return cli.rebuild_command(*add, without=("dry_run", "output", *without))


def end_dry_run(cli: CliContext, answer: Answer, plan: Answer | dict[str, Any], *, advice: Advice = NO_ADVICE) -> int:
    """End a dry run whose plan no gate refuses. For people, the command has printed the plan already."""
    next_line = cli.format_advice(advice or advise_real_command(cli))
    answer.update(outcome="planned", plan=plan, next=next_line, error=None)
    cli.print_answer(answer, lambda: f"\nThis was a dry run: nothing was changed.\n{format_next(next_line)}")
    return 0


# The other options, and the decorators.

Command = Callable[..., int]
BREAK_GLASS_PARAMETERS = ("break_glass", "incident")
OVERRIDE_PARAMETERS = ("override_gate", "reason", *BREAK_GLASS_PARAMETERS)
SOURCE_PARAMETERS = ("snapshot", "from_member", "from_kept", "at", "revision")  # they select the data of a restore

ConfirmOption = Annotated[
    str,
    typer.Option(
        "--confirm",
        metavar="CLUSTER",
        help="Confirm the plan by repeating the name of the cluster. Quorate then asks no question.",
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
BreakGlassOption = Annotated[
    bool,
    typer.Option(
        "--break-glass",
        help="Do not wait for the approval of a second person. You also need --incident and --reason.",
    ),
]
IncidentOption = Annotated[
    str, typer.Option("--incident", metavar="ID", help="Record this incident id as the reason for --break-glass.")
]
SnapshotOption = Annotated[
    str,
    typer.Option(
        "--snapshot",
        metavar="ID",
        help="Use this backup. Give an id from `quorate snapshots ls`, or `latest`.",
        autocompletion=options.complete_snapshots,
    ),
]
SnapshotOrFileOption = Annotated[
    str,
    typer.Option(
        "--snapshot",
        metavar="ID|FILE",
        help="Use this backup or file. Give an id from `quorate snapshots ls`, `latest`, a snapshot file of this "
        "machine, or MEMBER:/PATH. If you name no source, backup.default_source of the inventory decides.",
        show_default=False,
        autocompletion=options.complete_snapshots,
    ),
]
FromMemberOption = Annotated[
    str,
    typer.Option(
        "--from-member",
        metavar="NAME",
        help="Restore the present data of this member instead of a backup. This usually loses the fewest writes.",
        autocompletion=options.complete_members,
    ),
]
FromKeptOption = Annotated[
    str,
    typer.Option(
        "--from-kept",
        metavar="OP",
        help="Return to the data from before this finished operation. Writes since then are lost.",
        autocompletion=options.complete_operations,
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
SiteEndpointOption = Annotated[
    str,
    typer.Option(
        "--endpoint",
        metavar="[OLD=]HOST",
        help="After the loss of a site, put this virtual IP or name in front of the API servers. The port stays.",
    ),
]
OldTokenOption = Annotated[
    bool,
    typer.Option("--with-old-token", help="Give the servers of K3s or RKE2 the token of the backup's time again."),
]
ReplacedMemberArgument = Annotated[
    str,
    typer.Argument(
        metavar="[MEMBER]",
        help="This is the member to replace. Leave it out if you use --odd-one-out.",
        show_default=False,
        autocompletion=options.complete_members,
    ),
]
OddOneOutOption = Annotated[
    bool,
    typer.Option("--odd-one-out", help="Replace the member whose data has another hash than that of the majority."),
]
RemoveOption = Annotated[
    list[str] | None,
    typer.Option(
        "--remove",
        metavar="MEMBER",
        help="Remove this member from the cluster. Repeat the option for each member.",
        autocompletion=options.complete_members,
    ),
]
AuthorityCertOption = Annotated[
    str,
    typer.Option(
        "--authority-cert",
        metavar="REF",
        help="Sign with the authority that has this certificate. Write file:/PATH or env:NAME.",
    ),
]
AuthorityKeyOption = Annotated[
    str,
    typer.Option(
        "--authority-key",
        metavar="REF",
        help="Sign with this key of the authority. Write file:/PATH or env:NAME. Only the daemon reads the key.",
    ),
]


def select_replaced_member(member: str, *, odd_one_out: bool) -> str:
    """Return the name of the member; "" with --odd-one-out. BadInput unless exactly one of the two is given."""
    if bool(member) == odd_one_out:
        raise BadInput("select the member with its name or with --odd-one-out, not both")
    return member


@dataclass(frozen=True, slots=True)
class SharedOptions:
    """The options that every command that changes nodes has, in the order of its help screen."""

    confirm: ConfirmOption = ""
    dry_run: DryRunOption = False
    override_gate: OverrideGateOption = None
    reason: ReasonOption = ""
    break_glass: BreakGlassOption = False
    incident: IncidentOption = ""
    wait_timeout: WaitTimeoutOption = HOUR
    actor_option: ActorOption = ""
    output: OutputOption = OutputForm.TABLE

    @property
    def requester(self) -> Requester:
        return Requester(
            self.actor_option, tuple(self.override_gate or ()), self.reason, self.break_glass, self.incident
        )


def add_shared_options(
    *, without: Collection[str] = (), after: Mapping[str, Sequence[str]] | None = None
) -> Callable[[Command], Command]:
    """Show typer the fields of SharedOptions in place of the command's parameter `shared`, which gets their values.

    `without` names the fields that the command lacks; they keep their defaults. The command's own options come first
    in the help screen, except those that `after` lists under the name of a field.
    """
    fields = [each for each in inspect.signature(SharedOptions).parameters.values() if each.name not in without]

    def decorate(command: Command) -> Command:
        own = {name: each for name, each in inspect.signature(command).parameters.items() if name != "shared"}
        last: list[inspect.Parameter] = []
        for field in fields:
            last += [field.replace(kind=field.KEYWORD_ONLY), *map(own.pop, (after or {}).get(field.name, ()))]
        return group_parameters(command, [*own.values(), *last], "shared", SharedOptions)

    return decorate


def is_source_named(ctx: typer.Context) -> bool:
    return any(is_given(ctx, name) for name in SOURCE_PARAMETERS)


@dataclass(frozen=True, slots=True)
class RestoreFlags:
    """The options that `restore` and `plan restore` share, in the order of their help screens."""

    snapshot: SnapshotOrFileOption = "latest"
    at: AtOption = None
    revision: RevisionOption = None
    from_member: FromMemberOption = ""
    from_kept: FromKeptOption = ""
    powered_off: PoweredOffOption = None
    without: WithoutOption = None
    endpoint: SiteEndpointOption = ""
    with_old_token: OldTokenOption = False

    def read_options(self, cli: CliContext, cluster: str) -> RestoreOptions:
        assert cli.settings, "the inventory is read before the options"
        assert cli.context
        moment = (
            read_moment_choice(self.at, self.revision)
            if is_source_named(cli.context)
            else choose_default_moment(cli.settings, cluster)
        )
        return RestoreOptions(
            snapshot=resolve_snapshot_option(self.snapshot, cli.settings.get_cluster(cluster)),
            from_member=self.from_member,
            from_kept=self.from_kept,
            powered_off=tuple(self.powered_off or ()),
            without=tuple(self.without or ()),
            moment=moment,
            endpoint=self.endpoint,
            with_old_token=self.with_old_token,
        )


def add_restore_flags(*, before: Mapping[str, Sequence[str]] | None = None) -> Callable[[Command], Command]:
    """Show typer the fields of RestoreFlags in place of the command's parameter `flags`, which gets their values.

    `before` lists those of the command's own options that precede a field in the help screen.
    """
    fields = inspect.signature(RestoreFlags).parameters.values()

    def decorate(command: Command) -> Command:
        own = dict(inspect.signature(command).parameters)
        inserted: list[inspect.Parameter] = []
        for field in fields:
            inserted += [*map(own.pop, (before or {}).get(field.name, ())), field.replace(kind=field.KEYWORD_ONLY)]
        parameters = [each for name in own for each in (inserted if name == "flags" else [own[name]])]
        return group_parameters(command, parameters, "flags", RestoreFlags)

    return decorate


def group_parameters(command: Command, parameters: list[inspect.Parameter], name: str, group: type) -> Command:
    """Give the command these parameters. It gets the fields of the dataclass `group` as one value, under `name`."""
    fields = inspect.signature(group).parameters

    @functools.wraps(command)
    def run_command(**values: Any) -> int:
        grouped = group(**{field: values.pop(field) for field in fields if field in values})
        return command(**values, **{name: grouped})

    run_command.__signature__ = inspect.signature(command).replace(parameters=parameters)  # type: ignore[attr-defined]
    run_command.__annotations__ = {each.name: each.annotation for each in parameters}
    return run_command
