"""Find the installed pages by name, and the sections of gates, findings, errors and checks by id."""

import re
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from quorate.advice import advise
from quorate.errors import BadInput

# Their pages are named with the folder, because `steps/restore` and `gates/restore` stand beside `restore`.
NAMED_FOLDERS = ("steps", "gates", "findings", "checks")
SECTION_KINDS = ("findings", "gates", "errors", "checks")
# The words that describe a backup lead to one page, unless a gate, a finding or an error has that id.
OUTCOMES_PAGE = "backup-outcomes"
BACKUP_OUTCOMES = ("verified", "degraded", "suspect", "failed", "proved", "unsound", "quarantined", "usable")
SECTION = re.compile(r"^## `([^`\n]+)`\n.*?(?=^## |\Z)", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True, slots=True)
class PageIndex:
    """Everything that `quorate page` can print."""

    pages: dict[str, str]  # the text by the name of the page
    folders: dict[str, str]  # the folder below runbooks/ by the name of the page; "" for a runbook
    sections: dict[str, dict[str, str]]  # the text by kind, then by id

    def find_text(self, name: str) -> str:
        """Return a page, or every section with this id, ignoring case. BadInput lists similar names."""
        texts = {each.casefold(): text for each, text in self.list_texts().items()}
        key = get_page_name(name).casefold()
        if key in texts:
            return texts[key]
        names = {each.casefold(): each for each in (*self.pages, *self.list_ids(), *BACKUP_OUTCOMES)}
        similar = [names[each] for each in get_close_matches(key, names, 3)]
        raise BadInput(
            f"there is no page {name!r}" + f"; similar: {', '.join(similar)}" * bool(similar), next=advise("page")
        )

    def list_ids(self) -> list[str]:
        return sorted({id_ for by_id in self.sections.values() for id_ in by_id})

    def list_texts(self) -> dict[str, str]:
        """Return the texts by every name that is accepted: `ID`, `KIND/ID`, and the pages' names."""
        by_kind = {
            f"{kind}/{id_}": text
            for kind in ("gates", "findings", "checks")
            for id_, text in self.sections[kind].items()
        }
        checks = self.sections["checks"]  # one that has the name of a page follows that page
        pages = {name: f"{text}\n{checks[name]}" if name in checks else text for name, text in self.pages.items()}
        outcomes = dict.fromkeys(BACKUP_OUTCOMES, self.pages[OUTCOMES_PAGE]) if OUTCOMES_PAGE in self.pages else {}
        return {**outcomes, **{id_: self.join_sections(id_) for id_ in self.list_ids()}, **by_kind, **pages}

    def join_sections(self, id_: str) -> str:
        """Return the section of an id. If a finding and a gate share the id, return both and say which is which."""
        by_kind = {kind: by_id[id_] for kind, by_id in self.sections.items() if id_ in by_id}
        if len(by_kind) == 1:
            return next(iter(by_kind.values()))
        return "\n".join(text.replace("\n", f" ({kind.removesuffix('s')})\n", 1) for kind, text in by_kind.items())


def read_page_index(files: dict[str, Path]) -> PageIndex:
    """Read the pages, which are given by their paths below runbooks/."""
    index = PageIndex({}, {}, {kind: {} for kind in SECTION_KINDS})
    for path, file in files.items():
        name, text = get_page_name(path), file.read_text(encoding="utf-8")
        index.pages[name], index.folders[name] = text, path.rpartition("/")[0]
        if (kind := name.partition("/")[0]) in SECTION_KINDS:
            index.sections[kind] |= {each[1]: each[0].rstrip() + "\n" for each in SECTION.finditer(text)}
    return index


def get_page_name(name: str) -> str:
    """Return the name of a page. A path is accepted too, because links and the alerts' annotations contain one."""
    parent, _, stem = name.removesuffix(".md").rpartition("/")
    folder = parent.rpartition("/")[2]
    return f"{folder}/{stem}" if folder.casefold() in NAMED_FOLDERS else stem
