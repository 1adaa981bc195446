"""The tables of folders in the map of the code, from the first paragraph of each package's docstring."""

import ast
from pathlib import Path

from docs.tools.tables.markdown import ROOT, format_table

PAGE = ROOT / "docs/contributing/architecture.md"
PACKAGES = ("worker", "workflows", "activities", "quorate")


def build_folder_tables() -> dict[str, str]:
    packages = ((f"`{name}/`", read_summary(ROOT / name / "__init__.py")) for name in PACKAGES)
    tables = {"packages": format_table(("package", "its job and its limits"), packages)}
    for name in PACKAGES:
        folders = sorted(path.parent for path in (ROOT / name).glob("*/**/__init__.py"))
        rows = [(f"`{each.relative_to(ROOT / name)}/`", read_summary(each / "__init__.py")) for each in folders]
        if rows:
            tables[f"folders of {name}"] = format_table(("folder", "what it has"), rows)
    return tables


def read_summary(module: Path) -> str:
    """Return the first paragraph of a module's docstring as one line, without importing the module."""
    docstring = ast.get_docstring(ast.parse(module.read_text()))
    if not docstring:
        raise ValueError(f"write a docstring in {module}")
    return " ".join(docstring.partition("\n\n")[0].split())
