"""The console's templates, and what they may call."""

import re
import time
from datetime import UTC, datetime
from functools import lru_cache, partial
from pathlib import Path
from typing import Literal

from markupsafe import Markup

from quorate.advice import advise, split_comment
from quorate.report.html_environment import build_environment
from quorate.report.time_format import format_elapsed
from quorate.text.control_characters import show_invisible
from quorate.text.quantities import format_seconds, format_size
from quorate.text.released_strings import mark_decision, mark_unproved
from quorate.text.times import convert_to_utc, format_iso_time, format_time_of_day, format_utc_time
from worker.service.health.cluster_summary import ClusterSummary

# A sign and a word always say what a colour says.
SIGN_BY_TONE = {"good": "✓", "warn": "!", "bad": "✕", "ask": "?", "run": "▸", "note": "i", "soft": "?"}
WORDS_BY_TONE = {
    "good": ("ok", "met", "verified", "passed", "restored", "proved"),
    "warn": ("warn", "degraded", "due", "paused", "never", "skipped", "undone", "refused"),
    "bad": ("fail", "failed", "suspect", "held", "missed"),
    "ask": ("approve",),
    "run": ("running",),
    "soft": ("unknown",),
}
TONE_BY_WORD = {word: tone for tone, words in WORDS_BY_TONE.items() for word in words}
STATE_MARK = Markup('<span class="mark {}"><span class="sign" aria-hidden="true">{}</span> {}</span>')
WHOLE_WORD = Markup('<span class="whole">{}</span>')
HYPHENATED_WORD, FLAG = re.compile(r"(?<!\S)([^\s-]*-\S+)"), re.compile(r"(?<!\S)(--\w\S*)")


@lru_cache(256)
def render_state_mark(word: str, tone: str = "") -> Markup:
    tone = tone or TONE_BY_WORD.get(word.lower(), "note")
    return STATE_MARK.format(tone, SIGN_BY_TONE[tone], show_invisible(word))


def render_prose(text: str) -> Markup:
    """Render a text that was written for the terminal: what stands between backticks becomes code."""
    parts = re.split(r"`([^`\n]+)`", show_invisible(str(text)))
    return Markup().join(
        Markup("<code>{}</code>").format(keep_words_whole(part)) if at % 2 else keep_words_whole(part, FLAG)
        for at, part in enumerate(parts)
    )


def keep_words_whole(text: str, word: re.Pattern[str] = HYPHENATED_WORD) -> Markup:
    """Mark the words that a browser would break at a hyphen. It then breaks only one that is longer than a line."""
    parts = word.split(show_invisible(text))
    return Markup().join(WHOLE_WORD.format(part) if at % 2 else part for at, part in enumerate(parts))


def format_whole_seconds(seconds: float) -> str:
    """Format a duration as `console.js` does when it keeps it up to date."""
    return format_seconds(seconds) if seconds >= 10 else f"{max(0, int(seconds))} s"


def render_live_duration(form: Literal["ago", "left"], moment: datetime | float) -> Markup:
    """Render the time since a moment, or until it. A macro would take a quarter of the time of the fleet page."""
    timestamp = moment.timestamp() if isinstance(moment, datetime) else moment
    text = format_whole_seconds(time.time() - timestamp if form == "ago" else timestamp - time.time())
    return Markup(f'<time datetime="{format_iso_second(int(timestamp))}" data-{form}>{text}</time>')  # noqa: S704


@lru_cache(1024)
def format_iso_second(moment: datetime | float) -> str:
    return format_iso_time(moment)


def format_page_time(moment: datetime | float) -> str:
    """Format a time, with its date unless it is today's."""
    moment = convert_to_utc(moment)
    return format_time_of_day(moment) if moment.date() == datetime.now(UTC).date() else format_utc_time(moment)


TEMPLATES = build_environment(Path(__file__).with_name("templates"))
TEMPLATES.filters.update(
    iso=format_iso_second,
    ago=partial(render_live_duration, "ago"),
    left=partial(render_live_duration, "left"),
    clock=format_page_time,
    duration=format_elapsed,  # as in the reports
    loss=ClusterSummary.format_loss,
    whole_words=keep_words_whole,
    prose=render_prose,
    actor=mark_unproved,
    decision=mark_decision,
    size=format_size,
    split_comment=split_comment,
)
TEMPLATES.globals.update(mark=render_state_mark, advise=advise)
