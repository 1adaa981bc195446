"""The fields of an inventory's files, as people write them, and their JSON schema."""

from typing import Annotated, Any, Literal

from pydantic import AfterValidator, ConfigDict, Field

from quorate.inventory.field_meanings import build_described_schema
from quorate.inventory.fields import ResourceName, StrictModel
from quorate.inventory.models import Cluster, Inventory


def check_include_pattern(value: str) -> str:
    if not value.isprintable() or "\\" in value or value.startswith(("~", "$")):
        raise ValueError("expected a path with / between its parts; ~ and variables are not expanded")
    if not value.strip(".") or value.endswith(("*", "/")):  # `*` would also match the copies that editors keep
        raise ValueError("expected a file, or a pattern with the ending of the files, such as clusters/*.yaml")
    return value


IncludePattern = Annotated[str, AfterValidator(check_include_pattern)]


class FileOutline(StrictModel):
    """The shape that a file must have before its clusters can be put together."""

    model_config = ConfigDict(extra="ignore")

    defaults: dict[str, Any] = Field(default_factory=dict)
    clusters: dict[str, Any] = Field(default_factory=dict)


class MainOutline(FileOutline):
    include: tuple[IncludePattern, ...] = ()


class IncludedOutline(FileOutline):
    model_config = ConfigDict(extra="forbid")

    apiVersion: Literal["quorate/v1"] = "quorate/v1"  # noqa: N815 - the field's name in the file
    clusters: dict[str, Any]


# The next two models validate nothing. They give the schema, and the suggestions for unknown fields.
class MainFile(Inventory):
    model_config = ConfigDict(defer_build=True, title="Inventory")

    include: tuple[IncludePattern, ...] = ()
    """It names [further files with clusters](docs/reference/large-fleets.md#include), such as `clusters/*.yaml`."""
    defaults: Cluster | None = None
    """It has [the settings that clusters share](docs/reference/large-fleets.md#defaults): any field of a cluster
    except `members`."""


class IncludedFile(IncludedOutline):
    model_config = ConfigDict(**Inventory.model_config) | ConfigDict(defer_build=True)

    clusters: dict[ResourceName, Cluster]


def build_schema(*, included: bool = False) -> dict[str, Any]:
    """Build the schema of the main file, or of an included one. A field that defaults may give is not required."""
    schema = build_described_schema(IncludedFile if included else MainFile)
    fields, definitions = schema["properties"], schema["$defs"]
    complete_clusters = fields["clusters"]
    cluster = make_partial({"$ref": "#/$defs/Cluster"}, definitions)
    with_members = {"required": ["members"]}
    fields["defaults"] = {**cluster, "not": with_members}
    fields["clusters"] = complete_clusters | {
        "minProperties": 0,
        "patternProperties": dict.fromkeys(complete_clusters["patternProperties"], cluster | with_members),
    }
    if not included:
        schema["required"].remove("clusters")
        schema["if"] = {"anyOf": [{"required": ["defaults"]}, {"required": ["include"]}]}
        schema["else"] = {"required": ["clusters"], "properties": {"clusters": complete_clusters}}
    return schema


def make_partial(part: Any, definitions: dict[str, Any]) -> Any:
    """Copy a part of the schema without `required`, and add the definitions for it. Items of lists stay complete."""
    if isinstance(part, list):
        return [make_partial(each, definitions) for each in part]
    if not isinstance(part, dict) or "items" in part:
        return part
    if "$ref" in part:
        name = part["$ref"].rpartition("/")[2]
        partial = make_partial(definitions[name], definitions)
        if partial == definitions[name]:
            return part
        definitions[f"Partial{name}"] = partial
        return part | {"$ref": f"#/$defs/Partial{name}"}
    return {key: make_partial(value, definitions) for key, value in part.items() if key != "required"}
