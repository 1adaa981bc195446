"""Take the restore tool out of etcd's own image.

kubeadm installs no tool on a node, and a cluster that is down runs no pod that has it.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import PurePosixPath

from quorate.common.advice import Advice, advise
from quorate.common.converge import RemainingActs
from quorate.common.errors import CommandFailed, Refusal
from quorate.common.quantities import MIB
from quorate.etcd.members import get_minor_version, parse_version
from quorate.inventory.machines import EtcdSettings
from quorate.node.data.free_space import RESERVE_BYTES, IncomingFile, build_space_check
from quorate.node.facts.needed_programs import StoredTool
from quorate.node.facts.probe import NodeState, Probe, UnitState
from quorate.remote.command import Command

NOEXEC_REASON = "its file system is mounted with noexec; set `lock_dir` to a directory in which programs may run"
OFFLINE_HINT = "without internet, add --etcd-release FILE --etcd-sha256 HEX"
IMAGE_ETCD = "etcd"
IMAGE_PROGRAMS_DIRECTORY = "/usr/local/bin"  # its path in etcd's own images and in kubeadm's
PROGRAM_BYTES = 32 * MIB  # more than any program needs: etcd 3.6 has 26 MiB, the tools have 17 to 20
# Kubernetes' own images have tags without a `v`. Up to 3.6.4 they contain only etcd and etcdctl; etcdctl can restore
# up to 3.5.
_OF_KUBERNETES = re.compile(r":\d+\.\d+\.\d+-\d+$")
FIRST_WITH_ETCDUTL = (3, 6, 5)
_VERSION = re.compile(r":v?(\d+\.\d+\.\d+)[^/]*$")

# The namespace hides the mount from other processes, and ends it with the shell in any case. Since containerd 2.2,
# the daemon mounts the image, and `ctr` only binds that mount. So the namespace must receive the node's mounts.
_UNSHARE = ("unshare", "--mount", "--propagation", "slave")
# containerd knows a mount by its directory, and since 2.2 refuses one that an interrupted attempt has used.
# If the command is killed, containerd removes its part of the mount within a day.
_IN_IMAGE = (
    'd=$(mktemp -d /run/quorate-image.XXXXXX) || exit; ctr --namespace k8s.io images mount "$0" "$d" >/dev/null && '
    '{action}; c=$?; ctr --namespace k8s.io images unmount --rm "$d" >/dev/null 2>&1; rmdir "$d"; exit $c'
)


def build_image_argv(image: str, action: str, *arguments: str) -> tuple[str, ...]:
    """Run the shell text `action` while the image is mounted at `"$d"`; nothing stays on the node."""
    return (*_UNSHARE, "sh", "-c", _IN_IMAGE.format(action=action), image, *arguments)


def build_image_command(image: str, program: str, action: str) -> Command:
    """Run `action`, which finds the program of the image at `"$d/$1"`."""
    return Command(build_image_argv(image, action, f"{IMAGE_PROGRAMS_DIRECTORY.lstrip('/')}/{program}"))


def build_image_read_command(image: str, program: str) -> Command:
    return replace(build_image_command(image, program, 'cat -- "$d/$1"'), prints_much=True)


@dataclass(frozen=True, slots=True)
class RestoreTool:
    """The restore tool of a node: an installed program, or one that is still in `image`."""

    path: str
    version: str = ""  # "" = no tool
    image: str = ""
    stored: StoredTool | None = None  # a tool that is only in the store

    @property
    def program(self) -> str:
        """Name of the program. Before 3.5 there was only etcdctl.

        Images always contain it, and it can restore up to 3.5.
        """
        return "etcdctl" if parse_version(self.version) < ((3, 6, 0) if self.image else (3, 5, 0)) else "etcdutl"

    def trial(self) -> Command:
        """Run the program inside `image` to read its version; nothing stays on the node."""
        return build_image_command(self.image, self.program, '"$d/$1" version')


def find_restore_tool(settings: EtcdSettings, node: NodeState) -> RestoreTool:
    """Find a node's tool: the inventory's program, else one in the image of etcd's static pod, else the store's."""
    path = settings.restore_tool
    if version := node.tools.get(path, ""):
        return RestoreTool(path, version)
    image = find_local_image(settings, node)
    if version := get_image_tool_version(image):
        return RestoreTool(path, version, image)
    return RestoreTool(path, node.stored.version, stored=node.stored) if node.stored else RestoreTool(path)


def lacks_restore_tool(settings: EtcdSettings, nodes: Iterable[NodeState]) -> bool:
    """Tell whether a node that was asked for its tools has none from any source."""
    return any(
        node.architecture and not node.stored_problem and not find_restore_tool(settings, node).version
        for node in nodes
    )


def find_local_image(settings: EtcdSettings, node: NodeState) -> str:
    """Return the image of etcd's static pod if the node has it and can use it, else ""."""
    image = get_etcd_image(settings, node)
    return image if image in node.images and not node.image_problem else ""


def get_etcd_image(settings: EtcdSettings, node: NodeState) -> str:
    """Return the image in etcd's manifest; "" if etcd is no static pod."""
    manifest = node.units.get(settings.process, UnitState(settings.process)).manifest
    return manifest.image if manifest else ""


def parse_image_version(image: str) -> str:
    """Parse the version from a tag like `registry.k8s.io/etcd:3.6.6-0`.

    The program's own version is checked before a restore.
    """
    found = _VERSION.search(image.partition("@")[0])
    return found[1] if found else ""


def get_image_tool_version(image: str) -> str:
    """Return the version of the restore tool in an image; "" if it has none."""
    version = parse_image_version(image)
    tag = image.partition("@")[0]
    bare = _OF_KUBERNETES.search(tag) and (3, 6, 0) <= parse_version(version) < FIRST_WITH_ETCDUTL
    return "" if bare else version


def describe_missing_tool(settings: EtcdSettings, node: NodeState) -> str:
    """Describe why a node has no tool."""
    image = get_etcd_image(settings, node)
    if node.release_problem:
        return f"no {settings.restore_tool}, and `etcd.programs` has no tool that fits ({node.release_problem})"
    if node.stored_problem:
        return f"no {settings.restore_tool}, and it is unknown whether the store has one ({node.stored_problem})"
    if not image:
        return f"no {settings.restore_tool}"
    if image not in node.images:
        return f"no {settings.restore_tool}, and containerd (`ctr --namespace k8s.io images ls`) has no {image}"
    if parse_image_version(image):
        detail = f" that runs ({node.image_problem})" if node.image_problem else ""
        return f"no {settings.restore_tool}, and neither {image} nor the store has an etcdutl{detail}"
    return f"no {settings.restore_tool}, and the image name {image} has no version"


def advise_fetch(cluster: str, then: Advice | None = None) -> Advice:
    comment = f"downloads etcdutl and etcd; {OFFLINE_HINT}"
    return advise(
        "fetch-etcd", cluster, comment=f"{comment}; then" if then else comment, then=then and then.with_comment("")
    )


def require_executable(seen: NodeState, path: str) -> None:
    if path in seen.noexec_tools:
        raise Refusal(f"{path} does not run: {NOEXEC_REASON}", next=advise("page", "needs"))


def check_release_tool(source: str, output: str, etcd_version: str) -> str:
    """Return the version that the tool of a release has printed; Refusal unless it has etcd's minor version."""
    match = re.search(r"version: (\d+\.\d+\.\d+)", output)
    if not match or get_minor_version(match[1]) != get_minor_version(etcd_version):
        version_text = f"has version {match[1]}" if match else "reports no version"
        raise Refusal(f"the tool in {source} {version_text}, but the cluster runs etcd {etcd_version}")
    return match[1]


@dataclass(frozen=True, slots=True)
class ImagePrograms:
    """Programs that are copied out of an image into the operation's home on a node."""

    image: str
    programs: tuple[str, ...]
    home: str

    @property
    def folder(self) -> str:
        return f"{self.home}/tools"

    @property
    def part(self) -> str:
        return f"{self.folder}.part"

    @property
    def mount(self) -> str:
        """The directory that an operation of 0.4.0 or earlier has left, if it was open during the upgrade."""
        return f"{self.home}/image"

    def path(self, program: str) -> str:
        """Path of the copy of a program that the inventory or a manifest has at another path."""
        return f"{self.folder}/{PurePosixPath(program).name}"

    @property
    def tool(self) -> str:
        """Path of the restore tool; "" if only etcd itself is copied."""
        return next((self.path(each) for each in self.programs if each != IMAGE_ETCD), "")

    def look(self) -> Probe:
        return Probe(paths=(self.folder, self.part, self.mount), tools=(self.tool,) if self.tool else ())

    def copy(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Copy the programs and rename them together; raise Refusal if the tool does not have the image's version."""
        if self.folder not in seen.paths:
            return self.list_copy_commands()
        require_executable(seen, self.tool)
        tool_version, named = seen.tools.get(self.tool, ""), parse_image_version(self.image)
        if self.tool and get_minor_version(tool_version) != get_minor_version(named):
            says = f"is etcd {tool_version}" if tool_version else "does not run"
            raise Refusal(f"{self.tool}, copied from {self.image}, {says}, but the image name says {named}")
        return ()

    def remove(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        left = tuple(path for path in (self.folder, self.part, self.mount) if path in seen.paths)
        return (Command(("rm", "-rf", *left)),) if left else ()

    def list_copy_commands(self) -> tuple[Command, ...]:
        action = f'(cd "$d{IMAGE_PROGRAMS_DIRECTORY}" && cp -- "$@")'
        copy = build_image_argv(self.image, action, *self.programs, self.part)
        return (
            Command(("rm", "-rf", self.part)),
            build_space_check(
                len(self.programs) * PROGRAM_BYTES + RESERVE_BYTES, self.home, given=(f"!{self.folder}",)
            ),
            Command(("mkdir", "-p", "-m", "0700", self.part), given=(f"!{self.folder}",)),
            Command(copy, given=(self.part,)),
            Command(("sh", "-c", 'sync -d "$0"/*', self.part), given=(self.part,)),
            Command(("mv", "-T", self.part, self.folder), given=(self.part, f"!{self.folder}")),
        )


@dataclass(frozen=True, slots=True)
class UploadedTool:
    """An uploaded program in the operation's home on a node."""

    tool: StoredTool
    home: str

    @property
    def path(self) -> str:
        return f"{self.home}/{self.tool.program}"

    @property
    def arrivals(self) -> str:
        return f"{self.path}.part"

    def look(self) -> Probe:
        return Probe(paths=(self.path, self.arrivals), tools=(self.path,)) | self.incoming.look()

    @property
    def incoming(self) -> IncomingFile:
        size_bytes = self.tool.size_bytes
        return IncomingFile(self.arrivals, self.home, size_bytes, size_bytes + RESERVE_BYTES, (f"!{self.path}",))

    def place(self) -> tuple[Command, ...]:
        """Give the upload its final name only if it has the checksum of the stored program."""
        arriving = self.incoming.path
        return (
            self.incoming.check_sha256(self.tool.sha256),
            Command(("chmod", "0700", arriving), given=(arriving,)),
            Command(("sync", "-d", arriving), given=(arriving,)),
            Command(("mv", "-T", arriving, self.path), given=(arriving, f"!{self.path}")),
            Command(("rm", "-rf", self.arrivals)),
        )

    def proved(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        """Check the uploaded tool; raise Refusal if it does not run or has another version."""
        if self.path not in seen.paths:
            raise CommandFailed(f"{self.path} is missing after the upload")
        require_executable(seen, self.path)
        tool_version = seen.tools.get(self.path, "")
        if get_minor_version(tool_version) != get_minor_version(self.tool.version):
            says = f"reports that it is etcd {tool_version}" if tool_version else "does not run"
            raise Refusal(f"{self.path}, from {self.tool.key}, {says}, but it was stored as {self.tool.version}")
        return ()

    def remove(self, seen: NodeState, _waited_s: float) -> RemainingActs[Command]:
        left = tuple(path for path in (self.path, self.arrivals) if path in seen.paths)
        return (Command(("rm", "-rf", *left)),) if left else ()
