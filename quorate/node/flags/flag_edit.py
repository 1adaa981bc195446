"""Change the flags of a process in the files where its operator has written them. Every other byte stays."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace

from quorate.common.digest_fields import Added
from quorate.node.facts.effective_flags import CONFIG_FILE_FLAG, ENVIRONMENT_PREFIX, is_same_value
from quorate.node.facts.file_listing import PRINT_FILES_SCRIPT, build_file_listing
from quorate.node.facts.probe import UnitState
from quorate.node.supervision.supervised_processes import get_process
from quorate.remote.command import Command

ANCHOR_FLAGS = ("data-dir", "name")  # a flag that is set nowhere is written beside one of these
_PACKAGED_UNIT = re.compile(r"/(usr/)?lib/systemd/")
_PACKAGE_VARIABLES = re.compile(r"/(default|sysconfig)/etcd[^/]*$")
_VALUE = r"""(?P<value>(?!--?[a-z])[^\s"'\\]+)"""
_NO_VALUE = r"""(?P<value>)(?=["']?(?:[\s,\]]|$))"""  # of a switch, or of an empty variable
_COMPUTED = re.compile(r"\$\(|`|\$\{[^}]*$")  # the shell text goes on after the first word
_FLOW_LIST = re.compile(r"""[\[,]\s*["']?$""")  # before an argument in a list of YAML or JSON
# Field 22 of /proc/PID/stat is the start in hundredths of a second since the boot. Both ages are cut to seconds.
_NEWER_FILE = r"""start=$(sed 's/.*) //' "/proc/$2/stat" | cut -d' ' -f20) && changed=$(stat -Lc %Y "$1") &&
[ $(($(date +%s) - changed + 2)) -lt $(($(cut -d. -f1 /proc/uptime) - ${start:-0} / 100)) ] && echo newer; true"""
TEXT_KEYS = ("auto-compaction-retention",)  # in etcd's configuration file, their numbers need quotes


@dataclass(frozen=True, slots=True)
class SettingsEdit:
    """New values of flags, and the files that change for them. A plan never has the files' text: it may be secret."""

    files: tuple[str, ...]
    flags: tuple[tuple[str, str], ...] = ()
    images: tuple[str, ...] = ()  # in a manifest: the present one, and the one that replaces it
    added_file: Added[str] = ""  # only for the etcd of K3s: the file that gets the flags which are set nowhere

    def apply(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Return the new text of each file that changes; none if the edit is done already."""
        edited = dict(texts)
        for flag, value in self.flags:
            edited = self._set_flag(edited, flag, value) or edited
        if self.images:
            edited = {path: replace_image(text, *self.images) for path, text in edited.items()}
        return {path: text for path, text in edited.items() if text != texts.get(path)}

    def find_places(self, texts: Mapping[str, str], flag: str) -> dict[str, list[re.Match[str]]]:
        """Find the settings of a flag, by the files that have any."""
        if self.added_file:
            found = {
                path: [each for each in entries if not is_in_comment(each)]
                for path, entries in find_arguments(texts, flag).items()
            }
        else:
            found = {path: find_settings(text, flag) for path, text in texts.items()}
        return {path: settings for path, settings in found.items() if settings}

    def is_written(self, texts: Mapping[str, str]) -> bool:
        """Tell whether no file has another value, so that a restart keeps the values."""
        return all(
            is_same_value(each["value"], value) or "$" in each["value"]
            for flag, value in self.flags
            for settings in self.find_places(texts, flag).values()
            for each in settings
        )

    def list_differences(self, texts: Mapping[str, str]) -> dict[str, tuple[str, ...]]:
        """List the settings that each file loses and gains. The rest of a line may be secret, and is left out."""
        edited, lines = {**texts, **self.apply(texts)}, {path: list[str]() for path in self.files}
        for flag, _ in self.flags:
            before, after = self.find_places(texts, flag), self.find_places(edited, flag)
            for path, found in lines.items():
                old, new = ([format_setting(each) for each in side.get(path, ())] for side in (before, after))
                found += [f"- {each}" for each in old if each not in new]
                found += [f"+ {each}" for each in new if each not in old]
        return {path: tuple(found) for path, found in lines.items()}

    def _set_flag(self, texts: Mapping[str, str], flag: str, value: str) -> dict[str, str] | None:
        if not self.added_file:
            return set_flag(texts, flag, value)
        edited = {
            path: replace_values(texts[path], each, value) for path, each in self.find_places(texts, flag).items()
        }
        return {**texts, **(edited or {self.added_file: add_argument(texts.get(self.added_file, ""), flag, value)})}


def plan_changes(
    texts: Mapping[str, str], flags: Mapping[str, str], *, running: Mapping[str, str], added_file: str = ""
) -> SettingsEdit:
    """Plan the edit of a running etcd. It has no files if a flag has no place, or is set in one that is unknown."""
    edit = SettingsEdit((), tuple(flags.items()), added_file=added_file)
    edited = {**texts, **edit.apply(texts)}
    for flag in flags:
        settings = [each for found in edit.find_places(texts, flag).values() for each in found]
        is_computed = any(_COMPUTED.search(each["value"]) for each in settings)
        is_set_elsewhere = flag in running and not settings and not added_file  # K3s has defaults of its own
        if is_computed or is_set_elsewhere or not edit.find_places(edited, flag):
            return edit
    used = {path for flag in flags for path in edit.find_places(edited, flag)}
    return replace(edit, files=tuple(path for path in edited if path in used))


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
            if (found := find_settings(text, anchor)) and not _FLOW_LIST.search(get_line_start(text, found[-1])):
                return {**texts, path: insert_setting(text, found[-1], flag, value)}
    for path, text in own:
        if _PACKAGE_VARIABLES.search(path):
            line_end = "\n" if text and not text.endswith("\n") else ""
            return {**texts, path: f"{text}{line_end}{format_variable(flag)}={value}\n"}
    return None


def is_packaged_unit(path: str, text: str) -> bool:
    """Return whether a package update replaces the unit. Such a unit leaves settings to a file of variables."""
    return is_from_package(path) and bool(re.search(r"^EnvironmentFile=", text, re.MULTILINE))


def is_from_package(path: str) -> bool:
    return bool(_PACKAGED_UNIT.match(path))


def find_settings(text: str, flag: str) -> list[re.Match[str]]:
    """Find a flag as an argument, as a variable, or as a key of etcd's configuration file; not in comments."""
    forms = (
        rf"""(?<![\w-])(?P<name>--?{flag})(?:=|[ \t]+|["']?\r?\n\s*-[ \t]+|",\s*)["']?{_VALUE}""",
        rf"""(?<![\w{{$])(?P<name>{format_variable(flag)})=["']?{_VALUE}""",
        rf"""^(?P<name>{flag}):[ \t]*["']?{_VALUE}""",
        rf"""(?<![\w-])(?P<name>--?{flag})=?["']?{_NO_VALUE}""",
        rf"""(?<![\w{{$])(?P<name>{format_variable(flag)})=["']?{_NO_VALUE}""",
        rf"""^(?P<name>{flag}):[ \t]*["']?{_NO_VALUE}""",
    )
    found = {each.start(): each for form in reversed(forms) for each in re.finditer(form, text, re.MULTILINE)}
    return [each for _, each in sorted(found.items()) if not is_in_comment(each)]


def is_in_comment(setting: re.Match[str]) -> bool:
    return get_line_start(setting.string, setting).lstrip().startswith(("#", ";"))


def is_file_key(setting: re.Match[str]) -> bool:
    return setting.string.startswith(":", setting.end("name"))


def format_setting(setting: re.Match[str]) -> str:
    separator = ": " if is_file_key(setting) else "=" * bool(setting["value"])
    return f"{setting['name']}{separator}{setting['value']}"


def quote_number(flag: str, value: str) -> str:
    return f'"{value}"' if flag in TEXT_KEYS and value.isdigit() else value


def get_line_start(text: str, found: re.Match[str]) -> str:
    return text[text.rfind("\n", 0, found.start()) + 1 : found.start()]


def format_variable(flag: str) -> str:
    return ENVIRONMENT_PREFIX + flag.upper().replace("-", "_")


def replace_values(text: str, settings: list[re.Match[str]], value: str) -> str:
    for each in reversed(settings):
        start, end, written = each.start("value"), each.end("value"), value
        if is_file_key(each) and text[start - 1] not in "\"'":
            written = " " * (text[start - 1] == ":") + quote_number(each["name"], value)
        elif not (each["value"] or is_file_key(each) or "=" in each[0]):
            start, end, written = each.end("name"), each.end("name"), f"={value}"
        text = text[:start] + written + text[end:]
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
        line = f"{flag}: {quote_number(flag, value)}"
    at, end = anchor.start() - len(start), "\r\n" if "\r\n" in text else "\n"
    continuation = " \\" if text.endswith(f"\\{end}", 0, at) else ""
    return text[:at] + line + continuation + end + text[at:]


def replace_image(text: str, old: str, new: str) -> str:
    return re.sub(rf"""(\bimage["']?:\s*["']?){re.escape(old)}(?![\w.:@-])""", lambda found: found[1] + new, text)


def build_settings_listing(unit: UnitState) -> Command:
    """Print every file from which a process may take flags. With a configuration file etcd reads no others."""
    if config := unit.flags.get(CONFIG_FILE_FLAG):
        return build_file_listing(unit.directory(config) or config)
    return get_process(unit.unit).build_settings_listing()


def build_newer_file_query(unit: UnitState) -> Command | None:
    """Print a line if etcd's configuration file has changed since its start, so that other flags may be in use."""
    if not (unit.pid and (config := unit.flags.get(CONFIG_FILE_FLAG))):
        return None
    return Command(("sh", "-c", _NEWER_FILE, "newer", unit.directory(config) or config, str(unit.pid)))


# The flags of K3s's etcd: entries of `etcd-arg` in its configuration files, and `--etcd-arg` in its unit.
# K3s reads config.yaml, then config.yaml.d by name, then its command line. The key `etcd-arg` replaces the entries of
# earlier files, and `etcd-arg+` adds to them. Source: pkg/configfilearg/parser.go of K3s.

USUAL_CONFIG = "/etc/rancher/k3s/config.yaml"
ADDED_FILE = "zz-etcd-flags.yaml"  # the last one by its name
ADDED_KEY = "etcd-arg+:\n"
_KEY = re.compile(r"""^["']?etcd-arg(?P<appends>\+?)["']?:.*(?:\n(?:[ \t#-].*|\r?$))*""", re.MULTILINE)
_OPTION = re.compile(r"""--etcd-arg[=\s"'\\]+\S+""")


def find_config_path(unit_files: Mapping[str, str]) -> str:
    """Return the main configuration file of a server. The variable wins over the option."""
    variable = r"""^(?![ \t]*[#;]).*\bK3S_CONFIG_FILE=["']?(/[^\s"']+)"""
    named = [path for text in unit_files.values() for path in re.findall(variable, text, re.MULTILINE)]
    written = [
        path
        for text in unit_files.values()
        for path in re.findall(r"""[\s"'](?:--config|-c)[=\s"'\\]+(/[^\s"']+\.ya?ml)""", text)
    ]
    return str(next(iter((*named[-1:], *written[-1:])), USUAL_CONFIG))


def build_config_listing(config: str) -> Command:
    script = f'export LC_ALL=C; set -- "$1" "$1".d/*.y*ml\n{PRINT_FILES_SCRIPT}'
    return Command(("sh", "-c", script, "settings", config))


def build_added_path_query(config: str) -> Command:
    """Print the real path of the added file, by which a listing names it. It need not exist yet."""
    return Command(("readlink", "-m", "--", f"{config}.d/{ADDED_FILE}"))


def find_arguments(texts: Mapping[str, str], flag: str) -> dict[str, list[re.Match[str]]]:
    """Find the entries of a flag that K3s passes on to etcd. `texts` are in the order in which K3s reads them."""
    entry = re.compile(rf"""(?<![\w-])-{{0,2}}(?P<name>{flag})=(?P<value>(?:[^\s"'\\,\]]|,(?=\w+=[tf]))+)""")
    found: dict[str, list[re.Match[str]]] = {}
    for path, text in texts.items():
        keys = list(_KEY.finditer(text))
        if any(not each["appends"] for each in keys):
            found = {}
        spans = (each.span() for each in (*keys, *_OPTION.finditer(text)))
        found[path] = [each for span in spans for each in entry.finditer(text, *span)]
    return found


def add_argument(text: str, flag: str, value: str) -> str:
    """Add an entry to the text of the added file."""
    head = text or f"# Flags for etcd, from `quorate set-flags`.\n{ADDED_KEY}"
    indent = next(iter(re.findall(r"^([ \t]*)- ", head, re.MULTILINE)), "  ")
    return f"{head.rstrip()}\n{indent}- {flag}={value}\n"


# Tell which installer has written a file of etcd's settings, and will write it again.

KUBESPRAY_FILE = "/etc/etcd.env"
_NAMED_TOOL = re.compile(
    r"^[ \t]*[#;].*\b(ansible|puppet|chef|salt|terraform|cloud-init)\b", re.IGNORECASE | re.MULTILINE
)


def find_installer(path: str, text: str) -> str:
    """Name the next run that overwrites the file; "" if none is known."""
    if path == KUBESPRAY_FILE and "ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd" in text:
        return "the next run of Kubespray"
    if tool := _NAMED_TOOL.search(text):
        return f"the next run of {tool[1].capitalize()}"
    if "--etcd-arg" in text and path.endswith(".service"):
        return "the next run of the installer of K3s"
    return "the next update of etcd's package" if is_from_package(path) else ""
