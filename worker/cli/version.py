"""`quorate version` and `quorate --version`."""

import json

import typer

from worker.cli.common.options import OutputOption
from worker.cli.common.output import OutputForm, print_json, print_text

FIELDS = ("version", "commit")


def version(output: OutputOption = OutputForm.TABLE) -> int:
    """Print the version of Quorate.

    If Quorate was installed from a git URL, the commit is printed too.
    """
    from importlib import metadata

    installed = metadata.distribution("quorate")
    origin = json.loads(installed.read_text("direct_url.json") or "{}")
    commit = origin.get("vcs_info", {}).get("commit_id")
    if output is OutputForm.JSON:
        print_json({"version": installed.version, "commit": commit})
    else:
        print_text(f"quorate {installed.version}" + (f" ({commit[:12]})" if commit else ""))
    return 0


def print_version_and_exit(asked: bool) -> None:
    if asked:
        raise typer.Exit(version())
