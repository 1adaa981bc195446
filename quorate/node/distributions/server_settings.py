"""The settings with which a K3s or RKE2 server would start. The running process hides its arguments.

An argument of the unit wins over the configuration files, a later file over an earlier one, and a file over the
environment. Sources in K3s: pkg/configfilearg/parser.go and pkg/cli/cmds/server.go.

The values include the token. So they must not be part of a payload, and no message quotes them.
"""

import math
import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from decimal import Decimal
from urllib.parse import urlsplit

import yaml

from quorate.common.yaml_reader import PLAIN_TAG, YamlError, compose_first_document, get_line
from quorate.inventory.distributions import RANCHER_DIRECTORY
from quorate.node.facts.unit_command import is_program, resolve_unit_command

ARGUMENTS_SOURCE, ENVIRONMENT_SOURCE = "the arguments of its unit", "the environment of its unit"
SHORT_FLAGS = {"c": "config", "d": "data-dir", "i": "node-ip", "s": "server", "t": "token"}
# The variable of a setting is the program's name in capitals, an underscore, and this ending.
VARIABLE_ENDINGS = {
    "cluster-reset": "CLUSTER_RESET",
    "data-dir": "DATA_DIR",
    "node-name": "NODE_NAME",
    "server": "URL",
    "token": "TOKEN",
    "token-file": "TOKEN_FILE",
}
HTTPS_PORT = 443
TRUE_WORDS = frozenset({"1", "t", "true"})


@dataclass(frozen=True, slots=True)
class Setting:
    value: str = field(default="", repr=False)
    source: str = ""  # the path of a file, ARGUMENTS_SOURCE or ENVIRONMENT_SOURCE


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The settings by the names of their flags. Of a list, only the last item is kept."""

    program: str  # k3s or rke2
    config_file: str
    values: Mapping[str, Setting] = field(default_factory=dict, repr=False)
    problems: tuple[str, ...] = ()  # why some settings may be missing
    tls_names: tuple[str, ...] = ()  # all items of `tls-san`, from all sources
    api_server_arguments: tuple[str, ...] = field(default=(), repr=False)  # likewise of `kube-apiserver-arg`

    def get_setting(self, name: str) -> Setting:
        return self.values.get(name, Setting())

    def get_value(self, name: str) -> str:
        return self.get_setting(name).value

    def get_path(self, name: str) -> str:
        """Return a setting as an absolute path; "" if it is not set."""
        return posixpath.normpath(posixpath.join("/", value)) if (value := self.get_value(name)) else ""

    def get_api_server_flag(self, flag: str) -> str:
        """Return the value that `kube-apiserver-arg` gives a flag; "" if it gives none."""
        pairs = (each.lstrip("-").partition("=") for each in reversed(self.api_server_arguments))
        return next((value for name, _, value in pairs if name == flag), "")

    def is_enabled(self, name: str) -> bool:
        return self.get_value(name).lower() in TRUE_WORDS

    @property
    def join_port(self) -> int:
        """The port of the URL in `server`; 0 if there is no valid URL."""
        try:
            url = urlsplit(self.get_value("server"))
            port = url.port
        except ValueError:
            return 0
        return port or (HTTPS_PORT if url.hostname else 0)

    @property
    def server_dir(self) -> str:
        """The directory with `db`, `tls`, `cred` and `token`."""
        return posixpath.join(self.get_path("data-dir") or f"{RANCHER_DIRECTORY}/{self.program}", "server")


def parse_unit_settings(program: str, words: tuple[str, ...], environment: Mapping[str, str]) -> ServerSettings:
    """Parse what the unit says, which includes where the configuration file is."""
    started = resolve_unit_command(words, (program,), environment)
    is_known = bool(started.argv) and is_program(started.argv[0], (program,))
    prefix = program.upper()
    values = {
        name: Setting(value, ENVIRONMENT_SOURCE)
        for name, ending in VARIABLE_ENDINGS.items()
        if (value := started.environment.get(f"{prefix}_{ending}"))
    }
    arguments = list(parse_server_arguments(started.argv[1:] if is_known else ()))
    values |= dict(arguments)
    tls_names = tuple(each.value for name, each in arguments if name == "tls-san")
    api_arguments = tuple(each.value for name, each in arguments if name == "kube-apiserver-arg")
    named_file = started.environment.get(f"{prefix}_CONFIG_FILE") or values.get("config", Setting()).value
    problems: tuple[str, ...] = (
        () if is_known else (f"its unit does not start {program} itself, so the arguments are unknown",)
    )
    if "://" in named_file:
        problems = (*problems, "its configuration file is a URL")
        return ServerSettings(program, "", values, problems, tls_names, api_arguments)
    config_file = posixpath.join("/", named_file or f"/etc/rancher/{program}/config.yaml")
    return ServerSettings(program, config_file, values, problems, tls_names, api_arguments)


def parse_server_arguments(words: tuple[str, ...]) -> Iterator[tuple[str, Setting]]:
    """Parse `--name=VALUE`, `--name VALUE` and `--name`. A token may begin with a dash."""
    remaining = list(words)
    while remaining:
        word = remaining.pop(0)
        if not word.startswith("-"):
            continue
        written_name, equals, value = word.lstrip("-").partition("=")
        name = SHORT_FLAGS.get(written_name, written_name)
        if not equals:
            has_value = remaining and (name.endswith("token") or not remaining[0].startswith("-"))
            value = remaining.pop(0) if has_value else "true"
        yield name, Setting(value, ARGUMENTS_SOURCE)


def add_config_files(settings: ServerSettings, contents: Mapping[str, str | bytes]) -> ServerSettings:
    """Add the configuration file and those in its directory `.d`, which are given by path."""
    configured, problems, lists = dict[str, Setting](), list(settings.problems), dict[str, list[str]]()
    for path in sorted(contents):
        if path != settings.config_file and not path.lower().endswith((".yaml", ".yml")):
            continue
        try:
            entries = list(parse_config_file(contents[path]))
        except YamlError as error:
            problems.append(f"{path} is not valid YAML: it must be a mapping in UTF-8 (see line {error.line})")
            continue
        for key, values in entries:
            written_name = key.removesuffix("+")
            name = SHORT_FLAGS.get(written_name, written_name)
            lists[name] = [*(lists.get(name, ()) if key != written_name else ()), *values]
            if values:
                configured[name] = Setting(values[-1], path)
            elif key == written_name:  # an empty list gives no flag, so the environment counts again
                configured.pop(name, None)
    arguments = {name: each for name, each in settings.values.items() if each.source == ARGUMENTS_SOURCE}
    return replace(
        settings,
        values={**settings.values, **configured, **arguments},
        problems=tuple(problems),
        tls_names=(*lists.get("tls-san", ()), *settings.tls_names),
        api_server_arguments=(*lists.get("kube-apiserver-arg", ()), *settings.api_server_arguments),
    )


def replace_setting_text(text: bytes, settings: ServerSettings, name: str, value: str) -> bytes:
    """Replace the present value of a setting in a file: as an argument, as a variable, or as a key."""
    forms = [rf"""(?<![\w-])--?{name}(?:=|["']?[\s\\]+)""", rf"""^["']?{name}["']?:\s*(?:-\s+)?"""]
    if name in VARIABLE_ENDINGS:
        forms.append(f"{settings.program.upper()}_{VARIABLE_ENDINGS[name]}=")
    pattern = rf"""((?:{"|".join(forms)})["']?){re.escape(settings.get_value(name))}(?![^\s"'\\])""".encode()
    return re.sub(pattern, lambda found: found[1] + value.encode(), text, flags=re.MULTILINE)


# Read a configuration file of K3s or RKE2 as the server does.
#
# The server reads the first document with gopkg.in/yaml.v2, and prints each value into a flag. So `token: 0123` is
# the token 83, and `y` is true. Sources: `readConfigFile` in K3s's pkg/configfilearg/parser.go, and resolve.go of
# that library.

PLAIN_WORDS = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "True", "TRUE", "on", "On", "ON"), "true"),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "False", "FALSE", "off", "Off", "OFF"), "false"),
    **dict.fromkeys(("~", "null", "Null", "NULL"), ""),
}
INTEGER = re.compile(r"[-+]?(0x[0-9a-f]+|0b[01]+|0o[0-7]+|(?P<octal>0[0-7]*)|[1-9][0-9]{0,19})", re.IGNORECASE)
FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)(e[-+]?[0-9]+)?", re.IGNORECASE)
INTEGER_RANGE = range(-(1 << 63), 1 << 64)
PLAIN_EXPONENTS = range(-4, 6)  # Go prints all other numbers with their exponent


def parse_config_file(content: str | bytes) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each key with its values, in the order of the file. YamlError if the server would reject the file."""
    root = compose_first_document(content)
    if root is None or (isinstance(root, yaml.ScalarNode) and not format_flag_value(root)):
        return
    if not isinstance(root, yaml.MappingNode):
        raise YamlError(get_line(root), "the file is no mapping")
    for key, value in root.value:
        items = value.value if isinstance(value, yaml.SequenceNode) else (value,)
        yield format_flag_value(key), tuple(map(format_flag_value, items))


def format_flag_value(node: yaml.Node) -> str:
    """Format a value as the server puts it into a flag; "" for a list or a mapping."""
    if not isinstance(node, yaml.ScalarNode):
        return ""
    text: str = node.value
    return (PLAIN_WORDS.get(text, format_number(text)) if node.tag == PLAIN_TAG else text).strip()


def format_number(text: str) -> str:
    """Format a value without quotes as Go prints it, if it is a number. Any other text stays as it is."""
    digits = text if text.startswith(("_", ".")) else text.replace("_", "")
    if (found := INTEGER.fullmatch(digits)) and (integer := int(digits, 8 if found["octal"] else 0)) in INTEGER_RANGE:
        return str(integer)
    if not FLOAT.fullmatch(digits) or math.isinf(float(digits)):
        return text
    number = Decimal(repr(float(digits))).normalize()
    exponent = number.adjusted()
    return f"{number:f}" if exponent in PLAIN_EXPONENTS else f"{number.scaleb(-exponent):f}e{exponent:+03}"
