"""Annotations by which a field of a plan says how the digest covers it, and the function that applies them.

The digest always covers a field that has no such annotation. Payloads and stored plans ignore the annotations.
"""

from dataclasses import dataclass, fields, is_dataclass
from enum import Enum, auto
from functools import cache
from typing import Annotated, Any, TypeVar, get_type_hints

from pydantic import BaseModel

T = TypeVar("T")  # a `type` statement would hide the annotation from get_type_hints


class Coverage(Enum):
    """The condition under which the digest covers a field."""

    ALWAYS = auto()
    UNLESS_DEFAULT = auto()
    NEVER = auto()


# A field that is newer than its class. Plans that were approved without it keep their digest.
Added = Annotated[T, Coverage.UNLESS_DEFAULT]
# A value that is measured or derived, and may differ when the plan is made again.
NotApproved = Annotated[T, Coverage.NEVER]


class InnerFields:
    """The coverage of the named fields anywhere inside one field, where it differs from what their class says."""

    def __init__(self, coverage: Coverage, *names: str) -> None:
        self.coverages = dict.fromkeys(names, coverage)


@dataclass(frozen=True, slots=True)
class DigestField:
    """The declaration of one field."""

    default: object
    coverage: Coverage
    inner_coverages: dict[str, Coverage]

    def is_default(self, dumped: object) -> bool:
        return dumped == dump_covered_fields(self.default) if self.default else not dumped


@cache
def read_digest_fields(kind: type[Any]) -> dict[str, DigestField]:
    """Read the fields of a dataclass or of a model, by name."""
    if issubclass(kind, BaseModel):
        declared = [(name, each.default, each.metadata) for name, each in kind.model_fields.items()]
    else:
        hints = get_type_hints(kind, include_extras=True)
        declared = [(each.name, each.default, getattr(hints[each.name], "__metadata__", [])) for each in fields(kind)]
    return {
        name: DigestField(
            default,
            next((each for each in marks if isinstance(each, Coverage)), Coverage.ALWAYS),
            dict(pair for each in marks if isinstance(each, InnerFields) for pair in each.coverages.items()),
        )
        for name, default, marks in declared
    }


def dump_covered_fields(value: Any, coverages: dict[str, Coverage] | None = None) -> Any:
    """Return what the digest covers of a value, as plain data. `coverages` are the `InnerFields` around it."""
    if isinstance(value, BaseModel) or is_dataclass(value):
        return _dump_object(value, coverages or {})
    if isinstance(value, dict):
        return {key: dump_covered_fields(each, coverages) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [dump_covered_fields(each, coverages) for each in value]
    # 30.0 is written as 30, so that a plan keeps its digest after it has travelled as a payload.
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _dump_object(value: Any, coverages: dict[str, Coverage]) -> dict[str, Any]:
    declared, data = read_digest_fields(value.__class__), {}
    # A model leaves out some unset fields by itself (`exclude_if`).
    for name in value.model_dump() if isinstance(value, BaseModel) else declared:
        field = declared[name]
        coverage = coverages.get(name, field.coverage)
        if coverage is not Coverage.NEVER:
            dumped = dump_covered_fields(getattr(value, name), coverages | field.inner_coverages)
            if coverage is Coverage.ALWAYS or not field.is_default(dumped):
                data[name] = dumped
    return data
