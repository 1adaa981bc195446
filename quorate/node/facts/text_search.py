"""Search files of a node for texts, as part of a probe."""

import shlex
from typing import NamedTuple


class TextSearch(NamedTuple):
    """A text to find in the files in which the settings of the process `where` are written."""

    where: str
    text: str


def build_search_script(mention: TextSearch, files: str) -> str:
    """Build a POSIX shell script that prints a line for each of `files`, which is shell text, that has the text."""
    text = shlex.quote(mention.text)
    return rf"""for f in {files}; do
  grep -qF -- {text} "$f" 2>/dev/null && printf 'mention\t%s\t%s\n' "$f" {text}; done"""


def parse_search_results(rows: list[list[str]]) -> frozenset[TextSearch]:
    return frozenset(TextSearch(*row[1:]) for row in rows if row[0] == "mention" and len(row) == 3)
