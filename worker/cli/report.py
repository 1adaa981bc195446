"""`quorate report`: the sealed document of an operation, for readers who did not take part in it."""

from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

import typer

from activities.user_files import read_user_file
from quorate.errors import BadInput, Corrupt, QuorateError
from worker.cli.common import completion
from worker.cli.common.context import CliContext, cli_context, json_errors
from worker.cli.common.options import ActorOption, ClusterName, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_document, print_json, print_text
from worker.cli.views.help_screen import HelpGroup
from worker.service.exit_codes import FINDINGS
from worker.service.inputs import get_actor

if TYPE_CHECKING:
    from typer._click import Context
    from typer._click.shell_completion import CompletionItem

    from quorate.report.document import ComparedOperation, Report
    from quorate.report.trends import OperationTrend

MAKE = "make"
VERIFY_FIELDS = ("file", "operation", "form", "verdict", "key", "fingerprint", "vouched")
ROW_FIELDS = ("operation", "kind", "at", "outcome", "verdict", "rto_s", "rpo_least_s", "rpo_most_s", "duration_s")


class ReportForm(StrEnum):
    HTML = "html"
    JSON = "json"
    MD = "md"


class ReportGroup(HelpGroup):
    """A command group that reads an unknown word as an operation, or as an option of its report: `quorate report
    [OPERATION]`.
    """

    def parse_args(self, ctx: "Context", args: list[str]) -> list[str]:
        if args and args[0] not in {*self.commands, "-h", "--help"}:
            args = [MAKE, *args]
        return super().parse_args(ctx, args)

    def shell_complete(self, ctx: "Context", incomplete: str) -> "list[CompletionItem]":
        """Offer operations first, because most reports are about one."""
        from typer._click.shell_completion import CompletionItem  # not public: pyproject.toml has a ceiling

        names = completion.complete_operations(cast("typer.Context", ctx), incomplete)
        return [*(CompletionItem(name) for name in names), *super().shell_complete(ctx, incomplete)]


app = typer.Typer(
    cls=ReportGroup,
    help="Write the sealed report of an operation.\n\nA report has the outcome, who did what, and the evidence.",
    epilog="`quorate report OPERATION --help` shows its options.",
    subcommand_metavar="[OPERATION] [-f html|json|md] [-o FILE] | COMMAND",
    no_args_is_help=True,
    rich_markup_mode=None,
)

ReportedOperation = Annotated[
    str,
    typer.Argument(
        metavar="[OPERATION]",
        help="This is an id from `quorate operations ls`. The default is the last operation that ended.",
        autocompletion=completion.complete_operations,
    ),
]
ReportFormOption = Annotated[
    ReportForm,
    typer.Option("--format", "-f", help="Write `html` to read and print, `md` for a ticket, or `json` for a script."),
]
ReportOutputOption = Annotated[
    Path | None,
    typer.Option(
        "--output", "-o", metavar="FILE", help="Write the report into this new file. The default is standard output."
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
    who: ActorOption = "",
) -> int:
    """Write the report of an operation.

    The report is made from the record and the audit trail. The exit code is 0 whatever the outcome of the operation
    was.
    """
    from quorate.report.seal import seal_report

    here = cli_context(ctx)
    if to and to.exists():
        raise BadInput(f"{to} already exists; a report is written to a new file")
    wiring = here.wiring()
    report = build_operation_report(here, operation, get_actor(who))
    text = seal_report(report, form, wiring.signing)
    if to is None:
        print_document(text)
        return 0
    part = to.with_name(f"{to.name}.part")
    try:
        part.write_text(text, encoding="utf-8")
        part.rename(to)
    except OSError as error:
        raise BadInput(f"{to} cannot be written: {error.strerror}") from error
    print_text(f"{get_colours().state(report.verdict.judgement)}  {to}: {report.title}, sealed by {report.sealed_by}")
    return 0


def build_operation_report(here: CliContext, operation: str, who: str) -> "Report":
    import time
    from dataclasses import replace

    from quorate.report.builder import build_report
    from quorate.ssh_signatures import format_fingerprint
    from worker.runtime.operations_client import get_version
    from worker.service.record_lookup import LATEST_OPERATION, find_record
    from worker.service.report_input import collect_report_input

    wiring = here.wiring()
    report = build_report(
        collect_report_input(wiring, find_record(wiring, operation or LATEST_OPERATION)),
        round(time.time(), 3),
        who,
        get_version(),
    )
    return replace(report, sealed_by=format_fingerprint(wiring.signing.public_key))


@app.command()
def verify(
    ctx: typer.Context, file: ReportFile, key: PublicKeyOption = "", output: OutputOption = OutputForm.TABLE
) -> int:
    """Check that nobody has changed a report.

    The command also names the owner of the seal. It needs only the file and the public key.
    """
    from quorate.report.seal import open_sealed_report
    from quorate.ssh_signatures import format_fingerprint
    from worker.runtime.wiring import build_signatures

    here = cli_context(ctx)
    with json_errors(here, output, {**dict.fromkeys(VERIFY_FIELDS), "file": str(file)}) as fields:
        found = open_sealed_report(read_report_file(file), build_signatures())
        mark = format_fingerprint(found.key)
        fields.update(operation=found.report.operation, form=found.form, verdict=found.report.verdict.judgement)
        fields.update(key=found.key, fingerprint=mark)
        if key and read_fingerprint(key) != mark:
            raise Corrupt(
                f"{file} is unchanged, but was sealed by {mark}, not by the given key ({read_fingerprint(key)})",
                next=f"ssh-keygen -lf KEYFILE  # the key that sealed it: {found.key}",
            )
        fields.update(vouched="given" if key else find_key_owner(here, found.key))
    if output is OutputForm.JSON:
        print_json(fields)
    else:
        said = KEY_OWNERS[str(fields["vouched"])]
        state = get_colours().state("OK" if fields["vouched"] else "UNKNOWN KEY")
        print_text(f"{state}  {file}: unchanged since it was sealed")
        print_text(f"  {found.report.operation}, {found.report.title}: {fields['verdict']}")
        print_text(f"  sealed by {mark}: {said}")
    return 0 if fields["vouched"] else FINDINGS


KEY_OWNERS = {
    "given": "the given key",
    "own": "the key of this machine",
    "trust": "a key in `trust` of the inventory",
    "": "an unknown key; select it with --key",
}


def read_report_file(file: Path) -> bytes:
    try:
        return read_user_file(file)
    except OSError as error:
        raise BadInput(f"{file}: {error.strerror}") from error


def read_fingerprint(key: str) -> str:
    """Return the fingerprint of a public key, a key file or a fingerprint."""
    from quorate.ssh_signatures import format_fingerprint, parse_public_key

    if key.startswith("SHA256:"):
        return key
    try:
        path = Path(key)
        return format_fingerprint(parse_public_key(read_user_file(path).decode() if path.is_file() else key))
    except (ValueError, OSError) as error:
        cause = error.strerror if isinstance(error, OSError) else error  # not the value: it may be a private key
        raise BadInput(f"--key is no public key, file of one, or fingerprint: {cause}") from error


def find_key_owner(here: CliContext, key: str) -> str:
    """Say why the key is trusted: `own` is this installation's key, `trust` one in the inventory.

    Empty if it is neither.
    """
    from worker.runtime.namespace_ownership import SIGNING_KEY_FILE

    try:
        settings = here.settings()
        if (settings.state / SIGNING_KEY_FILE).is_file() and here.wiring().signing.public_key == key:
            return "own"
    except QuorateError:
        return ""
    return "trust" if any(key in each.trust for each in settings.inventory.clusters.values()) else ""


@app.command()
def trend(ctx: typer.Context, cluster: ClusterName, output: OutputOption = OutputForm.TABLE) -> int:
    """Compare the operations of a cluster over time.

    Drills, restores, proofs and backups are shown with their verdict, recovery time (RTO), lost writes (RPO) and
    duration. Medians are given for all of them and for the last five.
    """
    from quorate.report.trends import build_trends
    from worker.service.report_input import list_trend_rows
    from worker.state.removed_records import read_removed_counts

    wiring = cli_context(ctx).wiring()
    settings = wiring.settings
    settings.cluster(cluster)
    found = build_trends(list_trend_rows(wiring, cluster))
    removed = read_removed_counts(settings.state).items()
    expired = sum(count for (owner, kind, _), count in removed if (owner, kind) == (cluster, "backup"))
    if output is OutputForm.JSON:
        print_json(
            {
                "cluster": cluster,
                "where": str(settings.operations),
                "trends": [trend_json(each) for each in found],
                "expired_backups": expired,
            }
        )
        return 0
    if not found:
        print_text(f"no operation of {cluster} is on record in {settings.operations}")
    for number, each in enumerate(found):
        if number:
            print_text()
        print_text(render_trend(each))
    if expired:
        print_text(
            f"\nThe records of {expired} older backups have expired (records.keep_routine) and are not counted."
        )
    return 0


ROWS_SHOWN = 20  # for people; scripts get all rows


def render_trend(each: "OperationTrend") -> str:
    from quorate.report.time_format import format_elapsed, format_interval, format_time
    from worker.cli.views.format import format_table

    lines = [["WHEN", "VERDICT", "RTO", "RPO", "TOOK", "OPERATION"]]
    for row in each.rows[:ROWS_SHOWN]:
        lost = format_interval(row.rpo_least_s, row.rpo_most_s) if row.rpo_most_s is not None else "-"
        figures = (format_elapsed(row.rto_s), lost, format_elapsed(row.duration_s))
        lines.append([format_time(row.began), row.judgement.lower(), *figures, row.operation])
    more = f"\n… and {len(each.rows) - ROWS_SHOWN} earlier ones" if len(each.rows) > ROWS_SHOWN else ""
    medians = (
        f"median of those that passed: RTO {format_elapsed(each.median_rto_s)}, "
        f"took {format_elapsed(each.median_duration_s)}; "
        f"of the last five: RTO {format_elapsed(each.last_rto_s)}, took {format_elapsed(each.last_duration_s)}"
    )
    if each.longest_gap_s is not None:
        medians += f"\nlongest time between two that passed: {format_elapsed(each.longest_gap_s)}"
    head = get_colours()(f"{each.kind}: {each.passed} of {len(each.rows)} passed", "bold")
    return f"{head}\n{format_table(lines)}{more}\n{medians}"


def trend_json(each: "OperationTrend") -> dict[str, Any]:
    return {
        "kind": each.kind,
        "passed": each.passed,
        "median_rto_s": each.median_rto_s,
        "median_duration_s": each.median_duration_s,
        "longest_gap_s": each.longest_gap_s,
        "last_five": {"median_rto_s": each.last_rto_s, "median_duration_s": each.last_duration_s},
        "operations": [trend_row_json(row) for row in each.rows],
    }


def trend_row_json(row: "ComparedOperation") -> dict[str, Any]:
    from datetime import UTC

    at = datetime.fromtimestamp(row.began, UTC).isoformat(timespec="seconds")
    figures = (row.rto_s, row.rpo_least_s, row.rpo_most_s, row.duration_s)
    return dict(zip(ROW_FIELDS, (row.operation, row.kind, at, row.outcome, row.judgement, *figures), strict=True))
