"""The changes of a cluster as text: those in its log, and the values that a revert changes."""

import heapq
import json
import math
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from difflib import unified_diff
from itertools import islice

from quorate.common.advice import advise
from quorate.common.control_characters import show_on_one_line
from quorate.continuous.authors import AuthorKind
from quorate.continuous.bursts import Action, Burst, describe_action, describe_burst, describe_keys
from quorate.continuous.log_index import Gap
from quorate.continuous.log_moments import EXACT_S
from quorate.continuous.object_keys import name_key
from quorate.continuous.versions import Version
from quorate.kubernetes.object_content import FieldDifference
from worker.cli.views.terminal import ViewStyle, measure_text, wrap_text
from worker.service.changes import ChangeList
from worker.service.undelete.revert import ItemDifferences

# Render the actions or the bursts, and the gaps, of a change log, the newest last.

TIME_HEADING = "TIME      "
CELL_CHARACTERS_MAX, WHAT_COLUMNS_MIN = 25, 30


def render_changes(changes: ChangeList, style: ViewStyle, *, shows_all: bool = False) -> str:
    """Render a row for each action, or with `--verbose` an entry for each burst, under the heading of its day."""
    query, heading, ending = changes.query, list[str](), list[str]()
    if style.is_verbose or changes.name:
        entries = [(each.began_at, render_burst(each, changes, style)) for each in changes.bursts]
        entries += ((each.at, describe_version(each, query.namespace)) for each in changes.versions)
    else:
        actions = changes.actions
        shown = [each for each in actions if shows_all or each.author is AuthorKind.PERSON]
        title, *rows = render_action_rows(shown, style)
        heading, entries = [title] * bool(shown), [(each.at, row) for each, row in zip(shown, rows, strict=True)]
        ending = render_ending(changes, shown, len(actions) - len(shown), style)
    gaps = sorted((each.since, render_gap(each, style)) for each in (*changes.gaps, *changes.damaged))
    lines, last_day = describe_time_span(changes), ""
    for at, text in heapq.merge(entries, gaps, key=lambda each: each[0]):
        if (day := format_local_time(at, "%Y-%m-%d %Z")) != last_day:
            lines += ["", style.paint(last_day := day, "dim"), *heading]
        lines.append(f"{format_local_time(at, '%H:%M:%S')}  {text}")
    if not (changes.bursts or changes.versions):
        lines += ["", describe_missing_writes(changes)]
    return "\n".join((*lines, *[""] * bool(ending), *ending))


def describe_time_span(changes: ChangeList) -> list[str]:
    query = changes.query
    place = f"the namespace {show_on_one_line(query.namespace)} of " if query.namespace else ""
    place = f"{show_on_one_line(changes.name)} in {place}" if changes.name else place
    end = f" until {format_local_time(query.until)}" if query.until < math.inf else ""
    lines = [f"Changes of {place}{query.cluster} since {format_local_time(query.since)}{end}"]
    if changes.log_since > query.since:
        lines.append(f"The change log begins at {format_local_time(changes.log_since)}. Earlier writes are unknown.")
    if changes.log_until < query.until:
        lines.append(f"The newest write in the change log is from {format_local_time(changes.log_until)}.")
    return lines


def describe_version(version: Version, namespace: str) -> str:
    manager = f", by {version.author.manager}" if version.author.manager else ""
    return show_on_one_line(
        f"revision {version.revision}: {version.action} {name_key(version.key, namespace)}{manager}"
    )


def render_action_rows(actions: Sequence[Action], style: ViewStyle) -> list[str]:
    """Render the heading, and each action without its time. Only the column WHAT is wrapped."""
    table = [("ID", "WHERE", "BY", ["WHAT"])]
    for each in actions:
        place = each.burst.place
        author = ", ".join(each.managers) or ("" if each.author is AuthorKind.PERSON else each.author.value)
        where = place.namespace or place.prefix or ("(cluster)" if place.prefix is None else "(keys)")
        what = [*describe_action(each), *describe_doubts(each.burst)]
        table.append((str(each.id), shorten_cell(where), shorten_cell(author), list(map(show_on_one_line, what))))
    widths = [max(measure_text(str(row[column])) for row in table) for column in range(3)]
    indent = " " * (len(TIME_HEADING) + sum(widths) + 2 * len(widths))
    room = max(WHAT_COLUMNS_MIN, style.columns - len(indent)) if style.columns else 0
    rows = [
        "".join(f"{cell}{' ' * (width - measure_text(cell))}  " for cell, width in zip(cells, widths, strict=True))
        + "\n".join(wrap_text(line, room, "  ") for line in what).replace("\n", f"\n{indent}")
        for cells, what in ((row[:3], row[3]) for row in table)
    ]
    return [TIME_HEADING + rows[0], *rows[1:]]


def shorten_cell(text: str) -> str:
    text = show_on_one_line(text)
    return text if len(text) <= CELL_CHARACTERS_MAX else f"{text[: CELL_CHARACTERS_MAX - 1]}…"


def render_ending(changes: ChangeList, shown: Sequence[Action], hidden_count: int, style: ViewStyle) -> list[str]:
    """Count what is hidden, and say how to undo an entry."""
    subject = "1 entry of a controller or of Quorate is" if hidden_count == 1 else ""
    subject = subject or f"{hidden_count} entries of controllers and of Quorate are"
    lines = [f"{subject} hidden. To list everything, add --all."] * bool(hidden_count)
    personal = (each for each in reversed(shown) if each.author is AuthorKind.PERSON and not each.burst.is_undone)
    if newest := next((each for each in personal if changes.advise_undoing(each)), None):
        cluster, store = changes.query.cluster, ("--store", changes.query.store) * bool(changes.query.store)
        advice = changes.advise_undoing(newest)
        lines += (
            f"to undo a deletion: {style.format_advice(advise('undelete', cluster, '--deletion', 'ID', *store))}",
            f"to undo a change:   {style.format_advice(advise('revert', cluster, '--change', 'ID', *store))}",
            style.format_next(advice.with_comment(advice.comment or f"undoes the entry {newest.id}"), 0),
        )
    return lines


def describe_doubts(burst: Burst) -> Iterator[str]:
    if burst.began_at - burst.not_before > EXACT_S:
        yield f"the daemon was catching up, so this began as early as {format_local_time(burst.not_before)}"
    if not burst.has_moment_before and burst.targets:
        yield f"revision {burst.revision_before} cannot be restored: no backup and whole log lead to it"


def describe_missing_writes(changes: ChangeList) -> str:
    text = "The change log has no writes in that time, heartbeats aside."
    if changes.name:
        text = "The change log has no version of it in that time. Check the name, or add --since."
    if changes.log_until >= changes.query.until:
        return text
    end = format_local_time(changes.log_until)
    return f"{text}\nIt ends at {end}. If the daemon is not running, later writes are missing here."


def render_burst(burst: Burst, changes: ChangeList, style: ViewStyle) -> str:
    advice = changes.advise_undoing(burst)
    first, last = burst.first_revision, burst.last_revision
    revisions = f"revision {first}" if first == last else f"revisions {first} to {last}"
    details = [f"{revisions}: {describe_keys(burst)}" if burst.total else revisions, *describe_doubts(burst)]
    title = show_on_one_line(describe_burst(burst))
    lines = [style.paint(title, "bold") if advice else title]
    lines += [wrap_text(f"  {show_on_one_line(each)}", style.columns, "    ") for each in details]
    return "\n".join([*lines, style.format_next(advice, 2)] if advice else lines)


def render_gap(gap: Gap, style: ViewStyle) -> str:
    end = f"until {format_local_time(gap.until)}" if gap.until else "from then on"
    title = style.paint(f"GAP after revision {gap.after_revision}: the writes {end} are unknown", "yellow")
    return f"{title}\n{wrap_text(f'  {show_on_one_line(gap.reason)}', style.columns, '    ')}"


def format_local_time(seconds: float, form: str = "%Y-%m-%d %H:%M:%S %Z") -> str:
    return datetime.fromtimestamp(seconds, UTC).astimezone().strftime(form)


# Render the values that a revert changes. No plan, record or JSON has them.

ITEMS_SHOWN, LINES_SHOWN, LINE_CHARACTERS = 100, 40, 300
MASK = "(hidden)"


def render_differences(items: Sequence[ItemDifferences], style: ViewStyle) -> str:
    lines = ["The revert replaces the lines with - by those with +."]
    for item in items[:ITEMS_SHOWN]:
        lines.append(style.paint(show_on_one_line(item.name), "bold"))
        for each in item.differences:
            changed = list(format_difference(each, is_secret=item.is_secret))
            lines.append(f"  {show_on_one_line(each.path)}")
            lines += (f"    {show_on_one_line(shorten_line(line))}" for line in changed[:LINES_SHOWN])
            lines += [f"    {len(changed) - LINES_SHOWN} more lines are not shown."] * (len(changed) > LINES_SHOWN)
    lines += [f"The values of {len(items) - ITEMS_SHOWN} more are not shown."] * (len(items) > ITEMS_SHOWN)
    return "\n".join((*lines, "\n")) if items else ""


def format_difference(difference: FieldDifference, *, is_secret: bool) -> Iterator[str]:
    """Mask every value of a Secret, because an annotation of kubectl repeats its data."""
    values = {"-": difference.present, "+": difference.former}
    if is_secret:
        return (f"{sign} {MASK}" for sign, value in values.items() if value is not None)
    lines = islice(unified_diff(split_value(values["-"]), split_value(values["+"]), n=1, lineterm=""), 3, None)
    return ("  …" if line.startswith("@@") else f"{line[0]} {line[1:]}" for line in lines)


def split_value(value: object) -> list[str]:
    if value is None:
        return []
    if isinstance(value, bytes):
        value = value.decode(errors="backslashreplace")
    return (value if isinstance(value, str) else json.dumps(value, indent=1, ensure_ascii=False)).split("\n")


def shorten_line(line: str) -> str:
    return line if len(line) <= LINE_CHARACTERS else f"{line[:LINE_CHARACTERS]}…"
