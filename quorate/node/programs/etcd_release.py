"""Another version of etcd for one node: its programs or its image, and what is tried with it before a restart."""

import re
from collections.abc import Mapping
from dataclasses import dataclass

from quorate.inventory.distributions import locate_files
from quorate.inventory.models import Cluster
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState
from quorate.node.facts.unit_command import is_program
from quorate.node.programs.restore_tool import (
    IMAGE_ETCD,
    ImagePrograms,
    UploadedTool,
    get_etcd_image,
    parse_image_version,
)
from quorate.remote.command import Command
from quorate.remote.output import contain_bad_output

RELEASE_PROGRAMS = ("etcd", "etcdctl", "etcdutl")
# Flags that name a machine, its files or its cluster; the sandbox has its own.
OWN_FLAGS = re.compile(r"^(name|initial-|discovery|force-|log|auth-token)|url|dir$|file$|cert|tls|cipher|tracing")
# crictl is preferred, because only the runtime's own service applies the logins of its configuration.
_PULL = r"""ctr --namespace k8s.io images ls -q | grep -qxF -- "$1" && exit
if command -v crictl >/dev/null; then crictl inspecti "$1" >/dev/null 2>&1 || crictl pull "$1"
else ctr --namespace k8s.io images pull --hosts-dir /etc/containerd/certs.d "$1" >/dev/null; fi"""
# The check wants a directory that no etcd uses. It reads the snapshots of the v2 store and the log after them.
_CHECK_V2 = r"""
d=$4; trap 'rm -rf "$d"' EXIT; rm -rf "$d"; mkdir -p -m 0700 "$d" "$d/member/snap" "$d/member/wal" || exit
for f in "$2"/member/snap/*.snap; do [ ! -f "$f" ] || cp --reflink=auto "$f" "$d/member/snap/" || exit; done
cp --reflink=auto "$3"/*.wal "$d/member/wal/" && "$1" check v2store --data-dir "$d"
"""


@dataclass(frozen=True, slots=True)
class ReleaseProgram:
    """One program of a release; `path` is where a node gets it."""

    name: str
    size_bytes: int
    sha256: str
    path: str = ""

    def get_upload(self, home: str) -> UploadedTool:
        return UploadedTool(StoredTool(self.name, self.name, "", self.size_bytes, self.sha256, ""), home)


@dataclass(frozen=True, slots=True)
class EtcdRelease:
    """A version with its image, or with its programs from `source` on Quorate's machine."""

    version: str
    source: str = ""
    programs: tuple[ReleaseProgram, ...] = ()
    image: str = ""

    def get_copy(self, home: str) -> ImagePrograms:
        return ImagePrograms(self.image, (IMAGE_ETCD,), home)

    def locate_etcd(self, home: str) -> str:
        """Return where a node has the new etcd until the operation ends."""
        return self.get_copy(home).path(IMAGE_ETCD) if self.image else f"{home}/{IMAGE_ETCD}"

    def pull(self) -> Command:
        return Command(("sh", "-c", _PULL, "pull", self.image))

    def remove(self, home: str) -> Command:
        """Remove the copies in the operation's directory. An image stays."""
        copy, uploads = self.get_copy(home), [each.get_upload(home) for each in self.programs]
        paths = [path for each in uploads for path in (each.path, each.arrivals)]
        return Command(("rm", "-rf", *(paths or (copy.folder, copy.part, copy.mount))))


def derive_image(image: str, version: str) -> str:
    """Return the image of another version, with a tag in the same style; "" if the tag has no version."""
    name, _, tag = image.partition("@")[0].rpartition(":")
    present = parse_image_version(image)
    return f"{name}:{re.sub(r'-[0-9]+$', '-0', tag.replace(present, version))}" if present else ""


def build_flag_trial(program: str, argv: tuple[str, ...]) -> Command:
    """Ask a program for its version with the member's arguments: etcd parses them first, and starts nothing."""
    return Command(("sh", "-c", '"$@" 2>&1 | head -n 5', "flags", program, "--version", *argv[1:]))


@contain_bad_output
def parse_program_version(printed: str) -> str:
    found = re.search(r"etcd Version: (\S+)", printed)
    return found[1] if found else ""


def list_rehearsal_flags(flags: Mapping[str, str]) -> tuple[str, ...]:
    """List those flags of a member that mean the same on another machine."""
    return tuple(
        f"--{name}={value}" for name, value in flags.items() if not OWN_FLAGS.search(name) and "/" not in value
    )


def skips_v2_check(flags: Mapping[str, str]) -> bool:
    """Return whether etcd 3.6 was told to start despite keys of the v2 API."""
    return flags.get("v2-deprecation") == "write-only-skip-check"


def build_v2_tool_query(tool: str) -> Command:
    """Print a line if the tool exists and can look for keys of the v2 API."""
    return Command(("sh", "-c", '"$1" check v2store --help 2>&1 | grep -- --data-dir; true', "v2", tool))


def build_v2_check(tool: str, *, data_dir: str, wal_dir: str, home: str) -> Command:
    """Look for keys of the v2 API, with which etcd 3.6 does not start."""
    wal = wal_dir or f"{data_dir}/member/wal"
    return Command(("sh", "-c", _CHECK_V2, "v2", tool, data_dir, wal, f"{home}/v2-check"))


# Read which version of etcd a node would start, while none runs.

# K3s prints no version of etcd, but a Go program lists its modules. A release unpacks that program below `data`.
_K3S_SCRIPT = (
    'for f in "$0"/data/current/bin/k3s "$(command -v k3s)"; do '
    "LC_ALL=C grep -a -o -m 1 'k3s-io/etcd/server/v3[[:space:]@]v[0-9.]*' -- \"$f\" 2>/dev/null && break; done; true"
)


def get_image_version(cluster: Cluster, node: NodeState) -> str:
    """Return the version in the tag of etcd's static pod; "" if there is none."""
    return parse_image_version(get_etcd_image(cluster.etcd, node))


def build_version_query(cluster: Cluster, node: NodeState) -> Command | None:
    """Build a command that prints the version; None if the node has no program that tells it."""
    files = locate_files(cluster.distribution, cluster.etcd.data_dir)
    if cluster.distribution == "k3s":
        return Command(("sh", "-c", _K3S_SCRIPT, files.root))
    unit = node.units.get(cluster.etcd.process)
    program = files.etcd_program or (unit.argv[0] if unit and unit.argv else "")
    return Command((program, "--version")) if program and is_program(program, ("etcd",)) else None


def parse_etcd_version(text: str) -> str:
    """Parse the first version of etcd in the output of that command, or in the name of an archive; "" if none."""
    found = re.search(r"(?<![\d.])3\.\d+\.\d+", text)
    return found[0] if found else ""
