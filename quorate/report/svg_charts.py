"""Charts of a report as SVG without scripts. Patterns and words mark differences, never colour alone."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from statistics import median

from quorate.engine.recovery_times import OutageGap, ProbeResult
from quorate.report.document import ClockReading, ComparedOperation, TimelineBar
from quorate.report.html_markup import SafeMarkup, build_tag, join_markup
from quorate.report.time_format import format_elapsed, format_time_of_day

CHART_WIDTH, CHART_LEFT, CHART_RIGHT, BAR_HEIGHT = 960.0, 326.0, 92.0, 26.0
LABEL_HEIGHT, LETTER_WIDTH = 14.0, 7.0  # a row of labels above the lanes, and the width of a small letter
LABEL_MAX = 42
PROBE_LANES = (("etcd", "read"), ("etcd", "write"), ("apiserver", "read"), ("apiserver", "write"))


def draw_svg(height: float, title: str, *inside: object) -> SafeMarkup:
    """Draw an image; a screen reader reads its title. On a phone it scrolls in its frame, and stays readable."""
    view = f"0 0 {CHART_WIDTH:g} {height:g}"
    image = build_tag(
        "svg", build_tag("title", title), *inside, viewBox=view, role="img", class_="drawing", width="100%"
    )
    return build_tag("div", image, class_="frame", tabindex="0")


def draw_patterns() -> SafeMarkup:
    """Define the patterns, once a page: people hatched, machines solid, failures crossed, unobserved times dotted."""
    hatch = build_tag("path", d="M0 6L6 0M-1 1L1 -1M5 7L7 5", class_="stroke")
    cross = build_tag("path", d="M0 0L6 6M6 0L0 6", class_="stroke")
    dots = build_tag("circle", cx=2, cy=2, r=0.9, class_="dot")
    ground = build_tag("rect", width=6, height=6, class_="ground")
    six = {"width": 6, "height": 6, "patternUnits": "userSpaceOnUse"}
    found = (("people", hatch), ("failed", cross), ("unwatched", dots))
    defined = [build_tag("pattern", ground, drawn, id=f"fill-{kind}", **six) for kind, drawn in found]
    return build_tag("svg", build_tag("defs", *defined), width=0, height=0, class_="patterns", aria_hidden="true")


def draw_text(x: float, y: float, said: str, **more: object) -> SafeMarkup:
    return build_tag("text", said, x=round(x, 1), y=round(y, 1), **more)


def draw_box(x: float, y: float, width: float, height: float, kind: str) -> SafeMarkup:
    """Draw a box; `kind` is a pattern, or machine, which is solid."""
    fill = None if kind == "machine" else f"url(#fill-{kind})"
    rounded = {"x": round(x, 2), "y": round(y, 2), "width": round(max(width, 1.5), 2), "height": round(height, 2)}
    return build_tag("rect", **rounded, class_=f"bar {kind}", fill=fill)


def draw_time_shares(people_s: float, machine_s: float) -> SafeMarkup:
    """Draw the shares of people and machines in the total time as one line."""
    whole = people_s + machine_s or 1.0
    edge = CHART_WIDTH * people_s / whole
    parts = [
        draw_box(0, 4, edge, 24, "people"),
        draw_box(edge, 4, CHART_WIDTH - edge, 24, "machine"),
        draw_text(0, 46, f"people {format_elapsed(people_s)}"),
        draw_text(CHART_WIDTH, 46, f"machines {format_elapsed(machine_s)}", text_anchor="end"),
    ]
    return draw_svg(52, f"people {format_elapsed(people_s)}, machines {format_elapsed(machine_s)}", *parts)


def draw_timeline(bars: Sequence[TimelineBar]) -> SafeMarkup:
    """Draw every step from begin to end on one time scale."""
    since, until = min(bar.since for bar in bars), max(bar.until for bar in bars)
    height = BAR_HEIGHT * len(bars) + 30
    lines = [draw_bar(bar, number, since, until) for number, bar in enumerate(bars)]
    return draw_svg(height, "steps over time", *draw_axis(since, until, height - 22), *lines)


def is_squeezed(bars: Sequence[TimelineBar]) -> bool:
    """Whether people took so long that the steps of machines would be too small to see."""
    steps = [bar for bar in bars if bar.who == "machine"]
    if len(steps) < 3 or len(steps) == len(bars):
        return False
    whole = max(bar.until for bar in bars) - min(bar.since for bar in bars)
    return (max(bar.until for bar in steps) - min(bar.since for bar in steps)) < whole / 2


def merge_machine_bars(bars: Sequence[TimelineBar]) -> tuple[TimelineBar, ...]:
    """Merge all steps of machines into one bar."""
    steps = [bar for bar in bars if bar.who == "machine"]
    since, until = min(bar.since for bar in steps), max(bar.until for bar in steps)
    state = "failed" if any(bar.state == "failed" for bar in steps) else "done"
    together = TimelineBar(f"All {len(steps)} steps", "machine", since, until, state)
    return tuple(sorted((*(bar for bar in bars if bar.who == "people"), together), key=lambda bar: bar.since))


def draw_bar(bar: TimelineBar, number: int, since: float, until: float) -> SafeMarkup:
    y = number * BAR_HEIGHT + 5
    x, width = (
        scale_time(bar.since, since, until),
        scale_time(bar.until, since, until) - scale_time(bar.since, since, until),
    )
    kind = "failed" if bar.state == "failed" else bar.who
    label = bar.label if len(bar.label) <= LABEL_MAX else bar.label[: LABEL_MAX - 1] + "…"
    what = "places" if any("://" in place for place in bar.places) else "nodes"
    where = f" · {len(bar.places)} {what}" if len(bar.places) > 1 and len(label) < LABEL_MAX - 9 else ""
    said = format_elapsed(bar.until - bar.since) + (f" {bar.state}" if bar.state != "done" else "")
    said = f"{said} (people)" if bar.who == "people" else said
    name = build_tag("text", label, build_tag("tspan", where, class_="soft"), x=0, y=y + 12)
    return join_markup(name, draw_box(x, y, width, 16, kind), *draw_length(x, x + max(width, 1.5), y + 8, said))


def draw_length(x: float, end: float, y: float, said: str) -> Iterator[SafeMarkup]:
    """Draw the text of a bar: after it if there is room, else in it, else before it."""
    wide = len(said) * LETTER_WIDTH + 12
    if end + wide <= CHART_WIDTH:
        yield draw_text(end + 6, y + 4, said, class_="small halo")
    elif wide < end - x:
        yield from draw_plate((x + end) / 2, y, wide, said)
    else:
        yield draw_text(x - 6, y + 4, said, class_="small halo", text_anchor="end")


def draw_plate(middle: float, y: float, wide: float, said: str) -> Iterator[SafeMarkup]:
    yield build_tag("rect", x=round(middle - wide / 2, 1), y=y - 8, width=round(wide, 1), height=16, class_="plate")
    yield draw_text(middle, y + 4, said, class_="small", text_anchor="middle")


def draw_axis(since: float, until: float, bottom: float) -> Iterator[SafeMarkup]:
    """Draw grid lines at equal intervals from the beginning."""
    whole = max(until - since, 0.001)
    for number in range(5):
        x = CHART_LEFT + (CHART_WIDTH - CHART_LEFT - CHART_RIGHT) * number / 4
        yield build_tag("line", x1=round(x, 1), x2=round(x, 1), y1=0, y2=bottom, class_="grid")
        said = format_time_of_day(since) if number == 0 else f"+{format_elapsed(whole * number / 4)}"
        yield draw_text(x, bottom + 15, said, class_="small soft", text_anchor="middle")


def scale_time(time: float, since: float, until: float) -> float:
    return CHART_LEFT + (CHART_WIDTH - CHART_LEFT - CHART_RIGHT) * (time - since) / max(until - since, 0.001)


def draw_probe(probe: ProbeResult, clock: Sequence[ClockReading]) -> SafeMarkup:
    """Draw a lane for each kind of request: a line while it succeeded, a crossed box while it failed."""
    tried = {(each.surface, each.verb): each for each in probe.tries}
    lanes = [lane for lane in PROBE_LANES if lane in tried]
    signs = stagger_labels(list_reading_labels(probe, clock))
    head = 12 + LABEL_HEIGHT * (1 + max((sign.row for sign in signs), default=0))
    bottom = head + BAR_HEIGHT * len(lanes) + 8
    parts: list[SafeMarkup] = [*draw_axis(probe.began, probe.ended, bottom)]
    above: list[SafeMarkup] = []  # drawn last, so that no other part hides the text
    for number, lane in enumerate(lanes):
        tries = tried[lane]
        count = f" · {tries.failed} of {tries.made} failed"
        y = head + number * BAR_HEIGHT + 12
        parts.append(
            build_tag("text", f"{lane[0]} {lane[1]}s", build_tag("tspan", count, class_="soft"), x=0, y=y + 4)
        )
        parts += draw_probe_lane(probe, lane, y)
        above += draw_gap_lengths(probe, lane, y)
    for since, until in probe.unwatched:
        x = scale_time(since, probe.began, probe.ended)
        parts.append(
            draw_box(x, head, scale_time(until, probe.began, probe.ended) - x, BAR_HEIGHT * len(lanes), "unwatched")
        )
    signed = [draw_reading_label(sign, bottom) for sign in signs]
    return draw_svg(bottom + 22, "success of the probe over time", *parts, *signed, *above)


@dataclass(frozen=True, slots=True)
class ReadingLabel:
    """A label above the lanes, in the first row that has room for it."""

    name: str
    x: float
    row: int = 0


def list_reading_labels(probe: ProbeResult, clock: Sequence[ClockReading]) -> list[ReadingLabel]:
    named = [(mark.at, mark.name.replace("_", " ")) for mark in clock if mark.at]
    named += [((since + until) / 2, "unwatched") for since, until in probe.unwatched]
    inside = sorted((time, name) for time, name in named if probe.began <= time <= probe.ended)
    return [ReadingLabel(name, scale_time(time, probe.began, probe.ended)) for time, name in inside]


def stagger_labels(signs: Iterable[ReadingLabel]) -> list[ReadingLabel]:
    taken: list[float] = []
    out = []
    for sign in signs:
        half = len(sign.name) * LETTER_WIDTH / 2
        row = next((number for number, end in enumerate(taken) if end < sign.x - half - 6), len(taken))
        taken[row : row + 1] = [sign.x + half]
        out.append(ReadingLabel(sign.name, sign.x, row))
    return out


def draw_reading_label(sign: ReadingLabel, bottom: float) -> SafeMarkup:
    x, y = round(sign.x, 1), 11 + sign.row * LABEL_HEIGHT
    named = draw_text(x, y, sign.name, class_="small halo", text_anchor="middle")
    if sign.name == "unwatched":
        return named
    return join_markup(build_tag("line", x1=x, x2=x, y1=y + 3, y2=bottom, class_="reading"), named)


def draw_probe_lane(probe: ProbeResult, lane: tuple[str, str], y: float) -> Iterator[SafeMarkup]:
    yield build_tag("line", x1=CHART_LEFT, x2=CHART_WIDTH - CHART_RIGHT, y1=y, y2=y, class_="through")
    for gap in probe.gaps:
        if (gap.surface, gap.verb) == lane:
            x, end = get_gap_ends(gap, probe)
            yield draw_box(x, y - 8, end - x, 16, "failed")


def get_gap_ends(gap: OutageGap, probe: ProbeResult) -> tuple[float, float]:
    until = gap.until if gap.until is not None else probe.ended
    return scale_time(gap.since, probe.began, probe.ended), scale_time(until, probe.began, probe.ended)


def draw_gap_lengths(probe: ProbeResult, lane: tuple[str, str], y: float) -> Iterator[SafeMarkup]:
    """Draw the length of every outage: in its box if there is room, else like the text of a bar."""
    for gap in probe.gaps:
        if (gap.surface, gap.verb) == lane:
            until = gap.until if gap.until is not None else probe.ended
            said = f"unavailable {format_elapsed(until - gap.since)}" + (
                "" if gap.until is not None else " and continuing"
            )
            x, end = get_gap_ends(gap, probe)
            wide = len(said) * LETTER_WIDTH + 12
            yield from draw_plate((x + end) / 2, y, wide, said) if wide < end - x else draw_length(x, end, y, said)


def draw_sparkline(rows: Sequence[ComparedOperation], name: str, values: Sequence[float | None]) -> SafeMarkup:
    """Draw values from oldest to newest. The last one is this operation, the dashed line is the median of all."""
    known = [(number, value) for number, value in enumerate(values) if value is not None]
    if len(known) < 2:
        return SafeMarkup("")
    top, step = (
        max(value for _, value in known) or 1.0,
        (CHART_WIDTH - CHART_LEFT - CHART_RIGHT) / max(len(values) - 1, 1),
    )
    points = [(CHART_LEFT + step * number, 58 - 36 * value / top) for number, value in known]
    middle = median(value for _, value in known)
    y = 58 - 36 * middle / top
    dots = [
        join_markup(
            build_tag(
                "circle", cx=round(x, 1), cy=round(y_, 1), r=5 if number == len(rows) - 1 else 3.5, class_="point"
            ),
            draw_text(x, y_ - 9, format_elapsed(value), class_="small halo", text_anchor="middle"),
        )
        for (x, y_), (number, value) in zip(points, known, strict=True)
    ]
    parts = [
        draw_text(0, 40, name),
        draw_text(0, 56, f"median {format_elapsed(middle)}", class_="small soft"),
        build_tag(
            "line", x1=CHART_LEFT, x2=CHART_WIDTH - CHART_RIGHT, y1=round(y, 1), y2=round(y, 1), class_="middle"
        ),
        build_tag("polyline", points=" ".join(f"{x:.1f},{y_:.1f}" for x, y_ in points), class_="trend"),
        *dots,
        draw_text(
            points[-1][0],
            points[-1][1] + 18,
            "this one" if known[-1][0] == len(rows) - 1 else "",
            class_="small soft",
            text_anchor="middle",
        ),
    ]
    return draw_svg(82, f"{name}, oldest to newest", *parts)
