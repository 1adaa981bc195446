"""The options `--at` and `--revision`, which choose a moment of the change log."""

import time
from typing import TYPE_CHECKING, Annotated

import typer

from quorate.advice import PROGRAM, Advice

if TYPE_CHECKING:
    from quorate.continuous.moment_choice import MomentChoice

MOMENT_PARAMETERS = ("at", "revision")

AtOption = Annotated[
    str | None,
    typer.Option(
        "--at",
        metavar="TIME",
        help="Use the data of this time, such as 14:03:11, '10m ago' or `latest`. This needs continuous backup.",
    ),
]
RevisionOption = Annotated[
    int | None,
    typer.Option("--revision", metavar="N", help="Use the data of this revision. This needs continuous backup."),
]


def read_moment_choice(at: str | None, revision: int | None) -> MomentChoice | None:
    """Read the two options; None if neither is given. A time without a zone is that of the terminal."""
    from quorate.continuous.moment_choice import parse_moment_choice

    return parse_moment_choice(at, revision, now=time.time())


def find_offered_revision(advice: Advice) -> str:
    """Return the revision if the advice offers a moment in place of one that cannot be restored; else ""."""
    match (*advice.command.split(), *advice.arguments):
        case (program, "plan", "restore", _, "--revision", revision) if program == PROGRAM:
            return revision
    return ""
