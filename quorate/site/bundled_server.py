"""Read a server of K3s from the files of a bundle, as `server_state.py` reads one on a machine."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorate.distributions.server_settings import ServerSettings, add_config_files, parse_unit_settings
from quorate.distributions.server_state import ServerState, choose_token
from quorate.node.facts.unit_command import (
    is_program,
    parse_environment,
    parse_environment_file,
    resolve_unit_command,
    split_words,
)
from quorate.node.tar_archive import PackedFile


@dataclass(frozen=True, slots=True)
class BundledServer:
    """A server as it would start with some files. It holds the token, so it must not be part of a payload."""

    state: ServerState = field(repr=False)
    program_path: str  # "" if the unit starts it by its bare name, or from a script
    settings_paths: tuple[str, ...]  # the unit, its drop-ins, its files of variables, and the configuration

    @property
    def settings(self) -> ServerSettings:
        return self.state.settings


def parse_bundled_server(program: str, unit: Mapping[str, str], files: Mapping[str, PackedFile]) -> BundledServer:
    """Parse the settings and the token. `unit` has the properties of the server's unit."""
    texts = {path: each.data.decode(errors="replace") for path, each in files.items() if each.data is not None}
    unit_paths = find_bundled_paths(f"{unit.get('FragmentPath', '')} {unit.get('DropInPaths', '')}", texts)
    variable_paths = find_bundled_paths(unit.get("EnvironmentFiles", ""), texts)
    unit_text = "\n".join(texts[path] for path in unit_paths)
    environment = parse_environment(" ".join(list_unit_values(unit_text, "Environment")))
    for path in variable_paths:
        environment |= parse_environment_file(texts[path])
    words = split_words(next(reversed(tuple(list_unit_values(unit_text, "ExecStart"))), ""))
    settings = parse_unit_settings(program, words, environment)
    config_file = settings.config_file
    config = {path: text for path, text in texts.items() if config_file and is_config_file(path, config_file)}
    settings = add_config_files(settings, config)
    started = next(iter(resolve_unit_command(words, (program,), environment).argv), "").lstrip("@-:+!")
    return BundledServer(
        state=ServerState(settings, choose_token(settings, texts)),
        program_path=started if started.startswith("/") and is_program(started, (program,)) else "",
        settings_paths=(*unit_paths, *variable_paths, *config),
    )


def is_config_file(path: str, config_file: str) -> bool:
    return path == config_file or path.rpartition("/")[0] == f"{config_file}.d"


def find_bundled_paths(listed: str, texts: Mapping[str, str]) -> tuple[str, ...]:
    """Find the files that a property of a unit lists. A bundle has those of /lib below /usr, if that is a link."""
    return tuple(
        next(each for each in (path, f"/usr{path}") if each in texts)
        for path in listed.split()
        if path in texts or f"/usr{path}" in texts
    )


def list_unit_values(text: str, key: str) -> Iterator[str]:
    """List the values of a key of a unit file, from the last empty one on, which resets the list."""
    without_comments = re.sub(r"(?m)^[ \t]*[#;].*\n?", "", text)
    values = re.findall(rf"(?m)^[ \t]*{key}[ \t]*=[ \t]*(.*)", re.sub(r"\\\r?\n", " ", without_comments))
    last_reset = max((number for number, value in enumerate(values) if not value.strip()), default=-1)
    yield from values[last_reset + 1 :]
