"""How screens get into the pages."""

import pytest

from docs.tools.screens.pages import SCREEN_BLOCK, excerpt_screen, insert_screens, list_pages

SCREEN = "$ quorate\nCLUSTER\n\n1. FAIL\n   why\n   more\n   next: quorate restore prod\n"


def test_screen_replaces_only_the_marked_block():
    page = "```console\ntyped\n```\n<!-- screen: a -->\n```console\nold\n```\ntext\n```sh\nls\n```\n"
    assert insert_screens(page, {"a": "new \\1\n"}) == page.replace("old", "new \\1")


def test_excerpt_keeps_command_and_matching_lines():
    assert excerpt_screen(SCREEN, ("FAIL", "next:")) == "$ quorate\n1. FAIL\n   next: quorate restore prod"


def test_excerpt_fails_if_a_wanted_line_is_gone():
    with pytest.raises(ValueError, match="ways to recover"):
        excerpt_screen(SCREEN, ("FAIL", "ways to recover"))


def test_no_page_has_an_empty_screen():
    blocks = [found for page in list_pages() for found in SCREEN_BLOCK.finditer(page.read_text())]
    assert {"incident", "overview", "doctor", "plan", "hold", "webhook"} <= {found[2] for found in blocks}
    assert [found[2] for found in blocks if found[0] == f"{found[1]}```"] == []
