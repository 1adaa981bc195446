"""Choose the bars of a report's charts, and lay them out for `templates/charts.html`."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from quorate.common.audit import DECISION_STEP
from quorate.common.released_strings import (
    reword_step_title,
)
from quorate.common.times import format_time_of_day
from quorate.engine.procedure import load_procedure
from quorate.engine.recovery_times import (
    OutageGap,
    ProbeResult,
    ProbeTries,
    RecoveryTimes,
)
from quorate.report.audit_acts import group_acts_by_step
from quorate.report.document import ClockReading, TimelineBar
from quorate.report.input import (
    ReportInput,
)
from quorate.report.objectives import find_outage_start
from quorate.report.time_format import AxisBand, AxisTick, TimeScale, format_elapsed
from quorate.runbooks.table import find_runbook

# Lay out the charts of a report, which `templates/charts.html` draws.

CHART_WIDTH, CHART_LEFT, AXIS_WIDTH, BAR_HEIGHT = 960.0, 326.0, 542.0, 26.0
LABEL_HEIGHT, LETTER_WIDTH = 14.0, 7.0  # a row of labels above the lanes, and the width of a small letter
BOX_WIDTH_MIN = 1.5
LABEL_MAX = 42


@dataclass(frozen=True, slots=True)
class ElapsedAxis(TimeScale):
    """An axis whose ticks count from its beginning."""

    left: float = CHART_LEFT
    width: float = AXIS_WIDTH

    def place_span(self, since: float, until: float) -> AxisBand:
        return place_box(self.scale_time(since), self.scale_time(until))

    def list_ticks(self) -> list[AxisTick]:
        labels = (
            format_time_of_day(self.since),
            *(f"+{format_elapsed(self.duration_s * n / 4)}" for n in range(1, 5)),
        )
        return [AxisTick(self.left + self.width * number / 4, label) for number, label in enumerate(labels)]


@dataclass(frozen=True, slots=True)
class BoxCaption:
    """The text of a box. If it is inside the box, it lies on a plate."""

    text: str
    x: float
    anchor: str = ""
    plate_width: float = 0.0


def place_box(x: float, end: float) -> AxisBand:
    return AxisBand(round(x, 2), round(max(end - x, BOX_WIDTH_MIN), 2))


def place_caption(text: str, x: float, end: float, *, prefers_inside: bool = False) -> BoxCaption:
    """Place the text of a box: after it if there is room, else in it, else before it."""
    width = len(text) * LETTER_WIDTH + 12
    fits_after = end + width <= CHART_WIDTH
    if width < end - x and (prefers_inside or not fits_after):
        return BoxCaption(text, (x + end) / 2, "middle", width)
    return BoxCaption(text, end + 6) if fits_after else BoxCaption(text, x - 6, "end")


def fit_axis(bars: Sequence[TimelineBar]) -> ElapsedAxis:
    return ElapsedAxis(min(bar.since for bar in bars), max(bar.until for bar in bars))


def is_squeezed(bars: Sequence[TimelineBar]) -> bool:
    """Whether people took so long that the steps of machines would be too small to see."""
    steps = [bar for bar in bars if bar.who == "machine"]
    if len(steps) < 3 or len(steps) == len(bars):
        return False
    part, whole = fit_axis(steps), fit_axis(bars)
    return part.until - part.since < (whole.until - whole.since) / 2


def merge_machine_bars(bars: Sequence[TimelineBar]) -> list[TimelineBar]:
    """Merge all steps of machines into one bar."""
    steps = [bar for bar in bars if bar.who == "machine"]
    axis = fit_axis(steps)
    state = "failed" if any(bar.state == "failed" for bar in steps) else "done"
    together = TimelineBar(f"All {len(steps)} steps", "machine", axis.since, axis.until, state)
    return sorted((*(bar for bar in bars if bar.who == "people"), together), key=lambda bar: bar.since)


def shorten_label(label: str, length: int = LABEL_MAX) -> str:
    return label if len(label) <= length else label[: length - 1] + "…"


def label_bar(bar: TimelineBar) -> tuple[str, str]:
    """Return the name of a bar, and the number of its places if there is room for it."""
    label = shorten_label(bar.label)
    noun = "places" if any("://" in place for place in bar.places) else "nodes"
    return label, f" · {len(bar.places)} {noun}" if len(bar.places) > 1 and len(label) < LABEL_MAX - 9 else ""


def place_bar_caption(bar: TimelineBar, axis: ElapsedAxis) -> BoxCaption:
    text = format_elapsed(bar.until - bar.since) + (f" {bar.state}" if bar.state != "done" else "")
    x = axis.scale_time(bar.since)
    end = x + max(axis.scale_time(bar.until) - x, BOX_WIDTH_MIN)
    return place_caption(text if bar.who == "machine" else f"{text} ({bar.who})", x, end)


@dataclass(frozen=True, slots=True)
class ProbeLane:
    """One kind of request of the probe, or one check of the inventory."""

    probe: ProbeResult
    tries: ProbeTries

    @property
    def gaps(self) -> tuple[OutageGap, ...]:
        return self.probe.list_gaps(self.tries.surface, self.tries.verb)

    @property
    def longest_s(self) -> float:
        return self.probe.compute_longest_outage_s(self.tries.surface, self.tries.verb)


def list_lanes(probe: ProbeResult, watched: ProbeResult | None) -> list[ProbeLane]:
    own = sorted(probe.tries, key=lambda each: (each.surface != "etcd", each.verb))
    return [ProbeLane(probe, each) for each in own] + [
        ProbeLane(watched, each) for each in (watched.tries if watched else ()) if watched
    ]


def fit_probe_axis(probe: ProbeResult, watched: ProbeResult | None, periods: Sequence[TimelineBar]) -> ElapsedAxis:
    spans = [(each.began, each.ended) for each in (probe, watched) if each] + [
        (each.since, each.until) for each in periods
    ]
    return ElapsedAxis(min(since for since, _ in spans), max(until for _, until in spans))


def place_outages(lane: ProbeLane, axis: ElapsedAxis) -> list[tuple[AxisBand, BoxCaption | None]]:
    """Place the gaps of a lane. Only the longest has a caption, because several would cover each other."""
    spans = [
        (gap.since, gap.until or lane.probe.ended, " and continuing" if gap.until is None else "")
        for gap in lane.gaps
    ]
    longest, outages = max(spans, key=lambda each: each[1] - each[0], default=None), []
    for span in spans:
        since, until, suffix = span
        x, end = axis.scale_time(since), axis.scale_time(until)
        caption = place_caption(f"unavailable {format_elapsed(until - since)}{suffix}", x, end, prefers_inside=True)
        outages.append((place_box(x, end), caption if span is longest else None))
    return outages


@dataclass(frozen=True, slots=True)
class ReadingLabel:
    name: str
    x: float
    row: int


def place_readings(probe: ProbeResult, clock: Sequence[ClockReading], axis: ElapsedAxis) -> list[ReadingLabel]:
    """Place each label above the lanes, in the first row that has room for it."""
    readings = [(mark.at, mark.name.replace("_", " ")) for mark in clock if mark.at]
    readings += [((since + until) / 2, "unwatched") for since, until in probe.unwatched]
    row_ends: list[float] = []
    labels = []
    for at, name in sorted(each for each in readings if each[0] in axis):
        x, half = axis.scale_time(at), len(name) * LETTER_WIDTH / 2
        row = next((number for number, end in enumerate(row_ends) if end < x - half - 6), len(row_ends))
        row_ends[row : row + 1] = [x + half]
        labels.append(ReadingLabel(name, round(x, 1), row))
    return labels


@dataclass(frozen=True, slots=True)
class TrendPoint:
    x: float
    y: float
    value_s: float


def place_trend(values_s: Sequence[float | None]) -> tuple[list[TrendPoint], TrendPoint] | None:
    """Place the known values from left to right, and their median; None if fewer than two are known."""
    known = {number: value for number, value in enumerate(values_s) if value is not None}
    if len(known) < 2:
        return None
    top_s, step = max(known.values()) or 1.0, AXIS_WIDTH / (len(values_s) - 1)

    def place_point(number: int, value_s: float) -> TrendPoint:
        return TrendPoint(CHART_LEFT + step * number, 58 - 36 * value_s / top_s, value_s)

    return [place_point(*each) for each in known.items()], place_point(0, median(known.values()))


# The bars of a report's charts: phases, steps and faults.

PEOPLE_BAR, MACHINE_BAR, FAULT_BAR = "people", "machine", "fault"
PHASE_NAMES = {
    "declared": "Fault in effect",
    "detected": "Detected",
    "approved": "Plan shown and approved",
    "started": "Started",
    "quorum": "Quorum restored",
    "readyz": "API server ready",
    "first_write": "First write",
    "api_write": "First write through the API",
    "workload": "Workload served",
    "handed_back": "Verified and released",
}


def is_self_healed(evidence: ReportInput) -> bool:
    """Tell whether a drill ran no operation, so that there are no phases of a recovery."""
    return bool(evidence.drill and not evidence.drill.operations)


def list_timeline_bars(evidence: ReportInput, clock: RecoveryTimes) -> Iterator[TimelineBar]:
    """List a drill's phases, or the time that people took; then every step, with those of a drill's operations."""
    since = clock.detected or clock.declared
    if evidence.drill:
        yield from () if is_self_healed(evidence) else list_phase_bars(clock)
    elif served_until := find_outage_start(evidence)[0]:
        yield TimelineBar("Outage until somebody acted", PEOPLE_BAR, served_until, evidence.asked)
    if not evidence.drill and since is not None and clock.approved is not None and clock.approved > since:
        yield TimelineBar("Request, plan, approval", PEOPLE_BAR, since, clock.approved)
    if evidence.stepped:
        yield from list_step_bars(evidence)
    elif not (evidence.drill and evidence.drill.probed and evidence.drill.timeline):  # those stand beside the probe
        runbook = find_runbook(evidence.kind)
        usual_steps = load_procedure(runbook).steps if runbook else ()
        titles = {step.key: reword_step_title(step.title) for step in usual_steps}
        for spell in group_acts_by_step(evidence.acts):
            if spell.step not in {"approval", DECISION_STEP}:
                label, state = titles.get(spell.step, spell.step), "failed" if spell.failed else "done"
                yield TimelineBar(label, MACHINE_BAR, spell.since, spell.until, state, spell.places)
    for each in evidence.carried:
        yield from list_step_bars(each)


def list_drill_periods(evidence: ReportInput) -> Iterator[TimelineBar]:
    """List the faults and the steps of a drill with a probe. A fault that was not lifted lasts until the end."""
    if evidence.drill and (probed := evidence.drill.probed):
        for each in (each for each in evidence.drill.resources if each.kind == "fault"):
            attempt = "not achieved: " if evidence.drill.has_caused_fault is False else ""
            yield TimelineBar(
                f"{each.place}: {attempt}{each.name}", FAULT_BAR, each.made, each.destroyed or probed.ended
            )
        steps = (each for each in evidence.drill.timeline if each.until > probed.began and each.since < probed.ended)
        yield from (TimelineBar(each.title, MACHINE_BAR, each.since, each.until, each.state) for each in steps)


def list_phase_bars(clock: RecoveryTimes) -> Iterator[TimelineBar]:
    """List a bar between each two readings; the time until the approval counts as people's."""
    for (_, since), (name, until) in pairwise(clock.list_reached_times()):
        yield TimelineBar(
            PHASE_NAMES.get(name, name), PEOPLE_BAR if name == "approved" else MACHINE_BAR, since, until
        )


def list_step_bars(evidence: ReportInput) -> Iterator[TimelineBar]:
    if evidence.stepped is None:
        return
    titles = {step.key: reword_step_title(step.title) for step in evidence.plan.chosen.steps} if evidence.plan else {}
    for key in dict.fromkeys(step.id for step in evidence.stepped.steps):
        own = [step for step in evidence.stepped.steps if step.id == key and step.started is not None]
        if not own:
            continue
        states = {step.state for step in own}
        state = next((each for each in ("failed", "skipped", "running") if each in states), "done")
        undone = key.removeprefix("undo-")
        label = titles.get(key) or (f"Undo: {titles.get(undone, undone)}" if undone != key else key)
        since = min(step.started or 0.0 for step in own)
        until = max((step.started or 0.0) + (step.duration_s or 0.0) for step in own)
        yield TimelineBar(label, MACHINE_BAR, since, until, state, tuple(step.host for step in own))
