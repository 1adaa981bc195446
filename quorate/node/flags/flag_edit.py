"""Change the flags of a process in the files where its operator has written them. Every other byte stays."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, ENVIRONMENT_PREFIX
from quorate.node.facts.file_listing import build_file_listing
from quorate.node.facts.probe import UnitState
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import Command

ANCHOR_FLAGS = ("data-dir", "name")  # a flag that is set nowhere is written beside one of these
_PACKAGED_UNIT = re.compile(r"/(usr/)?lib/systemd/")
_PACKAGE_VARIABLES = re.compile(r"/(default|sysconfig)/etcd[^/]*$")
_VALUE = r"""(?P<value>[^\s"'\\]+)"""


@dataclass(frozen=True, slots=True)
class SettingsEdit:
    """New values of flags, and the files that change for them. A plan never has the files' text: it may be secret."""

    files: tuple[str, ...]
    flags: tuple[tuple[str, str], ...] = ()
    images: tuple[str, ...] = ()  # in a manifest: the present one, and the one that replaces it

    def apply(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Return the new text of each file that changes; none if the edit is done already."""
        edited = dict(texts)
        for flag, value in self.flags:
            edited = set_flag(edited, flag, value) or edited
        if self.images:
            edited = {path: replace_image(text, *self.images) for path, text in edited.items()}
        return {path: text for path, text in edited.items() if text != texts[path]}


def plan_edit(texts: Mapping[str, str], flags: Mapping[str, str]) -> SettingsEdit:
    """Plan an edit. It has no files if there is no place for one of the flags."""
    if any(set_flag(texts, flag, value) is None for flag, value in flags.items()):
        return SettingsEdit((), tuple(flags.items()))
    # Any other value shows where a flag is: an earlier step may change what is right now.
    changed = SettingsEdit((), tuple((flag, "?") for flag in flags)).apply(texts)
    return SettingsEdit(tuple(changed), tuple(flags.items()))


def set_flag(texts: Mapping[str, str], flag: str, value: str) -> dict[str, str] | None:
    """Set a flag wherever it is set, or else beside another one; None if there is no place for it."""
    places = {path: find_settings(text, flag) for path, text in texts.items()}
    if any(places.values()):
        return {path: replace_values(text, places[path], value) for path, text in texts.items()}
    own = [(path, text) for path, text in reversed(tuple(texts.items())) if not is_packaged_unit(path, text)]
    for anchor in ANCHOR_FLAGS:
        for path, text in own:  # a later file wins
            if found := find_settings(text, anchor):
                return {**texts, path: insert_setting(text, found[-1], flag, value)}
    for path, text in own:
        if _PACKAGE_VARIABLES.search(path):
            line_end = "\n" if text and not text.endswith("\n") else ""
            return {**texts, path: f"{text}{line_end}{format_variable(flag)}={value}\n"}
    return None


def is_packaged_unit(path: str, text: str) -> bool:
    """Return whether a package update replaces the unit. Such a unit leaves settings to a file of variables."""
    return bool(_PACKAGED_UNIT.match(path) and re.search(r"^EnvironmentFile=", text, re.MULTILINE))


def find_settings(text: str, flag: str) -> list[re.Match[str]]:
    """Find a flag as an argument, as a variable, or as a key of etcd's configuration file; not in comments."""
    forms = (
        rf"""(?<![\w-])(?P<name>--?{flag})(?:=|[ \t]+|["']?\r?\n\s*-[ \t]+|",\s*)["']?{_VALUE}""",
        rf"""(?<![\w{{$])(?P<name>{format_variable(flag)})=["']?{_VALUE}""",
        rf"""^(?P<name>{flag}):[ \t]*["']?{_VALUE}""",
    )
    found = (each for form in forms for each in re.finditer(form, text, re.MULTILINE))
    settings = (each for each in found if not get_line_start(text, each).lstrip().startswith(("#", ";")))
    return sorted(settings, key=lambda each: each.start())


def get_line_start(text: str, found: re.Match[str]) -> str:
    return text[text.rfind("\n", 0, found.start()) + 1 : found.start()]


def format_variable(flag: str) -> str:
    return ENVIRONMENT_PREFIX + flag.upper().replace("-", "_")


def replace_values(text: str, settings: list[re.Match[str]], value: str) -> str:
    for each in reversed(settings):
        text = text[: each.start("value")] + value + text[each.end("value") :]
    return text


def insert_setting(text: str, anchor: re.Match[str], flag: str, value: str) -> str:
    """Write a flag before another one, in the form of that one."""
    start = get_line_start(text, anchor)
    prefix, argument = start.rstrip("\"'"), anchor["name"].startswith("-")
    if argument and prefix.strip() != "-":
        at = anchor.start() - (len(start) - len(prefix) if prefix.endswith((" ", "\t")) else 0)
        return f"{text[:at]}--{flag}={value} {text[at:]}"
    if argument:
        line = f"{prefix}--{flag}={value}"
    elif anchor["name"].startswith(ENVIRONMENT_PREFIX):
        keyword = re.match(r"\s*(export |Environment=)?", start)
        line = f"{keyword[0] if keyword else ''}{format_variable(flag)}={value}"
    else:
        line = f"{flag}: {value}"
    at, end = anchor.start() - len(start), "\r\n" if "\r\n" in text else "\n"
    return text[:at] + line + end + text[at:]


def replace_image(text: str, old: str, new: str) -> str:
    return re.sub(rf"""(\bimage["']?:\s*["']?){re.escape(old)}(?![\w.:@-])""", lambda found: found[1] + new, text)


def build_settings_listing(unit: UnitState) -> Command:
    """Print every file from which a process may take flags. With a configuration file etcd reads no others."""
    if config := unit.flags.get(CONFIG_FILE_FLAG):
        return build_file_listing(unit.directory(config) or config)
    return get_process(unit.unit).build_settings_listing()
