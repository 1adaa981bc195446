"""Writes tables into a page, between `<!-- generated: NAME -->` and `<!-- end generated -->`."""

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).parents[3]
REFERENCE = ROOT / "docs/reference"
BLOCK = re.compile(r"^<!-- generated: ([^\n]+) -->\n.*?^<!-- end generated -->$", re.MULTILINE | re.DOTALL)
LINK_PATH = re.compile(r"(?<=\]\()(?:docs|runbooks)/[^)#]+")


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join((lines[0], "|---" * len(header) + "|", *lines[1:]))


def format_names(names: Iterable[object]) -> str:
    return ", ".join(f"`{name}`" for name in names) or "none"


def make_links_relative(text: str, page: Path) -> str:
    """Rewrite the links of a text for a page. The code names a page by its path in the repository."""
    targets = {path: ROOT / path for path in LINK_PATH.findall(text)}
    relative = {path: "" if each == page else os.path.relpath(each, page.parent) for path, each in targets.items()}
    return LINK_PATH.sub(lambda path: relative[path[0]], text)


def format_block(name: str, table: str) -> str:
    return f"<!-- generated: {name} -->\n\n{table}\n\n<!-- end generated -->"


def replace_blocks(text: str, tables: Mapping[str, str]) -> str:
    """Put each table into its block. The page must have exactly one block for each table."""
    blocks, needed = Counter(BLOCK.findall(text)), Counter(tables.keys())
    mistakes = [
        *(f"add this block to the page:\n{format_block(name, '')}" for name in needed - blocks),
        *(f"remove the block {name!r} from the page" for name in blocks - needed),
    ]
    if mistakes:
        raise ValueError("\n".join(mistakes))
    return BLOCK.sub(lambda block: format_block(block[1], tables[block[1]]), text)
