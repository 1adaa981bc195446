"""Render the bursts and the gaps of a change log, the newest last."""

import heapq
import math
from datetime import UTC, datetime

from quorate.continuous.burst_text import describe_burst, describe_keys
from quorate.continuous.bursts import Burst
from quorate.continuous.log_index import Gap
from quorate.continuous.log_moments import EXACT_S
from quorate.continuous.object_keys import name_key
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.format import ViewStyle, wrap_text
from worker.service.changes import ChangeList


def render_changes(changes: ChangeList, style: ViewStyle) -> str:
    """Render one entry for each burst and each gap, under the heading of its day."""
    query = changes.query
    bursts = ((each.began_at, render_burst(each, changes, style)) for each in changes.bursts)
    gaps = sorted((each.since, render_gap(each, style)) for each in (*changes.gaps, *changes.damaged))
    place = f"the namespace {show_on_one_line(query.namespace)} of " if query.namespace else ""
    place = f"{show_on_one_line(changes.name)} in {place}" if changes.name else place
    versions = (
        (each.at, f"revision {each.revision}: {each.action} {show_on_one_line(name_key(each.key, query.namespace))}")
        for each in changes.versions
    )
    end = f" until {format_local_time(query.until)}" if query.until < math.inf else ""
    lines, last_day = [f"Changes of {place}{query.cluster} since {format_local_time(query.since)}{end}"], ""
    if changes.log_since > query.since:
        lines.append(f"The change log begins at {format_local_time(changes.log_since)}. Earlier writes are unknown.")
    if changes.log_until < query.until:
        lines.append(f"The newest write in the change log is from {format_local_time(changes.log_until)}.")
    for at, text in heapq.merge(bursts, versions, gaps, key=lambda each: each[0]):
        if (day := format_local_time(at, "%Y-%m-%d %Z")) != last_day:
            lines += ["", style.paint(last_day := day, "dim")]
        lines.append(f"{format_local_time(at, '%H:%M:%S')}  {text}")
    if not (changes.bursts or changes.versions):
        lines += ["", describe_missing_writes(changes)]
    return "\n".join(lines)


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
    details = [f"{revisions}: {describe_keys(burst)}" if burst.total else revisions]
    if burst.began_at - burst.not_before > EXACT_S:
        details.append(f"the daemon was catching up, so this began as early as {format_local_time(burst.not_before)}")
    if not burst.has_moment_before and burst.targets:
        details.append(f"revision {burst.revision_before} cannot be restored: no backup and whole log lead to it")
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
