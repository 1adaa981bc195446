"""Render the ways to recover, the least loss first. The advised one is marked."""

import shlex
from collections.abc import Iterator, Sequence

from quorate.advice import Advice, advise
from quorate.backup.catalogue import LATEST
from quorate.engine.recovery_option import RecoveryOption
from quorate.text.control_characters import show_on_one_line
from worker.cli.views.facts import wrap_beside
from worker.cli.views.format import ViewStyle, wrap_text
from worker.cli.views.tables import GAP, LAST_MIN, align_row

HEADINGS = ("restore from", "loses", "option")
INDENT, MARK = "  ", "> "


def render_ways(ways: Sequence[RecoveryOption], advice: Advice, style: ViewStyle) -> str:
    """Render a line for each way that restores no data, and then a table of the sources."""
    advised = find_advised_way(ways, advice) if len(ways) > 1 else None
    lines = [
        wrap_text(
            show_on_one_line(f"{MARK if way is advised else INDENT}{way.what}; loses {way.loses}"),
            style.columns,
            INDENT * 2,
        )
        for way in ways
        if not way.source
    ]
    return "\n".join([*lines, *render_sources([way for way in ways if way.source], advised, style)])


def find_advised_way(ways: Sequence[RecoveryOption], advice: Advice) -> RecoveryOption | None:
    """Find the way that the advice leads to, perhaps after another command and with more options."""
    while advice.then:
        advice = advice.then
    command = advice.format_command()
    matches = (way for way in ways if f"{command} ".startswith(f"{way.advice.format_command()} "))
    return max(matches, key=lambda way: len(way.command), default=None)


def render_sources(ways: Sequence[RecoveryOption], advised: RecoveryOption | None, style: ViewStyle) -> Iterator[str]:
    """Wrap the losses, so that an option is never broken. If they get too little room, it has a line of its own."""
    if not ways:
        return
    rows = [HEADINGS, *(tuple(map(show_on_one_line, build_source_row(way))) for way in ways)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    room = style.columns - len(INDENT) - widths[0] - GAP if style.columns else sum(widths) + GAP
    is_stacked = room - widths[2] - GAP < min(LAST_MIN, widths[1])
    widths[1] = min(widths[1], room if is_stacked else room - widths[2] - GAP)
    for way, (name, loses, option) in zip((None, *ways), rows, strict=True):
        first, *further = wrap_beside("", loses, widths[1], "")
        is_advised = way is not None and way is advised
        line = align_row((name, first, "" if is_stacked else option), widths, MARK if is_advised else INDENT)
        yield style.paint(line, "bold") if is_advised else line
        further += [option] if is_stacked and way else []
        yield from (align_row(("", each, ""), widths, INDENT) for each in further)
        for loss in way.source.other_losses if way and way.source else ():
            margin = " " * (len(INDENT) + widths[0] + GAP)
            yield wrap_text(f"{margin}and {show_on_one_line(loss)}", style.columns, margin)


def build_source_row(way: RecoveryOption) -> tuple[str, str, str]:
    assert way.source
    advice = way.advice
    if advice.command == advise("restore").command:
        option = shlex.join(advice.arguments[1:]) or f"--snapshot {LATEST}"
    else:
        option = f"after `{advice.format_command()}`"
    return way.source.name, way.source.write_loss.summarize(), option
