"""Compare commands and schemas, as `interface.py` writes them down: what is not accepted any more."""

from collections.abc import Iterator, Mapping
from typing import Any

Schema = Mapping[str, Any]
LOWER_BOUNDS = {"minimum", "exclusiveMinimum", "minLength", "minItems", "minProperties"}
UPPER_BOUNDS = {"maximum", "exclusiveMaximum", "maxLength", "maxItems", "maxProperties"}


def refused_words(then: Mapping[str, Any], now: Mapping[str, Any]) -> Iterator[str]:
    """What was typed at the commands of `then` and means something else, or nothing, to those of `now`."""
    for words, command in then.items():
        if words not in now:
            yield f"{words}: there is no such command"
            continue
        arguments, options = now[words]["arguments"], now[words]["options"]
        for at, old in enumerate(command["arguments"]):
            yield from changed(f"{words} {old['name'].upper()}", old, arguments[at] if at < len(arguments) else None)
        spelled = {spelling: option for option in options.values() for spelling in option["spellings"]}
        known = {spelling: option for option in command["options"].values() for spelling in option["spellings"]}
        for spelling, old in known.items():
            yield from changed(f"{words} {spelling}", old, spelled.get(spelling))
        added = [option for option in options.values() if known.keys().isdisjoint(option["spellings"])]
        for new in (*arguments[len(command["arguments"]) :], *added):
            if new.get("required"):
                yield f"{words}: {new['name']} is required, and was not known"


def changed(what: str, old: Mapping[str, Any], new: Mapping[str, Any] | None) -> Iterator[str]:
    if new is None:
        yield f"{what}: is not taken any more"
        return
    if new.get("required") and not old.get("required"):
        yield f"{what}: is required now"
    if old.get("default") != new.get("default") and not old.get("required"):
        yield f"{what}: its default was {old.get('default')!r}, is {new.get('default')!r}"
    for key in ("flag", "repeatable"):
        if old.get(key) != new.get(key) and (key == "flag" or old.get(key)):
            yield f"{what}: was {'a' if old.get(key) else 'no'} {key} option, which has changed"
    if new.get("number") and not old.get("number"):
        yield f"{what}: takes only a number now"
    if (taken := new.get("choices")) and not set(old.get("choices", ["any word"])) <= set(taken):
        yield f"{what}: took {', '.join(old.get('choices', ['any word']))}, takes {', '.join(taken)}"


def refused_settings(then: Schema, now: Schema) -> list[str]:
    """What a schema allowed and another one does not, each by its path."""
    return list(dict.fromkeys(narrower(then, now, then, now, "")))


def narrower(old: Schema, new: Schema, then: Schema, now: Schema, path: str) -> Iterator[str]:
    """`then` and `now` are the whole schemas, where references lead."""
    old, new = resolved(old, then), resolved(new, now)
    if not same_default(old.get("default"), new.get("default")):
        yield f"{path}: its default was {old.get('default')!r}, is {new.get('default')!r}"
    ways = [resolved(way, now) for way in new.get("anyOf", [new])]
    for way in (resolved(way, then) for way in old.get("anyOf", [old])):
        alike = [other for other in ways if other.get("type") == way.get("type")]
        yield from min((list(narrower_way(way, other, then, now, path)) for other in alike or ways), key=len)


def narrower_way(old: Schema, new: Schema, then: Schema, now: Schema, path: str) -> Iterator[str]:
    """Of one type each."""
    if (types := (old.get("type"), new.get("type"))) != (types[1], types[1]) and types != ("integer", "number"):
        yield f"{path}: was of type {types[0]}, is of type {types[1]}"
        return
    yield from narrower_values(old, new, path)
    for name, inner in old.get("properties", {}).items():
        if name in new.get("properties", {}):
            later = new["properties"][name]
            if name in old.get("required", ()):  # no former file has left it out, so any default is harmless
                later = {key: value for key, value in later.items() if key != "default"}
            yield from narrower(inner, later, then, now, f"{path}.{name}")
        elif new.get("additionalProperties") is False:
            yield f"{path}.{name}: there is no such field"
    for name in sorted(set(new.get("required", ())) - set(old.get("required", ()))):
        yield f"{path}.{name}: is required now"
    for was, inner in zip(inner_schemas(old), inner_schemas(new), strict=False):
        yield from narrower(was, inner, then, now, f"{path}.*")


def inner_schemas(schema: Schema) -> list[Schema]:
    """Of the values of a list, or of a mapping with any key."""
    found = [schema.get("items"), schema.get("additionalProperties"), *schema.get("patternProperties", {}).values()]
    return [each for each in found if isinstance(each, dict)]


def same_default(old: Any, new: Any) -> bool:
    """Also where the new one has fields that there were not."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(same_default(value, new.get(key)) for key, value in old.items())
    return bool(old == new)


def narrower_values(old: Schema, new: Schema, path: str) -> Iterator[str]:
    values, allowed = values_of(old), values_of(new)
    if allowed is not None and (values is None or not set(values) <= set(allowed)):
        yield f"{path}: takes only {allowed}, took {'anything' if values is None else values}"
    for key in LOWER_BOUNDS | UPPER_BOUNDS:
        if key in new and key not in old:
            yield f"{path}: has a {key} of {new[key]} now"
        elif key in new and (new[key] > old[key] if key in LOWER_BOUNDS else new[key] < old[key]):
            yield f"{path}: its {key} was {old[key]}, is {new[key]}"
    if "pattern" in new and new["pattern"] != old.get("pattern"):
        yield f"{path}: has to match {new['pattern']}, had to match {old.get('pattern')}"


def values_of(schema: Schema) -> list[Any] | None:
    return [schema["const"]] if "const" in schema else schema.get("enum")


def resolved(schema: Schema, whole: Schema) -> Schema:
    while reference := schema.get("$ref"):
        schema = {**whole["$defs"][reference.rpartition("/")[2]], **{k: v for k, v in schema.items() if k != "$ref"}}
    return schema


def missing_fields(then: Any, now: Any, path: str = "") -> Iterator[str]:
    """Fields of an answer to a script that another answer to the same command does not have, by their paths.

    Of a list all elements are taken together, for no element has every field.
    """
    if isinstance(then, list) and isinstance(now, list) and then and now:
        yield from missing_fields(together(then), together(now), f"{path}.*")
    elif isinstance(then, dict) and isinstance(now, dict):
        for key, value in then.items():
            if key in now:
                yield from missing_fields(value, now[key], f"{path}.{key}")
            else:
                yield f"{path}.{key}"


def together(elements: list[Any]) -> Any:
    """One object with every field of any of them."""
    whole: dict[str, Any] = {}
    for each in elements:
        whole |= each if isinstance(each, dict) else {}
    return whole
