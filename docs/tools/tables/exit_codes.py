"""The tables of exit codes, from the error tree and from the endings of the runbooks."""

from collections import defaultdict
from collections.abc import Iterator

from docs.tools.tables.markdown import REFERENCE, format_table
from quorate.common.errors import NotApproved, list_error_kinds
from quorate.runbooks.row import Outcome, Runbook
from quorate.runbooks.table import list_runbooks
from worker.service.exit_codes import MEANING_AND_ADVICE_BY_CODE

PAGE = REFERENCE / "exit-codes.md"
ENDING_HEADER = ("command", "code", "outcome", "meaning")
# Every other runbook has the command of its own name.
COMMAND_BY_RUNBOOK = {
    "drill": "drill start",
    "prove": "snapshots verify",
    "prune": "snapshots prune",
    "verify": "snapshots verify",
}
CONDITION_BY_RUNBOOK = {"prove": " with `--restore`", "prune": " with `--confirm`", "verify": " for a cluster"}


def build_exit_code_tables() -> dict[str, str]:
    if unexplained := {each.exit_code for each in list_error_kinds()} - MEANING_AND_ADVICE_BY_CODE.keys():
        raise ValueError(f"add the exit codes {sorted(unexplained)} to worker/service/exit_codes.py")
    rows = ((str(code), *texts) for code, texts in sorted(MEANING_AND_ADVICE_BY_CODE.items()))
    return {"exit codes": format_table(("code", "meaning", "what to do"), rows), **build_ending_tables()}


def build_ending_tables() -> dict[str, str]:
    """Make one table of the endings that several runbooks share, and one of all others."""
    commands_by_ending: defaultdict[tuple[int, str, str], list[str]] = defaultdict(list)
    for runbook in sorted(list_runbooks(), key=format_command):
        for ending in sorted(list_endings(runbook)):
            commands_by_ending[ending].append(format_command(runbook))

    def format_row(ending: tuple[int, str, str]) -> tuple[str, ...]:
        code, outcome, meaning = ending
        return ", ".join(commands_by_ending[ending]), str(code), f"`{outcome}`", meaning

    shared = sorted(ending for ending, commands in commands_by_ending.items() if len(commands) > 1)
    own = (ending for ending in commands_by_ending if ending not in shared)
    return {
        "own endings": format_table(ENDING_HEADER, map(format_row, own)),
        "shared endings": format_table(ENDING_HEADER, map(format_row, shared)),
    }


def list_endings(runbook: Runbook) -> Iterator[tuple[int, str, str]]:
    """Yield the exit code, the outcome and the meaning of each way in which the runbook ends."""
    for ending in runbook.endings:
        yield ending.exit_code, ending.outcome, ending.sentence
    if runbook.changes_nodes:  # this code comes from the error, so no row of the runbooks has it
        yield NotApproved.exit_code, Outcome.REFUSED, "The plan was not approved."


def get_runbook_command(runbook: Runbook) -> str:
    return COMMAND_BY_RUNBOOK.get(runbook.name, runbook.name)


def format_command(runbook: Runbook) -> str:
    return f"`{get_runbook_command(runbook)}`{CONDITION_BY_RUNBOOK.get(runbook.name, '')}"
