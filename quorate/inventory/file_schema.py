"""The fields of an inventory's files, as people write them, and their JSON schema."""

import ast
import inspect
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Annotated, Any, Literal, get_args

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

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


# The meanings of inventory fields, for the JSON schema and for docs/reference/configuration.md.
# The meaning of a field is the docstring below it. A link in it names a page by its path in the repository.
# Pydantic's `use_attribute_docstrings` is off, because every command would then parse the source at its start.


def build_described_schema(root: type[BaseModel]) -> dict[str, Any]:
    """Build the JSON schema of a model, with the meaning of each field as plain text."""
    schema = root.model_json_schema()
    for model in set(walk_models(root)):
        fields = (schema if model is root else schema["$defs"][model.__name__])["properties"]
        for attribute, meaning in read_field_docstrings(model).items():
            name = model.model_fields[attribute].alias or attribute
            fields[name]["description"] = re.sub(r"\[([^][]+)\]\([^)]+\)", r"\1", meaning)
    return schema


def walk_models(annotation: Any) -> Iterator[type[BaseModel]]:
    parts = get_args(annotation)
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield annotation
        parts = tuple(field.annotation for field in annotation.model_fields.values())
    for part in parts:
        yield from walk_models(part)


def read_field_docstrings(model: type[BaseModel]) -> dict[str, str]:
    """Return the docstring below each field, as one line. Inherited fields are included."""
    docstrings = {}
    for owner in reversed(model.__mro__[: model.__mro__.index(BaseModel)]):
        (definition,) = ast.parse(inspect.getsource(owner)).body
        for pair in pairwise(ast.iter_child_nodes(definition)):
            match pair:
                case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                    docstrings[name] = " ".join(text.split())
    return docstrings
