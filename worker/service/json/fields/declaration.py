"""The values with which JSON fields are declared."""

from typing import Literal, NamedTuple

# `?` means that the value can be null.
JsonType = Literal[
    "string", "string?", "integer", "integer?", "number", "number?",
    "boolean", "boolean?", "list", "list?", "object", "object?",
]  # fmt: skip


class Field(NamedTuple):
    """One field. If it is an object or a list of objects, `holds` and `fields` declare what is inside."""

    name: str
    type: JsonType
    meaning: str
    holds: JsonObject | None = None  # a shared object, to which the meaning links
    fields: tuple[Field, ...] = ()


class JsonObject(NamedTuple):
    """The answer of some commands, or an object that several answers share. Each is a section of the page."""

    heading: str  # `quorate keys new, rotate` names two commands
    fields: tuple[Field, ...] = ()
    introduction: str = ""
    includes: tuple[JsonObject, ...] = ()  # objects whose fields it has too, to which the introduction links

    @property
    def names(self) -> tuple[str, ...]:
        """The names of its own fields, in their order."""
        return tuple(field.name for field in self.fields)
