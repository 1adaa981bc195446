"""A page as text for a terminal, and the names that `quorate page` accepts."""

import re
from functools import partial
from textwrap import fill

from quorate.common.advice import advise
from worker.cli.views.terminal import wrap_beside
from worker.service.pages import COMMENT, HEADING, PageIndex, PagePart, make_anchor

LIST_COLUMNS = 80
CODE_BLOCK = re.compile(r"(^ *```.*?^ *```$)", re.MULTILINE | re.DOTALL)
CODE_OR_LINK = re.compile(r"`[^`\n]*`|\[(?P<text>(?:`[^`\n]*`|[^\[\]`])+)\]\((?P<address>[^)\s]+)\)")
LINE_START = re.compile(r" *(?:[-|>] |\d+\. )?")


def render_page(index: PageIndex, name: str, columns: int) -> str:
    """Put each link into words, and wrap the text. Blocks of code stay as they are, to be copied."""
    return "\n".join(render_part(index, part, columns) for part in index.find_parts(name)).rstrip()


def render_part(index: PageIndex, part: PagePart, columns: int) -> str:
    pieces = CODE_BLOCK.split(part.text)
    texts = (CODE_OR_LINK.sub(partial(describe_link, index, part), COMMENT.sub("", each)) for each in pieces[::2])
    pieces[::2] = ("\n".join(wrap_line(line, columns) for line in each.split("\n")) for each in texts)
    return "".join(pieces)


def wrap_line(line: str, columns: int) -> str:
    start = LINE_START.findall(line)[0]
    return "\n".join(wrap_beside(start, line.removeprefix(start), columns, " " * len(start)))


def describe_link(index: PageIndex, part: PagePart, link: re.Match[str]) -> str:
    """Return the text of a link, with the command that prints its target and the heading to look for."""
    if not (text := link["text"]):
        return link[0]
    path, _, anchor = link["address"].partition("#")
    if not (page := index.find_link_target(part.page, path)):
        return f"{text} ({link['address'].replace('../', '')})"
    heading = next((each for each in HEADING.findall(index.pages[page]) if make_anchor(each) == anchor), "")
    is_printed = page == part.page and (f"# {heading}\n" in part.text if heading else part.text == index.pages[page])
    if heading.strip("`") in index.sections.get(page.partition("/")[0], ()):
        page, heading = heading.strip("`"), ""
    command = "" if is_printed else f"`{advise('page', page)}`"
    section = f'section "{heading}"' if heading and make_anchor(text) != anchor else ""
    hint = ", ".join(each for each in (command, section) if each not in text)
    return f"{text} ({hint})" if hint else text


def render_names(index: PageIndex) -> str:
    parts = [
        f"{title}\n"
        + fill("  ".join(names), LIST_COLUMNS, initial_indent="  ", subsequent_indent="  ", break_on_hyphens=False)
        for title, names in index.list_groups().items()
    ]
    return "\n\n".join([*parts, "Print one with `quorate page NAME`."])
