"""The sections of the JSON reference, from the declarations in worker/service/json/fields/."""

from collections.abc import Iterator, Sequence

from docs.tools.tables.markdown import REFERENCE, format_names, format_table, make_links_relative
from worker.service.json.fields import (
    backups,
    drills,
    health,
    incident,
    maintenance,
    operations,
    schedules,
    setup,
    shared,
    standard,
)
from worker.service.json.fields.declaration import Field, JsonObject

PAGE = REFERENCE / "json.md"
SECTIONS_BY_BLOCK: dict[str, Sequence[JsonObject]] = {
    "shared objects": (*standard.SECTIONS, *shared.SECTIONS),
    "every day": (*health.SECTIONS, *backups.SECTIONS, *schedules.SECTIONS, *drills.SECTIONS),
    "in an incident": incident.SECTIONS,
    "steer an operation": operations.SECTIONS,
    "change a cluster": maintenance.SECTIONS,
    "set up": setup.SECTIONS,
}
STANDARD_FIELDS = frozenset(field for section in standard.SECTIONS for field in section.fields)


def build_json_tables() -> dict[str, str]:
    return {block: "\n\n".join(map(format_section, sections)) for block, sections in SECTIONS_BY_BLOCK.items()}


def format_section(section: JsonObject) -> str:
    """Write the heading, the introduction and the table. A standard field has a row only in its own section."""
    for included in section.includes:
        require_link(section.introduction, included)
    without_row = frozenset() if section in standard.SECTIONS else STANDARD_FIELDS
    rows = list(list_rows(section.fields, without_row))
    parts = (
        f"### {section.heading}",
        section.introduction,
        name_standard_fields(section.fields, without_row),
        format_table(("field", "type", "meaning"), rows) if rows else "",
    )
    return make_links_relative("\n\n".join(filter(None, parts)), PAGE)


def list_rows(fields: Sequence[Field], without_row: frozenset[Field], prefix: str = "") -> Iterator[tuple[str, ...]]:
    for field in fields:
        if field in without_row:
            continue
        if field.holds:
            require_link(field.meaning, field.holds)
        meaning = f"{field.meaning} {name_standard_fields(field.fields, without_row)}".rstrip()
        yield f"`{prefix}{field.name}`", field.type, meaning
        yield from list_rows(field.fields, without_row, format_inner_prefix(field, prefix))


def format_inner_prefix(field: Field, prefix: str) -> str:
    """Return how the paths inside a field begin: `checks[].` for a list, and `quorum.` for an object."""
    return f"{prefix}{field.name}{'[]' if field.type.startswith('list') else ''}."


def name_standard_fields(fields: Sequence[Field], without_row: frozenset[Field]) -> str:
    names = [field.name for field in fields if field in without_row]
    return f"[Standard fields](#standard-fields): {format_names(names)}." if names else ""


def require_link(text: str, target: JsonObject) -> None:
    """The fields of a shared object are not repeated, so only a link leads the reader to them."""
    link = f"](#{target.heading.lower().replace(' ', '-')})"
    if link not in text:
        raise ValueError(f"add the link `[…{link}` to {text!r}")
