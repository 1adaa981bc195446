"""`quorate version` and `quorate --version`."""

import json

import typer

from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text
from worker.service.json.daemon import version_json


def version(output: OutputOption = OutputForm.TABLE) -> int:
    """Print the version of Quorate.

    If Quorate was installed from a git URL, the commit is printed too.
    """
    from importlib import metadata

    distribution = metadata.distribution("quorate")
    origin = json.loads(distribution.read_text("direct_url.json") or "{}")
    commit = origin.get("vcs_info", {}).get("commit_id")
    if output is OutputForm.JSON:
        print_json(version_json(distribution.version, commit))
    else:
        print_text(f"quorate {distribution.version}" + (f" ({commit[:12]})" if commit else ""))
    return 0


def print_version_and_exit(is_requested: bool) -> None:
    if is_requested:
        raise typer.Exit(version())
