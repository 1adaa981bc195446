"""The options of commands that change nodes, and the decorator that gives them to a command."""

import functools
import inspect
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

import typer

from quorate.errors import BadInput
from worker.cli.common import completion
from worker.cli.common.command_line import is_given
from worker.cli.common.dry_run import DryRunOption
from worker.cli.common.follow import HOUR
from worker.cli.common.options import ActorOption, OutputOption, WaitTimeoutOption
from worker.cli.common.output import OutputForm
from worker.service.requester import Requester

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
        autocompletion=completion.complete_snapshots,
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
        autocompletion=completion.complete_snapshots,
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
        autocompletion=completion.complete_members,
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
        autocompletion=completion.complete_members,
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
        signature = inspect.signature(command)
        own = {name: each for name, each in signature.parameters.items() if name != "shared"}
        last: list[inspect.Parameter] = []
        for field in fields:
            last += [field.replace(kind=field.KEYWORD_ONLY), *map(own.pop, (after or {}).get(field.name, ()))]
        parameters = [*own.values(), *last]

        @functools.wraps(command)
        def run_command(**values: Any) -> int:
            shared = SharedOptions(**{field.name: values.pop(field.name) for field in fields})
            return command(shared=shared, **values)

        run_command.__signature__ = signature.replace(parameters=parameters)  # type: ignore[attr-defined]
        run_command.__annotations__ = {each.name: each.annotation for each in parameters}
        return run_command

    return decorate


def is_source_named(ctx: typer.Context) -> bool:
    return any(is_given(ctx, name) for name in SOURCE_PARAMETERS)
