"""Find the installed pages by name, and the sections of gates, findings, errors and checks by id."""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path
from typing import NamedTuple

from quorate.common.advice import advise
from quorate.common.errors import BadInput

# Their pages are named with the folder, because `steps/restore` and `gates/restore` stand beside `restore`.
NAMED_FOLDERS = ("steps", "gates", "findings", "checks")
SECTION_KINDS = ("findings", "gates", "errors", "checks")
# The words that describe a backup lead to one page, unless a gate, a finding or an error has that id.
OUTCOMES_PAGE = "backup-outcomes"
BACKUP_OUTCOMES = ("verified", "degraded", "suspect", "failed", "proved", "unsound", "quarantined", "usable")
FOLDER_TITLES = {
    "": "Runbooks",
    "variants": "Special cases of a restore",
    "guides": "Guides",
    "steps": "What Quorate does, step by step",
    "alerts": "Alerts",
}
SECTION_TITLES = {
    "findings": "Findings and advice of `quorate` and `quorate inspect`",
    "gates": "Gates: why a plan is refused",
    "errors": "Errors: why an operation stops",
    "checks": "Checks of `quorate doctor`",
}
SECTION = re.compile(r"^## `([^`\n]+)`\n.*?(?=^## |\Z)", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"^<!--.*-->\n\n?", re.MULTILINE)  # it marks generated text, and no reader sees it


class PagePart(NamedTuple):
    """A page or one of its sections. The links in `text` are relative to `page`."""

    page: str
    text: str


@dataclass(frozen=True, slots=True)
class PageIndex:
    """Everything that `quorate page` can print."""

    pages: dict[str, str]  # the text by the name of the page
    folders: dict[str, str]  # the folder below runbooks/ by the name of the page; "" for a runbook
    sections: dict[str, dict[str, str]]  # the text by kind, then by id
    section_pages: dict[tuple[str, str], str]  # the name of the page by the kind and the id of a section

    def find_text(self, name: str) -> str:
        return join_parts(self.find_parts(name))

    def find_parts(self, name: str) -> list[PagePart]:
        """Return a page, or every section with this id, ignoring case. BadInput lists similar names."""
        by_name = {each.casefold(): parts for each, parts in self.list_parts().items()}
        key = get_page_name(name).casefold()
        if key in by_name:
            return by_name[key]
        names = {each.casefold(): each for each in (*self.pages, *self.list_ids(), *BACKUP_OUTCOMES)}
        similar = [names[each] for each in get_close_matches(key, names, 3)]
        raise BadInput(
            f"there is no page {name!r}" + f"; similar: {', '.join(similar)}" * bool(similar), next=advise("page")
        )

    def list_groups(self) -> dict[str, list[str]]:
        """List the names by the title of their group. A page that collects sections follows the ids of these."""
        groups = {title: self.list_folder(folder) for folder, title in FOLDER_TITLES.items()}
        return groups | {
            title: [*sorted(self.sections[kind]), *self.list_folder(kind)] for kind, title in SECTION_TITLES.items()
        }

    def get_title(self, page: str) -> str:
        return self.pages[page].partition("\n")[0].removeprefix("# ").replace("`", "")

    def list_folder(self, folder: str) -> list[str]:
        return sorted(name for name, each in self.folders.items() if each == folder)

    def list_ids(self) -> list[str]:
        return sorted({id_ for by_id in self.sections.values() for id_ in by_id})

    def list_texts(self) -> dict[str, str]:
        return {name: join_parts(parts) for name, parts in self.list_parts().items()}

    def list_parts(self) -> dict[str, list[PagePart]]:
        """Return the parts by every name that is accepted: `ID`, `KIND/ID`, and the pages' names."""
        by_kind = {
            f"{kind}/{id_}": [self.get_section(kind, id_)]
            for kind in ("gates", "findings", "checks")
            for id_ in self.sections[kind]
        }
        # A check that has the name of a page follows that page.
        pages = {
            name: [PagePart(name, text), *by_kind.get(f"checks/{name}", ())] for name, text in self.pages.items()
        }
        outcomes = dict.fromkeys(BACKUP_OUTCOMES, pages[OUTCOMES_PAGE]) if OUTCOMES_PAGE in pages else {}
        by_id = {id_: self.list_sections(id_) for id_ in self.list_ids()}
        return {**outcomes, **by_id, **by_kind, **pages}

    def get_section(self, kind: str, id_: str) -> PagePart:
        return PagePart(self.section_pages[kind, id_], self.sections[kind][id_])

    def list_sections(self, id_: str) -> list[PagePart]:
        """Return the section of an id. If a finding and a gate share the id, return both and say which is which."""
        by_kind = {kind: self.get_section(kind, id_) for kind, by_id in self.sections.items() if id_ in by_id}
        if len(by_kind) == 1:
            return list(by_kind.values())
        return [
            PagePart(page, text.replace("\n", f" ({kind.removesuffix('s')})\n", 1))
            for kind, (page, text) in by_kind.items()
        ]

    def find_link_target(self, page: str, path: str) -> str | None:
        """Return the page to which a relative link on `page` leads; None if that file is not installed."""
        if not path:
            return page
        file = posixpath.normpath(posixpath.join(self.folders[page], path))
        name = get_page_name(file)
        return name if self.folders.get(name) == posixpath.dirname(file) else None

    def search_groups(self, query: str) -> dict[str, list[str]]:
        """List the groups with only the names whose name or text has every word of the query."""
        words, texts = query.casefold().split(), self.list_texts()
        found = {name for name, text in texts.items() if all(map(f"{name} {text}".casefold().__contains__, words))}
        groups = {title: [each for each in names if each in found] for title, names in self.list_groups().items()}
        return {title: names for title, names in groups.items() if names}


def join_parts(parts: list[PagePart]) -> str:
    return "\n".join(each.text for each in parts)


def read_page_index(files: dict[str, Path]) -> PageIndex:
    """Read the pages from the files, which are given by their paths below runbooks/."""
    index = PageIndex({}, {}, {kind: {} for kind in SECTION_KINDS}, {})
    for path, text in split_pages({path: file.read_text(encoding="utf-8") for path, file in files.items()}).items():
        name = get_page_name(path)
        index.pages[name], index.folders[name] = text, path.rpartition("/")[0]
        if (kind := name.partition("/")[0]) in SECTION_KINDS:
            for each in SECTION.finditer(text):
                index.sections[kind][each[1]], index.section_pages[kind, each[1]] = each[0].rstrip() + "\n", name
    return index


def get_page_name(name: str) -> str:
    """Return the name of a page. A path is accepted too, because links and the alerts' annotations contain one."""
    parent, _, stem = name.removesuffix(".md").rpartition("/")
    folder = parent.rpartition("/")[2]
    return f"{folder}/{stem}" if folder.casefold() in NAMED_FOLDERS else stem


# Divide the files of runbooks/ into the pages that `quorate page` and the console show.
# A file has one topic, but a person in an incident needs only one case of it. So a section becomes a page of its own
# if the line after its heading is `<!-- page: NAME -->`. Links then lead to these pages, as if each were a file.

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
