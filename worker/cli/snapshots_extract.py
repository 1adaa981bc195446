"""`quorate snapshots extract`: write one namespace of a backup as files for `kubectl`."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from quorate.advice import Advice
from worker.cli.common.context import CliContext, get_cli_context
from worker.cli.common.interrupts import cleanup_on_interrupt
from worker.cli.common.moment_options import AtOption, RevisionOption, read_moment_choice
from worker.cli.common.options import ActorOption, OutputOption, SnapshotId, StoreName
from worker.cli.common.output import OutputForm, print_warning
from worker.cli.common.sandbox_options import OnMemberOption
from worker.cli.views.backups import REMOVING_NOTICE
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor

NamespaceOption = Annotated[
    str, typer.Option("--namespace", "-n", metavar="NAME", help="Extract the objects of this namespace.")
]
ObjectsArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="KIND[/NAME]",
        help="Extract only these objects, such as `deployments` or `secret/db`. The default is all objects.",
    ),
]
DirectoryOption = Annotated[
    Path | None,
    typer.Option(
        "--to",
        metavar="DIRECTORY",
        help="Write into this new directory. Only its owner can read it. The default is ./NAMESPACE-TIME.",
    ),
]


def extract(
    ctx: typer.Context,
    snapshot: SnapshotId,
    objects: ObjectsArgument = None,
    *,
    namespace: NamespaceOption,
    to: DirectoryOption = None,
    at: AtOption = None,
    revision: RevisionOption = None,
    store: StoreName = "",
    on_member: OnMemberOption = False,
    actor_option: ActorOption = "",
    output: OutputOption = OutputForm.TABLE,
) -> int:
    """Get the objects of one namespace out of a backup or a moment.

    An API server in the sandbox reads the objects, and Quorate writes them as files for `kubectl`. The command
    changes nothing in the cluster and needs no daemon. The exit code is 3 if some objects could not be read.

    To let Quorate write into the cluster, use `quorate undelete` for deleted objects, or `quorate revert` for changed
    ones. To look at a backup with kubectl, use `quorate snapshots browse`. To get etcd's snapshot file, use `quorate
    snapshots pull`.
    """
    from worker.cli.common.local_progress import open_local_progress
    from worker.cli.views.extract import format_extract_heading, render_extract_result
    from worker.service.backups.extract import EXTRACT_TITLES, ExtractAnswer, extract_objects, prepare_extraction

    cli = get_cli_context(ctx, output)
    with cli.open_answer(ExtractAnswer) as answer:
        choice = read_moment_choice(at, revision)
        wiring = cli.build_wiring()
        extraction = prepare_extraction(
            wiring,
            snapshot,
            get_actor(actor_option),
            namespace=namespace,
            selectors=tuple(objects or ()),
            directory=to,
            store=store,
            on_member=on_member,
            choice=choice,
            warn=print_warning,
        )
        heading, sandbox = format_extract_heading(extraction), extraction.request.place
        with (
            cleanup_on_interrupt(REMOVING_NOTICE),
            open_local_progress(cli, heading=heading, titles=EXTRACT_TITLES, place=sandbox) as progress,
        ):
            result = extract_objects(
                wiring, extraction, progress, answer=answer, advise_other_backup=partial(advise_same_command, cli)
            )
    cli.print_answer(answer, lambda: render_extract_result(result))
    return FINDINGS if result.findings else 0


def advise_same_command(cli: CliContext, snapshot: str) -> Advice:
    """Return the typed command for another backup."""
    return cli.rebuild_command(verb=f"snapshots extract {snapshot}", without=("snapshot", "output"))
