"""The meanings of inventory fields, for the JSON schema and for docs/reference/configuration.md.

The meaning of a field is the docstring below it. A link in it names a page by its path in the repository.
Pydantic's `use_attribute_docstrings` is off, because every command would then parse the source at its start.
"""

import ast
import inspect
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any, get_args

from pydantic import BaseModel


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
