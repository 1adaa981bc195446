"""`make docs` on a small manual. CI builds the real one."""

import subprocess
import sys
from pathlib import Path

import pytest

from docs.tools.site.navigation import group_pages
from tests.support.repository import ROOT

INDEX = "# The manual\n\n## In an incident\n\n| page |\n|---|\n| [Restore](../runbooks/restore.md) |\n"


def make_docs(root: Path, links: list[str]) -> subprocess.CompletedProcess[str]:
    pages = {
        "README.md": "# Home\n\n" + "\n".join(f"- [link]({each})" for each in links),
        "docs/README.md": INDEX,
        "runbooks/restore.md": "# Restore\n\n## 1. Use `--at`\n\nThe quorum is lost.\n",
    }
    for name, text in pages.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    for folder in ("deploy", "docs/tools"):
        (root / folder).symlink_to(ROOT / folder)
    command = ["make", "-f", ROOT / "Makefile", "--old-file=setup", "docs", f"BIN={Path(sys.executable).parent}"]
    return subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)


@pytest.mark.slow
def test_site_has_a_home_page_a_side_bar_a_search_and_the_linked_files(tmp_path: Path) -> None:
    result = make_docs(tmp_path, ["runbooks/restore.md#1-use---at", "#home", "deploy/quorate.service"])
    assert result.returncode == 0, result.stderr
    site = tmp_path / "site/html"
    assert "In an incident" in (site / "index.html").read_text()
    assert "quorum" in (site / "searchindex.js").read_text()
    assert list(site.rglob("quorate.service"))


@pytest.mark.slow
def test_dead_links_and_anchors_fail_the_build(tmp_path: Path) -> None:
    result = make_docs(tmp_path, ["docs/no-page.md", "runbooks/restore.md#no-anchor", "#no-heading", "no-file.yaml"])
    assert result.returncode != 0
    assert [each for each in ("no-page", "no-anchor", "no-heading", "no-file") if each not in result.stderr] == []


def test_side_bar_follows_the_index_and_then_the_folders() -> None:
    index = INDEX + "| [Hold](incident/hold.md#retry), [again](../runbooks/restore.md) |\n"
    pages = [
        "README",
        "SECURITY",
        "docs/README",
        "docs/incident/hold",
        "runbooks/alerts/NoLeader",
        "runbooks/restore",
    ]
    assert list(group_pages(index, pages).items()) == [
        ("In an incident", ["runbooks/restore", "docs/incident/hold"]),
        ("Alerts", ["runbooks/alerts/NoLeader"]),
        ("The project", ["SECURITY"]),
    ]
