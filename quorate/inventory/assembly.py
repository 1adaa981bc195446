"""Put an inventory together from its files and their defaults, and find where each field is written."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from pydantic import ValidationError

from quorate.common.errors import BadInput
from quorate.common.input_files import decode_file_text
from quorate.common.yaml_reader import FieldPath, YamlDocument
from quorate.inventory.backup_policy import BACKUP_PRESETS, expand_switch
from quorate.inventory.drill_policy import expand_drills_allowed
from quorate.inventory.fields import join_some
from quorate.inventory.file_schema import IncludedFile, IncludedOutline, MainFile, MainOutline
from quorate.inventory.mistakes import (
    MISTAKES_MAX,
    Mistake,
    format_lines,
    format_path,
    list_field_mistakes,
    list_repeated_keys,
    locate_mistakes,
    raise_mistakes,
    read_mapping,
)
from quorate.inventory.policies import expand_mode

# Returns the files that a pattern of `include` matches, by their names. It raises BadInput if it cannot.
ReadIncluded = Callable[[str], Mapping[str, bytes]]


@dataclass(slots=True)
class AssembledInventory:
    """The values of all files in the form of one file without `defaults` and `include`."""

    main: str  # the name of the main file
    documents: dict[str, YamlDocument]  # by the name of the file
    data: dict[str, Any]
    include: tuple[str, ...]
    cluster_files: dict[str, str] = field(default_factory=dict)
    warnings: list[Mistake] = field(default_factory=list)

    def add_clusters(self, file: str, document: YamlDocument) -> None:
        """Add the clusters of a file, with its defaults and those of the main file. BadInput if a name is taken."""
        self.documents[file] = document
        defaults = apply_defaults(self.documents[self.main].data.get("defaults"), document.data.get("defaults", {}))
        mistakes: list[Mistake] = []
        if "members" in document.data.get("defaults", {}):
            mistakes.append((("defaults", "members"), "clusters cannot share members: list them in each cluster"))
        for name, own in document.data.get("clusters", {}).items():
            if (other := self.cluster_files.setdefault(name, file)) != file:
                line = self.documents[other].find_line(("clusters", name))
                mistakes.append((("clusters", name), f"appears twice: it is also in {other}:{line}"))
            self.data.setdefault("clusters", {})[name] = apply_defaults(defaults, own)
        if mistakes:
            raise_mistakes(file, document, mistakes)

    def find_origin(self, path: FieldPath) -> tuple[str, FieldPath]:
        """Return the file in which a field is written, and its path there. A missing field belongs to its cluster."""
        if len(path) < 2 or path[0] != "clusters":
            return self.main, path
        file, in_defaults = self.cluster_files[str(path[1])], ("defaults", *path[2:])
        places = (file, path), (file, in_defaults), (self.main, in_defaults)
        return next((each for each in places if has_field(self.documents[each[0]].data, each[1])), places[0])

    def find_spelling(self, path: FieldPath) -> str | None:
        file, written_path = self.find_origin(path)
        return self.documents[file].find_spelling(written_path)

    def format_mistakes(self, mistakes: Iterable[Mistake]) -> tuple[str, ...]:
        """Format these and the repeated keys. A mistake in the defaults is listed once, with its clusters."""
        clusters: dict[str, dict[Mistake, list[str]]] = defaultdict(dict)
        for path, message in mistakes:
            file, written_path = self.find_origin(path)
            names = clusters[file].setdefault((written_path, message), [])
            names += [format_path(path[1:2])] if written_path != path else []
        lines: list[str] = []
        for file, document in self.documents.items():
            if file not in clusters and not document.repeated_keys:
                continue
            if len(lines) >= MISTAKES_MAX:
                return (*lines, f"{file}: and more, from this file on")
            own = (
                (path, f"{message} (for {join_some(names, limit=3)})" if names else message)
                for (path, message), names in clusters[file].items()
            )
            lines += format_lines(file, [*list_repeated_keys(document), *locate_mistakes(document, own)])
        return tuple(lines)


def assemble_inventory(text: str, name: str, read_included: ReadIncluded) -> AssembledInventory:
    """Read the main file and those that it includes. BadInput lists the files that cannot be put together."""
    main, include = read_main_file(text, name)
    data = {key: value for key, value in main.data.items() if key not in MainOutline.model_fields}
    assembled = AssembledInventory(name, {}, data | ({"clusters": {}} if "clusters" in main.data else {}), include)
    assembled.add_clusters(name, main)
    contents: dict[str, bytes] = {}
    for index, pattern in enumerate(include):
        try:
            matches = read_included(pattern)
        except BadInput as error:
            raise BadInput("\n".join(assembled.format_mistakes([(("include", index), str(error))]))) from error
        contents |= matches
        assembled.warnings += [] if matches else [(("include", index), "matches no file")]
    errors = []
    for file, content in contents.items():
        try:
            assembled.add_clusters(file, read_included_file(content, file))
        except BadInput as error:
            errors.append(str(error))
    if errors:
        raise BadInput(join_some(errors, "\n", limit=MISTAKES_MAX))
    if include and not assembled.cluster_files:
        raise_mistakes(name, main, [(("include",), "matches no file with a cluster, and this file has none either")])
    return assembled


def read_main_file(text: str, name: str) -> tuple[YamlDocument, tuple[str, ...]]:
    """Return the document and its patterns of `include`."""
    document = read_mapping(text, name, "apiVersion, state_dir, stores and clusters")
    if document.data.get("include") and document.data.get("clusters", {}) is None:
        del document.data["clusters"]  # the last cluster has moved into a file of its own
    try:
        outline = MainOutline.model_validate(document.data)
    except ValidationError as error:
        raise_mistakes(name, document, list_field_mistakes(error, MainFile))
    return document, outline.include


def read_included_file(content: bytes, name: str) -> YamlDocument:
    document = read_mapping(decode_file_text(content, name), name, "`clusters`; write `clusters: {}` for none")
    try:
        IncludedOutline.model_validate(document.data)
    except ValidationError as error:
        raise_mistakes(name, document, list_outline_mistakes(error))
    return document


def list_outline_mistakes(error: ValidationError) -> Iterator[Mistake]:
    main_fields = MainFile.model_fields.keys() - IncludedFile.model_fields.keys()
    for path, message in list_field_mistakes(error, IncludedFile):
        yield path, "belongs in the main file, not in an included one" if path[0] in main_fields else message


def has_field(data: object, path: FieldPath) -> bool:
    """Tell whether the data decide this field: they have it, or a list or a word in place of its section."""
    for key in path:
        if not isinstance(data, dict):
            return data is not True or key == "[key]"  # `on` keeps the defaults of its section
        if key not in data:
            return False
        data = data[key]
    return True


# Fill in the settings of a cluster from `defaults`, before the models validate them.

# If a cluster sets one of these fields, the listed defaults of the same section do not apply.
REPLACED_FIELDS: dict[str, dict[str, tuple[str, ...]]] = {
    "etcd": {"unit": ("manifest",), "manifest": ("unit",)},
    "ssh": {"identity": ("certificate",)},
    "backup": {"preset": ("schedule", "retention", "verify_within")},
    "schedule": {"cron": ("every",), "every": ("cron", "time_zone")},
    "sandbox": {"host": ("on_member", "memory_mib", "cpu_percent", "write_mib_s"), "on_member": ("host", "ssh")},
}
SWITCHES = frozenset({"schedule", "continuous", "bundle"})
SHORT_FORMS = {"remedies": expand_mode, "drills": expand_drills_allowed}


def apply_defaults(defaults: Any, own: Any, section: str = "") -> Any:
    """Merge mappings field by field. Any other value of the cluster replaces the default, also a list or null."""
    if section in SHORT_FORMS:
        defaults = SHORT_FORMS[section](defaults)
    if not defaults or not isinstance(defaults, dict):
        return own
    if section in SWITCHES and expand_switch(own) == {}:
        return defaults
    if section == "drills":
        own = expand_drills_allowed(own)
    if not isinstance(own, dict) or section == "jump":  # a jump host is a list of one
        return own
    inherits_preset = section == "backup" and "preset" not in own
    merged = {**BACKUP_PRESETS.get(str(defaults.get("preset")), {}), **defaults} if inherits_preset else defaults
    for key, replaced in REPLACED_FIELDS.get(section, {}).items():
        is_same_key = key == "identity" and own.get(key) == defaults.get(key)
        if own.get(key) and not is_same_key:
            merged = {name: value for name, value in merged.items() if name not in replaced}
    return merged | {name: apply_defaults(merged.get(name), value, name) for name, value in own.items()}
