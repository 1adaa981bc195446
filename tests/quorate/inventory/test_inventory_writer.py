"""What is written is what is read, and every decision is on the line that is said."""

import yaml
from hypothesis import given
from hypothesis import strategies as st

from quorate.inventory.writer import DECISION_MARK, InventoryEntry, OpenDecision, format_inventory, list_decisions

ENTRIES = (
    InventoryEntry("a", "x", source="--a"),
    InventoryEntry(
        "b", fields=(InventoryEntry("c", 1, decide="how many"), InventoryEntry("d", ("1:2", "y"))), decide="all of it"
    ),
    InventoryEntry(
        "e",
        items=((InventoryEntry("f", "g"), InventoryEntry("h", True, decide="this?")), (InventoryEntry("f", "1h"),)),
    ),
)


def test_inventory_fields_items_and_comments_are_valid_yaml() -> None:
    assert format_inventory(ENTRIES) == (
        "a: x  # --a\n"
        "b:  # DECIDE: all of it\n"
        "  c: 1  # DECIDE: how many\n"
        '  d: ["1:2", "y"]\n'
        "e:\n"
        "  - f: g\n"
        "    h: true  # DECIDE: this?\n"
        "  - f: 1h\n"
    )


def test_inventory_decision_names_line_and_field() -> None:
    assert list_decisions(ENTRIES) == (
        OpenDecision(2, "b", "all of it"),
        OpenDecision(3, "b.c", "how many"),
        OpenDecision(7, "e.0.h", "this?"),
    )
    lines = format_inventory(ENTRIES).splitlines()
    assert all(DECISION_MARK in lines[each.line - 1] for each in list_decisions(ENTRIES))


@given(st.text() | st.sampled_from(["yes", "1:30", "0x1f", "1e3", "null", "~", "2026-11-28", "a #b", "a: b", "-"]))
def test_written_inventory_value_is_read_back_unchanged(value: str) -> None:
    assert yaml.safe_load(
        format_inventory((InventoryEntry("key", value), InventoryEntry("keys", (value, value))))
    ) == {
        "key": value,
        "keys": [value, value],
    }
