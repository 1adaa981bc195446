"""The names that a released `quorate page` accepted, and the paths in its alerts and messages, lead to a page."""

import json

import pytest

from tests.support.released import RELEASED, VERSIONS
from tests.support.repository import ROOT
from worker.service.kit.wheels import list_pages
from worker.service.page_index import read_page_index

ADDED_BY_VERSION = json.loads((RELEASED / "pages.json").read_text())

pytestmark = pytest.mark.parametrize("version", VERSIONS)


def test_page_names_of_a_release_are_still_accepted(version: str) -> None:
    index, added = read_page_index(list_pages()), ADDED_BY_VERSION[version]
    paths = [each for each in added["files"] if each.startswith("runbooks/")]
    for name in (*added["names"], *paths):
        assert index.find_text(name).startswith("#"), name


def test_files_that_alerts_and_messages_of_a_release_name_still_exist(version: str) -> None:
    assert [each for each in ADDED_BY_VERSION[version]["files"] if not (ROOT / each).is_file()] == []
