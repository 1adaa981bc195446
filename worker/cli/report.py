"""`quorate report`: the sealed document of an operation, for readers who did not take part in it."""

from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer
lazy from typer._click import Context

from worker.cli.common import options
from worker.cli.common.command_classes import HelpGroup
from worker.cli.common.context import get_cli_context
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_document, print_text
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor
lazy from worker.cli.views.report import render_cluster_trends, render_seal, render_written_report
lazy from worker.service.json.reports import SealAnswer, build_trends_answer
lazy from worker.service.records.reports import (
    build_sealed_report,
    open_report_file,
    read_cluster_trends,
    require_new_report_file,
    verify_report_key,
    write_report_file,
)

if TYPE_CHECKING:
    from typer._click.shell_completion import CompletionItem


MAKE = "make"


class ReportForm(StrEnum):
    HTML = "html"
    JSON = "json"
    MD = "md"
    JUNIT = "junit"


FORM_BY_SUFFIX = {".json": ReportForm.JSON, ".md": ReportForm.MD, ".xml": ReportForm.JUNIT}


class ReportGroup(HelpGroup):
    """A command group that passes an unknown word to `make`, so that `quorate report [OPERATION]` works."""

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        first = next((word for word in args if word != "--verbose"), None)
        if first is not None and first not in {*self.commands, "-h", "--help"}:
            args = [MAKE, *args]
        return super().parse_args(ctx, args)

    def shell_complete(self, ctx: Context, incomplete: str) -> list[CompletionItem]:
        """Offer operations first, because most reports are about one."""
        from typer._click.shell_completion import CompletionItem  # not public: pyproject.toml has a ceiling

        names = options.complete_operations(cast("typer.Context", ctx), incomplete)
        return [*(CompletionItem(name) for name in names), *super().shell_complete(ctx, incomplete)]


app = typer.Typer(
    cls=ReportGroup,
    help="Write the sealed report of an operation.\n\nA report has the outcome, who did what, and the evidence.",
    epilog="`quorate report OPERATION --help` shows its options.",
    subcommand_metavar="[OPERATION] [-f html|json|md|junit] [-o FILE] | COMMAND",
    no_args_is_help=True,
    rich_markup_mode=None,
)

ReportedOperation = Annotated[
    str,
    typer.Argument(
        metavar="[OPERATION]",
        help="This is an id from `quorate operations ls`. The default is the last operation that ended.",
        autocompletion=options.complete_operations,
    ),
]
ReportFormOption = Annotated[
    ReportForm,
    typer.Option(
        "--format",
        "-f",
        help="Write `html` to read and print, `md` for a ticket, `json` for a script, or `junit` for a pipeline."
        " Without this option, the ending .md, .json or .xml of the file chooses the format.",
    ),
]
ReportOutputOption = Annotated[
    Path | None,
    typer.Option(
        "--output",
        "-o",
        metavar="FILE",
        help="Write the report into this new file. The default is standard output. In this command, the option"
        " names a file, and --format chooses the format.",
    ),
]
ReportFile = Annotated[Path, typer.Argument(metavar="FILE", help="This is the file of a report, in any format.")]
PublicKeyOption = Annotated[
    str,
    typer.Option(
        "--key",
        metavar="KEY",
        help="Require the seal of this public key. Give the key itself, its file, or its SHA256 fingerprint.",
    ),
]


@app.command(MAKE, hidden=True)
def make_report(
    ctx: typer.Context,
    operation: ReportedOperation = "",
    form: ReportFormOption = ReportForm.HTML,
    to: ReportOutputOption = None,
    actor_option: ActorOption = "",
) -> int:
    """Write the report of an operation.

    The report is made from the record and the audit trail. The exit code is 0 whatever the outcome of the operation
    was.
    """
    if to:
        require_new_report_file(to)
    source = ctx.get_parameter_source("form")
    if to and source and source.name == "DEFAULT":
        form = FORM_BY_SUFFIX.get(to.suffix.lower(), form)
    report, text = build_sealed_report(get_cli_context(ctx).build_wiring(), operation, form, get_actor(actor_option))
    if to:
        write_report_file(to, text)
        print_text(render_written_report(to, report, get_colours()))
    else:
        print_document(text)
    return 0


@app.command()
def verify(
    ctx: typer.Context, file: ReportFile, key: PublicKeyOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Check that nobody has changed a report.

    The command also names the owner of the seal. It needs only the file and the public key.
    """
    cli = get_cli_context(ctx, output)
    with cli.open_answer(SealAnswer, file=file) as answer:
        sealed = open_report_file(file)
        answer.add_seal(sealed)
        answer.vouched = key_owner = verify_report_key(file, sealed, key, cli.build_wiring)
    cli.print_answer(answer, lambda: render_seal(file, sealed, key_owner, get_colours()))
    return 0 if key_owner else FINDINGS


@app.command()
def trend(ctx: typer.Context, cluster: ClusterName, output: OutputOption = OutputForm.TABLE) -> int:
    """Compare the operations of a cluster over time.

    Drills, restores, proofs and backups are shown with their verdict, recovery time (RTO), lost writes (RPO) and
    duration. Medians are given for all of them and for the last five.
    """
    cli = get_cli_context(ctx, output)
    history = read_cluster_trends(cli.build_wiring(), cluster)
    cli.print_answer(lambda: build_trends_answer(history), lambda: render_cluster_trends(history, get_colours()))
    return 0
