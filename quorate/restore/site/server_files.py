"""The files that a new server of K3s gets. It needs no certificate: it signs its own with the keys in the data.

A stale token is replaced by the newest `server/token`. A rotation writes that file on one server only, a backup from
before the edit of the others would not start, and nobody can edit a bundle.
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from quorate.engine.approved_plan import SiteMachine, SiteMove
from quorate.inventory.distributions import API_PORT, locate_files
from quorate.inventory.models import Cluster
from quorate.node.controllers import HOLD_FILE_NAME, HOLD_SETTINGS, ControllerHold
from quorate.node.distributions.rejoin import JOIN_FILE_NAME
from quorate.node.distributions.server_settings import (
    ServerSettings,
    add_config_files,
    parse_unit_settings,
    replace_setting_text,
)
from quorate.node.distributions.server_state import ServerState, choose_token, parse_token_password
from quorate.node.facts.certificates import normalize_address
from quorate.node.facts.unit_command import (
    is_program,
    parse_environment,
    parse_environment_file,
    resolve_unit_command,
    split_words,
)
from quorate.node.supervision.supervised_processes import get_etcd_process
from quorate.node.tar_archive import PackedFile
from quorate.restore.site.addresses import AddressRewrite
from quorate.restore.site.bundle_contents import BundleContents

SITE_FILE_NAME = "90-quorate-site.yaml"  # before the files of a join and of the hold, which overrule it
KEY_DIRECTORIES = ("server/tls", "server/cred")
# Below the `data-dir`, what a server writes at its start beside its data.
WRITTEN_PATHS = (
    *KEY_DIRECTORIES,
    *(f"server/{name}" for name in ("etc", "static", "node-token", "agent-token", "db/etcd-tmp")),
    *(f"agent/{name}-ca.crt" for name in ("client", "server")),
    *(f"agent/{name}.kubeconfig" for name in ("k3scontroller", "kubelet", "kubeproxy")),
    *(
        f"agent/{name}.{ending}"
        for name in ("client-k3s-controller", "client-kube-proxy", "client-kubelet", "serving-kubelet")
        for ending in ("crt", "key")
    ),
)


def list_written_paths(settings: Cluster, below_root: tuple[str, ...] = WRITTEN_PATHS) -> tuple[str, ...]:
    """List files and directories that a server writes by itself; none for a cluster that is no distribution."""
    files = locate_files(settings.distribution, settings.etcd.data_dir)
    return (*(f"{files.root}/{path}" for path in below_root), files.kubeconfig) if files.root else ()


def read_old_server(bundle: BundleContents, name: str) -> BundledServer:
    return read_server(bundle, name, select_server_files(bundle, name))


def read_server(bundle: BundleContents, template: str, files: Mapping[str, PackedFile]) -> BundledServer:
    unit = bundle.nodes[template].units.get(bundle.settings.etcd.process, {})
    return parse_bundled_server(bundle.settings.distribution or "", unit, files)


def select_server_files(bundle: BundleContents, name: str) -> dict[str, PackedFile]:
    """Leave out what the server writes by itself, and what Quorate has written for the old machine."""
    written = tuple(f"{path}/" for path in list_written_paths(bundle.settings))
    return {
        path: each
        for path, each in bundle.nodes[name].files.items()
        if not f"{path}/".startswith(written)
        and path.rpartition("/")[2] not in {SITE_FILE_NAME, JOIN_FILE_NAME, HOLD_FILE_NAME}
    }


def build_server_files(bundle: BundleContents, move: SiteMove, own: SiteMachine) -> dict[str, PackedFile]:
    """Build the files with the new addresses, the machine's name and the newest token, and with the hold."""
    addresses, old = AddressRewrite(move, own), read_old_server(bundle, own.template)
    files = {
        path: replace(
            each, data=each.data and rewrite_data(each.data, addresses, is_shared="/server/manifests/" in path)
        )
        for path, each in select_server_files(bundle, own.template).items()
    }
    if token := find_newest_token(bundle):
        files[token.path] = token
        files |= replace_stale_token(files, old, token)
    files |= replace_setting(files, old, "node-name", own.node_name)
    old_host = next(each.host for each in move.old if each.name == own.template)
    if old.settings.get_value("node-external-ip") == old_host and normalize_address(own.host):
        files |= replace_setting(files, read_server(bundle, own.template, files), "node-external-ip", own.host)
    directory, hold = f"{old.settings.config_file}.d", ControllerHold(get_etcd_process(bundle.settings))
    texts = {
        f"{directory}/{SITE_FILE_NAME}": format_config(dict(list_site_settings(bundle, move, own, old))),
        f"{directory}/{HOLD_FILE_NAME}": format_config(dict.fromkeys(HOLD_SETTINGS, True)),
        hold.marker: f"{directory}/{HOLD_FILE_NAME}\n",
    }
    written_at = token.mtime if token else 0
    return files | {
        path: PackedFile(path, 0o600, "root", "root", 0, 0, written_at, text.encode()) for path, text in texts.items()
    }


def rewrite_data(data: bytes, addresses: AddressRewrite, *, is_shared: bool) -> bytes:
    rewrite = addresses.replace_addresses if is_shared else addresses.rewrite_text
    try:
        return rewrite(data.decode()).encode()
    except UnicodeDecodeError:
        return data


def list_token_files(bundle: BundleContents) -> list[PackedFile]:
    """List the token file of each server. A server writes it at each start, and when it rotates the token."""
    path = locate_files(bundle.settings.distribution, bundle.settings.etcd.data_dir).token
    return [node.files[path] for node in bundle.nodes.values() if path in node.files]


def decode_token(file: PackedFile) -> str:
    return (file.data or b"").decode(errors="replace").strip()


def list_bundled_tokens(bundle: BundleContents) -> list[str]:
    return [decode_token(each) for each in list_token_files(bundle)]


def find_newest_token(bundle: BundleContents) -> PackedFile | None:
    """Find the token that was used last."""
    return max(list_token_files(bundle), key=lambda each: each.mtime, default=None)


def replace_stale_token(
    files: Mapping[str, PackedFile], old: BundledServer, token: PackedFile
) -> dict[str, PackedFile]:
    """Return the files that change, if the server's settings still have the token from before a rotation."""
    newest = decode_token(token)
    if parse_token_password(newest) in {"", old.state.password}:
        return {}
    if path := old.settings.get_path("token-file"):
        return {path: replace(files.get(path, token), path=path, data=token.data)}
    return replace_setting(files, old, "token", newest)


def replace_setting(
    files: Mapping[str, PackedFile], server: BundledServer, name: str, value: str
) -> dict[str, PackedFile]:
    """Return the files in which a setting gets another value."""
    if not server.settings.get_value(name):
        return {}
    return {
        path: replace(files[path], data=replace_setting_text(files[path].data or b"", server.settings, name, value))
        for path in server.settings_paths
    }


def list_site_settings(
    bundle: BundleContents, move: SiteMove, own: SiteMachine, old: BundledServer
) -> Iterator[tuple[str, object]]:
    """List the settings that the old files may lack.

    etcd listens at `node-ip`, and the server would take that of the default route. Only one server may be without
    `server`, since each of those founds a cluster if it ever starts without data.
    """
    settings = old.settings
    if not settings.get_value("node-ip") and not is_dual_stack(settings, own):
        yield "node-ip", get_peer_host(own)
    yield "tls-san+", (*own.hosts, *move.endpoint[1:])
    founders = [each for each in move.new if not read_old_server(bundle, each.template).settings.get_value("server")]
    if own in founders[1:]:
        yield "server", format_join_url(founders[0], settings)
        if not settings.get_value("token") and not settings.get_value("token-file"):
            yield "token-file", f"{settings.server_dir}/token"


def is_dual_stack(settings: ServerSettings, own: SiteMachine) -> bool:
    """Tell whether the server would end with one address in `node-ip`.

    Only the last item of a list is known. With two IP versions, that item has the one that the peers do not use.
    """
    networks = settings.get_value("cluster-cidr")
    return "," in networks or (bool(networks) and (":" in networks) != (":" in get_peer_host(own)))


def get_peer_host(machine: SiteMachine) -> str:
    return urlsplit(machine.peer_urls[0]).hostname or ""


def format_join_url(machine: SiteMachine, settings: ServerSettings) -> str:
    port = settings.get_value("supervisor-port") or settings.get_value("https-listen-port") or API_PORT
    return f"https://{urlsplit(machine.peer_urls[0]).netloc.rpartition(':')[0]}:{port}"


def format_config(settings: Mapping[str, object]) -> str:
    return "".join(f"{name}: {json.dumps(value)}\n" for name, value in settings.items())


# Read a server of K3s from the files of a bundle, as `server_state.py` reads one on a machine.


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
