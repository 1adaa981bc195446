"""`quorate audit`: show the audit trail of an operation, and verify that it is complete."""

import json
from datetime import datetime
from typing import TYPE_CHECKING, Any

import typer

from quorate.errors import BadInput, Corrupt
from worker.cli.common.context import cli_context, json_errors
from worker.cli.common.options import OperationId, OutputOption
from worker.cli.common.output import OutputForm, get_colours, print_json, print_text

if TYPE_CHECKING:
    from worker.state.operation_record import OperationRecord

ARGV_SHOWN = 100

app = typer.Typer(
    help="Show and verify the audit trail of an operation.", no_args_is_help=True, rich_markup_mode=None
)


@app.command()
def show(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Show every action of an operation.

    Each action has its time, its node, its exit code and its duration.
    """
    from worker.cli.views.format import format_table

    record = find_trail(ctx, operation)
    records = sorted(parse_audit_records(record), key=lambda each: (each["time"], each["chain"], each["seq"]))
    if output is OutputForm.JSON:
        print_json({"operation": operation, "where": record.where, "records": records})
    else:
        print_text(format_table(build_audit_rows(records)))
    return 0


@app.command()
def verify(ctx: typer.Context, operation: OperationId, output: OutputOption = OutputForm.TABLE) -> int:
    """Check that nobody has changed an audit trail.

    The exit code is 7 if a record is changed, missing or in the wrong place.
    """
    from quorate.audit import find_broken_records, is_chain_sealed
    from worker.service.record_lookup import add_stored_chains

    with json_errors(
        cli_context(ctx), output, {"operation": operation, "sealed": None, "records": None, "broken": []}
    ) as fields:
        record = find_trail(ctx, operation)
        if found := find_broken_records(record.chains):
            record = add_stored_chains(cli_context(ctx).wiring(), record)
            found = find_broken_records(record.chains)
        fields["sealed"] = any(is_chain_sealed(lines) for lines in record.chains.values())
        fields |= {"records": sum(map(len, record.chains.values())), "broken": list(found)}
        if found:
            raise Corrupt(
                f"the audit trail of {operation} is damaged: {'; '.join(found)}",
                next=f"quorate audit show {operation}  # and compare with the copy in the store",
            )
    if output is OutputForm.JSON:
        print_json(fields)
        return 0
    print_text(
        f"{get_colours().state('OK')}  {fields['records']} records "
        f"in {len(record.chains)} chain(s), {format_seal(fields)}"
    )
    print_text(f"  {record.where}")
    return 0


def format_seal(fields: dict[str, Any]) -> str:
    if fields["sealed"]:
        return "sealed: the operation has ended"
    return "not sealed yet: missing last lines cannot be detected"


def find_trail(ctx: typer.Context, operation: str) -> "OperationRecord":
    from worker.service.record_lookup import find_record

    found = find_record(cli_context(ctx).wiring(), operation)
    if not found.chains:
        raise BadInput(f"there is no audit trail of {operation} in {found.where}", next="quorate operations ls")
    return found


def parse_audit_records(record: "OperationRecord") -> list[dict[str, Any]]:
    """Parse the records that are readable; `verify` reports the others."""
    out = []
    for chain, lines in record.chains.items():
        for line in lines:
            try:
                data = json.loads(line)
            except ValueError:
                continue
            if isinstance(data, dict):
                out.append({"time": "", "seq": 0, **data, "chain": chain})
    return out


def build_audit_rows(records: list[dict[str, Any]]) -> list[list[str]]:
    """Build one row for each action and its outcome, in the order in which they began."""
    from quorate.text.quantities import format_seconds

    outcomes = {(each["chain"], each.get("of")): each for each in records if each.get("event") == "outcome"}
    out = [["TIME", "ACTOR", "PLACE", "STEP", "EXIT", "TOOK", "WHAT"]]
    for each in records:
        if each.get("event") == "outcome":
            continue
        end = outcomes.get((each["chain"], each["seq"]), {})
        took = format_seconds(end["duration_s"]) if "duration_s" in end else format_action_time(each, end)
        out.append(
            [
                each["time"][:23],
                str(each.get("actor", "")),
                str(each.get("place", "")),
                str(each.get("step", "")),
                format_exit(each, end),
                took,
                format_action(each, end),
            ]
        )
    return out


def format_exit(record: dict[str, Any], end: dict[str, Any]) -> str:
    if record.get("event") != "intent":
        return ""
    if not end:
        return "?"  # the process died before it recorded the outcome
    if "error" in end:
        return "error"
    return "not run" if end.get("exit") is None else str(end["exit"])


def format_action_time(record: dict[str, Any], end: dict[str, Any]) -> str:
    from quorate.text.quantities import format_seconds

    if not end:
        return ""
    try:
        return format_seconds(
            (datetime.fromisoformat(end["time"]) - datetime.fromisoformat(record["time"])).total_seconds()
        )
    except (KeyError, ValueError, TypeError):
        return ""


def format_action(record: dict[str, Any], end: dict[str, Any]) -> str:
    if record.get("event") != "intent":
        return f"({record.get('event')})"
    argv = " ".join(map(str, record.get("argv", [])))
    short = argv if len(argv) <= ARGV_SHOWN else argv[: ARGV_SHOWN - 1] + "…"
    text = f"{short}  {end['error']}" if "error" in end else short
    return " ".join(text.split())
