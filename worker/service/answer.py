"""The answer of a command: one typed value, which gives its JSON, its JSON after an error, and the manual.

The attributes of a subclass are the released fields, and the docstring below each is its meaning. A field without a
docstring is a standard field (`shared_answers.py`). A meaning is Markdown, and names a page by its path in the
repository. `make tables` writes docs/reference/json.md from them.
"""

from annotationlib import Format, get_annotations
from collections.abc import Mapping
from datetime import datetime
from functools import cache
from pathlib import Path
from typing import Any, ClassVar, Self, dataclass_transform

lazy from pydantic import TypeAdapter

from quorate.common.advice import Advice, AdviceFormat
from quorate.common.errors import QuorateError

ABSENT: Any = object()  # the default of a field that the JSON has only if it is given
NOT_IN_JSON: Any = object()  # the default of an attribute that only views read


@dataclass_transform(kw_only_default=True, eq_default=False)
class Answer:
    """A JSON object. It is no dataclass or model, because creating those classes would delay every command.

    With `heading`, the class has a section in the manual, and its docstring is the introduction of that section.
    After an error, each field that is not known yet has its default, or else is null. `after_error` names the only
    fields that are null then, if the others are missing.
    """

    heading: ClassVar[str] = ""
    after_error: ClassVar[tuple[str, ...] | None] = None

    def __init_subclass__(cls, *, heading: str = "", after_error: tuple[str, ...] | None = None) -> None:
        cls.heading = heading
        if after_error is not None:
            cls.after_error = after_error

    def __init__(self, **fields: Any) -> None:
        vars(self).update(fields)

    @classmethod
    def list_fields(cls) -> list[str]:
        """List the names of the fields, the inherited ones first."""
        owners = reversed(cls.__mro__[: cls.__mro__.index(Answer)])
        return list(
            dict.fromkeys(name for each in owners for name in get_annotations(each, format=Format.FORWARDREF))
        )

    @classmethod
    @cache
    def list_required_fields(cls) -> tuple[str, ...]:
        return tuple(name for name in cls.list_fields() if not hasattr(cls, name))

    @classmethod
    @cache
    def read_defaults(cls) -> dict[str, Any]:
        return {name: getattr(cls, name) for name in cls.list_fields() if hasattr(cls, name)}

    @classmethod
    def build_empty(cls, **known: Any) -> Self:
        """Build the answer of a command that knows only these fields so far."""
        names = cls.list_required_fields() if cls.after_error is None else cls.after_error
        return cls(**dict.fromkeys(names) | known)

    @classmethod
    def build_from(cls, source: object, /, **given: Any) -> Self:
        """Build the answer. Each required field that is not given is the attribute of `source` with its name."""
        copied = {name: getattr(source, name) for name in cls.list_required_fields() if name not in given}
        return cls(**copied, **given)

    def update(self, **fields: Any) -> None:
        vars(self).update(fields)

    def to_json(self, format_advice: AdviceFormat = str) -> dict[str, Any]:
        given, defaults = vars(self), self.read_defaults()
        fields = given | {name: value for name, value in defaults.items() if name not in given}
        return {
            name: convert_field(value, format_advice)
            for name, value in fields.items()
            if value is not ABSENT and defaults.get(name) is not NOT_IN_JSON
        }


def convert_field(value: object, format_advice: AdviceFormat) -> Any:
    """Convert the value of a field to JSON. Only the front end knows how a command to run next is written."""
    match value:
        case None | str() | int() | float():
            return value
        case Answer():
            return value.to_json(format_advice)
        case list() | tuple():
            return [convert_field(each, format_advice) for each in value]
        case Mapping():
            return {name: convert_field(each, format_advice) for name, each in value.items()}
        case Advice():
            return format_advice(value)
    return convert_other_value(value)


def convert_other_value(value: object) -> Any:
    if isinstance(value, datetime):
        return value.isoformat()
    return str(value) if isinstance(value, Path) else to_json_value(value)


def to_json_value(value: object) -> Any:
    """Convert dataclasses and models to JSON values."""
    kind: type = type(value)
    return get_json_adapter(kind).dump_python(value, mode="json")


@cache
def get_json_adapter(kind: type) -> TypeAdapter[Any]:
    return TypeAdapter(kind)


class ErrorAnswer(Answer):
    kind: str
    """A fixed word for the kind of error, such as `bad-input`, `refused` or `held`."""
    message: str
    """The explanation for a person."""
    next: Advice | str
    """The command to run now. It can be empty, and it can end with a shell comment."""


def build_error_answer(error: QuorateError) -> ErrorAnswer:
    return ErrorAnswer(kind=error.kind, message=str(error), next=error.advice)
