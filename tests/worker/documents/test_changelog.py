"""Each version in CHANGELOG.md begins with what to do before an upgrade, and its main part is short."""

import re

import pytest

from tests.support.repository import ROOT

VERSIONS = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1:]
SECTIONS = [each.partition("### Smaller changes")[0].splitlines() for each in VERSIONS]
LINES_BY_VERSION = {version: [line for line in lines if line] for version, *lines in SECTIONS}

every_version = pytest.mark.parametrize("lines", LINES_BY_VERSION.values(), ids=list(LINES_BY_VERSION))


@every_version
def test_version_begins_with_before_you_upgrade(lines: list[str]) -> None:
    assert lines[0] == "### Before you upgrade"
    assert lines[1].startswith("- ")


@every_version
def test_main_changes_have_at_most_40_lines_of_one_or_two_sentences(lines: list[str]) -> None:
    assert len(lines) <= 40
    assert [line for line in lines if not line.startswith(("- ", "### "))] == []
    assert [line for line in lines if len(re.split(r"\.\** ", line)) > 2 or len(line.split()) > 45] == []


def test_advice_to_rotate_a_key_is_first_in_the_version_with_the_fix_and_in_the_next() -> None:
    versions = list(LINES_BY_VERSION)
    for version in ("0.3.0", versions[versions.index("0.3.0") - 1]):
        assert "begins with `/`, rotate it" in LINES_BY_VERSION[version][1]
