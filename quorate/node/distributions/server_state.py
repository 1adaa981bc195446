"""Read a K3s or RKE2 server: its settings, its token, the hashes of its keys, and what runs beside it.

The commands name only units and paths. Their output has the token, so the caller must not record it.
"""

import base64
import hashlib
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import reduce
from operator import getitem

import yaml

from quorate.common.errors import Refusal
from quorate.common.yaml_reader import load_typed_yaml
from quorate.inventory.distributions import K0S_CONFIG
from quorate.node.data.bootstrap_files import BOOTSTRAP_FILES
from quorate.node.distributions.server_settings import (
    ARGUMENTS_SOURCE,
    ServerSettings,
    Setting,
    add_config_files,
    parse_unit_settings,
    replace_setting_text,
)
from quorate.node.facts.effective_flags import parse_arguments
from quorate.node.facts.probe import UnitState
from quorate.node.facts.unit_command import parse_environment, parse_environment_file
from quorate.node.supervision.systemd import RELOAD_COMMAND
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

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


# The token of a K3s or RKE2 server, and the key of etcd that is named after it.
# Sources in K3s: `parseToken` in pkg/clientaccess/token.go, and `storageKey` in pkg/cluster/encrypt.go.

BOOTSTRAP_PREFIX = b"/bootstrap"
FULL_TOKEN_PREFIX = "K10"  # noqa: S105 - only the beginning of every full token
CA_HASH_LENGTH, KEY_HASH_LENGTH = 64, 12
AGENT_BOOTSTRAP_TOKEN = re.compile(r"[a-z0-9]{6}\.[a-z0-9]{16}")  # from `k3s token create`; no server accepts it


def parse_token_password(token: str) -> str:
    """Return the password of `PASSWORD` or of `K10CA-HASH::USER:PASSWORD`; "" if a server rejects the token."""
    if not token.startswith(FULL_TOKEN_PREFIX):
        return "" if AGENT_BOOTSTRAP_TOKEN.fullmatch(token) else token
    *ca_hashes, credentials = token.removeprefix(FULL_TOKEN_PREFIX).split("::", 1)
    has_valid_hash = all(len(each) in {0, CA_HASH_LENGTH} for each in ca_hashes)
    return credentials.partition(":")[2] if has_valid_hash else ""


def compute_bootstrap_key(password: str) -> bytes:
    """Return the key of etcd whose value is encrypted with this password."""
    digest = hashlib.sha256(password.encode()).hexdigest()
    return b"%b/%b" % (BOOTSTRAP_PREFIX, digest[:KEY_HASH_LENGTH].encode())


# Give a server the token of a backup, in the place from which it takes its present one.

BUNDLE_SOURCE = "the bundle of the backup"
_KEEP = """umask 077; [ ! -e "$0" ] || exit 0
readlink -ez -- "$@" | tar -cPf "$0.part" --null -T - && sync -d "$0.part" && mv "$0.part" "$0" &&
sync -d "${0%/*}" """
_PUT_BACK = r"""[ -e "$0" ] || exit 0
tar -xPpf "$0" && tar --quoting-style=literal -tPf "$0" | xargs -r -d '\n' sync -f"""
_WRITE = """umask 077; f=$(readlink -m -- "$0"); [ ! -e "$f" ] || cp -a "$f" "$f.part" || exit
cat >"$f.part" && [ "$(stat -c %s "$f.part")" = "$1" ] && sync -d "$f.part" &&
mv "$f.part" "$f" && sync -d "${f%/*}" """


def assume_token(server: ServerState, token: str) -> ServerState:
    """Return the server as it would start with the token. Refusal if its files cannot be given that one."""
    build_token_files(server, token)
    return replace(server, token=Setting(token, BUNDLE_SOURCE), present_token=server.token.value)


def format_present_tokens(server: ServerState) -> bytes:
    """Format the configured token, and the one that a rotation has written if that differs."""
    tokens = (server.token.value, *([server.written_token] if server.has_changed_token else []))
    return "".join(f"{each}\n" for each in tokens).encode()


def build_token_files(server: ServerState, token: str) -> dict[str, bytes]:
    """Return the new content of each file that changes, by path."""
    settings, line = server.settings, f"{token}\n".encode()
    files = {f"{settings.server_dir}/token": line}
    if path := settings.get_path("token-file"):
        return files | {path: line}
    if settings.get_value("token") in {"", token}:
        return files
    edited = {
        path: replace_setting_text(old, settings, "token", token) for path, old in server.settings_files.items()
    }
    if changed := {path: new for path, new in edited.items() if new != server.settings_files[path]}:
        return files | changed
    raise Refusal(
        f"{server.node_name} has its token in {server.token.source} in a form that Quorate cannot replace: write it "
        "as `token: VALUE`, or name a `token-file`; nothing was changed"
    )


@dataclass(frozen=True, slots=True)
class TokenFiles:
    """The backup's token, and a copy of the files with the present one, in the operation's directory on a node."""

    home: str

    @property
    def archive(self) -> str:
        return f"{self.home}/present-token.tar"

    @property
    def backup_token(self) -> str:
        return f"{self.home}/backup-token"

    def build_read(self) -> Command:
        """Print the token of the backup, or nothing if none was sent."""
        return Command(("sh", "-c", '[ ! -e "$0" ] || cat -- "$0"', self.backup_token))

    def build_copy_command(self, paths: tuple[str, ...]) -> Command:
        """Copy the files once. A later attempt would find the old token in some of them."""
        return Command(("sh", "-c", _KEEP, self.archive, *paths))

    def build_undo_commands(self) -> tuple[Command, ...]:
        return Command(("sh", "-c", _PUT_BACK, self.archive)), RELOAD_COMMAND


def build_secret_write(path: str, size_bytes: int) -> Command:
    """Replace a file by the input, if all of that arrives. Its owner and mode stay."""
    return Command(("sh", "-c", _WRITE, path, str(size_bytes)))


# Read the ports of a controller of k0s from the configuration file that its unit names.

PORT_PATHS = (
    ("spec", "api", "port"),
    ("spec", "api", "k0sApiPort"),
    ("spec", "network", "controlPlaneLoadBalancing", "keepalived", "userSpaceProxyBindPort"),
)


@contain_bad_output
def read_k0s_ports(read: ReadOutput, unit: UnitState) -> dict[str, int]:
    """Return the ports that the file sets, by the names of their keys. The file is optional."""
    arguments = parse_arguments(unit.argv)
    config_file = arguments.get("config") or arguments.get("c") or K0S_CONFIG
    text, ports = read_rows(read, 'files "$1"', config_file)["file"].get(config_file, ""), {}
    for path in PORT_PATHS:
        with suppress(KeyError, TypeError, ValueError, yaml.YAMLError):
            ports[path[-1]] = int(reduce(getitem, path, load_typed_yaml(text)))
    return {name: port for name, port in ports.items() if 0 < port < 1 << 16}
