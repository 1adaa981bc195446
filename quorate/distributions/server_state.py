"""Read a K3s or RKE2 server: its settings, its token, the hashes of its keys, and what runs beside it.

The commands name only units and paths. Their output has the token, so the caller must not record it.
"""

import base64
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from quorate.distributions.server_settings import (
    ARGUMENTS_SOURCE,
    ServerSettings,
    Setting,
    add_config_files,
    parse_unit_settings,
)
from quorate.distributions.server_token import parse_token_password
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.facts.unit_command import parse_environment, parse_environment_file
from quorate.remote.command import Command
from quorate.remote.node_output import contain_bad_output

RANCHER_AGENT_UNIT = "rancher-system-agent.service"
ReadOutput = Callable[[Command], bytes]

# Each script prints rows of a kind, a name and a text in base64.
_ROW = r"""export LC_ALL=C
row() { printf '%s\t%s\t' "$1" "$2"; head -c 1048576 | base64 -w0; echo; }
files() { for f; do [ ! -f "$f" ] || row file "$f" <"$f"; done; }
"""
_UNIT_SCRIPT = r"""show() { systemctl show -p "$1" --value -- "$u"; }
u=$1
show ExecStart | sed -n 's/.*argv\[\]=\(.*\) ; ignore_errors=.*/\1/p' | row fact words
show Environment | row fact environment
show NeedDaemonReload | row fact stale
files $(show EnvironmentFiles | sed 's/ (ignore_errors=.*//')
for f in $(show FragmentPath) $(show DropInPaths); do row unit "$f" <"$f"; done
uname -n | row fact host
{ hostname -I || ip -o address | awk '{sub("/.*", "", $4); print $4}'; } 2>/dev/null | row fact addresses
systemctl is-active -- "$2" | row fact rancher
"""
_CONFIG_SCRIPT = r"""files "$1" "$1.d"/* "$1.d"/.[!.]*"""
_KEYS_SCRIPT = r"""d=$1
files "$d/token" "$2"
readlink -m -- "$d/db/etcd" | row fact etcd
[ ! -e "$d/db/etcd/tombstone" ] || ! mountpoint -q -- "$d/db/etcd/" || echo | row fact tombstone
shift 2
for f; do [ ! -f "$d/$f" ] || sha256sum <"$d/$f" | cut -c 1-64 | row hash "$f"; done
"""


@dataclass(frozen=True, slots=True)
class ServerState:
    """A server as it would start now. It holds the token, so it must not be part of a payload."""

    settings: ServerSettings
    token: Setting = field(default_factory=Setting)  # the one that wins, or the file that should have it
    written_token: str = field(default="", repr=False)  # in `server/token`, from the last start or rotation
    etcd_dir: str = ""  # without symbolic links
    file_hashes: Mapping[str, str] = field(default_factory=dict, repr=False)  # by the path below `server`
    node_name: str = ""
    addresses: frozenset[str] = frozenset()  # empty if unknown
    has_rancher_agent: bool = False
    keeps_tombstone: bool = False  # of a removed member, in a mount point, where a swap replaces only `member`
    present_token: str = field(default="", repr=False)  # the configured one, if `token` is that of a backup
    settings_files: Mapping[str, bytes] = field(default_factory=dict, repr=False)  # of the unit and the configuration

    @property
    def password(self) -> str:
        return parse_token_password(self.token.value)

    @property
    def has_changed_token(self) -> bool:
        """Tell whether the server would start with another token than the one that it has used last."""
        return parse_token_password(self.written_token) not in {
            "",
            parse_token_password(self.present_token or self.token.value),
        }


@contain_bad_output
def read_server_state(read: ReadOutput, unit: str, program: str) -> ServerState:
    """Read the unit, then the configuration that it names, then the files that the configuration names."""
    raw_rows = read_raw_rows(read, _UNIT_SCRIPT, unit, RANCHER_AGENT_UNIT)
    unit_rows, files = decode_rows(raw_rows), raw_rows["unit"] | raw_rows["file"]
    facts = unit_rows["fact"]
    environment = parse_environment(facts["environment"])
    for text in unit_rows["file"].values():
        environment |= parse_environment_file(text)
    settings = parse_unit_settings(program, tuple(facts["words"].split()), environment)
    if settings.config_file:
        config_files = read_raw_rows(read, _CONFIG_SCRIPT, settings.config_file)["file"]
        settings, files = add_config_files(settings, config_files), files | config_files
    if facts["stale"].strip() == "yes" and settings.get_setting("token").source == ARGUMENTS_SOURCE:
        problem = "its unit has the token and may have been edited: run `systemctl daemon-reload` there"
        settings = replace(settings, problems=(*settings.problems, problem))
    paths = (settings.server_dir, settings.get_path("token-file"), *BOOTSTRAP_FILES.values())
    key_rows = read_rows(read, _KEYS_SCRIPT, *paths)
    return ServerState(
        settings=settings,
        token=choose_token(settings, key_rows["file"]),
        written_token=key_rows["file"].get(f"{settings.server_dir}/token", "").strip(),
        etcd_dir=key_rows["fact"]["etcd"].strip(),
        file_hashes={path: text.strip() for path, text in key_rows["hash"].items()},
        node_name=(settings.get_value("node-name") or facts["host"].strip()).lower(),
        addresses=frozenset(f"{facts['addresses']} {settings.get_value('node-ip')}".replace(",", " ").split()),
        settings_files=files,
        keeps_tombstone="tombstone" in key_rows["fact"],
        has_rancher_agent=facts["rancher"].strip() in {"active", "activating", "reloading"},
    )


def read_rows(read: ReadOutput, script: str, *arguments: str) -> dict[str, dict[str, str]]:
    """Run a script, and return its texts by kind and name, in their order."""
    return decode_rows(read_raw_rows(read, script, *arguments))


def decode_rows(rows: Mapping[str, Mapping[str, bytes]]) -> dict[str, dict[str, str]]:
    return {
        kind: {name: content.decode(errors="replace") for name, content in contents.items()}
        for kind, contents in rows.items()
    }


@contain_bad_output
def read_raw_rows(read: ReadOutput, script: str, *arguments: str) -> dict[str, dict[str, bytes]]:
    output = read(Command(("sh", "-c", _ROW + script, "read-server", *arguments)))
    rows: dict[str, dict[str, bytes]] = {"fact": {}, "file": {}, "hash": {}, "unit": {}}
    for line in output.decode(errors="replace").splitlines():
        kind, _, rest = line.partition("\t")
        name, _, text = rest.rpartition("\t")
        if kind in rows:
            rows[kind][name] = base64.b64decode(text)
    return rows


def choose_token(settings: ServerSettings, texts: Mapping[str, str]) -> Setting:
    """Choose as the server does: `token-file`, else `token`, else the file that it wrote at its last start."""
    path = settings.get_path("token-file")
    if not path and settings.get_value("token"):
        return settings.get_setting("token")
    path = path or f"{settings.server_dir}/token"
    return Setting(texts.get(path, "").strip(), path)
