"""Choose and pack the files that a blank node needs and a snapshot does not contain.

The keys of servers and clients are as secret as the snapshot. Those of authorities stay valid through every renewal
of certificates, so `ca_keys: false` leaves them out.
"""

import json
import posixpath
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorate.backup.request import BundleRequest
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.node.facts.processes import CLUSTER_PROGRAMS, KUBELET_UNIT, NodeProcess
from quorate.node.facts.static_pods import get_parked_path, is_endpoint_pod
from quorate.node.tar_archive import TAR_END, PackedFile, write_tar_member
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

BUNDLE_FORMAT = "quorate/bundle/v1"
FILE_BYTES_MAX = 512 << 10  # of one file; certificates and manifests have a hundredth of it
NODE_BYTES_MAX = 4 << 20
NODE_FILES_MAX = 200  # the manifest lists each of them by path

PKI_DIRECTORIES = ("/etc/kubernetes/pki", "/var/lib/kubelet/pki")
NODE_SETTINGS_FILES = (
    "/var/lib/kubelet/config.yaml",
    "/var/lib/kubelet/instance-config.yaml",
    "/var/lib/kubelet/kubeadm-flags.env",
    "/etc/default/kubelet",
    "/etc/sysconfig/kubelet",
)
# Directories that flags may name but a blank node does not need: data, logs, sockets, files of the system.
EXCLUDED_DIRECTORIES = (
    "/proc/",
    "/sys/",
    "/dev/",
    "/run/",
    "/var/run/",
    "/var/log/",
    "/var/lib/quorate/",
    "/usr/bin/",
)
QUORATE_FILES = re.compile(
    r"/\d\d-quorate-[a-z-]+\.conf$|\.quorate-fenced(?:\.old)?$|\.quorate-(?:lay|drill)-\w+$"
    r"|/zz-quorate-hold\.yaml$"
    r"|\.(?:quorate|before)-rotate-authority-"  # a key whose authority no file has would not be recognised as one
)
CA_KEY_FILE = re.compile(r"(^|[/.-])ca(-key\.pem|\.key)$")
CA_CERTIFICATE_FILE = re.compile(r"(^|[/.-])ca\.(crt|pem)$")
# RKE2 writes these manifests at every start. Each has a whole chart in it, unlike the settings that people add.
PACKAGED_CHART_FILE = re.compile(r"/server/manifests/rke2-[^/]*(?<!-config)\.yaml$")
PACKAGED_CHART_BYTES_MIN = 32 << 10
SIGNING_KEY_OPTION = re.compile(r"^cluster-signing-.*key-file$")
UNLISTED_API_SERVERS = (
    "the bundle has no files of the API servers, such as the key of the Secrets; list their machines in "
    "`kubernetes.api_servers`"
)
UNIT_FILE_PROPERTIES = "Id,FragmentPath,DropInPaths,EnvironmentFiles,User,Group,UnitFileState"


@dataclass(frozen=True, slots=True)
class StoredBundle:
    """A bundle in the store; without `key` there is none. `files` lists, by path, the nodes that have the file."""

    key: str = ""
    size_bytes: int = 0
    sha256: str = ""
    stored_bytes: int = 0
    stored_sha256: str = ""
    files: dict[str, tuple[str, ...]] = field(default_factory=dict)
    findings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NodeFile:
    path: str
    owner: str
    group: str
    size_bytes: int


@dataclass(frozen=True, slots=True)
class NodeBundle:
    """The files of one node."""

    node: str
    about: Mapping[str, Any]  # content of `node.json`
    packed: tuple[PackedFile, ...]
    lays: str = ""  # content of `lay.sh`
    findings: tuple[str, ...] = ()

    @property
    def files(self) -> tuple[str, ...]:
        return tuple(each.path for each in self.packed if each.data is not None)


def build_bundle_probe(request: BundleRequest) -> Probe:
    return request.look | Probe(units=tuple(each for each in request.units if each != KUBELET_UNIT))


def assume_usual_processes(seen: NodeState) -> NodeState:
    """Count the program of a stopped unit as running, and leave out the temporary ones of Quorate.

    A backup may meet a node that is fenced or joins. Its bundle still needs the files that these flags name.
    """
    running = (each for each in seen.programs.processes if not each.unit.startswith("quorate-"))
    stopped = (
        NodeProcess(program, 0, unit.folder, f"/{name}", unit.argv)
        for name, unit in seen.units.items()
        if name.endswith(".service") and unit.argv and not unit.pid
        if (program := posixpath.basename(unit.argv[0])) in CLUSTER_PROGRAMS
    )
    return replace(seen, programs=replace(seen.programs, processes=(*stopped, *running)))


def rename_parked_manifests(packed: Iterable[PackedFile], manifests: Iterable[str]) -> tuple[PackedFile, ...]:
    """Give each parked manifest its usual path, unless a file has that path."""
    files = {each.path: each for each in packed}
    for path in manifests:
        parked, usual = files.pop(get_parked_path(path), None), files.get(path)
        if parked and parked.data and not (usual and usual.data):
            files[path] = replace(parked, path=path)
    return tuple(files.values())


def build_unit_query(request: BundleRequest, seen: NodeState) -> Command:
    """Query the files of all units of etcd and the control plane, under any name."""
    found = (each.unit for each in seen.programs.processes if each.unit and not each.in_pod)
    names = dict.fromkeys((*request.units, *found))
    return Command(("systemctl", "show", f"--property={UNIT_FILE_PROPERTIES}", "--", *names))


@contain_bad_output
def parse_unit_blocks(output: str) -> dict[str, dict[str, str]]:
    """Parse the output by unit; units without a file are left out."""
    blocks = map(parse_unit_block, output.split("\n\n"))
    return {block["Id"]: block for block in blocks if block.get("FragmentPath")}


def parse_unit_block(text: str) -> dict[str, str]:
    """Parse the properties of one unit. systemd prints a line for each environment file."""
    properties: dict[str, str] = {}
    for line in text.splitlines():
        name, _, value = line.partition("=")
        properties[name] = f"{properties[name]} {value}" if name in properties else value
    return properties


def list_unit_paths(units: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    for block in units.values():
        yield block["FragmentPath"]
        yield from block.get("DropInPaths", "").split()
        yield from re.findall(r"(/\S+)", block.get("EnvironmentFiles", ""))


def collect_program_flags(seen: NodeState, etcd: str) -> dict[str, dict[str, str]]:
    """Return the flags of each program, with paths as on the node. `etcd` is the unit or manifest of etcd."""
    out: dict[str, dict[str, str]] = {}
    if unit := seen.units.get(etcd):
        out["etcd"] = unit.host_flags
    for process in seen.programs.processes:
        is_second_etcd = process.program == "etcd" and "etcd" in out and process.unit not in {"", etcd}
        if not process.in_pod and not is_second_etcd:
            running = UnitState(process.unit, argv=process.argv, folder=process.cwd)
            out.setdefault(process.program, {}).update(running.host_flags)
    for pod in seen.programs.manifests:
        out.setdefault(pod.program, {}).update(UnitState(pod.path, argv=pod.argv, manifest=pod).host_flags)
    return out


def list_flag_paths(flags: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    """List every path in the flags."""
    for told_ in flags.values():
        for value in told_.values():
            yield from (word for word in value.split(",") if word.startswith("/"))


def list_ca_key_paths(certificate: str) -> tuple[str, ...]:
    """List the usual paths of an authority's key beside its certificate; none for any other file."""
    stem = certificate.rpartition(".")[0]
    return (f"{stem}.key", f"{stem}-key.pem") if CA_CERTIFICATE_FILE.search(certificate) else ()


def list_named_files(request: BundleRequest, flags: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    """List the files that the flags name, and the keys of their authorities if those are wanted.

    With a token there are none: the distribution writes them from the snapshot.
    """
    for path in () if request.token else list_flag_paths(flags):
        yield path
        yield from list_ca_key_paths(path) if request.ca_keys else ()


def order_by_need(request: BundleRequest, files: Iterable[NodeFile]) -> tuple[NodeFile, ...]:
    """Put the token first and a distribution's manifests last, so that a size limit cuts only those."""
    needed = (
        each
        for each in files
        if each.size_bytes < PACKAGED_CHART_BYTES_MIN or not PACKAGED_CHART_FILE.search(each.path)
    )
    return tuple(sorted(needed, key=lambda each: (each.path != request.token, is_workload(request, each.path))))


def is_workload(request: BundleRequest, path: str) -> bool:
    """Tell whether a file is in a bundled directory of manifests, whose paths are those of containers."""
    return any(each.endswith("/manifests") and path.startswith(f"{each}/") for each in request.paths)


def is_foreign_pod(request: BundleRequest, seen: NodeState, file: PackedFile) -> bool:
    """Tell whether a static pod serves neither the cluster nor its endpoint. It may mount any file of the machine."""
    own = {*request.manifests, *(each.path for each in seen.programs.manifests)}
    is_manifest = file.path.startswith(tuple(f"{posixpath.dirname(each)}/" for each in request.manifests))
    return is_manifest and file.path not in own and not is_endpoint_pod(file.data)


def find_signing_keys(flags: Mapping[str, Mapping[str, str]]) -> frozenset[str]:
    """Find the keys that sign certificates, from the flags of the controller manager."""
    return frozenset(
        value for told_ in flags.values() for name, value in told_.items() if SIGNING_KEY_OPTION.match(name)
    )


def build_file_listing_command(files: Iterable[str], trees: Iterable[str] = (), confs: str = "") -> Command:
    """List the existing files with owner and size, and the node's users and groups."""
    stat = r"-exec stat -L --printf 'file\t%n\t%U\t%G\t%s\n' {} +"
    wanted, below = sorted({*filter(is_bundle_path, files)}), sorted({*trees})
    lines = [
        f"find -L {shlex.join(wanted)} -maxdepth 0 -type f {stat} 2>/dev/null" if wanted else "",
        f"find -L {shlex.join(below)} -maxdepth 5 -type f {stat} 2>/dev/null" if below else "",
        f"find -L {shlex.quote(confs)} -maxdepth 1 -type f -name '*.conf' {stat} 2>/dev/null" if confs else "",
        r"[ -L /lib ] && printf 'merged\t/usr\n'",
        r"sed 's/^/passwd\t/' /etc/passwd; sed 's/^/group\t/' /etc/group",
    ]
    return Command(("sh", "-c", "export LC_ALL=C\n" + "\n".join(filter(None, lines))))


def is_bundle_path(path: str) -> bool:
    return (
        path.startswith("/")
        and not path.startswith(EXCLUDED_DIRECTORIES)
        and not QUORATE_FILES.search(path)
        and ".." not in path
    )


@contain_bad_output
def parse_file_listing(output: str) -> tuple[tuple[NodeFile, ...], dict[str, str], dict[str, str]]:
    """Parse the files, and the lines of passwd(5) and group(5) by name."""
    rows = [line.split("\t") for line in output.splitlines()]
    merged = ["merged", "/usr"] in rows
    found = ((resolve_merged_usr(r[1], merged=merged), r) for r in rows if r[0] == "file" and len(r) == 5)
    files = {path: NodeFile(path, r[2], r[3], int(r[4])) for path, r in found}
    users, groups = (
        {row[1].partition(":")[0]: row[1] for row in rows if row[0] == kind and len(row) == 2}
        for kind in ("passwd", "group")
    )
    return tuple(files[path] for path in sorted(files) if is_bundle_path(path)), users, groups


def resolve_merged_usr(path: str, *, merged: bool) -> str:
    """Return the path below /usr if /lib is a link there.

    Unpacking a tar with a directory /lib would replace the link.
    """
    return re.sub(r"^/(lib(?:32|64|x32)?|s?bin)/", r"/usr/\1/", path) if merged else path


def select_files_by_size(files: tuple[NodeFile, ...]) -> tuple[tuple[NodeFile, ...], tuple[str, ...]]:
    """Select files up to the size limits and list the others: a disk image does not belong in a bundle."""
    out, why, total = list[NodeFile](), list[str](), 0
    for each in files:
        total += each.size_bytes
        if each.size_bytes > FILE_BYTES_MAX or total > NODE_BYTES_MAX or len(out) >= NODE_FILES_MAX:
            why.append(f"{each.path} ({each.size_bytes} bytes)")
            total -= each.size_bytes
        else:
            out.append(each)
    return tuple(out), tuple(why)


def is_ca_key(path: str, signing: frozenset[str]) -> bool:
    """Whether a file is the key of a certificate authority, by its name or its use."""
    return path in signing or bool(CA_KEY_FILE.search(path))


_REFERENCE = re.compile(r"""^[\s-]*([\w.-]+):\s*["']?(/[^\s"'{}]+)["']?\s*$""", re.MULTILINE)
# `name=/path`, `NAME_FILE=/path`, or `--name /path` with the quotes and line breaks of the installer of K3s
_ARGUMENT = re.compile(
    r"""(?:(?<![\w-])([a-z-][a-z\d-]*|[A-Z\d_]+_FILE)=["']?|(--[a-z\d-]+)["'\s\\]+)(/[^\s"',\]]+)"""
)
_K0S_CONFIG = re.compile(r"""^ExecStart=\S*k0s .*\s["']?(?:--config|-c)["'=\s]+(/[^\s"']+)""", re.MULTILINE)
_COMMENT = re.compile(r"(^|\s)#.*")
# A secret may begin with a slash, and must not reach the command that lists files.
SECRET_SETTING = re.compile(r"(token|password|secret([_-]?(access[_-]?)?key)?)$", re.IGNORECASE)
UNNEEDED_SETTING = re.compile(r"(^|-)log(-file|-path|-outputs)?$|restore-path$")


def find_referenced_paths(packed: Iterable[PackedFile]) -> frozenset[str]:
    """Find paths in the settings files, such as a kubeconfig's key or a kubelet's CA."""
    texts = (each.data for each in packed if each.data and each.path.endswith((".conf", ".yaml", ".yml", ".json")))
    found = (pair for text in texts for pair in _REFERENCE.findall(text.decode(errors="replace")))
    return frozenset(path for name, path in found if not SECRET_SETTING.search(name))


def find_argument_paths(request: BundleRequest, packed: Iterable[PackedFile]) -> frozenset[str]:
    """Find the files in the arguments of a server with a token, such as `audit-policy-file=/path` in an `*-arg`.

    Its process hides the arguments, so they are read from its unit and its configuration. Logs are left out, and so
    are `tls` and `cred`, which the server writes from the snapshot. Of k0s, only `--config` counts.
    """
    if not request.token:
        units = (each.data.decode(errors="replace") for each in packed if each.data)
        return frozenset(path for text in units for path in _K0S_CONFIG.findall(text))
    written = tuple(posixpath.join(posixpath.dirname(request.token), each) for each in ("tls/", "cred/"))
    texts = (_COMMENT.sub("", each.data.decode(errors="replace")) for each in packed if each.data)
    found = ((name or flag, path) for text in texts for name, flag, path in _ARGUMENT.findall(text))
    return frozenset(
        path
        for name, path in found
        if not (SECRET_SETTING.search(name) or UNNEEDED_SETTING.search(name) or path.startswith(written))
    )


def write_bundle_tar(inventory: str, nodes: Iterable[NodeBundle]) -> Iterator[bytes]:
    """Write `quorate.yaml`, then for each node `node.json`, `lay.sh` and `rootfs/…`.

    Equal input gives equal bytes.
    """
    yield from write_tar_member("quorate.yaml", inventory.encode())
    for each in sorted(nodes, key=lambda one: one.node):
        about = json.dumps(each.about, indent=1, sort_keys=True, ensure_ascii=False).encode() + b"\n"
        yield from write_tar_member(f"{each.node}/node.json", about)
        yield from write_tar_member(f"{each.node}/lay.sh", each.lays.encode())
        for one in sorted(each.packed, key=lambda one: one.path):
            yield from write_tar_member(f"{each.node}/rootfs{one.path}", one.data, one)
    yield TAR_END


def group_nodes_by_path(nodes: Iterable[NodeBundle]) -> dict[str, tuple[str, ...]]:
    out: dict[str, tuple[str, ...]] = {}
    for each in sorted(nodes, key=lambda one: one.node):
        for path in each.files:
            out[path] = (*out.get(path, ()), each.node)
    return dict(sorted(out.items()))


def group_paths_by_node(files: Mapping[str, Iterable[str]]) -> dict[str, tuple[str, ...]]:
    """Convert nodes by path into paths by node, for display."""
    out: dict[str, tuple[str, ...]] = {}
    for path, nodes in files.items():
        for node in nodes:
            out[node] = (*out.get(node, ()), path)
    return dict(sorted(out.items()))


# Build the script in a bundle that lays a node's files onto a blank node; it also works without Quorate.

_BUNDLE_SCRIPT = r"""#!/bin/sh
# Lays the files of {node} onto a blank node: as root, where the bundle was unpacked. Nothing that is there is
# overwritten, and nothing is started. `lay.sh undo` takes away what was not there before.
set -eu
here=$(dirname -- "$(readlink -f -- "$0")")
laid=${{QUORATE_LAID:-/var/lib/quorate/laid}}
rows() {{ cat <<'ROWS'
{rows}
ROWS
}}
runs() {{ case $(systemctl is-active -- "$1") in active|activating|reloading) true ;; *) false ;; esac; }}
beside() {{ above=${{1%/*}}; echo "${{above%/*}}/${{1##*/}}.quorate-fenced"; }}  # where no kubelet reads it
reasons() {{
  rows | while read -r kind mode owner path; do
    case $kind in
    data) [ ! -e "$path/member" ] || echo "$path holds a member: this node is not blank" ;;
    file) [ ! -e "$path" ] || cmp -s -- "$here/rootfs$path" "$path" || echo "$path is there, and is another one" ;;
    dir) [ ! -e "$path" ] || [ -d "$path" ] || echo "$path is there, and is no directory" ;;
    pod)
      for there in "$path" "$(beside "$path")"; do
        [ ! -e "$there" ] || cmp -s -- "$here/rootfs$path" "$there" || echo "$there is there, and is another one"
      done ;;
    unit) ! runs "$path" || echo "$path runs" ;;
    esac
  done
}}
refuse() {{
  [ -z "$1" ] || {{ printf 'refused, nothing was changed: %s\n' "$1" >&2; exit 4; }}
}}
once() {{ echo "$*" >>"$laid"; sync -d "$laid"; }}
flush() {{  # only the file systems of these files, because a dead volume would never answer
  {{ rows; echo file - - /etc/passwd; echo file - - "$laid"; }} | while read -r _ _ _ path; do
    [ ! -d "${{path%/*}}/" ] || stat -L -c '%d %n' -- "${{path%/*}}/"
  done | sort -nu | cut -d ' ' -f 2- | xargs -r -d '\n' sync -f
}}
lay() {{
  refuse "$(reasons)"
  mkdir -p -- "$(dirname -- "$laid")"
  rows | while read -r kind mode owner path; do
    case $kind in
    group) getent group "$path" >/dev/null || {{ once group "$path"; groupadd -r -g "$mode" "$path"; }} ;;
    user)
      getent passwd "$path" >/dev/null || {{
        once user "$path"
        useradd -r -M -u "${{mode%:*}}" -g "${{mode#*:}}" -d "${{owner%:*}}" -s "${{owner#*:}}" "$path"
      }} ;;
    dir) [ -d "$path" ] || {{ once dir "$path"; mkdir -m "$mode" -- "$path"; chown -- "$owner" "$path"; }} ;;
    file)
      [ -e "$path" ] || {{
        once file "$path"
        install -m "$mode" -o "${{owner%:*}}" -g "${{owner#*:}}" -- "$here/rootfs$path" "$path"
      }} ;;
    pod)
      to=$(beside "$path")
      [ -e "$path" ] || [ -e "$to" ] || {{
        once file "$to"
        install -m "$mode" -o "${{owner%:*}}" -g "${{owner#*:}}" -- "$here/rootfs$path" "$to"
      }} ;;
    unit)
      systemctl daemon-reload
      systemctl is-enabled --quiet -- "$path" || {{ once unit "$path"; systemctl enable --quiet -- "$path"; }} ;;
    esac
  done
  flush
}}
undo() {{
  [ -f "$laid" ] || exit 0
  refuse "$(rows | while read -r kind _ _ path; do
    [ "$kind" != unit ] || ! runs "$path" || echo "$path runs"
  done)"
  tac -- "$laid" | while read -r kind path; do
    case $kind in
    unit) systemctl disable --quiet -- "$path" ;;
    file) rm -f -- "$path" ;;
    dir) rmdir -- "$path" 2>/dev/null || [ ! -d "$path" ] || echo "$path stays: it is not empty" ;;
    user) userdel "$path" ;;
    group) groupdel "$path" 2>/dev/null || true ;;
    esac
  done
  rm -f -- "$laid"
  flush
}}
case ${{1:-}} in
'') lay ;;
undo) undo ;;
*) echo "usage: lay.sh [undo]" >&2; exit 2 ;;
esac
"""


def build_bundle_script(
    node: str,
    about: Mapping[str, Any],
    packed: Iterable[PackedFile],
    data: tuple[str, ...],
    pods: Collection[str] = (),
) -> str:
    """Build the script: users come first, directories before their content, units last."""
    return _BUNDLE_SCRIPT.format(node=node, rows="\n".join(list_script_rows(about, packed, data, pods)))


def list_script_rows(
    about: Mapping[str, Any], packed: Iterable[PackedFile], data: tuple[str, ...], pods: Collection[str] = ()
) -> Iterator[str]:
    """List rows of `kind mode owner path`.

    Manifests of static pods have a kind of their own: a kubelet would start them at once.
    """
    for line in about["groups"]:
        name, _, number = line.split(":")[:3]
        yield f"group {number} - {name}"
    for line in about["users"]:
        name, _, uid, gid, _, home, shell = line.split(":")
        yield f"user {uid}:{gid} {home}:{shell} {name}"
    yield from (f"data - - {path}" for path in data)
    for each in sorted(packed, key=lambda one: one.path):
        kind = "dir" if each.data is None else "pod" if each.path in pods else "file"
        yield f"{kind} {each.mode:o} {each.owner or each.uid}:{each.group or each.gid} {each.path}"
    for name, unit in sorted(about["units"].items()):
        if unit.get("UnitFileState") == "enabled":
            yield f"unit - - {name}"
