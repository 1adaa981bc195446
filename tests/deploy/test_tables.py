"""The generated tables of docs/reference say what the code says."""

from pathlib import Path

import pytest
from pydantic import BaseModel

from docs.tools.tables.fields import list_field_rows
from docs.tools.tables.markdown import format_block, format_table, replace_blocks
from docs.tools.tables.pages import TABLES_BY_PAGE, render_page
from quorate.inventory.file_schema import build_schema


class HalfExplained(BaseModel):
    port: int = 22
    """It is the port."""
    host: str


@pytest.mark.parametrize("page", TABLES_BY_PAGE, ids=lambda page: page.name)
def test_generated_tables_are_current(page: Path) -> None:
    assert page.read_text().splitlines() == render_page(page).splitlines(), (
        f"{page.name} differs from the code. Make your edit in the code, and run `python -m docs.tools.tables`."
    )


def test_only_the_text_inside_a_block_is_replaced() -> None:
    page = "before\n<!-- generated: a -->\n\n{}\n\n<!-- end generated -->\nafter\n"
    table = format_table(("name",), [("x|y",)])
    assert replace_blocks(page.format("old"), {"a": table}) == page.format("| name |\n|---|\n| x\\|y |")


@pytest.mark.parametrize(
    ("blocks", "advice"),
    [((), "add this block"), (("a", "b"), "remove the block 'b'"), (("a", "a"), "remove the block 'a'")],
)
def test_page_needs_exactly_one_block_for_each_table(blocks: tuple[str, ...], advice: str) -> None:
    with pytest.raises(ValueError, match=advice):
        replace_blocks("\n".join(format_block(name, "") for name in blocks), {"a": "table"})


def test_inventory_field_without_a_meaning_is_refused() -> None:
    with pytest.raises(ValueError, match="write a docstring below HalfExplained.host"):
        list(list_field_rows(HalfExplained, HalfExplained.model_json_schema()))


@pytest.mark.parametrize("included", [False, True])
def test_schema_for_editors_has_the_meaning_of_every_field_without_links(included: bool) -> None:
    models = build_schema(included=included)["$defs"].values()
    meanings = [field["description"] for model in models for field in model["properties"].values()]
    assert "It makes the daemon store every write between two backups." in meanings
    assert [each for each in meanings if "](" in each] == []
