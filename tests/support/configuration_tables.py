"""The tables of docs/reference/configuration.md, as the schema of the inventory has them."""

from collections.abc import Iterator, Mapping
from typing import Any

from quorate.inventory.fields import format_setting_duration

ROOT_SECTION = "The file"


def sections(schema: Mapping[str, Any]) -> dict[str, dict[str, tuple[str, str]]]:
    """Type and default of every field, by the section of the page: the fields' common path in an inventory."""
    definitions = schema["$defs"]
    found: dict[str, dict[str, tuple[str, str]]] = {}
    pending = [("", schema)]
    seen: set[str] = set()
    while pending:
        path, part = pending.pop(0)
        required = part.get("required", [])
        found[path or ROOT_SECTION] = {
            name: (type_text(field), default_text(field, required=name in required))
            for name, field in part["properties"].items()
        }
        for name, field in part["properties"].items():
            for suffix, reference in references(field):
                if reference not in seen:
                    seen.add(reference)
                    pending.append((f"{path}.{name}{suffix}".lstrip("."), definitions[reference]))
    return found


def references(field: Mapping[str, Any], suffix: str = "") -> Iterator[tuple[str, str]]:
    """Definitions that a field's value is written by; the suffix is `.NAME` in a mapping and `[]` in a list."""
    if "$ref" in field:
        yield suffix, field["$ref"].rpartition("/")[2]
    for choice in field.get("anyOf", ()):
        yield from references(choice, suffix)
    if isinstance(items := field.get("items"), dict):
        yield from references(items, f"{suffix}[]")
    for values in (field.get("additionalProperties"), *field.get("patternProperties", {}).values()):
        if isinstance(values, dict):
            yield from references(values, f"{suffix}.NAME")


def type_text(field: Mapping[str, Any]) -> str:
    """The type as the page names it; every number with a fraction is a duration."""
    if "anyOf" in field:
        return " or ".join(dict.fromkeys(type_text(each) for each in field["anyOf"] if each.get("type") != "null"))
    if "const" in field or "enum" in field:
        return ", ".join(f"`{each}`" for each in field.get("enum", [field.get("const")]))
    if field.get("type") == "array":
        return f"list of {type_text(field['items'])}s"
    if "env:" in field.get("pattern", ""):
        return "reference"
    if field.get("additionalProperties") == {"type": "string"}:
        return "strings by name"
    names = {"object": "objects by name", "number": "duration"}
    return "object" if "$ref" in field else names.get(field["type"], field["type"])


def default_text(field: Mapping[str, Any], *, required: bool) -> str:
    """The default as a person writes it."""
    if required:
        return "required"
    default = field.get("default")
    if default in (None, [], {}) or isinstance(default, dict):
        return "-"
    if isinstance(default, bool):
        return str(default).lower()
    if isinstance(default, float):
        return format_setting_duration(default) if default else "0"
    return str(default)
