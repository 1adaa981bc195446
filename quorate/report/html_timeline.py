"""HTML sections with times: people and steps, the clock, and the probe's view of the cluster."""

from collections.abc import Iterator

from quorate.report.document import Report
from quorate.report.html_elements import render_empty, render_heading, render_html_table, render_list
from quorate.report.html_markup import SafeMarkup, build_tag
from quorate.report.svg_charts import (
    draw_box,
    draw_probe,
    draw_time_shares,
    draw_timeline,
    is_squeezed,
    merge_machine_bars,
)
from quorate.report.time_format import format_elapsed, format_time


def render_clock(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("clock")
    yield build_tag(
        "p", "Every report uses these definitions. A time that was not observed is left empty.", class_="soft lead"
    )
    began = next((mark.at for mark in report.clock if mark.at is not None), None)
    rows = [
        (
            build_tag("th", mark.name.replace("_", " "), scope="row", class_="nowrap"),
            build_tag("td", mark.definition),
            build_tag(
                "td",
                build_tag("span", format_time(mark.at), class_="nowrap")
                if mark.at
                else build_tag("span", mark.why, class_="none"),
            ),
            build_tag(
                "td",
                f"+{format_elapsed(mark.at - began)}" if mark.at is not None and began is not None else "",
                class_="num",
            ),
        )
        for mark in report.clock
    ]
    yield render_html_table(("Reading", "Means", "At", "After the first"), rows)


def render_people(report: Report) -> Iterator[SafeMarkup]:
    yield render_heading("people")
    if report.people_s is not None and report.machine_s is not None:
        yield draw_time_shares(report.people_s, report.machine_s)
    elif report.people_s is not None or report.machine_s is not None:
        known = f"People: {format_elapsed(report.people_s)}. Machines: {format_elapsed(report.machine_s)}. "
        yield build_tag("p", known, "A dash means: not recorded.", class_="soft")
    if report.people:
        yield from render_list(f"{each.name} {each.part}".strip() for each in report.people)
    else:
        yield render_empty("No person is on record.")
    yield from render_list(report.time_notes)
    if report.bars:
        yield build_tag("h3", "Phases and steps")
        yield build_tag("p", *(render_legend_entry(kind, said) for kind, said in CHART_LEGEND), class_="legend")
        if is_squeezed(report.bars):
            yield draw_timeline(merge_machine_bars(report.bars))
            yield build_tag("h3", "Steps on a time scale of their own")
            yield draw_timeline([bar for bar in report.bars if bar.who == "machine"])
        else:
            yield draw_timeline(report.bars)


CHART_LEGEND = (
    ("people", "hatched: people"),
    ("machine", "solid: machines"),
    ("failed", "crossed: failed or unavailable"),
)


def render_legend_entry(kind: str, said: str) -> SafeMarkup:
    sample = build_tag("svg", draw_box(0, 0, 26, 13, kind), viewBox="0 0 26 13", aria_hidden="true")
    return build_tag("span", sample, said)


def render_probe(report: Report) -> Iterator[SafeMarkup]:
    yield build_tag("h2", "Availability for clients", id="probe")
    if report.probe is None:
        yield render_empty(f"{report.unprobed[:1].upper()}{report.unprobed[1:]}: the effect on clients is unknown.")
        return
    said = "A probe wrote and read like a client; the outage is the time when this failed."
    ran = format_elapsed(report.probe.ended - report.probe.began)
    yield build_tag("p", f"{said} It ran for {ran}", *describe_unwatched(report), ".", class_="lead")
    yield draw_probe(report.probe, report.clock)
    rows = [
        (
            build_tag("th", f"{each.surface} {each.verb}s", scope="row"),
            build_tag("td", each.made, class_="num"),
            build_tag("td", each.failed, class_="num"),
            build_tag(
                "td", format_elapsed(report.probe.compute_longest_outage_s(each.surface, each.verb)), class_="num"
            ),
        )
        for each in report.probe.tries
    ]
    yield render_html_table(("Through", "Tries", "Failed", "Longest gap"), rows, (1, 2, 3))
    if report.probe.lost:
        yield build_tag("p", build_tag("span", "✕ LOST", class_="word is-bad"), f" {', '.join(report.probe.lost)}")
    else:
        yield build_tag("p", "Every write that was acknowledged to the probe still existed afterwards.")


def describe_unwatched(report: Report) -> Iterator[str]:
    if report.probe and (spans := report.probe.unwatched):
        yield (
            f"; for {format_elapsed(sum(end - begin for begin, end in spans))} of it the probe itself was down "
            "and measured nothing"
        )
