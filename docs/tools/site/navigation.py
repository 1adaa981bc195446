"""Derive the site's side bar from the index of the manual, and from the folders."""

import posixpath
import re
from pathlib import Path

INDEX = "docs/README"
CONTENTS_FOLDER = "site/contents"
GROUPED_PAGE = re.compile(r"docs/.+/|runbooks/|(?!README)\w+$")  # the other pages are only linked
LOOKUP_FOLDERS = tuple(f"runbooks/{each}/" for each in ("alerts", "checks", "findings", "gates", "steps"))


def group_pages(index_text: str, pages: list[str]) -> dict[str, list[str]]:
    """Put each page under the first heading whose table links to it, or else under the name of its folder."""
    remaining = sorted(each for each in pages if GROUPED_PAGE.match(each))
    groups: dict[str, list[str]] = {}
    for section in index_text.split("\n## ")[1:]:
        title, *lines = section.splitlines()
        for link in re.findall(r"\]\(([^)#]+)\.md", "".join(each for each in lines if each.startswith("|"))):
            page = posixpath.normpath(f"docs/{link}")
            if page in remaining and not page.startswith(LOOKUP_FOLDERS):
                remaining.remove(page)
                groups.setdefault(title, []).append(page)
    for page in sorted(
        remaining, key=lambda each: ("/" not in each, each.startswith(LOOKUP_FOLDERS), Path(each).parent)
    ):
        groups.setdefault(Path(page).parent.name.capitalize() or "The project", []).append(page)
    return groups


def format_toctree(pages: list[str], option: str) -> str:
    return "\n".join(["\n```{toctree}", f":{option}:", *(f"/{each}" for each in pages), "```\n"])


def write_contents_pages(root: Path, pages: list[str]) -> str:
    """Write a page for each group, because the side bar folds only at a page. Return the home page's toctree."""
    (root / CONTENTS_FOLDER).mkdir(parents=True, exist_ok=True)
    entries = [INDEX]
    for title, group in group_pages((root / f"{INDEX}.md").read_text(encoding="utf-8"), pages).items():
        page = posixpath.join(CONTENTS_FOLDER, re.sub(r"\W+", "-", title.lower()))
        (root / f"{page}.md").write_text(f"# {title}\n{format_toctree(group, 'titlesonly')}", encoding="utf-8")
        entries.append(page)
    return format_toctree(entries, "hidden")
