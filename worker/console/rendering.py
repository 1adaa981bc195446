"""The console's templates, and what they may call."""

import re
import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache, partial
from itertools import pairwise
from pathlib import Path
from typing import Literal

from markdown_it import MarkdownIt
from markdown_it.token import Token
from markupsafe import Markup

from quorate.common.advice import advise, split_comment
from quorate.common.control_characters import show_invisible
from quorate.common.quantities import format_seconds, format_size
from quorate.common.released_strings import mark_decision, mark_unproved
from quorate.common.times import convert_to_utc, format_iso_time, format_time_of_day, format_utc_time
from quorate.report.html_environment import build_environment
from quorate.report.time_format import format_elapsed
from worker.service.diagnosis.cluster_summary import ClusterSummary
from worker.service.pages import COMMENT, PageIndex, get_page_name, make_anchor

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


# Render the Markdown of a runbook as HTML. HTML in the source stays text, and no image is loaded.

MARKDOWN = MarkdownIt("commonmark", {"html": False, "breaks": True}).enable("table").disable("image")
for rule, tags in (("code_inline", "<code>{}</code>"), ("fence", "<pre><code>{}</code></pre>")):
    MARKDOWN.add_render_rule(
        rule, lambda _, tokens, at, *__, tags=tags: tags.format(keep_words_whole(tokens[at].content))
    )


@dataclass(frozen=True, slots=True)
class RunbookHtml:
    title: str
    body: str
    contents: tuple[tuple[str, str], ...]  # the anchor and the text of each section
    sources: tuple[str, ...]  # the pages that the text is a section of


def render_runbook(index: PageIndex, name: str) -> RunbookHtml:
    """Render the text that `quorate page NAME` prints. BadInput lists similar names."""
    tokens, sources = list[Token](), list[str]()
    for page, text in index.find_parts(name):
        part = MARKDOWN.parse(COMMENT.sub("", text))
        for token in part:
            resolve_links(token.children or (), index, page)
        tokens += part
        sources += [page] if text != index.pages[page] else []
    headings = add_anchors(tokens)
    title = get_page_name(name)
    if tokens[0].tag == "h1" or len(sources) == 1:
        title, tokens = headings.pop(0)[2], tokens[3:]
    for token in tokens:
        token.attrs.pop("style", None)  # the alignment of a column; the content policy forbids it
        if token.type == "table_open":
            token.attrs["tabindex"] = 0  # a wide table scrolls, also with the keyboard
    contents = tuple((anchor, text) for tag, anchor, text in headings if tag == "h2")
    return RunbookHtml(title, MARKDOWN.renderer.render(tokens, MARKDOWN.options, {}), contents, tuple(sources))


def add_anchors(tokens: Sequence[Token]) -> list[tuple[str, str, str]]:
    """Give each heading the id that GitHub gives it. Return the tag, the id and the text of each."""
    counts, headings = Counter[str](), []
    for opening, inline in pairwise(tokens):
        if opening.type == "heading_open":
            text = "".join(each.content for each in inline.children or ())
            stem = make_anchor(text)
            opening.attrs["id"] = anchor = f"{stem}-{counts[stem]}" if counts[stem] else stem
            counts[stem] += 1
            headings.append((opening.tag, anchor, text))
    return headings


def resolve_links(tokens: Sequence[Token], index: PageIndex, page: str) -> None:
    """Point links to the console's pages. A file that is not installed, such as the manual, is named in words."""
    ends = [each for each in tokens if each.type in {"link_open", "link_close"}]
    for opening, closing in zip(ends[::2], ends[1::2], strict=True):
        path, mark, anchor = str(opening.attrs["href"]).partition("#")
        if target := index.find_link_target(page, path):
            opening.attrs["href"] = f"/runbooks/{target}{mark}{anchor}"
        else:
            opening.type = closing.type = "text"
            closing.content = f" ({path.replace('../', '')})"
