"""Divide the files of runbooks/ into the pages that `quorate page` and the console show.

A file has one topic, but a person in an incident needs only one case of it. So a section becomes a page of its own
if the line after its heading is `<!-- page: NAME -->`. Links then lead to these pages, as if each were a file.
"""

import posixpath
import re
from collections.abc import Iterator
from typing import NamedTuple

MARKED_SECTION = re.compile(r"^## (.+)\n<!-- page: (\S+) -->\n((?s:.*?))(?=^## |\Z)", re.MULTILINE)
HEADING = re.compile(r"^##+ (.+)$", re.MULTILINE)
LINK = re.compile(r"(?<=\]\()([\w./-]+\.md|(?=#))(?:#([\w-]+))?(?=\))")


class PageText(NamedTuple):
    file: str  # the path of its file below runbooks/
    path: str  # the path that it would have as a file of its own
    text: str


def make_anchor(heading: str) -> str:
    """Return the id that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def split_pages(files: dict[str, str]) -> dict[str, str]:
    """Return the text of each page by its path below runbooks/."""
    pages = [page for file, text in files.items() for page in _split_file(file, text)]
    targets: dict[tuple[str, str], tuple[str, str]] = {}
    for page in pages:
        title = page.text.partition("\n")[0].removeprefix("# ")
        targets.setdefault((page.file, make_anchor(title)), (page.path, ""))
        for anchor in map(make_anchor, HEADING.findall(page.text)):
            targets.setdefault((page.file, anchor), (page.path, anchor))
    return {page.path: _redirect_links(page, targets) for page in pages}


def _split_file(file: str, text: str) -> Iterator[PageText]:
    """Yield the file's own page, which ends with the commands that print its marked sections, and then these."""
    sections = MARKED_SECTION.findall(text)
    commands = "".join(f"- {title}: [`quorate page {name}`](#{make_anchor(title)})\n" for title, name, _ in sections)
    own_text = f"{MARKED_SECTION.sub('', text).rstrip()}\n\n## Further pages\n\n{commands}" if sections else text
    yield PageText(file, file, own_text)
    for title, name, body in sections:
        path = posixpath.join(posixpath.dirname(file), f"{name}.md")
        yield PageText(file, path, f"# {title}\n{HEADING.sub(lambda found: found[0][1:], body).rstrip()}\n")


def _redirect_links(page: PageText, targets: dict[tuple[str, str], tuple[str, str]]) -> str:
    def redirect(link: re.Match[str]) -> str:
        file = posixpath.normpath(posixpath.join(posixpath.dirname(page.file), link[1])) if link[1] else page.file
        path, anchor = targets.get((file, link[2]), (file, link[2]))
        if path == page.path and anchor:
            return f"#{anchor}"
        # The made-up root keeps `relpath` away from the working directory, which may be gone.
        relative = posixpath.relpath(f"/runbooks/{path}", posixpath.dirname(f"/runbooks/{page.path}"))
        return f"{relative}#{anchor}" if anchor else relative

    return LINK.sub(redirect, page.text)
