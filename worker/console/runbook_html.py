"""Render the Markdown of a runbook as HTML. HTML in the source stays text, and no image is loaded."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from markdown_it import MarkdownIt
from markdown_it.token import Token

from worker.console.rendering import keep_words_whole
from worker.service.page_files import make_anchor
from worker.service.page_index import PageIndex, get_page_name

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
        part = MARKDOWN.parse(text)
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
