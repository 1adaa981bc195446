"""The tables of inventory fields. Types and defaults come from the schema, and meanings from docstrings."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from docs.tools.tables.markdown import REFERENCE, format_names, format_table, make_links_relative
from quorate.inventory.fields import format_setting_duration
from quorate.inventory.file_schema import MainFile, read_field_docstrings, walk_models

PAGE = REFERENCE / "configuration.md"
Schema = Mapping[str, Any]


def build_field_tables() -> dict[str, str]:
    return build_model_tables(MainFile, PAGE)


def build_model_tables(file: type[BaseModel], page: Path) -> dict[str, str]:
    header = ("field", "type", "default", "meaning")
    return {
        path or "top level": format_table(header, list_field_rows(model, schema, page))
        for path, model, schema in walk_sections(file)
    }


def walk_sections(file: type[BaseModel] = MainFile) -> Iterator[tuple[str, type[BaseModel], Schema]]:
    """Yield each model with its schema, once, under its shortest path in a file."""
    root = file.model_json_schema()
    unseen = {model.__name__: model for model in walk_models(file)}
    pending: list[tuple[str, type[BaseModel], Schema]] = [("", file, root)]
    while pending:
        path, model, schema = pending.pop(0)
        yield path, model, schema
        for name, field in schema["properties"].items():
            for suffix, reference in walk_references(field):
                if inner := unseen.pop(reference, None):
                    pending.append((f"{path}.{name}{suffix}".lstrip("."), inner, root["$defs"][reference]))


def walk_references(field: Schema, suffix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the definitions that a field refers to. The suffix is `.NAME` in a mapping, and `[]` in a list."""
    if "$ref" in field:
        yield suffix, field["$ref"].rpartition("/")[2]
    for choice in field.get("anyOf", ()):
        yield from walk_references(choice, suffix)
    if isinstance(items := field.get("items"), dict):
        yield from walk_references(items, f"{suffix}[]")
    for values in (field.get("additionalProperties"), *field.get("patternProperties", {}).values()):
        if isinstance(values, dict):
            yield from walk_references(values, f"{suffix}.NAME")


def list_field_rows(model: type[BaseModel], schema: Schema, page: Path = PAGE) -> Iterator[tuple[str, ...]]:
    meanings = read_field_docstrings(model)
    for attribute, field in model.model_fields.items():
        if attribute not in meanings:
            raise ValueError(f"write a docstring below {model.__name__}.{attribute} in {model.__module__}")
        name = field.alias or attribute
        part = schema["properties"][name]
        default = "required" if field.is_required() else format_default(part.get("default"))
        yield f"`{name}`", format_type(part), default, make_links_relative(meanings[attribute], page)


def format_type(field: Schema) -> str:
    """Name the type as the page does. Every number with a fraction is a duration."""
    if "anyOf" in field:
        return " or ".join(dict.fromkeys(format_type(each) for each in field["anyOf"] if each.get("type") != "null"))
    if "const" in field or "enum" in field:
        return format_names(field.get("enum", [field.get("const")]))
    if field.get("type") == "array":
        return f"list of {format_type(field['items']).replace(' or ', 's or ')}s"
    if "env:" in field.get("pattern", ""):
        return "reference"
    values = next(iter(field.get("patternProperties", {}).values()), field.get("additionalProperties"))
    if isinstance(values, dict) and values.get("type") == "string":
        return f"{format_type(values)}s by name"
    names = {"object": "objects by name", "number": "duration"}
    return "object" if "$ref" in field else names.get(field["type"], str(field["type"]))


def format_default(default: object) -> str:
    """Write the default as a person writes it."""
    if default in (None, []) or isinstance(default, dict):
        return "-"
    if isinstance(default, bool):
        return str(default).lower()
    if isinstance(default, float):
        return format_setting_duration(default) if default else "0"
    return str(default)
