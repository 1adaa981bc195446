"""The pages for developers name files that exist."""

import re
from functools import cache
from pathlib import Path

import pytest

from tests.support.repository import ROOT

PAGES = (
    ROOT / "docs/contributing/architecture.md",
    ROOT / "docs/contributing/design.md",
    ROOT / "docs/contributing/development.md",
)
PACKAGES = ("quorate", "activities", "workflows", "worker")
FILE = re.compile(r"`((?!\.lab)(?:[a-z0-9_.-]+/)*(?:[a-z0-9_-]+\.(?:py|yaml|toml|proto|service)|[a-z0-9_-]+/))`")


@cache
def paths() -> frozenset[str]:
    """Every file and folder of the repository that documents speak of, from its root."""
    folders = (*PACKAGES, "deploy", "docs", "runbooks", "tests")
    found = [path for folder in folders for path in (ROOT / folder, *(ROOT / folder).rglob("*"))]
    found += ROOT.glob("*.*")
    return frozenset(f"/{path.relative_to(ROOT)}{'/' if path.is_dir() else ''}" for path in found)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_files_named_in_developer_pages_exist(page: Path) -> None:
    named = set(FILE.findall(page.read_text()))
    assert [name for name in sorted(named) if not any(path.endswith(f"/{name}") for path in paths())] == []
