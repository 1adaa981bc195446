"""The generated tables of the manual say what the code says."""

from pathlib import Path

import pytest
from pydantic import BaseModel

from docs.tools.tables.fields import list_field_rows
from docs.tools.tables.folders import read_summary
from docs.tools.tables.json_fields import Field, JsonObject, format_section, read_section
from docs.tools.tables.markdown import format_block, format_table, replace_blocks
from docs.tools.tables.pages import TABLES_BY_PAGE, render_page
from quorate.inventory.file_schema import build_schema
from worker.service.answer import Answer
from worker.service.json.plans import GateAnswer

GATE = read_section(GateAnswer)


class Row(Answer):
    cluster: str
    node: str | None
    """Its own meaning."""


class Rows(Answer, heading="quorate rows"):
    cluster: str
    rows: list[Row]
    """The rows."""


class UnexplainedAnswer(Answer):
    colour: str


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


def test_json_field_without_a_meaning_is_refused() -> None:
    with pytest.raises(ValueError, match="write a docstring below UnexplainedAnswer.colour"):
        read_section(UnexplainedAnswer)


def test_standard_json_field_is_named_without_a_row() -> None:
    assert format_section(read_section(Rows)).splitlines()[2:] == [
        "[Standard fields](#standard-fields): `cluster`.",
        "",
        "| field | type | meaning |",
        "|---|---|---|",
        "| `rows` | list | The rows. [Standard fields](#standard-fields): `cluster`. |",
        "| `rows[].node` | string? | Its own meaning. |",
    ]


@pytest.mark.parametrize(
    "section",
    [JsonObject("a", includes=(GATE,)), JsonObject("a", (Field("refusals", "list", "The gates.", holds=GATE),))],
)
def test_shared_json_object_without_a_link_is_refused(section: JsonObject) -> None:
    with pytest.raises(ValueError, match="add the link .*#a-gate"):
        format_section(section)


def test_folder_is_described_by_the_first_paragraph_of_its_docstring(tmp_path: Path) -> None:
    module = tmp_path / "__init__.py"
    module.write_text('"""One.\nTwo.\n\nThree.\n"""')
    assert read_summary(module) == "One. Two."
    module.write_text("")
    with pytest.raises(ValueError, match="write a docstring"):
        read_summary(module)


@pytest.mark.parametrize("included", [False, True])
def test_schema_for_editors_has_the_meaning_of_every_field_without_links(included: bool) -> None:
    models = build_schema(included=included)["$defs"].values()
    meanings = [field["description"] for model in models for field in model["properties"].values()]
    assert "It makes the daemon store every write between two backups." in meanings
    assert [each for each in meanings if "](" in each] == []
