"""A line a run, a table of all of them, and a file that keeps them for the next table."""

import json
from collections import Counter
from typing import TYPE_CHECKING, Any

from tests.tools.bench.rows import Row, format_table
from tests.tools.robustness.checker import BEFORE, FAILED, HELD, NEW, RECOVERED

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence
    from pathlib import Path

    from tests.tools.robustness.run import Ran

HEAD = (
    "fault",
    "runs",
    "struck",
    "fully new",
    "fully as before",
    "held, then new",
    "held, then before",
    "aborted",
    RECOVERED,
    "FAILED",
    "one of them",
)


def format_run(ran: Ran) -> str:
    late = "" if ran.struck else " (it did not strike)"
    line = f"seed {ran.case.seed}  {ran.case.description}{late}  {', then '.join(ran.ends)}  {ran.seconds:.1f} s"
    return f"{line}  {ran.count}".strip()


def judge_series(done: Sequence[Ran], wanted: int) -> tuple[bool, str]:
    """Tell whether as many runs as were wanted have passed and none has failed, and say so in a line."""
    passed = sum(ran.struck and not ran.wrong for ran in done)
    failed, uncounted = sum(bool(ran.wrong) for ran in done), sum(not ran.is_counted for ran in done)
    line = f"{passed} of {wanted} runs passed, {failed} failed"
    if uncounted:
        line += f"; {uncounted} more do not count, because their fault did not strike"
    return passed >= wanted and not failed, line


def list_errors(ran: Ran) -> Iterator[str]:
    """List what went wrong in a failed run."""
    if ran.wrong:
        yield from (f"  {each}" for each in ran.wrong)
        summary = f"it was {ran.operation or 'never begun'}: {ran.said or 'no error was told'}"
        yield from (f"  {each}" for each in ran.details or (summary,))
        yield f"  again: {ran.case.command}"


def build_entry(ran: Ran) -> dict[str, Any]:
    return {
        "seed": ran.case.seed,
        "fault": ran.case.name,
        "moment": ran.case.moment,
        "struck": ran.struck,
        "ends": list(ran.ends),
        "failed": bool(ran.wrong),
        "seconds": round(ran.seconds, 1),
        "command": ran.case.command,
    }


def count_ends(done: Iterable[Ran]) -> list[Row]:
    ends = Counter(classify_entry(build_entry(ran)) for ran in done)
    return [Row(end, None, "", ends[end]) for end in HEAD[3:-1]]


def append_entries(path: Path, entries: Iterable[dict[str, Any]]) -> None:
    with path.open("a") as file:
        file.writelines(json.dumps(each) + "\n" for each in entries)


def format_summary(entries: list[dict[str, Any]]) -> str:
    """A row a fault, with the command that repeats one of its runs: one that failed, if any did."""
    return format_table(
        [HEAD, *(build_row(name, entries) for name in dict.fromkeys(sorted(each["fault"] for each in entries)))]
    )


def build_row(name: str, entries: list[dict[str, Any]]) -> tuple[str, ...]:
    of = [each for each in entries if each["fault"] == name]
    last = Counter(classify_entry(each) for each in of)
    struck = sum(each["struck"] for each in of)
    counts = (last[column] for column in HEAD[3:-1])
    return (
        name,
        str(len(of)),
        str(struck),
        *(str(count) for count in counts),
        f"`{next((each for each in of if each['failed']), of[0])['command']}`",
    )


def classify_entry(each: dict[str, Any]) -> str:
    """Return the column in which a run is counted; "" if its fault did not strike and it did not fail."""
    if each["failed"]:
        return FAILED
    if not each["struck"]:
        return ""
    last = str(each["ends"][-1])
    return {NEW: "held, then new", BEFORE: "held, then before"}.get(last, last) if HELD in each["ends"] else last
