"""`quorate version` and `quorate --version`."""

import json
lazy from importlib import metadata

import typer

from worker.cli.common.context import CliContext
from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm
from worker.service.answer import Answer


class VersionAnswer(Answer, heading="quorate version"):
    version: str
    """The version of Quorate."""
    commit: str | None
    """The commit, if Quorate was installed from a git URL."""


def version(output: OutputOption = OutputForm.TABLE) -> int:
    """Print the version of Quorate.

    If Quorate was installed from a git URL, the commit is printed too.
    """
    distribution = metadata.distribution("quorate")
    origin = json.loads(distribution.read_text("direct_url.json") or "{}")
    commit = origin.get("vcs_info", {}).get("commit_id")
    text = f"quorate {distribution.version}" + (f" ({commit[:12]})" if commit else "")
    CliContext(output=output).print_answer(VersionAnswer(version=distribution.version, commit=commit), lambda: text)
    return 0


def print_version_and_exit(is_requested: bool) -> None:
    if is_requested:
        raise typer.Exit(version())
