"""The flags of K3s's etcd: entries of `etcd-arg` in its configuration files, and `--etcd-arg` in its unit.

K3s reads config.yaml, then config.yaml.d by name, then its command line. The key `etcd-arg` replaces the entries of
earlier files, and `etcd-arg+` adds to them. Source: pkg/configfilearg/parser.go of K3s.
"""

import re
from collections.abc import Mapping

from quorate.node.facts.file_listing import PRINT_FILES_SCRIPT
from quorate.remote.command import Command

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
