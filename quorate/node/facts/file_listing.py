"""Read whole text files of a node, each under its real path."""

import base64

from quorate.remote.command import Command

PRINT_FILES_SCRIPT = r"""for f; do
  [ ! -f "$f" ] || printf '%s\t%s\n' "$(readlink -f -- "$f")" "$(base64 -w0 "$f")"
done"""


def build_file_listing(*paths: str) -> Command:
    return Command(("sh", "-c", PRINT_FILES_SCRIPT, "files", *paths))


def parse_file_listing(printed: str) -> dict[str, str]:
    """Return the files by their real paths. Each byte is one character, so that any encoding is written back."""
    rows = (line.partition("\t") for line in printed.splitlines())
    return {path: base64.b64decode(text).decode("latin-1") for path, _, text in rows}
