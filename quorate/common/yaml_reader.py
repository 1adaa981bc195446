"""Read the YAML that people write: one document of limited size, with its values as they are written.

No message of this module quotes the text, because any part of it may be a secret.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import yaml

FieldPath = tuple[str | int, ...]

# The limits count every alias as a copy of what it refers to.
DEPTH_MAX = 64
VALUES_MAX = 2_000_000
CHARACTERS_MAX = 64 << 20

TAG_PREFIX = "tag:yaml.org,2002:"
PLAIN_TAG = "?"  # of a value that has neither quotes nor a tag
TEXT_TAG, MERGE_TAG = f"{TAG_PREFIX}str", f"{TAG_PREFIX}merge"
LEADING_ZEROS = re.compile(r"[-+]?0[0-9]+")
NO_BREAK_SPACE = "the line has a no-break space (U+00A0), as in text from a web page; use ordinary spaces"
TOO_DEEP = f"lists and mappings are nested more than {DEPTH_MAX} levels deep"
UNREADABLE_VALUE = "YAML cannot read this value: put it in quotes"
UNKNOWN_ALIAS = "this alias refers to no complete value above it; put text that begins with * in quotes"
SYNTAX_CAUSES = {  # by the beginning of a line
    r"[ -]*\t": "the line is indented with a tab; use spaces",
    r"[^:#]*:?\xa0": NO_BREAK_SPACE,
    "```": "remove the ``` of Markdown around the text",
}
SAFE_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # libyaml, which PyYAML's wheels contain


class YamlError(ValueError):
    """Why a text cannot be read, and the line, starting at 1."""

    def __init__(self, line: int, problem: str) -> None:
        super().__init__(problem)
        self.line = line


class WrittenNumber:
    """A number that remembers its spelling, so that a field for text receives `1.10` and not `1.1`."""

    spelling: str

    def __str__(self) -> str:
        return self.spelling


class WrittenInt(WrittenNumber, int):
    pass


class WrittenFloat(WrittenNumber, float):
    pass


class LiteralLoader(SAFE_LOADER):  # type: ignore[misc]
    """Differs from YAML 1.1 where people do not expect its rules: `014` is fourteen, and a date is text."""

    def construct_number(self, node: yaml.ScalarNode) -> int | float:
        number: WrittenInt | WrittenFloat
        if node.tag == f"{TAG_PREFIX}float":
            number = WrittenFloat(self.construct_yaml_float(node))
        else:
            number = WrittenInt(node.value if LEADING_ZEROS.fullmatch(node.value) else self.construct_yaml_int(node))
        number.spelling = node.value
        return number

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:  # noqa: FBT001, FBT002 - PyYAML's signature
        try:
            return super().construct_object(node, deep)
        except (yaml.constructor.ConstructorError, ValueError, LookupError) as error:
            if isinstance(error, YamlError):
                raise
            raise YamlError(get_line(node), UNREADABLE_VALUE) from None


for name in ("int", "float"):
    LiteralLoader.add_constructor(f"{TAG_PREFIX}{name}", LiteralLoader.construct_number)
for name in ("timestamp", "value"):
    LiteralLoader.add_constructor(f"{TAG_PREFIX}{name}", LiteralLoader.construct_yaml_str)


class UntypedLoader(SAFE_LOADER):  # type: ignore[misc]
    """Leaves the type of a plain value open, for a file that another program reads by its own rules."""

    def resolve(self, kind: type[yaml.Node], value: str, implicit: tuple[bool, bool]) -> Any:
        return PLAIN_TAG if kind is yaml.ScalarNode and implicit[0] else super().resolve(kind, value, implicit)


@dataclass(frozen=True)
class YamlDocument:
    """The values of a document, and where and how each is written. Keys are always text."""

    data: Any
    text: str
    repeated_keys: tuple[tuple[FieldPath, int], ...]  # with their lines; YAML accepts them and uses the last one
    _entries: dict[yaml.Node, dict[str | int, tuple[yaml.Node, yaml.Node]]] = field(default_factory=dict)

    @cached_property
    def root(self) -> yaml.Node | None:
        """The nodes. They take longer to build than the values, and only a message or an edit needs them."""
        return next((root for root in yaml.compose_all(self.text, LiteralLoader) if root.value != ""), None)

    def find_line(self, path: FieldPath) -> int:
        """Return the line of a field, or of the section in which it is missing."""
        steps = self._follow(path)
        return get_line(steps[-1][0]) if steps else get_line(self.root) if self.root else 1

    def find_spelling(self, path: FieldPath) -> str | None:
        """Return a single value as it is written; None if the document has none there."""
        value = self.data
        for part in path:
            entries = dict(enumerate(value)) if isinstance(value, list) else value
            if not isinstance(entries, dict) or part not in entries:
                return None
            value = entries[part]
        if isinstance(value, dict | list):
            return None
        if isinstance(value, str | WrittenNumber):
            return str(value)
        steps = self._follow(path)
        node = steps[-1][1] if steps and len(steps) == len(path) else None
        return node.value if isinstance(node, yaml.ScalarNode) else None

    def _follow(self, path: FieldPath) -> list[tuple[yaml.Node, yaml.Node]]:
        """Return key and value of each part of the path, as far as it exists."""
        steps, node = [], self.root
        for part in path:
            if not isinstance(node, yaml.CollectionNode):
                break
            if node not in self._entries:
                self._entries[node] = {name: (key, value) for name, key, value in list_entries(node)}
            if part not in self._entries[node]:
                break
            steps.append(self._entries[node][part])
            node = steps[-1][1]
        return steps


class ValueReader:
    """Builds values straight from the parser's events. That is several times faster than PyYAML's way over nodes."""

    def __init__(self, text: str) -> None:
        self.events = read_events(text)
        self.repeated_keys: list[tuple[FieldPath, int]] = []
        self._anchors: dict[str, Any] = {}
        self._plain_values: dict[str, Any] = {}  # by their spelling
        self._loader = LiteralLoader("")

    def read_value(self, event: Any, path: FieldPath) -> Any:
        """Read the value that begins with this event."""
        kind = type(event)
        if kind is yaml.ScalarEvent:
            value = self._read_scalar(event)
        elif kind is yaml.AliasEvent:
            if event.anchor not in self._anchors:
                raise YamlError(get_line(event), UNKNOWN_ALIAS)
            return self._anchors[event.anchor]
        elif event.tag and event.tag.removeprefix(TAG_PREFIX) not in {"!", "map", "seq"}:
            raise YamlError(get_line(event), UNREADABLE_VALUE)
        else:
            value = self._read_mapping(path) if kind is yaml.MappingStartEvent else self._read_list(path)
        if event.anchor:
            if event.anchor in self._anchors:
                raise YamlError(get_line(event), "not YAML: another anchor has the same name")
            self._anchors[event.anchor] = value
        return value

    def _read_scalar(self, event: Any) -> Any:
        if "/" in event.value and not event.tag:  # most values are paths and URLs
            return event.value
        is_plain = event.implicit[0]
        if is_plain and event.value in self._plain_values:
            return self._plain_values[event.value]
        tag, value = self._find_tag(event), event.value
        if tag != TEXT_TAG:
            value = self._loader.construct_object(yaml.ScalarNode(tag, value, event.start_mark), deep=True)
        if is_plain:
            self._plain_values[event.value] = value
        return value

    def _find_tag(self, event: Any) -> str:
        is_open = event.tag in {None, "!"}
        return str(self._loader.resolve(yaml.ScalarNode, event.value, event.implicit) if is_open else event.tag)

    def _read_list(self, path: FieldPath) -> list[Any]:
        items: list[Any] = []
        while type(event := next(self.events)) is not yaml.SequenceEndEvent:
            items.append(self.read_value(event, (*path, len(items))))
        return items

    def _read_mapping(self, path: FieldPath) -> dict[str, Any]:
        """Read every key as text, so that `2024` and `no` can be names."""
        fields: dict[str, Any] = {}
        merged: dict[str, Any] | None = None
        while type(key := next(self.events)) is not yaml.MappingEndEvent:
            is_usual = type(key) is yaml.ScalarEvent and not (key.anchor or key.tag)
            name = key.value if is_usual else self._read_other_key(key, path)
            if "\xa0" in name:
                raise YamlError(get_line(key), NO_BREAK_SPACE)
            if name in fields:
                self.repeated_keys.append(((*path, name), get_line(key)))
            fields[name] = self.read_value(next(self.events), (*path, name))
            if name == "<<" and type(key) is yaml.ScalarEvent and self._find_tag(key) == MERGE_TAG:
                merged = merge_mappings(fields[name], get_line(key))
        if merged is None:
            return fields
        del fields["<<"]
        return merged | fields

    def _read_other_key(self, key: Any, path: FieldPath) -> str:
        """Read a key that has an anchor or a tag, or is an alias. `yq` writes `!!merge <<`."""
        if type(key) is yaml.ScalarEvent and (key.tag, key.value) == (MERGE_TAG, "<<"):
            return "<<"
        if isinstance(value := self.read_value(key, path), dict | list):
            problem = "a list or a mapping stands in place of a key: is a {{ template }} not filled in?"
            raise YamlError(get_line(key), problem)
        return str(getattr(key, "value", value))


def merge_mappings(value: object, line: int) -> dict[str, Any]:
    """Return the fields that `<<` brings. In a list of mappings, the first one wins."""
    mappings = value if isinstance(value, list) else [value]
    if not all(isinstance(each, dict) for each in mappings):
        raise YamlError(line, "not YAML: expected a mapping or a list of mappings after <<")
    return {name: inner for each in reversed(mappings) for name, inner in each.items()}


def read_yaml(text: str) -> YamlDocument:
    """Read the only document of a text; empty documents around it are ignored. Raise YamlError otherwise."""
    reader = ValueReader(text)
    roots = (
        each for each in reader.events if isinstance(each, yaml.NodeEvent) and getattr(each, "value", None) != ""
    )
    try:
        data = reader.read_value(first, ()) if (first := next(roots, None)) else None
        if second := next(roots, None):
            raise YamlError(get_line(second), "a second document begins here: remove the line `---` above it")
        return YamlDocument(data, text, tuple(reader.repeated_keys))
    except yaml.YAMLError as error:
        raise explain_syntax_error(error, text) from None


def compose_first_document(content: str | bytes) -> yaml.Node | None:
    """Return the nodes of the first document, without types. Bytes may be UTF-8 or UTF-16. Raise YamlError."""
    try:
        check_limits(content)
        return next(yaml.compose_all(content, UntypedLoader), None)
    except yaml.YAMLError as error:
        text = content.decode(errors="replace") if isinstance(content, bytes) else content
        raise explain_syntax_error(error, text) from None


def load_typed_yaml(text: str) -> Any:
    """Read a file of another program, with the types that YAML gives its values. Raise YamlError or YAMLError."""
    check_limits(text)
    return yaml.load(text, SAFE_LOADER)  # noqa: S506 - it is the safe loader


def check_limits(text: str | bytes) -> None:
    """Refuse a text that is too deep or too large, before anything recurses into it or copies an alias."""
    for _ in read_events(text):
        pass


def read_events(text: str | bytes) -> Iterator[Any]:
    """Yield the parser's events. Raise YamlError in place of the first one that exceeds a limit."""
    values = characters = 0
    anchors: dict[str, tuple[int, int, int]] = {}  # values, characters and levels of what each refers to
    opened: list[tuple[str, int, int]] = []  # anchor, and the counts before, of each list or mapping around here
    deepest = [0]  # the deepest level so far inside each of them
    for event in iter(SAFE_LOADER(text).get_event, None):
        kind = type(event)
        if kind is yaml.ScalarEvent:
            values, characters = values + 1, characters + len(event.value)
            if event.anchor:
                anchors[event.anchor] = (1, len(event.value), 0)
        elif kind is yaml.MappingStartEvent or kind is yaml.SequenceStartEvent:
            opened.append((event.anchor or "", values, characters))
            deepest.append(len(opened))
            values += 1
        elif kind is yaml.MappingEndEvent or kind is yaml.SequenceEndEvent:
            (anchor, values_before, characters_before), level = opened.pop(), deepest.pop()
            anchors[anchor] = (values - values_before, characters - characters_before, level - len(opened))
            deepest[-1] = max(deepest[-1], level)
        elif kind is yaml.AliasEvent:
            if event.anchor not in anchors:
                raise YamlError(get_line(event), UNKNOWN_ALIAS)
            more_values, more_characters, levels = anchors[event.anchor]
            values, characters = values + more_values, characters + more_characters
            deepest[-1] = max(deepest[-1], len(opened) + levels)
        if deepest[-1] > DEPTH_MAX:
            raise YamlError(get_line(event), TOO_DEEP)
        if values > VALUES_MAX or characters > CHARACTERS_MAX:
            limit = f"{VALUES_MAX:,} values" if values > VALUES_MAX else f"{CHARACTERS_MAX >> 20} MiB"
            raise YamlError(get_line(event), f"with its aliases written out, the file has more than {limit}")
        yield event


def list_entries(node: yaml.Node) -> Iterator[tuple[str | int, yaml.Node, yaml.Node]]:
    """List name, key and value of a mapping's entries; an item of a list has its index and is its own key."""
    if isinstance(node, yaml.SequenceNode):
        yield from ((index, item, item) for index, item in enumerate(node.value))
    elif isinstance(node, yaml.MappingNode):
        LiteralLoader("").flatten_mapping(node)  # puts the entries of `<<` in front
        yield from ((key.value, key, value) for key, value in node.value)


def explain_syntax_error(error: yaml.YAMLError, text: str) -> YamlError:
    """Name the line and the cause; the library's own message names no file and may quote the text."""
    if not isinstance(error, yaml.MarkedYAMLError) or error.problem_mark is None:
        found = yaml.reader.Reader.NON_PRINTABLE.search(text)
        line, character = (text.count("\n", 0, found.start()) + 1, f" U+{ord(found[0]):04X}") if found else (1, "")
        return YamlError(line, f"not YAML: remove the control character{character}")
    lines, mark = text.splitlines(), error.problem_mark
    if error.problem == "exceeded maximum nesting depth":  # a newer libyaml meets its own limit while it reads ahead
        return YamlError(mark.line + 1, TOO_DEEP)
    for number in range(max(mark.line - 1, 0), min(mark.line + 1, len(lines))):  # it may show a line later
        for pattern, cause in SYNTAX_CAUSES.items():
            if re.match(pattern, lines[number]):
                return YamlError(number + 1, f"not YAML: {cause}")
    problem = f"not YAML: {error.problem} (column {mark.column + 1})"
    if error.context and error.context_mark and error.context_mark.line != mark.line:
        problem += f", {error.context} that begins in line {error.context_mark.line + 1}"
    return YamlError(mark.line + 1, problem)


def get_line(part: yaml.Node | yaml.Event) -> int:
    return part.start_mark.line + 1 if part.start_mark else 1
