"""`quorate doctor`: check the set-up, and show what fails."""

from enum import StrEnum
from typing import Annotated
lazy import asyncio

import typer

from worker.cli.common.context import get_cli_context
from worker.cli.common.options import OptionalCluster
from worker.cli.common.output import print_json, print_text
lazy from worker.cli.views.doctor import render_doctor_checks, render_junit
lazy from worker.service.doctor.run import get_doctor_exit_code, run_doctor
lazy from worker.service.json.setup import build_doctor_answer


class DoctorOutput(StrEnum):
    TABLE = "table"
    JSON = "json"
    JUNIT = "junit"


DoctorOutputOption = Annotated[
    DoctorOutput,
    typer.Option(
        "--output",
        "-o",
        help="Print a `table` for people, one `json` object for scripts, or `junit` XML for a CI job.",
    ),
]


def doctor(ctx: typer.Context, cluster: OptionalCluster = "", output: DoctorOutputOption = DoctorOutput.TABLE) -> int:
    """Check whether a backup and a restore would work now.

    The command leaves nothing behind. The exit code is 3 if a check fails, and 6 if something does not answer.
    Warnings do not change the exit code. --verbose shows every check.

    To learn what is wrong with a cluster, use `quorate status` or `quorate inspect`. To measure the speed of disks
    and network, use `quorate preflight`.
    """
    cli = get_cli_context(ctx)
    wiring = cli.build_wiring()
    checks, advice = asyncio.run(run_doctor(wiring, cluster))
    if output is DoctorOutput.JUNIT:
        print_text(render_junit(checks, cli.format_advice))
    elif output is DoctorOutput.JSON:
        print_json(build_doctor_answer(checks).to_json(cli.format_advice))
    else:
        print_text(render_doctor_checks(checks, advice, wiring.settings, cli.style))
    return get_doctor_exit_code(checks)
