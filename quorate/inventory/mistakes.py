"""Describe the mistakes in an inventory or a scenario: line, field and what to write. No secret is quoted."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from difflib import get_close_matches
from typing import Any, get_args, get_origin

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from quorate.common.errors import BadInput
from quorate.common.yaml_reader import FieldPath, YamlDocument, YamlError, read_yaml

Mistake = tuple[FieldPath, str]

MISTAKES_MAX = 100
KEY_FIELDS = frozenset({"ssh_key", "recipients", "trust"})  # a private key is easily put in place of the public one
PLAIN_KEY = re.compile(r"[\w. \[\]<-]{0,64}")
PLAIN_VALUE = re.compile(r"[^@\n]{0,100}")
TOKEN = re.compile(r"[A-Za-z0-9+]{20}|sig=|AccountKey=")  # also a SAS and a connection string of Azure
URL_PASSWORD = re.compile(r"(?<=://)[^/\s]+@")
NOT_SHOWN = "another value (not shown, since it may be a secret)"
MAPPING = "must be a mapping of fields, such as {name: value}, with a space after each colon"
# A value of the wrong shape is never quoted: it may stand in place of a list or a mapping of secrets.
SHAPE_BY_ERROR = {
    "missing": "is missing",
    "model_type": MAPPING,
    "dict_type": MAPPING,
    "tuple_type": "must be a list: write [VALUE] even for a single value, and [] for none",
    "string_type": "must be text: put it in quotes",
}
CURLY_QUOTES = tuple("“”„«»\u2018\u2019\u201a")
KEEPS_QUOTES = 'YAML keeps curly quotes as part of the text: write straight ones (") or none'
KEY_WITHOUT_VALUE = "unknown field without a value (not shown, since a comma may have cut it from a secret)"


class HiddenKey(str):
    """A key by which its line is found, but which is not printed: YAML reads `{password: a,b}` as two keys."""

    __slots__ = ()

    def __str__(self) -> str:
        return hide_key(self)


def read_mapping(text: str, name: str, fields: str) -> YamlDocument:
    """Read a file that has to be a mapping with `fields`; BadInput if it is none. Keys `x-…` only hold anchors."""
    try:
        document = read_yaml(text)
    except YamlError as error:
        raise BadInput(f"{name}:{error.line}: {error}") from None
    if not isinstance(document.data, dict):
        raise BadInput(f"{name}: expected a mapping with {fields}")
    return replace(document, data={key: value for key, value in document.data.items() if not key.startswith("x-")})


def raise_mistakes(name: str, document: YamlDocument, mistakes: Iterable[Mistake]) -> None:
    """Raise BadInput with these mistakes and the repeated keys, if there are any."""
    if lines := format_lines(name, [*list_repeated_keys(document), *locate_mistakes(document, mistakes)]):
        raise BadInput("\n".join(lines))


def list_repeated_keys(document: YamlDocument) -> list[tuple[int, FieldPath, str]]:
    return [(line, path, "appears twice") for path, line in document.repeated_keys]


def locate_mistakes(document: YamlDocument, mistakes: Iterable[Mistake]) -> list[tuple[int, FieldPath, str]]:
    return [(document.find_line(path), path, message) for path, message in mistakes]


def format_lines(name: str, located: Iterable[tuple[int, FieldPath, str]]) -> tuple[str, ...]:
    """Format each as `name:line: field: message`, in the order of the file."""
    found = sorted({(line, format_path(path), URL_PASSWORD.sub("***@", message)) for line, path, message in located})
    more = [f"{name}: and {len(found) - MISTAKES_MAX} more"] if len(found) > MISTAKES_MAX else []
    return (*(f"{name}:{line}: {path}: {message}" for line, path, message in found[:MISTAKES_MAX]), *more)


def format_path(path: FieldPath) -> str:
    """Join the keys. One that looks like no name is hidden: YAML reads `{password:hunter2}` as a key."""
    keys = (key if PLAIN_KEY.fullmatch(key) and not TOKEN.search(key) else hide_key(key) for key in map(str, path))
    return ".".join(keys) or "inventory"


def hide_key(key: str) -> str:
    name, colon, _ = key.partition(":")
    return f"{name}:…" if colon and name.isidentifier() and not TOKEN.search(name) else "…"


def list_field_mistakes(error: ValidationError, model: type[BaseModel]) -> list[Mistake]:
    """Describe pydantic's errors. A list with invalid items is not also called too short."""
    details = error.errors(include_url=False)
    parents = {detail["loc"][:length] for detail in details for length in range(len(detail["loc"]))}
    return [
        build_mistake(detail, model)
        for detail in details
        if not (detail["type"] == "too_short" and detail["loc"] in parents)
    ]


def build_mistake(detail: ErrorDetails, model: type[BaseModel]) -> Mistake:
    path = detail["loc"]
    if detail["type"] != "extra_forbidden":
        cause = f"; {KEEPS_QUOTES}" if has_curly_quotes(detail["input"]) else ""
        return path, describe_mistake(detail) + cause
    advice = f"; {suggestion}" if (suggestion := suggest_field(model, path)) else ""
    if detail["input"] is None:
        return (*path[:-1], HiddenKey(path[-1])), KEY_WITHOUT_VALUE + advice
    return path, f"unknown field{advice}"


def has_curly_quotes(value: object) -> bool:
    """Tell whether a value begins with a quote of a word processor or a chat."""
    return isinstance(value, str) and value.startswith(CURLY_QUOTES)


def describe_mistake(detail: ErrorDetails) -> str:
    kind, value = detail["type"], detail["input"]
    if value is None and kind != "missing":
        return "is empty: give it a value, or remove the line"
    if kind in SHAPE_BY_ERROR:
        return SHAPE_BY_ERROR[kind]
    context: dict[str, Any] = detail.get("ctx", {})
    if "env:" in context.get("pattern", ""):
        return describe_reference_mistake(str(value))
    allowed = describe_allowed(kind, context) or detail["msg"]
    if isinstance(value, dict | list):
        return allowed
    hidden = KEY_FIELDS & {*detail["loc"]} or not PLAIN_VALUE.fullmatch(str(value)) or TOKEN.search(str(value))
    return f"{allowed}, found {NOT_SHOWN if hidden else repr(value)}"


def describe_allowed(kind: str, context: dict[str, Any]) -> str:
    if "age1" in context.get("pattern", ""):
        return "must be age1… (a native key or one of a plugin) or an SSH public key, not an identity"
    whole_number = "must be a whole number"
    return {
        "string_pattern_mismatch": f"must match {context.get('pattern')}",
        "literal_error": f"must be {context.get('expected')}",
        "value_error": str(context.get("error")),
        "bool_parsing": "must be true or false",
        "int_parsing": whole_number,
        "int_from_float": whole_number,
    }.get(kind, "")


def describe_reference_mistake(value: str) -> str:
    allowed = "must be env:NAME or file:/absolute/path"
    if value.startswith(("file:", "~/", "./")):
        return f"{allowed}: write the path from /, without a space before it; ~ and variables are not expanded"
    if value.startswith("env:"):
        return f"{allowed}: write the name of the variable alone, without $ or a space"
    if value.startswith("/"):
        return f"{allowed}: write file: before the path"
    return f"{allowed}, not the secret itself"


# Suggest what a person meant by an unknown field: a similar name, or the same name in another place.

ANY_KEY = "*"  # stands for a name that the user chooses, or for a position in a list
PLACES_MAX = 3
SIMILARITY_MIN = 0.7

Place = tuple[str, ...]


def suggest_field(model: type[BaseModel], path: FieldPath) -> str:
    """Return advice for the unknown field at `path`. It has only names of the model, never text of the file."""
    fields_by_place = dict(walk_fields(model, ()))
    here = next(
        (place for place in fields_by_place if count_shared_keys(place, path) == len(place) == len(path) - 1), None
    )
    if here is None:
        return ""
    name, known = str(path[-1]).lower().replace("-", "_"), fields_by_place[here]
    by_lower_case = {each.lower(): each for each in known}
    similar = get_close_matches(name, by_lower_case, 1, SIMILARITY_MIN)
    advice = [f"did you mean `{by_lower_case[similar[0]]}`?"] if similar else []
    if name not in by_lower_case and (places := list_nearest_places(fields_by_place, name, here)):
        where = " or ".join(map(describe_place, places))
        advice.append(f"`{name}` belongs {where}")
    return " ".join(advice) or f"the fields here are {', '.join(known)}"


def list_nearest_places(fields_by_place: dict[Place, tuple[str, ...]], name: str, here: Place) -> list[Place]:
    """List the places that have a field of this name and that the fewest changes of indentation lead to."""
    distances = {
        place: len(place) + len(here) - 2 * count_shared_keys(place, here)
        for place, names in fields_by_place.items()
        if name in names
    }
    return [place for place, distance in distances.items() if distance == min(distances.values())][:PLACES_MAX]


def count_shared_keys(place: Place, path: FieldPath) -> int:
    """Count the keys at the start of `path` that lead towards `place`."""
    pairs = list(zip(place, path, strict=False))
    return next((count for count, (key, given) in enumerate(pairs) if key not in {ANY_KEY, given}), len(pairs))


def describe_place(place: Place) -> str:
    return f"under `{'.'.join(place)}`" if place else "at the top of the file, without indentation"


def walk_fields(annotation: Any, place: Place) -> Iterator[tuple[Place, tuple[str, ...]]]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        yield place, tuple(annotation.model_fields)
        for name, field in annotation.model_fields.items():
            yield from walk_fields(field.annotation, (*place, name))
        return
    below = (*place, ANY_KEY) if get_origin(annotation) in {dict, list, tuple} else place
    for argument in get_args(annotation):
        yield from walk_fields(argument, below)
