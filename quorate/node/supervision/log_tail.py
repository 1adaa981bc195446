"""Build the commands that print the end of a log, to quote it in a failure.

A Go program that gives up prints a stack trace after its reason, and systemd then starts it again. Both would push
the reason out of the last lines, so they are dropped on the node.
"""

import shlex

from quorate.remote.command import Command

_STACK_LINES = r"^$|^[[:space:]]|^goroutine [0-9]+ |^created by |^[^ ]+\(.*\)$"
_ROUTINE_LINES = '"level":"(debug|info)"|^(Start|Stopp)(ing|ed) |^Failed to (start|attach) |: Scheduled restart'
_TAIL = f"""for query; do sh -c "$query" | sed 's/,"stacktrace":.*//' |
  grep -Ev '{_STACK_LINES}|{_ROUTINE_LINES}' | tail -n 6 | cut -c1-600; done"""


def build_tail_command(*queries: str) -> Command:
    """Each query is shell text that prints one log."""
    return Command(("sh", "-c", _TAIL, "log", *queries))


def format_journal_query(unit: str) -> str:
    return f"journalctl --no-pager -o cat -n 200 -u {shlex.quote(unit)}"


def build_journal_command(unit: str) -> Command:
    return build_tail_command(format_journal_query(unit))
