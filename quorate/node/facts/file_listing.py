"""Read text files of a node: list their content, or search them as part of a probe."""

import base64
import shlex
from typing import NamedTuple

from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

PRINT_FILES_SCRIPT = r"""for f; do
  [ ! -f "$f" ] || printf '%s\t%s\n' "$(readlink -f -- "$f")" "$(base64 -w0 "$f")"
done"""


def build_file_listing(*paths: str) -> Command:
    return Command(("sh", "-c", PRINT_FILES_SCRIPT, "files", *paths))


@contain_bad_output
def parse_file_listing(printed: str) -> dict[str, str]:
    """Return the files by their real paths. Each byte is one character, so that any encoding is written back."""
    rows = (line.partition("\t") for line in printed.splitlines())
    return {path: base64.b64decode(text).decode("latin-1") for path, _, text in rows}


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
